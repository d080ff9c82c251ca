//! Schedules repair pulls: chooses the next replica group, and the replica (the source) to pull it from.
//!
//! A *pair* is a replica group that this shard stores, plus one other replica of that group. Pairs are pulled in the
//! order of [`Urgency`]. In addition, each pair is pulled once per [`REPAIR_INTERVAL`] regardless of urgent work, and
//! once per [`CURSOR_INTERVAL`] if it has a repair cursor and its source may have written something.

use core::num::NonZeroU16;
use std::collections::{BTreeMap, BTreeSet};

use super::BehindCause;
use super::cursors::{HolderCursor, PullPosition};
use crate::limits::{CURSOR_INTERVAL, HEAR_WHOLE_AFTER, PULL_AGAIN_AFTER, PULL_PATIENCE_MAX, REPAIR_INTERVAL};
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::ring::{ReplicaGroup, VNode, VNodeBits};
use crate::ticket::Lsn;

use bursts::BurstMeter;
pub(crate) use pair::Tally;
use pair::{NextPull, Pair, Standing};
use places::VNodeEnds;
pub(crate) use progress::{Audit, Milestone, Pass, PullProgress, WalkPace};
use quiet::LogEnd;
use unreachable::Checks;

mod adopt;
mod audits;
mod bursts;
mod cursors;
mod holders;
mod losses;
mod missed;
mod pair;
mod places;
mod progress;
mod quiet;
#[cfg(test)]
mod tests;
mod unreachable;

/// The earliest possible due time, which puts a repair session at the front of the queue.
///
/// It is used for the pull that follows a fill. The filled range can then serve requests without waiting for other fills.
const FRONT_OF_QUEUE: Instant = Instant(0);

/// The reason for an anti-entropy repair session, which is also its priority. Variants are ordered from most to least
/// urgent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Urgency {
    /// This replica may have lost data, and does not serve the range until it is pulled.
    Wounded,
    /// This replica may have missed writes, for example because it or the source was unreachable.
    Returned,
    /// The source node holds hints for this node.
    Hints,
    Asked,
    Round,
}

impl Urgency {
    const ALL: [Urgency; 5] = [Urgency::Wounded, Urgency::Returned, Urgency::Hints, Urgency::Asked, Urgency::Round];
}

/// A scheduled repair pull, which fetches the missing objects of one replica group from one other replica (the source).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PullTask {
    pub(crate) group: ReplicaGroup,
    pub(crate) source: NodeId,
    pub(crate) urgency: Urgency,
    pub(crate) begun: Instant,
    /// The number of consecutive failed pulls from this source. Each one doubles the timeout.
    pub(crate) patience: u8,
    /// True if this repair pull may import objects in bulk, without merging, into ranges that are empty locally.
    pub(crate) may_fill: bool,
    /// The log positions from which incremental repair resumes, saved by the previous session with this source replica.
    /// `None` if the source provided no cursor.
    pub(crate) position: Option<PullPosition>,
    /// True if an operator has requested a full Merkle tree comparison. It runs even if incremental repair is possible.
    pub(crate) is_asked: bool,
    /// See [`Pair::asks`].
    pub(crate) asks: u8,
    /// See [`Pair::since`].
    pub(crate) since: Lsn,
    /// True if the source's base must not replace the comparison.
    pub(crate) must_compare: bool,
}

/// An item in the repair queue. `Pair` repairs a replica group from one other replica, and holds an index into the
/// scheduler's `pairs`. `Hints` fetches the hints that a node holds. Items of equal urgency and due time run in variant
/// order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Duty {
    Pair(u32),
    Hints(ReplicaGroup, NodeId),
}

