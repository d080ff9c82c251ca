//! Hinted handoff. Hints are objects that this shard keeps for replicas that were unreachable.
//!
//! A hint is an ordinary object in the store of a node that is not a replica of its key. The replicas are notified of
//! their hints and pull them. Hints are removed only when all replicas have them, because a hint may have counted
//! towards the quorum of an acknowledged write.
//!
//! A shard knows a log record before the hints of each group, and saves that with its cursors. So no scan for hints reads
//! older runs, or the values of other keyspaces.
//!
//! When a virtual node moves to other nodes, its remaining local data also count as hints. The store drops them as a
//! whole range, and only the keys in the memtable are removed one by one.

pub(super) mod foreign_keys;
pub(crate) mod state;

use std::collections::{BTreeSet, VecDeque};

use super::messages::HintMark;
use super::store_scan::operation::{ScanRequester, Task};
use super::{ingest, store_scan, wounds};
use crate::event::ScannedObject;
use crate::limits::{DROP_VNODES_AFTER, HINT_OFFER_INTERVAL};
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::operations::in_flight::InFlight;
use crate::ring::{Copies, ObjectKey, ReplicaGroup, TokenRange, VNode};
use crate::shard_state::context::Context;
use crate::view::ClusterView;
use crate::wire::peer::PeerMessage;
use state::Count;

/// Notifies replicas of the hints that this shard holds for them, if that is due. Removes hints that all replicas have
/// pulled.
pub(super) fn offer(operations: &mut InFlight, cx: &mut Context<'_>) {
    let now = cx.now.instant;
    if cx.state.repair.hints.next_offer().is_none_or(|at| now < at) {
        return;
    }
    cx.state.repair.hints.offer_at = now + HINT_OFFER_INTERVAL;
    let mut offers = Vec::new();
    for (group, held) in &cx.state.repair.hints.held {
        let lacking = cx.members.view().replicas(*group).filter(|node| !held.is_handed_to(*node));
        let reachable = lacking.filter_map(|node| cx.members.reach().owner(node, group.vnode));
        offers.extend(reachable.map(|to| (to, *group, held.bytes)));
    }
    let earlier = core::mem::take(&mut cx.state.repair.hints.unconfirmed);
    for (to, group, bytes) in offers {
        // No request relies on a replica of the next ring, which takes its hints after its fill.
        if cx.members.view().is_present_at(group, to.node) {
            let since = earlier.get(&(group, to.node)).copied().unwrap_or(now);
            cx.state.repair.hints.unconfirmed.insert((group, to.node), since);
        }
        cx.send_back(to, PeerMessage::HintsHeld { group, bytes });
    }
    // Retry deleting the hints that every replica has fetched. They are normally deleted right after the last fetch,
    // but that can fail.
    let held: Vec<ReplicaGroup> = cx.state.repair.hints.held.keys().copied().collect();
    held.into_iter().for_each(|group| remove_if_delivered(group, operations, cx));
}

/// Schedules a pull of the hints that `peer` holds for `group`.
pub(super) fn on_offer(peer: PeerShard, group: ReplicaGroup, cx: &mut Context<'_>) {
    let view = cx.members.view();
    // Ignore a hint offer from another replica of the group. Its objects are regular copies, not hints.
    let is_hint = !view.replicas(group).any(|replica| replica == peer.node);
    if view.has(group) && view.is_replica(group) && is_hint {
        cx.state.repair.scheduler.offered(group, peer.node);
    }
}

/// Starts removing the hints stored for `group`, if every replica of the group has received them.
fn remove_if_delivered(group: ReplicaGroup, operations: &mut InFlight, cx: &mut Context<'_>) {
    // The store may still place a piece of a fill that has ended with the move. The next offer tries again.
    if cx.state.repair.ingest.is_changing(group.vnode) {
        return;
    }
    let hints = &mut cx.state.repair.hints;
    let Some(held) = hints.held.get_mut(&group) else { return };
    // The count may not have reached all hints of the group.
    if held.removal.is_some() || !held.is_handed_over(group, cx.members.view()) || hints.count != Count::Done {
        return;
    }
    if held.is_former_copy && is_foreign(group.vnode, cx.members.view()) {
        hints.drop_at.get_or_insert(cx.now.instant + DROP_VNODES_AFTER);
    } else {
        hints.removals += 1;
        held.removal = Some(hints.removals);
        let task = Task::Forget { removal: hints.removals, since: held.since };
        store_scan::begin(ScanRequester::Own, group, task, operations, cx);
    }
}

/// True if this node replicates no key of `vnode`.
fn is_foreign(vnode: VNode, view: &ClusterView) -> bool {
    !view.copies().any(|copies| view.is_replica(ReplicaGroup { vnode, copies }))
}

