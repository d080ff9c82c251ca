//! Handles data loss that is detected at run time: records the wounds, and ends or restarts the affected operations.

use super::{clean_up, conclude, is_wounded, note_damage, open};
use crate::operations::in_flight::{InFlight, Operation};
use crate::operations::wake;
use crate::repair::{self, pull};
use crate::ring::{ObjectKey, TokenRange, VNode};
use crate::shard_state::context::Context;
use crate::watch::feed;

/// Handles the store's report of corrupt ranges and keys. Most reports repeat known damage, because repair reads the
/// corrupt local objects again.
pub(crate) fn on_damage(ranges: &[TokenRange], keys: Vec<ObjectKey>, operations: &mut InFlight, cx: &mut Context<'_>) {
    if note_damage(ranges, keys, cx) {
        on_loss(ranges, operations, cx);
    }
    clean_up(cx);
}

/// Handles a data loss detected at run time. Marks `ranges` as needing repair, and ends or restarts the affected
/// operations. The shard also takes a new writer ID, because it may have forgotten versions and Paxos promises made
/// under the old one.
pub(crate) fn on_loss(ranges: &[TokenRange], operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.clock.renew_actor(cx.now);
    open(ranges, cx);
    for index in 0..operations.places() {
        let Some(ticket) = operations.ticket_at(index) else { continue };
        match operations.get_mut(ticket) {
            Some(Operation::Pull(pull)) if is_wounded(pull.group().vnode, cx) => {
                pull::fail(ticket, operations, cx);
            }
            // An operation without a `plan` (its replicas and quorum) serves a peer's request. There are few of those,
            // so end them all without checking their vnode.
            Some(operation) if operation.plan().is_none_or(|plan| is_wounded(plan.group.vnode, cx)) => {
                wake::lost(ticket, operations, cx);
            }
            Some(_) | None => {}
        }
    }
    crate::watch::serve::restart_all(operations, cx);
    let vnodes: Vec<VNode> = cx.members.view().ring.bits().vnodes_in(ranges).collect();
    feed::serve::filled(&vnodes, operations, cx);
    conclude(cx);
    repair::proceed(operations, cx);
}
