//! Finds the replicas that this node cannot reach, and the keys that lack a quorum for that reason.
//!
//! A node counts as ready even if some replicas are unreachable. Otherwise a rolling start, in which each node waits
//! for the previous one to be ready, would never get past the first node.

use std::collections::BTreeSet;

use rondo_common::quorums::emptied;
use rondo_common::text::counted;
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::VNode;
use rondo_shards::{NodeStatus, PeerStatus};

/// The replicas that are unavailable, as this node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct MissingReplicas<'a> {
    /// The names of the unreachable nodes.
    pub(super) nodes: Vec<&'a str>,
    /// The number of virtual nodes that lack a majority of available replicas, for at least one keyspace.
    pub(crate) vnodes_below_quorum: usize,
    /// True if this node is missing data, and one of the unreachable nodes may have that data.
    pub(super) are_awaited: bool,
}

/// This node's view of which replicas of each virtual node are currently available.
#[derive(Debug)]
pub(crate) struct Answering<'a> {
    own: NodeId,
    /// The unreachable nodes.
    pub(crate) absent: Vec<&'a PeerStatus>,
    /// The virtual nodes for which this node is missing data.
    wounded: BTreeSet<VNode>,
    /// The other nodes that have lost data in more than half of their virtual nodes. They count as entirely
    /// unavailable.
    emptied: BTreeSet<NodeId>,
}

impl<'a> Answering<'a> {
    pub(crate) fn of(status: &'a NodeStatus) -> Answering<'a> {
        let is_absent = |peer: &&PeerStatus| peer.shards_linked < status.shards.len();
        let lost = status.peers.iter().filter_map(|peer| Some((peer.node, peer.said?.wounded_vnodes)));
        Answering {
            own: status.node,
            absent: status.peers.iter().filter(is_absent).collect(),
            wounded: status.shards.iter().flat_map(|shard| &shard.wounded).copied().collect(),
            emptied: emptied(&status.view.ring, &status.view.keyspaces, lost),
        }
    }

    /// True if `node` is an available replica of `vnode`.
    pub(crate) fn has(&self, vnode: VNode, node: NodeId) -> bool {
        match node == self.own {
            true => !self.wounded.contains(&vnode),
            false => self.absent.iter().all(|peer| peer.node != node) && !self.emptied.contains(&node),
        }
    }
}

impl<'a> MissingReplicas<'a> {
    pub(crate) fn of(status: &'a NodeStatus) -> MissingReplicas<'a> {
        let answering = Answering::of(status);
        let Answering { absent: peers, wounded, emptied, .. } = &answering;
        if peers.is_empty() && wounded.is_empty() && emptied.is_empty() {
            return MissingReplicas::default();
        }
        let keeps = |vnode: &VNode, peer: &PeerStatus| {
            let replicas = status.view.keyspaces.iter().map(|keyspace| keyspace.replicas).max().unwrap_or_default();
            status.view.ring.preference_list(*vnode).iter().take(replicas.into()).any(|node| *node == peer.node)
        };
        MissingReplicas {
            are_awaited: wounded.iter().any(|vnode| peers.iter().any(|peer| keeps(vnode, peer))),
            nodes: peers.iter().map(|peer| peer.name.as_str()).collect(),
            vnodes_below_quorum: status.view.vnodes_without_quorum(|vnode, node| answering.has(vnode, node)).count(),
        }
    }

    /// Returns a human-readable description of the unavailable replicas, or `None` if all are available.
    pub(super) fn said(&self) -> Option<String> {
        let nodes = (!self.nodes.is_empty()).then(|| format!("unreachable: {}", self.nodes.join(", ")));
        let vnodes = self.vnodes_below_quorum;
        let vnodes = (0 < vnodes).then(|| format!("no quorum for {}", counted(vnodes, "virtual node")));
        let said: Vec<String> = nodes.into_iter().chain(vnodes).collect();
        (!said.is_empty()).then(|| said.join("; "))
    }
}