/// Asks the store to drop the data of vnodes that this node no longer replicates and has fully handed off. Does nothing
/// before the scheduled time.
pub(super) fn drop_former_copies(cx: &mut Context<'_>) {
    let (view, repair) = (cx.members.view(), &mut cx.state.repair);
    let hints = &mut repair.hints;
    // Wait until the startup scan has counted the stored hints, because uncounted hints have not been handed off.
    if repair.ingest.is_under_way()
        || hints.drop_at.take_if(|at| *at <= cx.now.instant).is_none()
        || hints.count != Count::Done
    {
        return;
    }
    let former = hints.held.iter().filter(|(group, held)| held.is_former_copy && is_foreign(group.vnode, view));
    let mut vnodes: BTreeSet<VNode> = former.map(|(group, _)| group.vnode).collect();
    for (group, _) in hints.held.iter().filter(|(group, held)| !held.is_handed_over(**group, view)) {
        vnodes.remove(&group.vnode);
    }
    if !vnodes.is_empty() {
        cx.state.clock.hand_over();
        ingest::drop_vnodes(vnodes, cx);
    }
}

/// Handles the end of a bulk drop of `vnodes`, successful or not. Any remaining hints are removed key by key.
pub(super) fn dropped(vnodes: &BTreeSet<VNode>, operations: &mut InFlight, cx: &mut Context<'_>) {
    vnodes.iter().for_each(|vnode| cx.state.repair.history.forget_bases(*vnode));
    let held = cx.state.repair.hints.held.iter_mut().filter(|(group, _)| vnodes.contains(&group.vnode));
    let mut groups = Vec::new();
    for (group, held) in held {
        held.is_former_copy = false;
        groups.push(*group);
    }
    groups.into_iter().for_each(|group| remove_if_delivered(group, operations, cx));
}

/// Records that the replica `from` has fetched the hints of `group` up to sequence number `mark`. Deletes the hints
/// once every replica has fetched them.
pub(crate) fn handed_over(
    from: NodeId,
    group: ReplicaGroup,
    mark: HintMark,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let state = &mut *cx.state;
    let hints = &mut state.repair.hints;
    // Ignore the acknowledged hint position `mark` if it predates this shard's restart, or lies beyond the last stored
    // hint.
    let is_possible = mark.life == hints.mark.life && mark.taken <= hints.mark.taken;
    let counts = is_possible && cx.members.view().replicas(group).any(|replica| replica == from);
    if !counts {
        return;
    }
    let Some(held) = hints.held.get_mut(&group) else { return };
    let known = held.handed.entry(from).or_default();
    *known = mark.taken.max(*known);
    hints.unconfirmed.remove(&(group, from));
    remove_if_delivered(group, operations, cx);
}

/// Deletes the fully delivered hint for `key`. Returns false instead if a new hint has arrived for `group`, or the disk
/// accepts no writes. The caller must then stop deleting the group's hints.
pub(super) fn forget(group: ReplicaGroup, removal: u64, key: &ObjectKey, cx: &mut Context<'_>) -> bool {
    let can_write = cx.may_remove();
    let held = cx.state.repair.hints.held.get_mut(&group).filter(|held| held.removal == Some(removal));
    let Some(held) = held else { return false };
    if !can_write {
        held.removal = None;
        return false;
    }
    cx.remove(group, key);
    cx.state.clock.hand_over();
    cx.state.repair.counters.hints_handed_over += 1;
    true
}

/// Ends the scan that deletes the hints of `group`. The group stays if a new hint has cancelled that `removal`.
pub(super) fn on_forgotten(group: ReplicaGroup, removal: u64, cx: &mut Context<'_>) {
    let hints = &mut cx.state.repair.hints;
    if let Some(held) = hints.held.get(&group).filter(|held| held.removal == Some(removal)) {
        hints.bytes -= held.bytes;
        hints.held.remove(&group);
    }
}

/// Ends the scan that counts the hints, and offers them at once.
pub(super) fn on_count_ended(cx: &mut Context<'_>) {
    cx.state.repair.hints.count = Count::Done;
    cx.state.repair.hints.offer_at = Instant(0);
}

/// Starts the scan that counts the hints in the store. It runs only once after each start of the shard.
pub(super) fn count_once(operations: &mut InFlight, cx: &mut Context<'_>) {
    let Count::Owed(since) = cx.state.repair.hints.count else { return };
    cx.state.repair.hints.count = Count::Begun(cx.now.instant);
    // Check whether a data loss still needs repair. It may not: if the loss hit only vnodes that no other node replicates,
    // it affected only hints.
    wounds::conclude(cx);
    let view = cx.members.view();
    let factors: BTreeSet<Copies> = view.copies().collect();
    let part = |copies: Copies| {
        let foreign = cx.members.own_vnodes().filter(|vnode| !view.is_replica(ReplicaGroup { vnode: *vnode, copies }));
        let ranges: VecDeque<TokenRange> = foreign.map(|vnode| view.ring.bits().tokens(vnode)).collect();
        (!ranges.is_empty()).then(|| (ranges, cx.state.repair.keyspaces_among(view, copies)))
    };
    let task = Task::Count { since, parts: factors.into_iter().filter_map(part).collect(), keyspaces: None };
    store_scan::begin_own(task, operations, cx);
}

/// Accounts for an object found by the startup scan, if it is a hint.
pub(super) fn counted(found: &ScannedObject, cx: &mut Context<'_>) {
    let Some(group) = cx.members.group(&found.key) else { return };
    if cx.members.view().is_replica(group) || cx.members.view().is_gone(found.purge_at) {
        return;
    }
    let hints = &mut cx.state.repair.hints;
    hints.take(group, found.object_bytes.into(), found.lsn);
    if hints.exceeds_hints(group) {
        hints.held.entry(group).or_default().is_former_copy = true;
    }
}
