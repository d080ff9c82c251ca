//! Executes the repair commands of operators, beside the repair that runs by itself.

use crate::coordinator::context::Context;
use crate::coordinator::in_flight::InFlight;

use super::{RepairCommand, wounds};

/// Executes a command, or begins to.
pub(crate) fn execute(order: &RepairCommand, operations: &mut InFlight, cx: &mut Context<'_>) {
    match order {
        RepairCommand::Compare { copies, source } => {
            cx.state.repair.rounds.ask(*copies, *source, cx.now.instant);
            super::proceed(operations, cx);
        }
        RepairCommand::StopComparing => cx.state.repair.rounds.stop_asked(),
        RepairCommand::AcceptLoss { vnodes } => vnodes.iter().for_each(|vnode| wounds::accept(*vnode, cx)),
    }
}
