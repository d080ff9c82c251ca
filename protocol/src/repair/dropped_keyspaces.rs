//! Removes the keys of dropped keyspaces.
//!
//! Each shard processes one dropped keyspace at a time. It lists and removes the keys as fast as the repair rate
//! limiter allows. A small keyspace is listed from the catalogue, at a cost proportional to its own size. A keyspace's
//! name can be reused only when all members have removed its keys, so a new keyspace never contains keys of a former
//! one.
//!
//! The removals are written to the log so that incremental backups record them. This matters if a keyspace of the same
//! name is created later.

pub(crate) mod state;

use super::store_scan;
use super::store_scan::operation::Task;
use crate::causality::Hlc;
use crate::limits::REMOVAL_PAUSE;
use crate::operations::in_flight::InFlight;
use crate::ring::{Copies, ObjectKey, ReplicaGroup, TokenRange, VNode};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;

/// Starts removing the keys of the next dropped keyspace.
pub(super) fn remove_next(operations: &mut InFlight, cx: &mut Context<'_>) {
    // The catalogue omits tombstones behind the horizon. A cluster that becomes a standby sets its horizon back, so any
    // that stayed would count again, and hide older values of the primary. No sweep passes before they are removed.
    let view = cx.members.view();
    let is_set_back = view.sweeps.horizon.epoch != 0 && view.sweeps.horizon.time == Hlc(0);
    cx.state.dropped_keyspaces.begin_next(is_set_back);
    store_scan::begin_own(Task::RemoveDropped, operations, cx);
}

/// Requests the next page of a dropped keyspace's keys from the store, in order to remove them.
///
/// Pauses while the memtable is full, unless the disk is full too. In that case a pause would never end: the flush
/// needs disk space, which only these removals can free.
pub(super) fn scan(ticket: Ticket, ranges: Vec<TokenRange>, operations: &mut InFlight, cx: &mut Context<'_>) {
    if cx.state.is_overloaded && cx.state.durability.check_append(false).is_ok() {
        return operations.wake_at(ticket, cx.now.instant + REMOVAL_PAUSE);
    }
    match cx.state.dropped_keyspaces.current() {
        Some(keyspace) => cx.scan_keyspace(ticket, ranges, keyspace),
        None => cx.scan(ticket, ranges, false),
    }
}

/// Handles a key found by the scan for dropped keyspaces. Removes the key, unless it belongs to an existing keyspace.
pub(super) fn found(key: &ObjectKey, cx: &mut Context<'_>) {
    if cx.members.view().keyspace(key.keyspace()).is_some() {
        return;
    }
    if cx.may_remove() {
        cx.remove(nowhere(cx.members.view().ring.vnode(key.token())), key);
    } else {
        // The disk does not accept deletes at the moment, so queue the keyspace to be scanned again.
        cx.state.dropped_keyspaces.repeat_current();
    }
}

/// Returns a placeholder replica group in `vnode`, for the keys of dropped keyspaces. Repair never compares this group
/// with another replica.
fn nowhere(vnode: VNode) -> ReplicaGroup {
    ReplicaGroup { vnode, copies: Copies::default() }
}
