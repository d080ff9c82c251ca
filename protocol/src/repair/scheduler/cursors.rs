//! Schedules incremental repair. A repair cursor records how much of another replica's log has been merged. This module
//! stores the cursors, and schedules frequent fetches of the changes after them.

use core::time::Duration;

use super::{BehindCause, FRONT_OF_QUEUE, NextPull, Pair, PullTask, RepairScheduler, Urgency};
use crate::limits::{CURSOR_INTERVAL, HEAR_WHOLE_AFTER, SAVED_PAIRS_MAX};
use crate::node::NodeId;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::repair::cursors::{FetchedHint, HolderCursor, KnownCursor, PartialCursor, RelayedCursors, ReplicaCursor};
use crate::repair::messages::{CursorBase, RepairCursor};
use crate::ring::{ReplicaGroup, VNode};
use crate::ticket::Lsn;

impl RepairScheduler {
    /// Does nothing unless `source` is another replica of `group`.
    pub(crate) fn set_proof(&mut self, group: ReplicaGroup, source: NodeId, proof: Option<ReplicaCursor>) {
        let Some(place) = self.place(group, source) else { return };
        self.change(place, |pair| {
            pair.proof = proof;
            pair.since = proof.map_or(pair.since, |proof| proof.own);
        });
    }

    pub(super) fn set_holder_cursor(&mut self, group: ReplicaGroup, holder: NodeId, cursor: Option<HolderCursor>) {
        self.holder_cursors.remove(&(group, holder));
        if let Some(cursor) = cursor {
            if SAVED_PAIRS_MAX <= self.holder_cursors.len() {
                self.holder_cursors.pop_first();
            }
            self.holder_cursors.insert((group, holder), cursor);
        }
    }

    #[inline]
    pub(crate) fn proof(&self, group: ReplicaGroup, source: NodeId) -> Option<ReplicaCursor> {
        self.pairs[self.place(group, source)?].proof
    }

    pub(crate) fn proofs(&self) -> impl Iterator<Item = (ReplicaGroup, NodeId, ReplicaCursor)> {
        self.pairs.iter().filter_map(|pair| Some((pair.group, pair.source, pair.proof?)))
    }

    pub(crate) fn known_cursor(&self, group: ReplicaGroup, source: NodeId) -> Option<KnownCursor> {
        match self.place(group, source) {
            Some(place) => self.pairs[place].proof.map(KnownCursor::Replica),
            None => self.holder_cursors.get(&(group, source)).copied().map(KnownCursor::Holder),
        }
    }

    /// This replica's cursors of `group`, as `requester` receives them.
    pub(crate) fn cursors_for(&self, group: ReplicaGroup, requester: NodeId) -> RelayedCursors {
        let others = self.pairs_of(group).filter(|pair| pair.source != requester);
        let proofs = others.filter_map(|pair| Some((pair.source, pair.proof?.cursor))).collect();
        RelayedCursors { proofs, hint: self.fetched_from(group, requester) }
    }

    pub(crate) fn fetched_from(&self, group: ReplicaGroup, source: NodeId) -> Option<FetchedHint> {
        let proof = self.pairs[self.place(group, source)?].proof;
        let of_pass = self.progress.get(&(group, source)).and_then(|progress| progress.position);
        of_pass.map(|position| position.cursor).or(proof.map(|proof| proof.cursor)).map(FetchedHint)
    }

    /// Takes over the proofs of a source of which this replica has merged everything. `own` is for a pair without one.
    pub(crate) fn inherit(&mut self, group: ReplicaGroup, relayed: &RelayedCursors, own: Lsn) {
        for &(source, mut cursor) in &relayed.proofs {
            if is_planted(Planted::InheritedCursorsLate) {
                cursor.upto.0 += 8;
            }
            // The end of a running pull sets the proof, and that pull may have found the cursor invalid.
            let Some(place) = self.place(group, source).filter(|place| !self.pairs[*place].is_running) else {
                continue;
            };
            let Pair { proof, must_compare, .. } = self.pairs[place];
            if !must_compare && proof.is_none_or(|known| cursor.covers(known.cursor)) {
                probe::reach(Probe::CursorInherited);
                let own = proof.map_or(own, |known| known.own);
                self.change(place, |pair| pair.proof = Some(ReplicaCursor { cursor, own }));
            }
        }
    }

    /// The record of the source from which `task` can pull, given the source's `base` and its current `cursor`.
    pub(crate) fn start_from(&self, task: PullTask, base: CursorBase, cursor: RepairCursor) -> Option<Lsn> {
        let Some(lineage) = base.older else { return Some(base.upto) };
        let PartialCursor(older) = self.pairs[self.place(task.group, task.source)?].older?;
        older.is_of_history(RepairCursor { lineage, ..cursor }).then(|| base.upto.min(older.upto))
    }

    /// Queues a pull that gets a cursor once the wounded source of `task` is filled.
    pub(crate) fn await_base(&mut self, task: PullTask, now: Instant) {
        if let Some(place) = self.place(task.group, task.source) {
            self.want(place, Urgency::Round, now + HEAR_WHOLE_AFTER);
        }
    }

