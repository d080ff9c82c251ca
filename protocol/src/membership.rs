//! A shard's knowledge of the cluster: its own position, the current view, and the peers that it can reach.
//!
//! `ShardCore` owns it, and changes it when a view or a link changes. Operations get a shared reference, so it is
//! constant while they run.

use core::num::NonZeroU16;
use std::sync::Arc;

use crate::causality::Ballot;
use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::ring::{KeyRef, ObjectKey, ReplicaGroup, VNode};
use crate::shard_state::reach::Reach;
use crate::view::{ClusterView, Keyspace};

#[derive(Debug)]
pub(crate) struct Membership {
    shard: ShardIndex,
    shards: NonZeroU16,
    view: Arc<ClusterView>,
    reach: Reach,
    /// The earliest epoch since which, as far as this shard has seen, all keys have had their current replicas.
    placed_since: u64,
}

impl Membership {
    pub(crate) fn new(shard: ShardIndex, shards: NonZeroU16, view: Arc<ClusterView>) -> Membership {
        let mut reach = Reach::default();
        reach.split = view.ring.bits().split();
        Membership { shard, shards, placed_since: view.epoch, view, reach }
    }

    /// Adopts `view`, and returns the previous one.
    pub(crate) fn adopt(&mut self, view: Arc<ClusterView>) -> Arc<ClusterView> {
        self.reach.split = view.ring.bits().split();
        if self.view.epoch + 1 != view.epoch || !has_same_replicas(&self.view, &view) {
            self.placed_since = view.epoch;
        }
        core::mem::replace(&mut self.view, view)
    }

    /// True if only the current replicas of a register can hold a record that is later than `ballot`. A sweep proves
    /// that the former replicas have handed theirs over.
    pub(crate) fn has_no_former_replica_after(&self, ballot: Ballot) -> bool {
        self.view.site.ballot_epoch(self.placed_since) <= ballot.epoch
            || self.placed_since < self.view.sweeps.latest.epoch
    }

    /// Records the state of the link to `peer`, whose node has `shards` shards. Returns false if the report is stale.
    pub(crate) fn change_link(&mut self, peer: PeerShard, shards: NonZeroU16, is_up: bool) -> bool {
        self.reach.change(peer, shards, is_up)
    }

    #[inline]
    pub(crate) fn view(&self) -> &Arc<ClusterView> {
        &self.view
    }

    #[inline]
    pub(crate) fn epoch(&self) -> u64 {
        self.view.epoch
    }

    #[inline]
    pub(crate) fn reach(&self) -> &Reach {
        &self.reach
    }

    /// The index of this shard within its node.
    #[inline]
    pub(crate) fn shard(&self) -> ShardIndex {
        self.shard
    }

    /// The number of shards of this node.
    #[inline]
    pub(crate) fn shards(&self) -> NonZeroU16 {
        self.shards
    }

    /// This shard, as its peers address it.
    pub(crate) fn own_shard(&self) -> PeerShard {
        PeerShard { node: self.view.me, shard: self.shard }
    }

    /// The virtual nodes that this shard owns within this node.
    pub(crate) fn own_vnodes(&self) -> impl Iterator<Item = VNode> + use<> {
        own_vnodes(&self.view, self.shard, self.shards)
    }

    /// Does this shard own `vnode` within this node?
    #[inline]
    pub(crate) fn owns_vnode(&self, vnode: VNode) -> bool {
        self.view.ring.bits().shard_of(vnode, self.shards) == self.shard
    }

    /// Does this shard own the key's virtual node within this node?
    #[inline]
    pub(crate) fn owns(&self, key: KeyRef<'_>) -> bool {
        self.view.ring.bits().shard_at(key.token(), self.shards) == self.shard
    }

    /// Returns the keyspace of `key` and its replica group: the keys with the same virtual node and replication factor.
    /// Returns `None` if the keyspace does not exist.
    #[inline]
    pub(crate) fn place(&self, key: KeyRef<'_>) -> Option<(&Keyspace, ReplicaGroup)> {
        let (keyspace, copies) = self.view.place(key.keyspace())?;
        Some((keyspace, ReplicaGroup { vnode: self.view.ring.vnode(key.token()), copies }))
    }

    #[inline]
    pub(crate) fn group(&self, key: &ObjectKey) -> Option<ReplicaGroup> {
        self.place(key.borrowed()).map(|(_, group)| group)
    }

    /// The shard of `node` that owns `vnode`, whether or not it is reachable.
    pub(crate) fn shard_at(&self, node: NodeId, vnode: VNode) -> PeerShard {
        PeerShard { node, shard: self.view.ring.bits().shard_of(vnode, self.shards_of(node)) }
    }

    /// The number of shards of `node`. Like the links, it assumes that of this node until it knows better.
    pub(crate) fn shards_of(&self, node: NodeId) -> NonZeroU16 {
        self.reach.shards(node).unwrap_or(self.shards)
    }

    /// Can the shard of `node` that owns `vnode` be reached?
    #[inline]
    pub(crate) fn is_reachable(&self, node: NodeId, vnode: VNode) -> bool {
        node == self.view.me || self.reach.owner(node, vnode).is_some()
    }
}

/// The virtual nodes of the shard `own`.
pub(crate) fn own_vnodes(
    view: &ClusterView,
    own: ShardIndex,
    shards: NonZeroU16,
) -> impl Iterator<Item = VNode> + use<> {
    view.ring.bits().vnodes_of(own, shards)
}

fn has_same_replicas(before: &ClusterView, view: &ClusterView) -> bool {
    before.next.is_none()
        && view.next.is_none()
        && before.ring.nodes() == view.ring.nodes()
        && before.ring.owners() == view.ring.owners()
        && before.keyspaces == view.keyspaces
        && before.written_off == view.written_off
        && before.site.term == view.site.term
}