/// A shard's repair scheduler: the state of each (replica group, source) pair, and the queue of pulls.
#[derive(Debug, Default)]
pub(crate) struct RepairScheduler {
    /// The (replica group, source) pairs, sorted by group.
    pairs: Vec<Pair>,
    vnode_ends: VNodeEnds,
    bits: VNodeBits,
    queue: BTreeSet<(Urgency, Instant, Duty)>,
    /// The nodes from which this replica has fetched hints since the last sweep, by replica group. These nodes may still keep
    /// the hints for other replicas, so this replica asks them again if it loses data.
    hint_holders: BTreeSet<(ReplicaGroup, NodeId)>,
    /// The nodes whose hints this replica must fetch again, because it has lost data. They consider the hints delivered
    /// and do not offer them again. So this replica must retry a failed fetch itself.
    hints_owed: BTreeSet<(ReplicaGroup, NodeId)>,
    holder_cursors: BTreeMap<(ReplicaGroup, NodeId), HolderCursor>,
    /// The pulls of hints that are running.
    running_hints: BTreeSet<(ReplicaGroup, NodeId)>,
    progress: BTreeMap<(ReplicaGroup, NodeId), PullProgress>,
    /// The number of virtual nodes with pairs that this shard keeps in the current ring, and in either ring.
    vnodes: (usize, usize),
    /// The peer shards that have coordinated a Paxos write to a key of this shard without being replicas of that key.
    outside_coordinators: BTreeSet<PeerShard>,
    tally: Tally,
    cause: BehindCause,
    checks: Checks,
    bursts: BurstMeter,
    round_at: Instant,
    round_place: usize,
    cursor_round_at: Instant,
    cursor_round_place: usize,
    log_ends: BTreeMap<PeerShard, LogEnd>,
    /// The time until which requested comparisons wait for a source that has become unreachable meanwhile.
    awaited_until: BTreeMap<NodeId, Instant>,
}

impl RepairScheduler {
    /// Starts the next pull that is due. Periodic pulls come first, because they are rare; then the most urgent queued
    /// pull.
    pub(super) fn next(&mut self, now: Instant) -> Option<PullTask> {
        self.queue_checks(now);
        if let Some(task) = self.next_of_round(now).or_else(|| self.next_by_cursor(now)) {
            return Some(task);
        }
        while let Some((urgency, duty)) = self.take_due(now) {
            match duty {
                Duty::Hints(group, source) => {
                    if let Some(task) = self.start_hints(group, source, now) {
                        return Some(task);
                    }
                }
                Duty::Pair(place) if self.must_wait(place as usize, now) => {
                    self.pairs[place as usize].next = NextPull::Unplanned;
                    self.want(place as usize, urgency, now + PULL_AGAIN_AFTER);
                    self.pairs[place as usize].wait();
                }
                Duty::Pair(place) => return Some(self.start(place as usize, now)),
            }
        }
        None
    }

    /// True if the pull at index `place` must wait for another one of its group, so that two sources do not send the
    /// same objects. It waits for:
    ///
    /// - a running pull, unless that one's source has failed and has not worked since;
    /// - an interrupted pass that has come further than its own, and is at least as urgent.
    ///
    /// A pair that was pulled lately has little to fetch. It passes a long pull, so that its cursor stays fresh.
    fn must_wait(&self, place: usize, now: Instant) -> bool {
        let own = &self.pairs[place];
        let urgency = own.queued().map_or(Urgency::Round, |(urgency, _)| urgency);
        let is_fresh = !own.is_advancing && !own.is_owed() && now < own.fresh_until;
        self.pairs_of(own.group).filter(|pair| !(is_fresh && pair.is_advancing)).any(|pair| match pair.is_running {
            true => pair.patience == 0 || pair.is_advancing || pair.source == own.source,
            false => pair.queued().is_some_and(|(other, _)| other <= urgency) && self.lead(own) < self.lead(pair),
        })
    }

    fn take_due(&mut self, now: Instant) -> Option<(Urgency, Duty)> {
        let first = |wanted| self.first_of(wanted).filter(|(_, at, _)| *at <= now);
        let entry @ (urgency, _, duty) = Urgency::ALL.into_iter().find_map(first)?;
        self.queue.remove(&entry);
        Some((urgency, duty))
    }

