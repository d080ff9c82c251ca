//! The Merkle tree comparison of a pull: compares local digests with the source's and descends where they differ, so
//! that only differing ranges are listed and fetched.

use super::operation::{Phase, Pull, PullStage, WantedNode};
use super::{fail, go_on, merging, opening, postpone, waiting};
use crate::limits::{FEW_OBJECTS, PART_LEVEL_MAX, WANTED_OBJECTS};
use crate::node::PeerShard;
use crate::operations::in_flight::{InFlight, Operation};
use crate::probe::{self, Probe};
use crate::repair::digest_sums::Trust;
use crate::repair::messages::SourceState;
use crate::repair::store_scan::operation::Task;
use crate::repair::tree_node::{CHILDREN, NodeDigest, TreeNode};
use crate::repair::{ingest, wounds};
use crate::shard_state::context::Context;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;

/// Repair imports a token range in bulk, without merging, if the source replica has at least this many times as many
/// objects there. Requiring an empty local range would not work, because a new replica accepts writes before it
/// receives the older objects.
const FILL_OVER: u32 = 3;

/// Continues a pull with the result of its scan of the local store.
pub(in crate::repair) fn on_scan_ended(step: Ticket, task: Task, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some((ticket, pull)) = waiting::pull_at(step, operations) else { return };
    match (&mut pull.stage, task) {
        (PullStage::Naming, Task::Changes(scan)) => {
            let Phase::Changes(changes) = &mut pull.phase else { return };
            changes.set_names(scan);
            go_on(ticket, operations, cx);
        }
        (PullStage::Surveying, Task::Survey(survey)) => opening::on_survey(ticket, survey, operations, cx),
        (PullStage::Comparing { .. }, Task::Compare(sums)) if sums.is_oversized() => {
            divide_if_large(ticket, sums.estimate(), operations, cx);
        }
        (PullStage::Comparing { own, theirs, .. }, Task::Compare(sums)) => {
            *own = Some(sums.into_digests());
            if theirs.is_none() && pull.request.is_none() {
                pull.request_digests(cx);
            }
            compare(ticket, operations, cx);
        }
        (PullStage::Listing { wanted_nodes }, Task::List { marks, .. }) => {
            let wanted_nodes = core::mem::take(wanted_nodes);
            pull.fetch(wanted_nodes, marks, cx);
        }
        (PullStage::Doubting { objects }, Task::Doubt { .. }) => {
            let objects = core::mem::take(objects);
            merging::take_in(ticket, objects, operations, cx);
        }
        _ => {}
    }
}

/// Begins the current slice again with fewer tokens, if it is too large for a virtual node of `estimate` keys.
pub(super) fn divide_if_large(ticket: Ticket, estimate: u64, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    let PullStage::Comparing { is_slice: true, .. } = pull.stage else { return };
    let Some(walk) = pull.walk().filter(|walk| walk.estimate_max().is_some_and(|most| most < estimate)) else { return };
    walk.repeat(estimate);
    pull.blind_max.take_if(|most| u64::from(*most) < estimate);
    go_on(ticket, operations, cx);
}

/// Handles the Merkle tree digests that the source replica has sent for a repair pull.
pub(crate) fn compared(
    step: Ticket,
    (from, epoch): (PeerShard, u64),
    source_state: SourceState,
    summaries: Vec<NodeDigest>,
    operations: &mut InFlight,
    cx: &mut Context<'_>,
) {
    let Some((ticket, pull)) = waiting::take_answer(from, step, 0, operations, cx) else { return };
    let is_valid = pull.accept_answer(epoch, source_state);
    if is_valid && pull.has_source_healed(source_state) {
        return postpone(ticket, cx.now.instant, operations, cx);
    }
    match &mut pull.stage {
        PullStage::Comparing { parts, theirs, .. } if is_valid && summaries.len() == parts.len() => {
            waiting::count_digests(&summaries, cx);
            *theirs = Some(summaries);
            compare(ticket, operations, cx);
        }
        _ => fail(ticket, operations, cx),
    }
}

/// Compares the local Merkle tree digests with those of the source replica, once both are available.
fn compare(ticket: Ticket, operations: &mut InFlight, cx: &mut Context<'_>) {
    let Some(Operation::Pull(pull)) = operations.get_mut(ticket) else { return };
    let PullStage::Comparing { parts, is_slice, own: Some(own), theirs: Some(theirs) } = &mut pull.stage else {
        return;
    };
    let (parts, own, theirs) = (core::mem::take(parts), core::mem::take(own), core::mem::take(theirs));
    if *is_slice && !pull.size_next_slice(&own, &theirs, cx) {
        return go_on(ticket, operations, cx);
    }
    pull.has_objects |= own.iter().chain(&theirs).any(|summary| summary.parts != [0; CHILDREN]);
    // A cursor proves that the source can send stored records, and that none of its old objects must be filtered out.
    let may_fill = pull.slot.is_some() && pull.source_state.is_some_and(|state| state.cursor.is_some());
    let has_doubts = pull.has_doubts(cx);
    for (part, (own, theirs)) in parts.into_iter().zip(own.iter().zip(&theirs)) {
        pull.compare_digests(part, own, theirs, may_fill, has_doubts);
    }
    if !pull.fills.is_empty() {
        probe::reach(Probe::PartsFilled);
        ingest::fill_parts(pull.task, cx);
    }
    go_on(ticket, operations, cx);
}

