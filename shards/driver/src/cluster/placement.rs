//! Derives from the cluster view how much of a keyspace this node stores, and where it has the only copy.

use core::num::NonZeroU16;

use rondo_protocol::node::ShardIndex;
use rondo_protocol::ring::{Copies, ObjectKey, ReplicaGroup, VNode};
use rondo_protocol::view::{ClusterView, Keyspace};
use rondo_storage::{Wound, Wounds};

/// The number of virtual nodes that this node stores of a keyspace with `copies` replicas.
fn vnodes_held(view: &ClusterView, copies: u8) -> u64 {
    let is_own =
        |vnode: &VNode| view.ring.preference_list(*vnode).iter().take(copies.into()).any(|node| *node == view.me);
    vnodes(view).filter(is_own).count() as u64
}

/// The numbers of virtual nodes that this node keeps of the keyspaces with `copies`: in the current ring, and in the next
/// one alone.
pub(crate) fn vnodes_kept(view: &ClusterView, copies: Copies) -> (u64, u64) {
    let kept = vnodes(view).map(|vnode| ReplicaGroup { vnode, copies }).filter(|group| view.is_replica(*group));
    kept.fold((0, 0), |(present, coming), group| match view.is_present(group) {
        true => (present + 1, coming),
        false => (present, coming + 1),
    })
}

/// Estimates the cluster-wide key count of a keyspace from this node's count `own`, assuming that keys are spread
/// evenly over the ring.
pub(crate) fn keys_in_cluster(view: &ClusterView, keyspace: &Keyspace, own: u64) -> u64 {
    let copies = view.copies_of(keyspace);
    if own == 0 || view.ring.nodes().len() <= copies.into() {
        return own;
    }
    own.saturating_mul(vnodes(view).len() as u64) / vnodes_held(view, copies).max(1)
}

/// True if no other replica holds the key.
///
/// This matters for reads in a token range that has lost data. Without other replicas, an object is reported as
/// unreadable if a newer version may have been lost. With other replicas, reads in that range wait for their
/// answers.
pub(crate) fn is_only_copy(view: &ClusterView, key: &ObjectKey) -> bool {
    let keyspace = view.keyspace(key.keyspace());
    keyspace.is_none_or(|keyspace| view.copies_of(keyspace) == 1)
}

/// True if the shard has lost data in a range in which it holds the only copy of some keyspace.
pub(crate) fn has_lost_only_copy(view: &ClusterView, wounds: &Wounds, index: ShardIndex, shards: NonZeroU16) -> bool {
    let bits = view.ring.bits();
    let vnodes_of = |wound: &Wound| bits.vnode(wound.from).0..=bits.vnode(wound.to).0;
    let is_own = |vnode: &VNode| bits.shard_of(*vnode, shards) == index;
    let mut lost = wounds.iter().filter(|wound| wound.cause.is_loss()).flat_map(vnodes_of).map(VNode).filter(is_own);
    lost.any(|vnode| {
        let single = view.keyspaces.iter().filter(|keyspace| view.copies_of(keyspace) == 1);
        let mut places = single.filter_map(|keyspace| view.place(keyspace.name.as_bytes()));
        places.any(|(_, copies)| view.is_present(ReplicaGroup { vnode, copies }))
    })
}

pub(crate) fn vnodes(view: &ClusterView) -> impl ExactSizeIterator<Item = VNode> {
    (0..view.ring.bits().count()).map(|vnode| VNode(vnode as u16))
}
