//! Executes operators' repair commands, which add to the automatic repair.

use crate::coordinator::context::Context;
use crate::coordinator::in_flight::InFlight;

use super::{RepairCommand, wounds};

/// Executes an operator's repair command. A comparison is only scheduled here and runs in the background.
pub(crate) fn execute(order: &RepairCommand, operations: &mut InFlight, cx: &mut Context<'_>) {
    match order {
        RepairCommand::Compare { copies, source } => {
            cx.state.repair.scheduler.ask(*copies, *source, cx.now.instant);
            super::proceed(operations, cx);
        }
        RepairCommand::SetRates { repair, fill } => cx.state.repair.rate_limiter.set_rates([*repair, *fill]),
        RepairCommand::StopComparing => cx.state.repair.scheduler.stop_asked(),
        RepairCommand::AcceptLoss { vnodes } => vnodes.iter().for_each(|vnode| wounds::accept(*vnode, cx)),
    }
}
