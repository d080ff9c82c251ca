//! Handles the objects that repair fetches from another replica (the source). They are merged one by one.
//!
//! Many steps share one log sync. That is safe because the progress of a pull stays in memory, and its success waits until
//! the whole log is durable.
//!
//! A data loss may have resurrected deleted objects on the source. Old objects from such a source are therefore
//! accepted only if no more reliable source is known.

use super::operation::{Passes, Phase, Pull, PullStage, WantedNode};
use super::{fail, go_on, postpone, waiting};
use crate::effect::Effect;
use crate::limits::{
    MERGED_OBJECTS_MAX, PEER_WAIT_MAX, PULL_TIME_MAX, PULL_UNSYNCED_BYTES, REFUSED_KEYS_MAX, WOUNDED_ANSWER_OBJECTS_MAX,
};
use crate::node::PeerShard;
use crate::object::KeyedObject;
use crate::operations::in_flight::{InFlight, Operation};
use crate::probe;
use crate::repair::messages::SourceState;
use crate::repair::rate_limiter::RepairTraffic;
use crate::repair::scheduler::Urgency;
use crate::repair::state::RepairState;
use crate::repair::store_scan;
use crate::repair::store_scan::operation::{ScanRequester, Task};
use crate::repair::tree_node::TreeNode;
use crate::replica;
use crate::replica::merge::PulledBy;
use crate::ring::Token;
use crate::shard_state::context::Context;
use crate::ticket::{Lsn, Ticket};
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

/// Handles a batch of objects that repair has fetched from another replica (the source).
///
/// The request listed Merkle tree nodes to fetch, and hashes of local objects to skip. `left` counts the tree nodes at
/// the end of the request that may be incomplete. `unknown` holds the hashes that match no object at the source. `lsns`
/// holds the objects' log sequence numbers at the source, if it sends them.
pub(crate) fn on_objects(
    step: Ticket,
    (from, epoch): (PeerShard, u64),
    (source_state, left): (SourceState, u16),
    (mut objects, lsns, unknown): (Vec<KeyedObject>, Vec<Lsn>, Vec<u64>),
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    // The request names no size, so this answer says nothing about the one to request.
    let Some((ticket, pull)) = waiting::take_answer(from, step, 0, operations, cx) else { return };
    let group = pull.task.group;
    if !pull.accept_answer(epoch, source_state) {
        return fail(ticket, operations, cx);
    }
    if pull.has_source_healed(source_state) {
        return postpone(ticket, cx.now.instant, operations, cx);
    }
    let PullStage::Fetching { wanted_nodes } = &mut pull.stage else { return fail(ticket, operations, cx) };
    let wanted_nodes = core::mem::take(wanted_nodes);
    let parts: Vec<TreeNode> = wanted_nodes.iter().map(|wanted| wanted.part).collect();
    let is_news = pull.put_back(wanted_nodes, left.into(), &objects, cx.members.view().ring.bits());
    if objects.iter().any(|keyed| cx.members.group(&keyed.key) != Some(group)) {
        cx.effects.push(Effect::Disconnect { peer: from });
        return fail(ticket, operations, cx);
    }
    if !is_news {
        return fail(ticket, operations, cx);
    }
    pull.drop_untrusted(&mut objects, cx);
    debug_assert!(
        pull.source_state.is_some_and(|first| first.is_whole)
            || cx.state.repair.wounds.touch(group.vnode)
            || objects.iter().all(|keyed| !cx.members.view().is_old(&keyed.key, &keyed.object)),
        "invariant 5 of sweeps: an intact replica takes an old object from a wounded one"
    );
    if lsns.len() == objects.len()
        && let Some(upto) = pull.covered_upto(source_state)
    {
        pull.covered = lsns.into_iter().map(|lsn| lsn <= upto).collect();
    }
    if pull.has_doubts(cx) && !unknown.is_empty() {
        pull.stage = PullStage::Doubting { objects };
        let task = Task::Doubt { parts, marks: unknown.into_iter().collect() };
        return store_scan::begin(ScanRequester::Pull(step), group, task, operations, cx);
    }
    take_in(ticket, objects, operations, cx);
}

/// Merges the objects received from another replica.
pub(super) fn take_in(ticket: Ticket, objects: Vec<KeyedObject>, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    let covered = core::mem::take(&mut pull.covered).into_iter().chain(core::iter::repeat(false));
    if objects.is_empty() {
        return go_on(ticket, operations, cx);
    }
    let bytes: u64 = objects.iter().map(|keyed| keyed.bytes() as u64).sum();
    cx.state.repair.counters.repair_objects += objects.len() as u64;
    cx.state.repair.counters.repair_moved_bytes += bytes;
    pull.bytes += bytes;
    pull.end = cx.now.instant + PULL_TIME_MAX;
    pull.compare_if_costly();
    pull.unmerged = objects.into_iter().zip(covered).collect();
    merge_some(ticket, operations, cx);
}

/// Merges the next objects of an answer. Requests run between two such steps.
pub(super) fn merge_some(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    if probe::small(PULL_UNSYNCED_BYTES) <= pull.unsynced_bytes {
        pull.unsynced_bytes = 0;
        if !cx.await_durable(pull.merged_upto, ticket) {
            pull.stage = PullStage::Syncing;
            return operations.wake_at(ticket, cx.now.instant + PEER_WAIT_MAX);
        }
    }
    let count = probe::small(cx.state.repair.rate_limiter.merged_at_once(cx.now.instant));
    let objects: Vec<_> = pull.unmerged.drain(..pull.unmerged.len().min(count)).collect();
    let tokens = objects.iter().map(|(keyed, _)| keyed.key.token()).collect();
    pull.stage = PullStage::Merging { tokens, left: objects.len() };
    let bytes: usize = objects.iter().map(|(keyed, _)| keyed.bytes()).sum();
    pull.unsynced_bytes += bytes;
    // Each merge ends by a timeout of its own.
    let deadline = cx.now.instant + PEER_WAIT_MAX + pull.patience();
    operations.wake_at(ticket, deadline);
    cx.state.repair.rate_limiter.spend(RepairTraffic::Objects, bytes as u64, cx.now.instant);
    for (index, (KeyedObject { key, object }, is_covered)) in (0..).zip(objects) {
        replica::absorb(Some(PulledBy { ticket, is_covered, index }), key, object, operations, cx);
    }
}

