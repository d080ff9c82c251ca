//! Schedules comparisons when this replica may have missed writes, but does not know which ones or which replica has
//! them.

use core::num::NonZeroU16;

use super::unreachable::Coordinator;
use super::{BehindCause, RepairScheduler};
use crate::limits::{AUDIT_SOURCE_AWAITED_FOR, COMPARE_AFTER_LOSS};
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::ring::ReplicaGroup;

impl RepairScheduler {
    /// Queues pulls of `group` from all other replicas, because any of them may have a write that this replica has
    /// missed.
    pub(crate) fn missed_of_any(&mut self, group: ReplicaGroup, now: Instant) {
        self.note_cause(BehindCause::MissedWrites);
        for place in self.places_of(group.vnode) {
            if self.pairs[place].group == group {
                self.fall_behind(place, now);
            }
        }
    }

    /// Schedules repair when `peer` reports that this replica may have missed writes, without saying which. The peer
    /// shard may have coordinated writes to any key in its virtual nodes, even keys that it does not replicate. So all
    /// those virtual nodes are repaired from every other replica. `shards` is the shard count of the peer's node.
    pub(crate) fn missed_from(&mut self, peer: PeerShard, shards: NonZeroU16, now: Instant) {
        self.note_cause(BehindCause::Notified(peer.node));
        for place in 0..self.pairs.len() {
            if self.bits.shard_of(self.pairs[place].group.vnode, shards) == peer.shard {
                self.fall_behind(place, now);
            }
        }
    }

    /// Queues repair pulls of all replica groups from all their other replicas, because this replica has missed a write
    /// in an unknown group.
    pub(crate) fn missed_something(&mut self, now: Instant) {
        self.note_cause(BehindCause::ReplicasChanged);
        (0..self.pairs.len()).for_each(|place| self.fall_behind(place, now));
    }

    /// True if `source` is a replica of `group`, and may have writes of it that this replica has missed.
    pub(crate) fn lacks_writes_of(&self, group: ReplicaGroup, source: NodeId) -> bool {
        self.place(group, source).is_some_and(|place| !self.pairs[place].is_pulled())
    }

    /// Like [`RepairScheduler::lacks_writes_of`], for any group of `peer`.
    pub(crate) fn is_behind_shard(&self, peer: PeerShard, shards: NonZeroU16) -> bool {
        let mut behind = self.pairs.iter().filter(|pair| pair.source == peer.node && !pair.is_pulled());
        0 < self.tally.behind && behind.any(|pair| self.bits.shard_of(pair.group.vnode, shards) == peer.shard)
    }

    /// Records that `peer` is coordinating a Paxos write to a key that it does not replicate. Such a peer may
    /// coordinate writes to any key in its shard's virtual nodes.
    pub(crate) fn note_outside_coordinator(&mut self, peer: PeerShard) {
        self.outside_coordinators.insert(peer);
    }

    /// Schedules repair after the shard `peer` becomes unreachable. This replica may have missed the peer's last
    /// writes, and the peer may never report that. So the replica groups that the peer coordinated are repaired from
    /// the other replicas. Repair waits for [`COMPARE_AFTER_LOSS`], so that those writes can reach the other replicas
    /// first.
    pub(crate) fn lost(&mut self, peer: PeerShard, shards: NonZeroU16, now: Instant) {
        self.note_cause(BehindCause::Unreachable(peer.node));
        self.awaited_until.retain(|_, until| now < *until);
        self.awaited_until.extend((0 < self.tally.asked).then_some((peer.node, now + AUDIT_SOURCE_AWAITED_FOR)));
        let coordinator = Coordinator { peer, shards, is_outside: self.outside_coordinators.remove(&peer) };
        let groups = coordinator.groups(&self.pairs, self.bits);
        self.checks.unreachable.insert(peer, coordinator);
        self.plan_checks(now);
        for place in 0..self.pairs.len() {
            let pair = &self.pairs[place];
            if groups.contains(&pair.group) && pair.source != peer.node {
                self.fall_behind(place, now + COMPARE_AFTER_LOSS);
            }
        }
    }
}
