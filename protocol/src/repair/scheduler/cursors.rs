//! Schedules incremental repair. A repair cursor records how much of another replica's log has been merged. This module
//! stores the cursors, and schedules frequent fetches of the changes after them.

use core::time::Duration;

use super::{BehindCause, FRONT_OF_QUEUE, Pair, PullTask, RepairScheduler, Urgency};
use crate::limits::{CURSOR_INTERVAL, HEAR_WHOLE_AFTER, SAVED_PAIRS_MAX};
use crate::node::NodeId;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::repair::messages::{CursorBase, RepairCursor};
use crate::ring::{ReplicaGroup, VNode};
use crate::ticket::Lsn;

/// The log positions that record how far a replica group has been repaired from one source replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PullPosition {
    /// A position in the source replica's log. All its objects up to that position are durably merged into this
    /// replica. If the source only holds hints or a former copy, that excludes the objects from before a sweep.
    pub(crate) cursor: RepairCursor,
    /// A position in the local log. The next repair sends the hashes of the local objects written after this position.
    /// The source replica probably has the same writes, and can omit them from its answer.
    pub(crate) own: Lsn,
}

impl RepairScheduler {
    /// Sets the position for `source`, which may be a holder of hints or of a former copy.
    pub(crate) fn set_position(&mut self, group: ReplicaGroup, source: NodeId, position: Option<PullPosition>) {
        let Some(place) = self.place(group, source) else { return self.set_holder_position(group, source, position) };
        self.change(place, |pair| {
            pair.position = position;
            pair.since = position.map_or(pair.since, |position| position.own);
        });
    }

    pub(super) fn set_holder_position(&mut self, group: ReplicaGroup, holder: NodeId, position: Option<PullPosition>) {
        self.holder_positions.remove(&(group, holder));
        if let Some(position) = position {
            if SAVED_PAIRS_MAX <= self.holder_positions.len() {
                self.holder_positions.pop_first();
            }
            self.holder_positions.insert((group, holder), position);
        }
    }

    pub(crate) fn position(&self, group: ReplicaGroup, source: NodeId) -> Option<PullPosition> {
        match self.place(group, source) {
            Some(place) => self.pairs[place].position,
            None => self.holder_positions.get(&(group, source)).copied(),
        }
    }

    /// The groups and sources that have a position, holders included.
    pub(super) fn positioned(&self) -> impl Iterator<Item = (ReplicaGroup, NodeId)> {
        self.positions().map(|(group, source, _)| (group, source)).chain(self.holder_positions.keys().copied())
    }

    /// This replica's cursors for the other replicas of `group`, as `requester` receives them. It cannot inherit the one
    /// for itself, so that is [`RepairScheduler::fetched_from`].
    pub(crate) fn cursors_for(&self, group: ReplicaGroup, requester: NodeId) -> Vec<(NodeId, RepairCursor)> {
        let cursor_of = |pair: &Pair| match pair.source == requester {
            true => self.fetched_from(group, requester),
            false => pair.position.map(|position| position.cursor),
        };
        self.pairs_of(group).filter_map(|pair| Some((pair.source, cursor_of(pair)?))).collect()
    }

    /// The record of `source` up to which a pass has fetched the objects of `group`, even if no pull has succeeded yet.
    /// It tells that replica which of its objects it need not name any more, and proves nothing else.
    pub(crate) fn fetched_from(&self, group: ReplicaGroup, source: NodeId) -> Option<RepairCursor> {
        let of_pass = self.progress.get(&(group, source)).and_then(|progress| progress.position);
        of_pass.or_else(|| self.pairs[self.place(group, source)?].position).map(|position| position.cursor)
    }

    /// Takes over the `cursors` of a source of which this replica has merged everything. `own` is for a pair without a
    /// position.
    pub(crate) fn inherit(&mut self, group: ReplicaGroup, cursors: &[(NodeId, RepairCursor)], own: Lsn) {
        for &(source, mut cursor) in cursors {
            cursor.upto.0 += 8 * u64::from(is_planted(Planted::InheritedCursorsLate));
            // The end of a running pull sets the position, and that pull may have found the cursor invalid.
            let Some(place) = self.place(group, source).filter(|place| !self.pairs[*place].is_running) else {
                continue;
            };
            let Pair { position, must_compare, .. } = self.pairs[place];
            if !must_compare && position.is_none_or(|known| cursor.covers(known.cursor)) {
                probe::reach(Probe::CursorInherited);
                let own = position.map_or(own, |known| known.own);
                self.change(place, |pair| pair.position = Some(PullPosition { cursor, own }));
            }
        }
    }