    fn first_of(&self, wanted: Urgency) -> Option<(Urgency, Instant, Duty)> {
        let first = self.queue.range((wanted, Instant(0), Duty::Pair(0))..).next();
        first.filter(|(found, ..)| *found == wanted).copied()
    }

    /// Starts the next periodic repair session, if it is due. Each replica group is repaired from each other replica
    /// once per [`REPAIR_INTERVAL`]. The sessions are evenly spaced, and run regardless of urgent work.
    fn next_of_round(&mut self, now: Instant) -> Option<PullTask> {
        if now < self.round_at || self.pairs.is_empty() {
            return None;
        }
        self.round_at = now + REPAIR_INTERVAL / u32::try_from(self.pairs.len()).unwrap_or(u32::MAX);
        self.round_place = (self.round_place + 1) % self.pairs.len();
        let has_long_pass = self.pairs_of(self.pairs[self.round_place].group).any(|pair| pair.is_advancing);
        if has_long_pass && self.must_wait(self.round_place, now) {
            None
        } else {
            self.start_of_round(self.round_place, now)
        }
    }

    /// Starts the periodic repair of the (replica group, source replica) pair at index `place`. Returns `None` if its
    /// repair is already running, or is queued for a later time.
    fn start_of_round(&mut self, place: usize, now: Instant) -> Option<PullTask> {
        let pair = &self.pairs[place];
        (!pair.is_running && pair.queued().is_none_or(|(_, at)| at <= now)).then(|| self.start(place, now))
    }

    /// Starts the pull of the pair at index `place`, in place of the one that is queued.
    fn start(&mut self, place: usize, now: Instant) -> PullTask {
        let urgency = self.unqueue(place).map_or(Urgency::Round, |(urgency, _)| urgency);
        self.change(place, |pair| pair.start(urgency, now))
    }

    /// Removes the queued pull of the pair at index `place`, and returns its entry.
    fn unqueue(&mut self, place: usize) -> Option<(Urgency, Instant)> {
        let (urgency, at) = self.pairs[place].queued()?;
        self.queue.remove(&(urgency, at, Duty::Pair(place as u32)));
        self.pairs[place].next = NextPull::Unplanned;
        Some((urgency, at))
    }

    /// When the next pull is due.
    pub(super) fn next_at(&self) -> Option<Instant> {
        let queued = Urgency::ALL.into_iter().filter_map(|urgency| self.first_of(urgency));
        let round = (!self.pairs.is_empty()).then_some(self.round_at);
        let others = [round, self.next_cursor_round(), self.checks.next_at(), self.bursts.next_at()];
        queued.map(|(_, at, _)| at).chain(others.into_iter().flatten()).min()
    }

    /// Records the end of a repair pull; `is_pulled` is true if it succeeded. A failed pull is queued again if it is
    /// still needed.
    pub(super) fn ended(&mut self, task: PullTask, is_pulled: bool, now: Instant) {
        let Some(place) = self.place_of_task(task) else { return self.hints_ended(task, is_pulled, now) };
        let is_audited = is_pulled && self.is_still_asked(task);
        // The audit from the next source then checks the leaves that this one has cached.
        let others_at = if is_audited || is_pulled && self.pairs[place].is_filled { FRONT_OF_QUEUE } else { now };
        let is_wanted = self.change(place, |pair| {
            pair.stop();
            pair.patience = if is_pulled { 0 } else { (pair.patience + 1).min(PULL_PATIENCE_MAX) };
            if is_pulled {
                // If this replica missed more writes during this repair session, it counts as out of date until the
                // next one.
                let is_behind_again = matches!(pair.queued(), Some((Urgency::Wounded | Urgency::Returned, _)));
                pair.standing = if is_behind_again { Standing::Behind } else { Standing::Pulled };
                pair.is_filled = false;
                pair.fresh_until = now + 3 * CURSOR_INTERVAL;
                pair.must_compare = false;
                pair.has_deferred = false;
                pair.mute_until = pair.mute_until.filter(|until| task.begun < *until);
                pair.is_asked &= !is_audited;
            }
            !is_pulled && (!pair.is_pulled() || pair.is_asked)
        });
        if is_wanted {
            self.want(place, task.urgency.min(Urgency::Asked), now + PULL_AGAIN_AFTER);
        } else if let Some(until) = self.pairs[place].mute_until {
            let soonest = if is_pulled { now } else { now + PULL_AGAIN_AFTER };
            self.want(place, Urgency::Returned, soonest.max(until));
        }
        if is_pulled && self.pairs[place].is_asked {
            // Few audits should be open at once, because their digests share a bounded cache.
            self.want(place, Urgency::Asked, FRONT_OF_QUEUE);
        }
        for other in self.places_of(task.group.vnode) {
            let pair = &mut self.pairs[other];
            if let NextPull::Waiting(urgency, at) = pair.next
                && pair.group == task.group
            {
                pair.next = NextPull::Due(urgency, at);
                self.want(other, urgency, others_at);
            }
        }
    }

