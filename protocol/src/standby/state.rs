//! A shard's state for standbys, apart from its operations in progress.

use std::collections::{BTreeMap, VecDeque};

use super::limits::{PAUSE_GRACE, PAUSE_GRACE_MAX};
use crate::causality::Hlc;
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::ring::{ReplicaGroup, TokenRange};
use crate::stats::{StandbyCounters, Stats};
use crate::ticket::{Origin, Ticket};
use crate::topology::site::SiteRole;
use crate::view::ClusterView;
use crate::wire::reply::Refusal;

#[derive(Debug, Default)]
pub(crate) struct StandbyState {
    /// The number of pulls that this shard is serving.
    pub(super) pulls: usize,
    /// The follower's tasks, by the order of their arrival.
    pub(super) tasks: BTreeMap<u64, RunningTask>,
    pub(super) last_task: u64,
    /// The number and the bytes of the batches that this shard is sending.
    pub(super) copies: usize,
    pub(super) copy_bytes: usize,
    /// The end of the pause that the limits of background work demand of the first copy.
    pub(super) rests_until: Option<Instant>,
    /// This shard's answers to its own batches. They are delivered at the end of the current event.
    pub(super) own_answers: Vec<(Ticket, Result<(), Refusal>)>,
    /// The received batches in each of their stages, oldest first. Some may have ended.
    pub(super) gathered: Vec<GatheredBatch>,
    pub(super) importing: Vec<Ticket>,
    pub(super) to_merge: VecDeque<Ticket>,
    /// The number of objects that are being merged, and the outcomes that their batches have not got yet.
    pub(super) merges: usize,
    merged: Vec<(Ticket, Result<(), Refusal>)>,
    /// How far the link with each other cluster is.
    progress: BTreeMap<u64, Hlc>,
    /// The start of the latest pause, and the end of its [`PAUSE_GRACE`].
    paused_at: Instant,
    grace_ends_at: Instant,
    /// True while the node refuses writes because of the other sites ([`super::watch`]).
    pub(crate) holds_writes: bool,
    pub(super) counters: StandbyCounters,
}

#[derive(Debug)]
pub(super) struct RunningTask {
    pub(super) origin: Origin,
    pub(super) epoch: u64,
    pub(super) is_first: bool,
    pub(super) queued: VecDeque<KeyedObject>,
    /// The number of batches that have started, and have no outcome yet.
    pub(super) open: usize,
    pub(super) failed: Vec<KeyedObject>,
    /// Set once a batch has failed. The queued objects are then returned without an attempt.
    pub(super) refusal: Option<Refusal>,
}

/// A batch of the first copy that waits for its neighbours.
#[derive(Clone, Copy, Debug)]
pub(super) struct GatheredBatch {
    pub(super) ticket: Ticket,
    pub(super) group: ReplicaGroup,
    pub(super) tokens: TokenRange,
    pub(super) count: usize,
    pub(super) bytes: usize,
    pub(super) until: Instant,
}

impl RunningTask {
    pub(super) fn has_ended(&self) -> bool {
        self.open == 0 && (self.queued.is_empty() || self.refusal.is_some())
    }
}

impl StandbyState {
    #[inline]
    pub(super) fn has_work(&self) -> bool {
        self.copies + self.merges + self.tasks.len() + self.gathered.len() + self.to_merge.len() != 0
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        if self.tasks.is_empty() { None } else { self.rests_until }
    }

    pub(crate) fn report_merged(&mut self, ticket: Ticket, outcome: Result<(), Refusal>) {
        self.merged.push((ticket, outcome));
    }

    pub(super) fn take_merged(&mut self) -> Option<(Ticket, Result<(), Refusal>)> {
        self.merged.pop().inspect(|_| self.merges -= 1)
    }

    /// Records how far the link with `cluster_id` is, if the view has such a link.
    pub(super) fn note(&mut self, cluster_id: u64, as_of: Hlc, view: &ClusterView) {
        self.progress.insert(cluster_id, as_of);
        self.progress.retain(|other, _| view.site.is_linked_with(*other));
    }

    /// Takes the role of a new view, and that of the view `before`.
    pub(crate) fn on_role(&mut self, before: &SiteRole, role: &SiteRole, now: Instant) {
        if let (SiteRole::Primary, SiteRole::Paused(_)) = (before, role) {
            (self.paused_at, self.grace_ends_at) = (now, now + PAUSE_GRACE);
        }
    }

    /// Extends a grace that has not ended, because a coordinator is still at work. It may not know of the pause yet.
    #[inline]
    pub(crate) fn on_vote_asked(&mut self, now: Instant) {
        if now < self.grace_ends_at {
            self.grace_ends_at = (now + PAUSE_GRACE).min(self.paused_at + PAUSE_GRACE_MAX);
        }
    }

    /// True at the start of a pause. A change of a register that the pause interrupts would have an unknown outcome,
    /// which a Redis client cannot resolve. So the shard still votes, and bids for the changes that it has sent.
    ///
    /// It serves no pull meanwhile. So the passes of invariant 7 begin after its last vote.
    pub(crate) fn is_in_grace(&self, view: &ClusterView, now: Instant) -> bool {
        now < self.grace_ends_at && matches!(view.site.role, SiteRole::Paused(_))
    }

    /// Forgets the progress of the links, because the roles have changed.
    pub(crate) fn forget_progress(&mut self) {
        self.progress.clear();
    }

    pub(crate) fn count_trim(&mut self) {
        self.counters.standby_objects_trimmed += 1;
    }

    pub(crate) fn add_stats(&self, stats: &mut Stats) {
        self.counters.add_stats(stats);
    }

    pub(crate) fn progress(&self) -> impl Iterator<Item = (u64, Hlc)> {
        self.progress.iter().map(|(cluster_id, as_of)| (*cluster_id, *as_of))
    }
}
