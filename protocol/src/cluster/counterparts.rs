//! Computes the counterparts of a shard: the shards of other nodes that own the same slices of the ring.
//!
//! Every node assigns the virtual nodes to its shards round-robin. So if two nodes have the same number of shards, each
//! shard has exactly one counterpart on the other node. Otherwise it has a few: between nodes of 16 and 12 shards, each
//! shard communicates with every fourth shard of the other node.

use core::num::NonZeroU16;
use std::collections::BTreeMap;

use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::ring::replica_set::ReplicaSet;
use crate::ring::{Copies, ReplicaGroup, VNodeBits};
use crate::view::ClusterView;

/// Returns the shards of other nodes that are responsible for some of the same virtual nodes as the local shard `own`.
/// `shards` is this node's shard count.
///
/// A remote shard maps to true if it and `own` are both replicas or stand-ins of the same virtual node.
pub(super) fn counterparts(
    view: &ClusterView,
    own: ShardIndex,
    shards: NonZeroU16,
    shards_of: impl Fn(NodeId) -> NonZeroU16,
) -> BTreeMap<PeerShard, bool> {
    let mut all = BTreeMap::new();
    for node in view.ring.nodes().iter().map(|node| node.id).filter(|node| *node != view.me) {
        let theirs = shards_of(node).get();
        let every = greatest_common_divisor(shards.get(), theirs);
        let indexes = (own.0 % every..theirs).step_by(usize::from(every));
        all.extend(indexes.map(|index| (PeerShard { node, shard: ShardIndex(index) }, false)));
    }
    let most =
        |copies: Copies, more: Copies| Copies { ring: copies.ring.max(more.ring), next: copies.next.max(more.next) };
    let copies = view.copies().fold(Copies::default(), most);
    for vnode in view.ring.bits().vnodes_of(own, shards) {
        let group = ReplicaGroup { vnode, copies };
        // Keys with a single replica have no leases.
        let stand_ins = if 1 < copies.ring { view.stand_ins(group) } else { ReplicaSet::NONE };
        let stand_ins = stand_ins.places().map(|place| view.nodes_of(vnode)[place]);
        let holders: Vec<NodeId> = view.replicas(group).chain(stand_ins).collect();
        if holders.contains(&view.me) {
            let others = holders.into_iter().filter(|node| *node != view.me);
            all.extend(
                others.map(|node| (PeerShard { node, shard: view.ring.bits().shard_of(vnode, shards_of(node)) }, true)),
            );
        }
    }
    all
}

/// The most links between a node of `own` shards and one of `theirs`: one for each pair of shards that own the same
/// virtual node.
pub fn links_between(bits: VNodeBits, own: NonZeroU16, theirs: NonZeroU16) -> usize {
    let of_shard = theirs.get() / greatest_common_divisor(own.get(), theirs.get());
    (usize::from(own.get()) * usize::from(of_shard)).min(bits.unsplit().count())
}

fn greatest_common_divisor(a: u16, b: u16) -> u16 {
    if b == 0 { a } else { greatest_common_divisor(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::super::links::tests::{shards, view_of};
    use super::*;

    /// For all shards of one of `nodes` nodes: the number of their counterparts, and of those with shared replicas. The
    /// maximum over all nodes.
    fn counts(nodes: usize, own: u16, theirs: u16) -> (usize, usize) {
        let mut view = view_of(nodes, 3);
        let ids: Vec<NodeId> = view.ring.nodes().iter().map(|node| node.id).collect();
        let count = |me: NodeId| {
            view.me = me;
            let of_shard = |shard| counterparts(&view, ShardIndex(shard), shards(own), |_| shards(theirs));
            let all: Vec<bool> = (0..own).flat_map(|shard| of_shard(shard).into_values()).collect();
            (all.len(), all.iter().filter(|shares| **shares).count())
        };
        ids.into_iter().map(count).max().expect("some node")
    }

    #[test]
    fn ten_nodes_of_sixteen_shards_need_one_link_for_each_pair_of_counterparts() {
        // docs/spec/wire.md names these numbers.
        assert_eq!(counts(10, 16, 16), (144, 144));
        assert_eq!(counts(3, 1, 1), (2, 2));
        assert_eq!(counts(100, 16, 16), (1584, 163));
    }

    #[test]
    fn where_numbers_of_shards_differ_each_has_a_few_counterparts() {
        assert_eq!(counts(2, 16, 12), (48, 48));
        assert_eq!(counts(2, 2, 1), (2, 2));
        assert_eq!(counts(2, 3, 4), (12, 12));
    }

    #[test]
    fn the_links_between_two_nodes_are_the_pairs_of_shards_that_own_a_virtual_node() {
        let bits = VNodeBits::new(6).and_then(|bits| bits.split_by(2)).expect("a valid ring");
        for (own, theirs) in (1..=20).flat_map(|own| (1..=20).map(move |theirs| (shards(own), shards(theirs)))) {
            let pairs = bits.vnodes().map(|vnode| (bits.shard_of(vnode, own), bits.shard_of(vnode, theirs)));
            assert_eq!(links_between(bits, own, theirs), pairs.collect::<std::collections::BTreeSet<_>>().len());
        }
    }

    #[test]
    fn both_sides_see_the_same_pairs() {
        let (own, theirs) = (shards(4), shards(6));
        let mut view = view_of(9, 2);
        let (here, there) = (view.me, view.ring.nodes()[5].id);
        let pairs = |view: &ClusterView, own: NonZeroU16, theirs: NonZeroU16, other: NodeId| -> Vec<(u16, u16, bool)> {
            let of_shard = |shard| {
                let all = counterparts(view, ShardIndex(shard), own, |_| theirs).into_iter();
                all.filter(|(peer, _)| peer.node == other).map(move |(peer, shares)| (shard, peer.shard.0, shares))
            };
            (0..own.get()).flat_map(of_shard).collect()
        };
        let seen_here = pairs(&view, own, theirs, there);
        view.me = there;
        let mut seen_there: Vec<_> =
            pairs(&view, theirs, own, here).into_iter().map(|(shard, peer, shares)| (peer, shard, shares)).collect();
        seen_there.sort_unstable();
        assert_eq!(seen_here, seen_there);
    }
}