impl Pull {
    /// The cached leaves that this replica may use. The descent into a slice uses those that the slice has just read.
    pub(super) fn own_trust(&self, is_slice: bool) -> Trust {
        if is_slice && self.task.must_compare {
            Trust::NoLeaf
        } else if is_slice && self.task.is_asked {
            Trust::CheckedLeaves
        } else {
            Trust::AllLeaves
        }
    }

    /// True if the source may not use cached digests.
    pub(super) fn reads_store(&self, is_slice: bool) -> bool {
        self.own_trust(is_slice) != Trust::AllLeaves
    }

    /// Asks the source for its digests of the tree nodes that are being compared.
    pub(super) fn request_digests(&mut self, cx: &mut Context<'_>) {
        let PullStage::Comparing { parts, is_slice, .. } = &self.stage else { return };
        let (ticket, group, reads_store) = (self.step, self.task.group, self.reads_store(*is_slice));
        self.send_request(PeerMessage::Compare { ticket, group, parts: parts.clone(), reads_store }, cx);
    }

    /// Counts the keys of a slice. Returns false if the pull has not read its own digests, and the source has so many
    /// objects that it must repeat the slice with them.
    fn size_next_slice(&mut self, own: &[NodeDigest], theirs: &[NodeDigest], cx: &Context<'_>) -> bool {
        let [own, theirs] = [own, theirs].map(|digests| digests.iter().map(|one| u64::from(one.objects)).sum::<u64>());
        let was_blind = self.blind_max.is_some();
        self.blind_max = self.blind_max.and_then(|most| most.checked_sub(u32::try_from(theirs).ok()?));
        let counts = was_blind == self.blind_max.is_some();
        let Some(walk) = self.walk() else { return counts };
        let estimate = walk.estimate_from(own.max(theirs));
        if counts {
            walk.on_compared(estimate, cx.now.instant)
        } else {
            walk.repeat(estimate)
        }
        counts
    }

    /// True if this repair session should delete old local objects that the source replica lacks. This replica must
    /// have lost data, and the source must be an intact replica in the current ring.
    ///
    /// Every intact replica has received all objects of that age. If the source lacks one, it has since been replaced
    /// or purged. The local copy was then resurrected by the data loss.
    pub(super) fn has_doubts(&self, cx: &Context<'_>) -> bool {
        let placement = cx.members.view().placement(self.task.group);
        let is_wounded = wounds::is_wounded(self.task.group.vnode, cx);
        let is_judge = placement.place(self.task.source).is_some_and(|place| placement.ring.has(place));
        let is_whole = self.source_state.is_some_and(|source_state| source_state.is_whole);
        is_wounded && is_judge && is_whole
    }

    /// Queues the children of the Merkle tree node `part` whose digests differ between the two replicas. Small children
    /// are queued for fetching, and large ones for further comparison.
    ///
    /// If `may_fill` is true, children that are nearly empty locally are imported in bulk instead. Receiving a few
    /// duplicates costs less than finding out which objects are missing.
    fn compare_digests(
        &mut self,
        part: TreeNode,
        own: &NodeDigest,
        theirs: &NodeDigest,
        may_fill: bool,
        has_doubts: bool,
    ) {
        let doubted = if has_doubts { own.objects } else { 0 };
        let objects = theirs.objects.max(doubted).div_ceil(CHILDREN as u32);
        let has_little = !has_doubts && own.objects <= theirs.objects / FILL_OVER;
        for (index, (own_mark, their_mark)) in own.parts.iter().zip(&theirs.parts).enumerate() {
            // Skip children that are equal or empty at the source. With `has_doubts`, an empty one is still visited,
            // because local objects may need to be removed.
            if own_mark == their_mark || *their_mark == 0 && !has_doubts {
                continue;
            }
            let child = part.child(index);
            if may_fill && (*own_mark == 0 || has_little) {
                self.fills.push(child);
                continue;
            }
            let is_few = (objects as usize) < probe::small(FEW_OBJECTS as usize + 1);
            let is_small = is_few || (*own_mark == 0 && objects <= WANTED_OBJECTS);
            if is_small || child.level() == PART_LEVEL_MAX {
                // Decide whether to send the local hashes, so that the source can skip those objects. If it has far
                // fewer objects, receiving all of them is cheaper.
                let names_own = *own_mark != 0 && (has_doubts || own.objects / 4 <= theirs.objects);
                self.wanted_nodes.push(WantedNode { part: child, objects, names_own });
            } else {
                self.parts.push(child);
            }
        }
    }
}