    /// Records the end of a pull that lacks only objects which this replica has refused. It is repeated at `at`.
    pub(super) fn ended_with_refusals(&mut self, task: PullTask, at: Instant) {
        let Some(place) = self.place_of_task(task) else { return self.hints_ended(task, false, at) };
        let is_audited = self.is_still_asked(task);
        let lacks_only_owed = self.progress(task).is_some_and(|progress| progress.lacks_only_owed);
        self.change(place, |pair| {
            pair.stop();
            pair.fall_behind();
            pair.patience = 1;
            pair.is_asked &= !is_audited;
            // The refused keys of a wounded virtual node stay wounded, so the others can vote.
            if pair.is_owed() && lacks_only_owed {
                pair.mute_until.take_if(|until| *until <= task.begun);
            }
        });
        self.want(place, task.urgency.min(Urgency::Returned), at);
    }

    /// The index of the pair of `task`; `None` for a pull of hints.
    fn place_of_task(&self, task: PullTask) -> Option<usize> {
        if task.urgency == Urgency::Hints {
            return None;
        }
        self.place(task.group, task.source)
    }

    /// Records whether a finished repair session had an intact source replica (`is_whole`). Intact means free of
    /// unrepaired data loss. The repair is repeated until it has once succeeded with that source intact.
    pub(super) fn came(&mut self, task: PullTask, is_whole: bool, now: Instant) {
        let Some(place) = self.place(task.group, task.source) else { return };
        self.pairs[place].is_heard_whole |= is_whole;
        if !self.pairs[place].is_heard_whole {
            self.want(place, Urgency::Round, now + HEAR_WHOLE_AFTER);
        }
    }

    /// Queues a repair pull of every replica group from every other replica, at the lowest urgency. Called after each
    /// round of tombstone expiry (sweep).
    pub(super) fn compare_anew(&mut self, now: Instant) {
        // A sweep proves that no node holds hints.
        self.hint_holders.clear();
        let progress = core::mem::take(&mut self.progress).into_iter();
        self.progress = progress.filter(|((group, source), _)| self.place(*group, *source).is_some()).collect();
        for place in 0..self.pairs.len() {
            self.pairs[place].is_heard_whole = false;
            self.want(place, Urgency::Round, now);
        }
    }

    /// True if every replica group has been repaired from all its other replicas. A repair counts only if its source
    /// had no unrepaired data loss. It must also be later than the last tombstone garbage collection and the last
    /// change of replicas.
    pub(crate) fn has_heard_all(&self) -> bool {
        self.pairs.iter().all(|pair| pair.is_heard_whole)
    }

    /// Schedules the repair `task` to run again after a short pause. Called when its source replica had lost data and
    /// was not repaired yet.
    pub(super) fn pull_again(&mut self, task: PullTask, now: Instant) {
        if let Some(place) = self.place(task.group, task.source) {
            self.change(place, Pair::fall_behind);
            self.want(place, Urgency::Returned, now + PULL_AGAIN_AFTER);
        }
    }