/// Delivers the queued merge results to their repair sessions. A session resumes once all its merges are done.
pub(crate) fn merged(operations: &mut InFlight, cx: &mut Context<'_>) {
    while let Some((ticket, index, outcome)) = cx.state.repair.merged.pop() {
        let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { continue };
        let PullStage::Merging { tokens, left } = &mut pull.stage else { continue };
        *left -= 1;
        let (token, is_last) = (index.and_then(|index| tokens.get(usize::from(index))).copied(), *left == 0);
        match (outcome, token) {
            (Ok(()), _) => {}
            (Err(refusal), Some(token)) if concerns_one_object(refusal) => pull.note_refused(token, cx),
            (Err(refusal), _) => pull.refusal = Some(refusal),
        }
        if !is_last {
            continue;
        }
        pull.merged_upto = cx.appended();
        let rested = cx.state.repair.rate_limiter.rests_until(RepairTraffic::Objects, cx.now.instant);
        let next_turn = (!pull.unmerged.is_empty()).then(|| cx.now.instant + store_scan::PAUSE_BETWEEN_STEPS);
        if pull.refusal.is_some() {
            fail(ticket, operations, cx);
        } else if let Some(rested) = rested.or(next_turn) {
            pull.stage = PullStage::Resting;
            operations.wake_at(ticket, rested);
        } else {
            go_on(ticket, operations, cx);
        }
    }
}

/// True if the reason for refusing a merge applies to only one object. The pull then goes on.
fn concerns_one_object(refusal: Refusal) -> bool {
    matches!(refusal, Refusal::ClockSkew | Refusal::TooManySiblings)
}

impl Pull {
    /// Requests the objects under `wanted_nodes`. `marks` has the hashes of the local objects, for those that name them.
    pub(super) fn fetch(&mut self, wanted_nodes: Vec<WantedNode>, marks: Vec<Vec<u64>>, cx: &mut Context<'_>) {
        let mut marks = marks.into_iter();
        let mut known = |node: &WantedNode| node.names_own.then(|| marks.next()).flatten().unwrap_or_default();
        let wanted = wanted_nodes.iter().map(|node| self.want(node.part, known(node))).collect();
        self.stage = PullStage::Fetching { wanted_nodes };
        let (ticket, group) = (self.step, self.task.group);
        let objects_max = if self.fetches_all_of_wounded() { WOUNDED_ANSWER_OBJECTS_MAX } else { MERGED_OBJECTS_MAX };
        self.send_request(PeerMessage::Want { ticket, group, wanted, objects_max }, cx);
    }

    /// Leaves the object of `token` to later pulls.
    fn note_refused(&mut self, token: Token, cx: &mut Context<'_>) {
        if self.refused.len() < probe::small(REFUSED_KEYS_MAX) {
            self.refused.insert(token);
            self.progress(cx).owed.insert(token);
        } else {
            self.has_gaps = true;
        }
    }

    /// Returns how far incremental repair has covered the source replica's log, or `None` if that is unknown. Every
    /// object up to this position should already be stored locally.
    fn covered_upto(&self, current: SourceState) -> Option<Lsn> {
        let (first, current) = (self.source_state?.cursor?, current.cursor?);
        // A pull with a refused object saves no cursor, and so claims nothing.
        let claims =
            matches!((self.passes, &self.phase), (Passes::CaughtUp, Phase::Audit(_))) && self.refused.is_empty();
        (claims && first.is_of_history(current)).then_some(first.upto)
    }

    /// Removes the old objects from an answer, unless this pull accepts them.
    pub(super) fn drop_untrusted(&mut self, objects: &mut Vec<KeyedObject>, cx: &Context<'_>) {
        if !objects.is_empty() && !self.takes_old(cx) {
            let count = objects.len();
            objects.retain(|keyed| !cx.members.view().is_old(&keyed.key, &keyed.object));
            // The old objects of a replica are taken once it is intact again, so no cursor may pass them.
            self.has_gaps |= objects.len() < count && self.task.urgency != Urgency::Hints;
        }
    }

    /// True if this repair session accepts old objects from its source replica.
    ///
    /// If the source has lost data, its old objects may be resurrected deletes. They are then accepted only if this
    /// replica has lost data too and knows no intact replica of the current ring. A replica of the next ring alone may
    /// be intact and still empty.
    fn takes_old(&self, cx: &Context<'_>) -> bool {
        let RepairState { wounds, scheduler, .. } = &cx.state.repair;
        let group = self.task.group;
        let is_replica = cx.members.view().replicas(group).any(|replica| replica == self.task.source);
        let is_whole = self.source_state.is_some_and(|source_state| source_state.is_whole);
        let placement = cx.members.view().placement(group);
        let is_present = |node| placement.place(node).is_some_and(|place| placement.ring.has(place));
        let is_witness = |node| is_present(node);
        let knows_nobody = || wounds.touch(group.vnode) && !scheduler.heard_whole(group).any(is_witness);
        is_replica && (is_whole || knows_nobody())
    }
}
