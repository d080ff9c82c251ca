//! The bookkeeping of a shard's hints: their size, and how far each replica has pulled them.

use core::num::NonZeroU16;
use std::collections::BTreeMap;

use crate::limits::HINT_VNODE_PART;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::probe::{self, Probe};
use crate::repair::messages::HintMark;
use crate::repair::view_change::ViewChange;
use crate::ring::{ReplicaGroup, VNode, VNodeBits};
use crate::view::ClusterView;
use crate::wire::reply::Refusal;

/// The bookkeeping for the hints of one replica group.
#[derive(Debug, Default)]
pub(super) struct Held {
    pub(super) bytes: u64,
    /// The sequence number of the latest hint stored for this replica group.
    pub(super) last: u64,
    /// For each replica, the sequence number of the last hint that it has fetched.
    pub(super) handed: BTreeMap<NodeId, u64>,
    pub(super) is_going: bool,
    /// True if these hints are data left over from when this node was a replica. The store may then still hold all keys
    /// of the replica group.
    pub(super) is_former_copy: bool,
}

impl Held {
    pub(super) fn is_handed_over(&self, group: ReplicaGroup, view: &ClusterView) -> bool {
        let has_all = |node: NodeId| self.handed.get(&node).is_some_and(|upto| self.last <= *upto);
        is_planted(Planted::HintsGoEarly) && !self.handed.is_empty() || view.replicas(group).all(has_all)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Count {
    Owed,
    Begun,
    Done,
}

/// All hints of a shard, by replica group.
#[derive(Debug)]
pub(crate) struct Hints {
    pub(super) mark: HintMark,
    pub(super) held: BTreeMap<ReplicaGroup, Held>,
    pub(super) bytes: u64,
    bytes_max: u64,
    pub(super) offer_at: Instant,
    /// The time at which to drop the data of vnodes that this node has stopped replicating and has fully handed off.
    /// All such vnodes are dropped in one operation.
    pub(super) drop_at: Option<Instant>,
    /// The progress of the startup scan that counts the stored hints. The number of hints is unknown until that scan
    /// ends.
    pub(super) count: Count,
}

impl Hints {
    pub(crate) fn new(life: u64, bytes_max: u64) -> Hints {
        let mark = HintMark { life, taken: 0 };
        Hints {
            mark,
            held: BTreeMap::new(),
            bytes: 0,
            bytes_max,
            offer_at: Instant(0),
            drop_at: None,
            count: Count::Owed,
        }
    }

    pub(crate) fn mark(&self) -> HintMark {
        self.mark
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn former_copies(&self) -> usize {
        self.held.values().filter(|held| held.is_former_copy).count()
    }

    /// True if there are certainly no hints.
    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.count == Count::Done
    }

    /// The limit on the total size of this shard's hints, in bytes.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Checks whether there is space for another hint of `bytes` bytes. Besides the shard's limit, each replica group
    /// has its own, so that hints for one dead replica cannot use up all the space.
    pub(crate) fn check_room(&self, group: ReplicaGroup, bytes: usize) -> Result<(), Refusal> {
        let of_group = self.held.get(&group).map_or(0, |held| held.bytes);
        let (bytes, bytes_max) = (bytes as u64, self.bytes_max);
        let is_full = bytes_max / HINT_VNODE_PART < of_group + bytes || bytes_max < self.bytes + bytes;
        if is_full {
            probe::reach(Probe::HintsFull);
        }
        if is_full || self.count != Count::Done { Err(Refusal::HintsFull) } else { Ok(()) }
    }

    /// Accounts for a newly stored hint. `grown` is the number of bytes by which the key's object has grown.
    pub(crate) fn take(&mut self, group: ReplicaGroup, grown: u64) {
        self.mark.taken += 1;
        let held = self.held.entry(group).or_default();
        (held.last, held.is_going) = (self.mark.taken, false);
        held.bytes += grown;
        self.bytes += grown;
    }

    /// When to next notify replicas of the hints that this shard holds for them.
    pub(crate) fn next_offer(&self) -> Option<Instant> {
        (!self.held.is_empty() || self.count == Count::Owed).then_some(self.offer_at)
    }

    pub(crate) fn next_drop(&self) -> Option<Instant> {
        self.drop_at
    }

    /// Adapts the hints to a new cluster view. If this node leaves a replica group, its objects in that group become
    /// hints. If it joins a group, its hints for that group become ordinary copies. The handoff starts again where the
    /// replicas have changed. `own` are the shard's virtual nodes.
    pub(crate) fn adopt(&mut self, change: &ViewChange<'_>, own: impl Iterator<Item = VNode>) {
        let mut former = core::mem::take(&mut self.held);
        self.bytes = 0;
        let factors: Vec<_> = change.view.copies().collect();
        let groups = own.flat_map(|vnode| factors.iter().map(move |copies| ReplicaGroup { vnode, copies: *copies }));
        for group in groups.filter(|group| !change.view.is_replica(*group)) {
            if let Some(held) = former.get_mut(&group).filter(|_| change.keeps_replicas(group)) {
                self.bytes += held.bytes;
                self.held.insert(group, core::mem::take(held));
                continue;
            }
            for was in change.origins(group) {
                if change.before.is_replica(was) {
                    self.take(group, 1); // The number of bytes is unknown.
                    self.held.entry(group).or_default().is_former_copy = true;
                    self.offer_at = Instant(0);
                } else if let Some(Held { bytes, last, is_former_copy, .. }) = former.get(&was) {
                    let bytes = bytes.div_ceil(1 << change.split);
                    let held = self.held.entry(group).or_default();
                    held.is_former_copy |= is_former_copy;
                    held.last = held.last.max(*last);
                    held.bytes += bytes;
                    self.bytes += bytes;
                }
            }
        }
    }

    /// Offers all remaining hints immediately to a peer that is reachable again. That includes hints that the peer has
    /// pulled before, because it may have restarted with an empty disk. `shards` is the shard count of the peer's node.
    pub(crate) fn returned(&mut self, peer: PeerShard, shards: NonZeroU16, bits: VNodeBits) {
        for (_, held) in self.held.iter_mut().filter(|(group, _)| bits.shard_of(group.vnode, shards) == peer.shard) {
            held.handed.remove(&peer.node);
        }
        self.offer_at = Instant(0);
    }
}
