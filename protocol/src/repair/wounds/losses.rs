//! Handles data loss that is detected at run time: records the wounds, and ends or restarts the affected operations.

use super::{clean_up, conclude};
use crate::coordinator::context::Context;
use crate::coordinator::in_flight::{InFlight, Operation};
use crate::coordinator::wake;
use crate::limits::DAMAGED_KEYS_MAX;
use crate::repair::{self, pull};
use crate::ring::{ObjectKey, TokenRange, VNode};
use crate::watch::feed::{self, timeline};

/// Handles the store's report of corrupt ranges and keys. Most reports repeat known damage, because repair reads the
/// corrupt local objects again.
pub(crate) fn on_damage(ranges: &[TokenRange], keys: Vec<ObjectKey>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let bits = cx.members.view().ring.bits();
    let wounds = &mut cx.state.repair.wounds;
    let room = DAMAGED_KEYS_MAX.saturating_sub(wounds.damaged.len());
    let known = wounds.damaged.len();
    wounds.damaged.extend(keys.into_iter().take(room));
    // Ignore single-token ranges here. Each stands for one corrupt key, and the `keys` are checked separately.
    let is_known = |range: &TokenRange| range.first == range.last || wounds.cover(bits, range);
    if known < wounds.damaged.len() || !ranges.iter().all(is_known) {
        on_loss(ranges, operations, cx);
    }
    clean_up(cx);
}

/// Handles a data loss detected at run time. Marks `ranges` as needing repair, and ends or restarts the affected
/// operations. The shard also takes a new writer ID, because it may have forgotten versions and Paxos promises made
/// under the old one.
pub(crate) fn on_loss(ranges: &[TokenRange], operations: &mut InFlight, cx: &mut Context<'_>) {
    cx.state.clock.renew_actor(cx.now);
    let state = &mut *cx.state;
    state.repair.wound(cx.members.view(), ranges, Some(cx.now.instant));
    for index in 0..operations.places() {
        let Some(ticket) = operations.ticket_at(index) else { continue };
        let wounds = &cx.state.repair.wounds;
        match operations.get_mut(ticket) {
            Some(Operation::Pull(pull)) if wounds.touch(pull.group().vnode) => {
                pull::fail(ticket, operations, cx);
            }
            // An operation without a `plan` (its replicas and quorum) serves a peer's request. There are few of those,
            // so end them all without checking their vnode.
            Some(operation) if operation.plan().is_none_or(|plan| wounds.touch(plan.group.vnode)) => {
                wake::lost(ticket, operations, cx);
            }
            Some(_) | None => {}
        }
    }
    crate::watch::serve::restart_all(operations, cx);
    let vnodes: Vec<VNode> = timeline::vnodes_of(ranges, cx.members.view().ring.bits()).collect();
    feed::serve::filled(&vnodes, operations, cx);
    conclude(cx);
    repair::proceed(operations, cx);
}