    /// Returns the replicas from which `group` has been repaired. A repair counts only if its source had no unrepaired
    /// data loss. It must also be later than the last tombstone garbage collection and the last change of replicas.
    pub(super) fn heard_whole(&self, group: ReplicaGroup) -> impl Iterator<Item = NodeId> {
        self.pairs_of(group).filter(|pair| pair.is_heard_whole).map(|pair| pair.source)
    }

    /// The replica groups that this shard shares with other nodes.
    pub(super) fn groups(&self) -> impl Iterator<Item = ReplicaGroup> {
        self.pairs.chunk_by(|one, other| one.group == other.group).map(|pairs| pairs[0].group)
    }

    /// Handles the end of a pull's fill. If that has failed (`is_whole` is false), the pull fails. Otherwise it is queued
    /// again, to fetch what the fill has left out.
    pub(super) fn filled(&mut self, task: PullTask, is_whole: bool, now: Instant) {
        if !is_whole {
            self.ended(task, false, now);
            return self.came(task, false, now);
        }
        if let Some(place) = self.place(task.group, task.source) {
            self.change(place, Pair::stop);
            self.pairs[place].is_filled = true;
            self.want(place, task.urgency.min(Urgency::Asked), FRONT_OF_QUEUE);
        }
    }

    /// Postpones a repair pull until the replica to pull from is reachable. Returns true if a requested comparison is
    /// given up.
    pub(super) fn put_off(&mut self, task: PullTask, now: Instant) -> bool {
        if self.is_still_asked(task) && self.awaited_until.get(&task.source).is_some_and(|until| now < *until) {
            self.postpone(task, now + PULL_AGAIN_AFTER);
            return false;
        }
        self.running_hints.remove(&(task.group, task.source));
        let Some(place) = self.place_of_task(task) else { return false };
        self.change(place, |pair| {
            debug_assert!(pair.queued().is_none(), "a pull is put off after its start");
            pair.is_running = false;
            pair.next = NextPull::PutOff;
            core::mem::take(&mut pair.is_asked)
        })
    }

    /// Queues a pull again for the time `until`, without counting it as failed.
    pub(super) fn postpone(&mut self, task: PullTask, until: Instant) {
        match self.place_of_task(task) {
            Some(place) => {
                self.change(place, Pair::stop);
                self.want(place, task.urgency, until);
            }
            None => self.hints_ended(task, false, until),
        }
    }

    /// Postpones `task` until [`RepairScheduler::start_waiting`] starts its group, until another pull of the group has
    /// ended, or until `until`.
    pub(super) fn wait_for_group(&mut self, task: PullTask, until: Instant) {
        self.postpone(task, until);
        if let Some(place) = self.place_of_task(task) {
            self.pairs[place].wait();
        }
    }

    /// Starts the waiting pull of `group` whose source has failed least.
    pub(super) fn start_waiting(&mut self, group: ReplicaGroup, now: Instant) -> Option<PullTask> {
        let may_start = |place: &usize| {
            let pair = &self.pairs[*place];
            pair.group == group
                && matches!(pair.next, NextPull::Waiting(..))
                && !pair.is_running
                && !self.must_wait(*place, now)
        };
        let place = self.places_of(group.vnode).filter(may_start).min_by_key(|place| self.pairs[*place].patience)?;
        Some(self.start(place, now))
    }

    /// The next virtual node after `vnode` that has pairs.
    pub(super) fn vnode_after(&self, vnode: VNode) -> Option<VNode> {
        let later = self.pairs.partition_point(|pair| pair.group.vnode <= vnode);
        self.pairs.get(later).map(|pair| pair.group.vnode)
    }

    /// True if the shard serves at least a tenth of its virtual nodes, given that `wounded` of them lack data.
    pub(super) fn serves_requests(&self, wounded: usize) -> bool {
        let (present, all) = self.vnodes;
        all <= 10 * present.saturating_sub(wounded)
    }