    /// Discards this replica's positions in the logs of the other replicas of `vnode`.
    pub(crate) fn forget_cursors(&mut self, vnode: VNode) {
        for place in self.places_of(vnode) {
            self.change(place, |pair| {
                pair.older = None;
                pair.proof = None;
            });
        }
    }

    /// Queues a pull from `origin`, for which the pull `task` then waits. Returns false if it has waited before, or if
    /// that pull would be a comparison too.
    pub(crate) fn pull_first(&mut self, task: PullTask, origin: NodeId, now: Instant) -> bool {
        let place =
            if self.known_cursor(task.group, origin).is_some() { self.place(task.group, task.source) } else { None };
        if place.is_none_or(|place| core::mem::replace(&mut self.pairs[place].has_deferred, true)) {
            return false;
        }
        match self.place(task.group, origin) {
            Some(place) => self.want(place, Urgency::Returned, now),
            None => self.offered(task.group, origin),
        }
        true
    }

    /// Discards all positions of `vnode` after a failed self-check. The replica is behind until it has compared it with
    /// each source.
    pub(crate) fn distrust(&mut self, vnode: VNode, now: Instant) {
        self.note_cause(BehindCause::MissedWrites);
        self.forget_progress(|_, _| true, vnode);
        for place in self.places_of(vnode) {
            self.change(place, |pair| (pair.proof, pair.older, pair.must_compare) = (None, None, true));
            self.ask_pair(place, now);
            self.fall_behind(place, now);
        }
    }

    /// True if no comparison of `vnode` has succeeded since [`RepairScheduler::distrust`].
    pub(crate) fn is_distrusted(&self, vnode: VNode) -> bool {
        let pairs = &self.pairs[self.places_of(vnode)];
        !pairs.is_empty() && pairs.iter().all(|pair| pair.must_compare)
    }

    /// Queues a periodic pull of `group` from each other replica, ahead of its time.
    pub(crate) fn pull_early(&mut self, group: ReplicaGroup, now: Instant) {
        for place in self.places_of(group.vnode) {
            if self.pairs[place].group == group && self.pairs[place].proof.is_some() {
                self.want(place, Urgency::Round, now);
            }
        }
    }

    /// Advances the cursors of `group` at once, because `receiver` is filled from this replica and will inherit them. It
    /// would otherwise fetch all that is later one by one, although the fill has brought it.
    pub(crate) fn pull_for_heir(&mut self, group: ReplicaGroup, receiver: NodeId, now: Instant) {
        for place in self.places_of(group.vnode) {
            let pair = &self.pairs[place];
            let is_ready =
                !pair.is_running && pair.next != NextPull::PutOff && pair.queued().is_none_or(|(_, at)| at <= now);
            if pair.group == group && pair.source != receiver && pair.proof.is_some() && is_ready {
                self.want(place, Urgency::Returned, FRONT_OF_QUEUE);
            }
        }
    }

    /// True if `group` can be repaired incrementally from each of its other replicas, because a position in each one's
    /// log (a cursor) is saved. The group then needs no periodic Merkle tree comparison.
    pub(crate) fn has_all_cursors(&self, group: ReplicaGroup) -> bool {
        self.pairs[self.places_of(group.vnode)].iter().all(|pair| pair.group != group || pair.proof.is_some())
    }

    /// True if this replica is known to need a repair of `group` from `source`, because it may have missed writes.
    pub(crate) fn is_behind(&self, group: ReplicaGroup, source: NodeId) -> bool {
        self.place(group, source).is_some_and(|place| !self.pairs[place].is_pulled())
    }

    /// Starts the next periodic incremental pull, if it is due. These pulls are spread evenly over [`CURSOR_INTERVAL`],
    /// and visit every (replica group, source) pair that has a repair cursor.
    pub(super) fn next_by_cursor(&mut self, now: Instant) -> Option<PullTask> {
        if self.next_cursor_round().is_none_or(|at| now < at) {
            return None;
        }
        self.cursor_round_at = now + self.cursor_round_gap();
        self.cursor_round_place = self.next_place_with_cursor()?;
        if self.must_wait(self.cursor_round_place, now) {
            None
        } else {
            self.start_of_round(self.cursor_round_place, now)
        }
    }

    /// The time between two pulls of the round. At least one pair must have a cursor.
    pub(super) fn cursor_round_gap(&self) -> Duration {
        CURSOR_INTERVAL / u32::try_from(self.tally.cursors).unwrap_or(u32::MAX)
    }

    pub(super) fn next_place_with_cursor(&self) -> Option<usize> {
        let mut places = (1..=self.pairs.len()).map(|step| (self.cursor_round_place + step) % self.pairs.len());
        places.find(|place| self.pairs[*place].proof.is_some())
    }

    pub(super) fn next_cursor_round(&self) -> Option<Instant> {
        (0 < self.tally.cursors).then_some(self.cursor_round_at)
    }
}