    /// The record of the source from which `task` can pull, given the source's `base` and its current `cursor`.
    pub(crate) fn start_from(&self, task: PullTask, base: CursorBase, cursor: RepairCursor) -> Option<Lsn> {
        let Some(lineage) = base.older else { return Some(base.upto) };
        let older = self.pairs[self.place(task.group, task.source)?].older?;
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
                pair.position.take_if(|_| !is_planted(Planted::CursorOutlivesWound));
            });
        }
    }

    /// Queues a pull from `origin`, for which the pull `task` then waits. Returns false if it has waited before, or if
    /// that pull would be a comparison too.
    pub(crate) fn pull_first(&mut self, task: PullTask, origin: NodeId, now: Instant) -> bool {
        let place = self.place(task.group, task.source).filter(|_| self.position(task.group, origin).is_some());
        if place.is_none_or(|place| core::mem::replace(&mut self.pairs[place].has_deferred, true)) {
            return false;
        }
        match self.place(task.group, origin) {
            Some(place) => self.want(place, Urgency::Returned, now),
            None => self.offered(task.group, origin),
        }
        true
    }

    /// The position in the log of `source` up to which this replica has merged everything of `group`.
    #[inline]
    pub(crate) fn cursor(&self, group: ReplicaGroup, source: NodeId) -> Option<RepairCursor> {
        Some(self.pairs[self.place(group, source)?].position?.cursor)
    }

    /// Discards all positions of `vnode` after a failed self-check. The replica is behind until it has compared it with
    /// each source.
    pub(crate) fn distrust(&mut self, vnode: VNode, now: Instant) {
        self.note_cause(BehindCause::MissedWrites);
        self.forget_progress(|_, _| true, vnode);
        for place in self.places_of(vnode) {
            self.change(place, |pair| (pair.position, pair.older, pair.must_compare) = (None, None, true));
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
            if self.pairs[place].group == group && self.pairs[place].position.is_some() {
                self.want(place, Urgency::Round, now);
            }
        }
    }

    /// Advances the cursors of `group` at once, because `receiver` is filled from this replica and will inherit them. It
    /// would otherwise fetch all that is later one by one, although the fill has brought it.
    pub(crate) fn pull_for_heir(&mut self, group: ReplicaGroup, receiver: NodeId, now: Instant) {
        for place in self.places_of(group.vnode) {
            let pair = &self.pairs[place];
            let is_ready = !pair.is_running && !pair.is_put_off && pair.queued.is_none_or(|(_, at)| at <= now);
            if pair.group == group && pair.source != receiver && pair.position.is_some() && is_ready {
                self.want(place, Urgency::Returned, FRONT_OF_QUEUE);
            }
        }
    }

    /// Returns the saved progress of incremental repair, as log positions for each (replica group, source replica)
    /// pair. Pairs without saved progress are omitted.
    pub(crate) fn positions(&self) -> impl Iterator<Item = (ReplicaGroup, NodeId, PullPosition)> {
        self.pairs.iter().filter_map(|pair| Some((pair.group, pair.source, pair.position?)))
    }

    /// True if `group` can be repaired incrementally from each of its other replicas, because a position in each one's
    /// log (a cursor) is saved. The group then needs no periodic Merkle tree comparison.
    pub(crate) fn has_all_cursors(&self, group: ReplicaGroup) -> bool {
        self.pairs[self.places_of(group.vnode)].iter().all(|pair| pair.group != group || pair.position.is_some())
    }

    /// True if this replica is known to need a repair of `group` from `source`, because it may have missed writes.
    pub(crate) fn is_behind(&self, group: ReplicaGroup, source: NodeId) -> bool {
        self.place(group, source).is_some_and(|place| !self.pairs[place].is_pulled)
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
        places.find(|place| self.pairs[*place].position.is_some())
    }

    pub(super) fn next_cursor_round(&self) -> Option<Instant> {
        (0 < self.tally.cursors).then_some(self.cursor_round_at)
    }
}
