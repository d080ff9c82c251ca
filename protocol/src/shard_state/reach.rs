//! Tracks which shards of other nodes are reachable, and how many shards each node has.

use core::num::NonZeroU16;

use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::ring::VNode;

/// The reachability of the shards of all known nodes, sorted by node id.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    nodes: Vec<Node>,
    /// See [`crate::ring::VNodeBits::split`].
    pub(crate) split: u8,
}

#[derive(Debug)]
struct Node {
    id: NodeId,
    shards: NonZeroU16,
    /// Whether each shard of the node is reachable, by shard index.
    is_up: Vec<bool>,
}

impl Reach {
    /// Records that `peer` became reachable or unreachable, and that its node has `shards` shards. Returns false if the
    /// event is stale and was ignored. An "unreachable" event is stale if its shard count differs from the recorded
    /// one, because it then refers to the node before a restart.
    pub(crate) fn change(&mut self, peer: PeerShard, shards: NonZeroU16, is_up: bool) -> bool {
        let fresh = || Node { id: peer.node, shards, is_up: vec![false; usize::from(shards.get())] };
        let place = self.nodes.binary_search_by_key(&peer.node, |node| node.id).unwrap_or_else(|place| {
            self.nodes.insert(place, fresh());
            place
        });
        let node = &mut self.nodes[place];
        if node.shards != shards {
            if !is_up {
                return false; // The shard belonged to an earlier life of the node.
            }
            // The node has restarted with a different number of shards, so the recorded states of its shards are
            // invalid.
            *node = fresh();
        }
        if let Some(known) = node.is_up.get_mut(usize::from(peer.shard.0)) {
            *known = is_up;
        }
        true
    }

    /// The number of shards of a node, if known.
    pub(crate) fn shards(&self, id: NodeId) -> Option<NonZeroU16> {
        self.nodes.iter().find(|node| node.id == id).map(|node| node.shards)
    }

    /// True if all shards of a node are reachable.
    pub(crate) fn is_whole(&self, id: NodeId) -> bool {
        let place = self.nodes.binary_search_by_key(&id, |node| node.id);
        place.is_ok_and(|place| self.nodes[place].is_up.iter().all(|is_up| *is_up))
    }

    /// All reachable shards.
    pub(crate) fn peers(&self) -> impl Iterator<Item = PeerShard> {
        self.nodes.iter().flat_map(|node| {
            let reachable = (0..node.shards.get()).filter(|shard| node.is_up[usize::from(*shard)]);
            reachable.map(|shard| PeerShard { node: node.id, shard: ShardIndex(shard) })
        })
    }

    /// The shard that owns `vnode` on node `id`, if that shard is reachable.
    #[inline]
    pub(crate) fn owner(&self, id: NodeId, vnode: VNode) -> Option<PeerShard> {
        let place = self.nodes.binary_search_by_key(&id, |node| node.id).ok()?;
        let node = &self.nodes[place];
        let shard = ShardIndex(vnode.whole(self.split).0 % node.shards);
        node.is_up[usize::from(shard.0)].then_some(PeerShard { node: id, shard })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_frozen_core_takes_its_own_vnodes_out_of_reach_and_no_others() {
        let mut reach = Reach::default();
        let two = NonZeroU16::new(2).expect("two");
        let peer = |shard| PeerShard { node: NodeId(7), shard: ShardIndex(shard) };
        reach.change(peer(0), two, true);
        reach.change(peer(1), two, true);
        reach.change(peer(1), two, false);
        assert_eq!(reach.owner(NodeId(7), VNode(4)), Some(peer(0)));
        assert_eq!(reach.owner(NodeId(7), VNode(5)), None);
        assert_eq!(reach.owner(NodeId(8), VNode(4)), None);
        reach.change(peer(0), NonZeroU16::MIN, true);
        assert_eq!(reach.owner(NodeId(7), VNode(5)), Some(peer(0)), "it came back with one shard");
        reach.change(peer(1), two, false);
        assert_eq!(
            reach.owner(NodeId(7), VNode(5)),
            Some(peer(0)),
            "what went with the second one is no news of the first"
        );
    }
}
