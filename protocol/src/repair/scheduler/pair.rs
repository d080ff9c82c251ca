//! The repair state of one pair: a replica group of this shard, and another replica (the source) to pull it from.

use super::{PullPosition, PullTask, Urgency};
use crate::node::NodeId;
use crate::now::Instant;
use crate::ring::ReplicaGroup;

#[derive(Clone, Copy, Debug)]
pub(super) struct Pair {
    pub(super) group: ReplicaGroup,
    pub(super) source: NodeId,
    /// True if a repair pull from this source replica has succeeded. Reset when this replica restarts or may have
    /// missed writes.
    pub(super) is_pulled: bool,
    /// True if the replica group was repaired from this source replica while the source was intact (had no unrepaired
    /// data loss). Reset by each round of tombstone expiry (sweep) and each change of replicas.
    pub(super) is_heard_whole: bool,
    /// True if the group is wounded (has lost data locally) and must still be pulled from this source.
    pub(super) is_owed: bool,
    /// If set, this replica's Paxos voting on the replica group's registers is suspended. The field is cleared when a
    /// repair pull that started at or after this time succeeds.
    pub(super) mute_until: Option<Instant>,
    /// True if an operator has requested a full comparison that is still pending.
    pub(super) is_asked: bool,
    /// True if the pull is postponed because the source was unreachable.
    pub(super) is_put_off: bool,
    pub(super) is_running: bool,
    /// True if this repair pull is delayed because the same replica group was being pulled from another replica.
    pub(super) is_waiting: bool,
    /// True if the last repair pull imported data in bulk into empty ranges. The next pull must then merge objects one
    /// by one.
    pub(super) is_filled: bool,
    pub(super) patience: u8,
    pub(super) position: Option<PullPosition>,
    /// The urgency and due time of the pair's queued pull, if any.
    pub(super) queued: Option<(Urgency, Instant)>,
}

/// Counts of (replica group, source) pairs by repair state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) pairs: usize,
    /// The number of (replica group, source) pairs that need a repair pull, because writes may have been missed or
    /// voting on registers is suspended.
    pub(crate) behind: usize,
    /// The number of (replica group, source) pairs that must be pulled before this replica votes on their registers
    /// again.
    pub(crate) mute: usize,
    /// The number of (replica group, source) pairs that need a repair pull but whose source replica is unreachable.
    /// They are also counted in `behind`.
    pub(crate) put_off: usize,
    /// The number of (replica group, source) pairs with a pending comparison that an operator has requested.
    pub(crate) asked: usize,
    /// The number of (replica group, source) pairs that have a repair cursor.
    pub(crate) cursors: usize,
}

impl Pair {
    pub(super) fn new(group: ReplicaGroup, source: NodeId) -> Pair {
        Pair {
            group,
            source,
            is_pulled: false,
            is_heard_whole: false,
            is_owed: false,
            mute_until: None,
            is_asked: false,
            is_put_off: false,
            is_running: false,
            is_waiting: false,
            is_filled: false,
            patience: 0,
            position: None,
            queued: None,
        }
    }

    pub(super) fn tally(&self) -> Tally {
        let is_behind = !self.is_pulled || self.mute_until.is_some();
        Tally {
            pairs: 1,
            behind: usize::from(is_behind),
            mute: usize::from(self.mute_until.is_some()),
            put_off: usize::from(is_behind && self.is_put_off),
            asked: usize::from(self.is_asked),
            cursors: usize::from(self.position.is_some()),
        }
    }

    pub(super) fn start(&mut self, urgency: Urgency, now: Instant) -> PullTask {
        (self.is_running, self.is_waiting, self.queued) = (true, false, None);
        let Pair { group, source, patience, is_filled, position, is_asked, .. } = *self;
        PullTask { group, source, urgency, begun: now, patience, may_fill: !is_filled, position, is_asked }
    }
}