    /// Delays the queued repair pulls from the node `source` until the time `until`, because that node does not answer.
    pub(super) fn spare(&mut self, source: NodeId, until: Instant) {
        for (place, pair) in (0..).zip(&mut self.pairs) {
            if pair.source == source
                && let Some((urgency, at)) = pair.queued().filter(|(_, at)| *at < until)
            {
                self.queue.remove(&(urgency, at, Duty::Pair(place)));
                self.queue.insert((urgency, until, Duty::Pair(place)));
                pair.next = NextPull::Due(urgency, until);
            }
        }
    }

    /// Queues pulls from a peer's shard that is reachable again, because writes may have been missed meanwhile.
    /// `shards` is the shard count of the peer's node.
    pub(crate) fn returned(&mut self, peer: PeerShard, shards: NonZeroU16, now: Instant) {
        self.note_cause(BehindCause::Reached(peer.node));
        // A node that has restarted with another number of shards is reported as reachable shard by shard.
        let is_back = |lost: &PeerShard, known| lost.node == peer.node && (lost.shard == peer.shard || known != shards);
        self.checks.unreachable.retain(|lost, coordinator| !is_back(lost, coordinator.shards));
        self.plan_checks(now);
        for place in 0..self.pairs.len() {
            let pair = &self.pairs[place];
            if pair.source == peer.node && self.bits.shard_of(pair.group.vnode, shards) == peer.shard {
                self.fall_behind(place, now);
            }
        }
        let owed = self.hints_owed.iter().filter(|(_, holder)| *holder == peer.node);
        owed.copied().collect::<Vec<_>>().into_iter().for_each(|(group, holder)| self.offered(group, holder));
    }

    /// Queues a pull of `group` from `holder`, which has data that this replica lacks.
    pub(super) fn missed(&mut self, group: ReplicaGroup, holder: NodeId, now: Instant) {
        self.note_cause(BehindCause::MissedWrites);
        self.place(group, holder).into_iter().for_each(|place| self.fall_behind(place, now));
    }

    /// Records why pairs are about to fall behind, unless others are behind already.
    fn note_cause(&mut self, cause: BehindCause) {
        if self.tally.behind == self.tally.put_off {
            self.cause = cause;
        }
    }

    /// Why this replica is not in sync. It has no meaning while the replica is in sync.
    pub(crate) fn cause(&self) -> BehindCause {
        self.cause
    }

    fn fall_behind(&mut self, place: usize, now: Instant) {
        self.change(place, Pair::fall_behind);
        self.want(place, Urgency::Returned, now);
    }

    pub(super) fn bits(&self) -> VNodeBits {
        self.bits
    }

    pub(crate) fn tally(&self) -> Tally {
        self.tally
    }

    /// Applies `change` to the (replica group, source) pair at index `place`, and updates the counts of pairs in each
    /// repair state.
    fn change<T>(&mut self, place: usize, change: impl FnOnce(&mut Pair) -> T) -> T {
        let pair = &mut self.pairs[place];
        let before = pair.tally();
        let outcome = change(pair);
        let after = pair.tally();
        let tally = &mut self.tally;
        tally.behind = tally.behind + after.behind - before.behind;
        tally.mute = tally.mute + after.mute - before.mute;
        tally.put_off = tally.put_off + after.put_off - before.put_off;
        tally.cursors = tally.cursors + after.cursors - before.cursors;
        tally.asked = tally.asked + after.asked - before.asked;
        outcome
    }

    /// Queues a repair of the (replica group, source replica) pair at index `place`, due at time `at`. If one is
    /// already queued, the more urgent of the two stays; on a tie, the earlier one.
    fn want(&mut self, place: usize, urgency: Urgency, at: Instant) {
        let pair = &self.pairs[place];
        let urgency = if pair.is_owed() { Urgency::Wounded } else { urgency };
        if pair.queued().is_some_and(|known| known <= (urgency, at)) {
            return;
        }
        let next = if let NextPull::Waiting(..) = pair.next { NextPull::Waiting } else { NextPull::Due };
        self.unqueue(place);
        self.change(place, |pair| pair.next = next(urgency, at));
        self.queue.insert((urgency, at, Duty::Pair(place as u32)));
    }
}
