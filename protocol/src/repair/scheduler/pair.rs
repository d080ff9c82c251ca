//! The state of one pair: a replica group of this shard, and another replica of it.

use super::{PullPosition, PullTask, Urgency};
use crate::node::NodeId;
use crate::now::Instant;
use crate::ring::ReplicaGroup;

#[derive(Clone, Copy, Debug)]
pub(super) struct Pair {
    pub(super) group: ReplicaGroup,
    pub(super) source: NodeId,
    /// Pulled since the start, and since either side may have missed something.
    pub(super) is_pulled: bool,
    /// Since the last sweep and the last change of replicas, the source was pulled while it lacked nothing.
    pub(super) is_heard_whole: bool,
    /// The group is wounded until it was pulled from this source.
    pub(super) is_owed: bool,
    /// This replica does not vote on registers of the group until a pull that began at this time or later has ended.
    pub(super) mute_until: Option<Instant>,
    /// An operator waits for the comparison.
    pub(super) is_asked: bool,
    /// The source was unreachable when the pull was due.
    pub(super) is_put_off: bool,
    pub(super) is_running: bool,
    /// The pull was due while the group was being pulled from another source.
    pub(super) is_waiting: bool,
    /// Empty parts were filled in bulk, so the next pull merges.
    pub(super) is_filled: bool,
    pub(super) patience: u8,
    pub(super) position: Option<PullPosition>,
    /// Its entry in the queue.
    pub(super) queued: Option<(Urgency, Instant)>,
}

/// Numbers of pairs, by state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) pairs: usize,
    /// Not pulled since something may have been missed, or without votes on registers.
    pub(crate) behind: usize,
    /// Without votes on registers.
    pub(crate) mute: usize,
    /// Those of `behind` whose source is unreachable.
    pub(crate) put_off: usize,
    /// An operator waits for their comparison.
    pub(crate) asked: usize,
    /// With a cursor.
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
