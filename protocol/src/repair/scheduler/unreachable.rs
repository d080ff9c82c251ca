//! Keeps a replica in sync while a coordinator of its keys is unreachable.
//!
//! A coordinator normally notifies a replica that has missed a write. If only the link between the two is broken, the
//! coordinator continues to write to the other replicas, and no notice arrives. This replica cannot distinguish that
//! from a coordinator that is down. So it *checks* the affected pairs: it pulls each by its cursor once per
//! [`UNREACHABLE_CHECK_INTERVAL`]. A pair whose check has not succeeded when the next one is due counts as behind.

use core::num::NonZeroU16;
use std::collections::{BTreeMap, BTreeSet};

use super::{BehindCause, Pair, RepairScheduler, Standing, Urgency};
use crate::limits::UNREACHABLE_CHECK_INTERVAL;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::ring::{ReplicaGroup, VNodeBits};

/// A shard of another node that may coordinate writes to this shard's keys.
#[derive(Clone, Copy, Debug)]
pub(super) struct Coordinator {
    pub(super) peer: PeerShard,
    /// The shard count of its node.
    pub(super) shards: NonZeroU16,
    /// True if it has coordinated writes to keys that it does not replicate.
    pub(super) is_outside: bool,
}

impl Coordinator {
    fn is_source_of(&self, pair: &Pair, bits: VNodeBits) -> bool {
        pair.source == self.peer.node && bits.shard_of(pair.group.vnode, self.shards) == self.peer.shard
    }

    /// The groups to which it may write.
    pub(super) fn groups(&self, pairs: &[Pair], bits: VNodeBits) -> BTreeSet<ReplicaGroup> {
        let is_own = |pair: &Pair| bits.shard_of(pair.group.vnode, self.shards) == self.peer.shard;
        let writes = |pair: &&Pair| self.is_source_of(pair, bits) || self.is_outside && is_own(pair);
        pairs.iter().filter(writes).map(|pair| pair.group).collect()
    }
}

/// The unreachable coordinators, and the schedule of the checks.
#[derive(Debug, Default)]
pub(super) struct Checks {
    pub(super) unreachable: BTreeMap<PeerShard, Coordinator>,
    /// The indexes of the pairs to check, each with an unreachable coordinator of its group.
    pairs: Vec<(usize, NodeId)>,
    /// The index into `pairs` of the next check, which is due at `next_at`.
    next: usize,
    next_at: Instant,
}

impl Checks {
    pub(super) fn next_at(&self) -> Option<Instant> {
        (!self.pairs.is_empty()).then_some(self.next_at)
    }
}

impl RepairScheduler {
    /// Selects the pairs to check, after a change of the pairs or of the unreachable coordinators.
    pub(super) fn plan_checks(&mut self, now: Instant) {
        let unreachable = self.checks.unreachable.values();
        let groups_of = |lost: &Coordinator| {
            let node = lost.peer.node;
            lost.groups(&self.pairs, self.bits).into_iter().map(move |group| (group, node))
        };
        let groups: BTreeMap<ReplicaGroup, NodeId> = unreachable.clone().flat_map(groups_of).collect();
        let is_reachable = |pair: &Pair| !unreachable.clone().any(|lost| lost.is_source_of(pair, self.bits));
        let reachable = self.pairs.iter().enumerate().filter(|(_, pair)| is_reachable(pair));
        let pairs = reachable.filter_map(|(place, pair)| Some((place, *groups.get(&pair.group)?))).collect();
        if core::mem::replace(&mut self.checks.pairs, pairs).is_empty() {
            self.checks.next_at = now;
        }
    }

    /// Queues the checks that are due. They are spread evenly over the interval.
    pub(super) fn queue_checks(&mut self, now: Instant) {
        let count = self.checks.pairs.len();
        for _ in 0..count {
            let checks = &mut self.checks;
            if now < checks.next_at {
                return;
            }
            checks.next_at = checks.next_at + UNREACHABLE_CHECK_INTERVAL / u32::try_from(count).unwrap_or(u32::MAX);
            checks.next = (checks.next + 1) % count;
            let (place, coordinator) = checks.pairs[checks.next];
            let pair = &mut self.pairs[place];
            // Without a cursor, which only an old or wounded source does not provide, a check would read the store.
            if !pair.is_pulled() || pair.proof.is_none() {
                continue;
            }
            if core::mem::replace(&mut pair.standing, Standing::Checking) == Standing::Checking {
                self.note_cause(BehindCause::Unreachable(coordinator));
                self.fall_behind(place, now);
            } else {
                self.want(place, Urgency::Round, now);
            }
        }
        // All pairs were due at once, for example after a stall. Do not make up for further rounds.
        if self.checks.next_at <= now {
            self.checks.next_at = now + UNREACHABLE_CHECK_INTERVAL;
        }
    }
}
