//! The repair state of one pair: a replica group of this shard, and another replica (the source) to pull it from.

use super::{PullTask, Urgency};
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::repair::cursors::{PartialCursor, ReplicaCursor};
use crate::ring::ReplicaGroup;
use crate::ticket::Lsn;

#[derive(Clone, Copy, Debug)]
pub(super) struct Pair {
    pub(super) group: ReplicaGroup,
    pub(super) source: NodeId,
    /// The shard of the source that gave the latest cursor. `None` before the first pull under this cluster view.
    pub(super) source_shard: Option<PeerShard>,
    pub(super) standing: Standing,
    pub(super) next: NextPull,
    /// True if the replica group was repaired from this source at a time when the source had no unrepaired data loss.
    /// Reset by each tombstone garbage collection and each change of replicas.
    pub(super) is_heard_whole: bool,
    /// Set while this replica's Paxos voting for the replica group is suspended. Cleared by a successful repair that
    /// started at or after this time.
    pub(super) mute_until: Option<Instant>,
    /// True if an operator has requested a full comparison that is still pending.
    pub(super) is_asked: bool,
    /// Counts those requests, so that a comparison does not count for a later one.
    pub(super) asks: u8,
    /// True if the last pull was interrupted within a pass, although its source worked. The group stays with this source.
    pub(super) is_advancing: bool,
    pub(super) is_running: bool,
    /// True if the last repair pull imported data in bulk into empty ranges. The next pull must then merge objects one
    /// by one.
    pub(super) is_filled: bool,
    /// True if a self-check has failed, so that the next pull must compare.
    pub(super) must_compare: bool,
    /// True if a pull has waited once for a pull from the origin of the source's base.
    pub(super) has_deferred: bool,
    /// A local record up to which this replica had probably received the writes that the source had. A pull that starts
    /// from a base names the later objects.
    pub(super) since: Lsn,
    /// Until then, the last successful pull is at most a few rounds old.
    pub(super) fresh_until: Instant,
    pub(super) patience: u8,
    pub(super) proof: Option<ReplicaCursor>,
    pub(super) older: Option<PartialCursor>,
}

/// The state of this replica relative to the source.
///
/// ```text
/// Owed ──a pull succeeds──► Pulled ──a check is queued──► Checking
///   ╰─forgiven─► Behind ─────╯  ◄──────a pull succeeds───────╯
/// ```
/// A loss leads from each state to `Owed`, and a missed write from each other one to `Behind`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Standing {
    /// This replica has lost data, and must still pull the group from this source.
    Owed,
    /// It has restarted, or may have missed writes.
    Behind,
    Pulled,
    /// Like `Pulled`, but a check ([`super::unreachable`]) was queued, and no pull has succeeded since.
    Checking,
}

/// When the next pull starts, apart from the periodic ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NextPull {
    Unplanned,
    /// It is in the queue with this urgency and time.
    Due(Urgency, Instant),
    /// Likewise, but it starts earlier when another pull of its group ends, or a slot is free.
    Waiting(Urgency, Instant),
    /// It is queued when its source is reachable again.
    PutOff,
}

/// Counts of (replica group, source) pairs by repair state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) pairs: usize,
    /// The number of (replica group, source replica) pairs that need repair. Either writes may have been missed, or
    /// Paxos voting is suspended.
    pub(crate) behind: usize,
    /// The number of (replica group, source replica) pairs that must be repaired before this replica resumes Paxos
    /// voting for them.
    pub(crate) mute: usize,
    /// The number of (replica group, source replica) pairs whose repair is postponed because the source is unreachable.
    /// They are also counted in `behind`.
    pub(crate) put_off: usize,
    /// The number of (replica group, source replica) pairs still waiting for a full comparison requested by an
    /// operator.
    pub(crate) asked: usize,
    /// The number of (replica group, source) pairs that have a repair cursor.
    pub(crate) cursors: usize,
}

impl Tally {
    pub(super) fn and(self, other: Tally) -> Tally {
        Tally {
            pairs: self.pairs + other.pairs,
            behind: self.behind + other.behind,
            mute: self.mute + other.mute,
            put_off: self.put_off + other.put_off,
            asked: self.asked + other.asked,
            cursors: self.cursors + other.cursors,
        }
    }
}

impl Pair {
    pub(super) fn new(group: ReplicaGroup, source: NodeId, since: Lsn) -> Pair {
        Pair {
            group,
            source,
            source_shard: None,
            standing: Standing::Behind,
            next: NextPull::Unplanned,
            is_heard_whole: false,
            mute_until: None,
            is_asked: false,
            asks: 0,
            is_advancing: false,
            is_running: false,
            is_filled: false,
            must_compare: false,
            has_deferred: false,
            since,
            fresh_until: Instant(0),
            patience: 0,
            proof: None,
            older: None,
        }
    }

    pub(super) fn is_pulled(&self) -> bool {
        matches!(self.standing, Standing::Pulled | Standing::Checking)
    }

    pub(super) fn is_owed(&self) -> bool {
        self.standing == Standing::Owed
    }

    pub(super) fn fall_behind(&mut self) {
        if self.is_pulled() {
            self.standing = Standing::Behind;
        }
    }

    /// Its entry in the scheduler's queue.
    pub(super) fn queued(&self) -> Option<(Urgency, Instant)> {
        match self.next {
            NextPull::Due(urgency, at) | NextPull::Waiting(urgency, at) => Some((urgency, at)),
            NextPull::Unplanned | NextPull::PutOff => None,
        }
    }

    /// Lets the queued pull start as soon as its group is free.
    pub(super) fn wait(&mut self) {
        if let NextPull::Due(urgency, at) = self.next {
            self.next = NextPull::Waiting(urgency, at);
        }
    }

    pub(super) fn tally(&self) -> Tally {
        let is_behind = !self.is_pulled() || self.mute_until.is_some();
        Tally {
            pairs: 1,
            behind: usize::from(is_behind),
            mute: usize::from(self.mute_until.is_some()),
            put_off: usize::from(is_behind && self.next == NextPull::PutOff),
            asked: usize::from(self.is_asked),
            cursors: usize::from(self.proof.is_some()),
        }
    }

    pub(super) fn stop(&mut self) {
        self.is_running = false;
        self.is_advancing = false;
    }

    pub(super) fn start(&mut self, urgency: Urgency, now: Instant) -> PullTask {
        self.is_running = true;
        self.next = NextPull::Unplanned;
        let Pair { group, source, patience, is_filled, proof, is_asked, asks, since, must_compare, .. } = *self;
        PullTask {
            group,
            source,
            urgency,
            begun: now,
            patience,
            may_fill: !is_filled,
            position: proof.map(ReplicaCursor::position),
            is_asked,
            asks,
            since,
            must_compare,
        }
    }
}
