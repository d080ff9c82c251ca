//! From a key to the core that owns it.
//!
//! The token of the key names a vnode, the vnode its preference list of nodes, and inside each node the vnode names
//! the core. All of it comes from one topology reply, so a client sends each request straight to a core that keeps the key.
//!
//! Pure: when to ask for the topology again is the fronts' work.

use std::sync::Arc;

use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::ring::{Ring, RingError, VNode, shard_of};
use rondo_protocol::trouble::Troubles;
use rondo_protocol::view::Keyspace;
use rondo_protocol::wire::{SyncState, TopologyNode, TopologyReply};

/// The topology as clients use it: immutable, replaced as a whole when there is a newer one.
#[derive(Clone, Debug)]
pub struct Routing {
    cluster_id: u64,
    epoch: u64,
    sync: SyncState,
    troubles: Troubles,
    ring: Ring,
    nodes: Vec<TopologyNode>,
    keyspaces: Vec<Keyspace>,
}

/// Where to send a request.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Target {
    /// The node's address for clients.
    pub address: Arc<str>,
    /// The shard to ask for in the handshake; `None` for any.
    pub shard: Option<ShardIndex>,
}

impl Routing {
    /// Takes a topology reply of the cluster `cluster_id`.
    ///
    /// # Errors
    /// The reply makes no ring; the node that sent it is at fault.
    pub fn new(cluster_id: u64, topology: TopologyReply) -> Result<Routing, RingError> {
        let ring = topology.ring()?;
        let TopologyReply { epoch, sync, nodes, keyspaces, .. } = topology;
        Ok(Routing { cluster_id, epoch, sync, troubles: Troubles::default(), ring, nodes, keyspaces })
    }

    /// The same, told by a node that has these troubles.
    pub(crate) fn with_troubles(self, troubles: Troubles) -> Routing {
        Routing { troubles, ..self }
    }

    /// Names the cluster.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// Counts changes of the topology.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// How far the node that told this topology had caught up with the other replicas of its keys.
    pub fn sync(&self) -> SyncState {
        self.sync
    }

    /// What was wrong with the node that told this topology in its welcome. None is known of a node that speaks version 1 of the protocol.
    pub fn troubles(&self) -> Troubles {
        self.troubles
    }

    /// All members, sorted by name.
    pub fn nodes(&self) -> &[TopologyNode] {
        &self.nodes
    }

    /// The member of that number.
    pub fn node(&self, id: NodeId) -> Option<&TopologyNode> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// All keyspaces, sorted by name.
    pub fn keyspaces(&self) -> &[Keyspace] {
        &self.keyspaces
    }

    /// The assignment of virtual nodes to nodes.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// The targets for a slice of the ring, best first: the owning shards along the preference list. Nodes without a known
    /// address are skipped.
    pub fn targets(&self, vnode: VNode) -> impl Iterator<Item = Target> {
        self.ring.preference_list(vnode).iter().filter_map(move |id| {
            let address = self.node(*id)?.client_addr.clone()?;
            Some(self.target_at(*id, address, vnode))
        })
    }

    /// The shard for a slice of the ring at the node `id`, which is reached under `address`.
    pub(crate) fn target_at(&self, id: NodeId, address: Arc<str>, vnode: VNode) -> Target {
        let shards = self.node(id).and_then(|node| node.shards);
        Target { address, shard: shards.map(|shards| shard_of(vnode, shards)) }
    }

    /// The known addresses of all members: whom to ask when no owner of a key can be reached.
    pub fn addresses(&self) -> impl Iterator<Item = &Arc<str>> {
        self.nodes.iter().filter_map(|node| node.client_addr.as_ref())
    }

    /// True if this topology should replace `current`: it is newer, or as new and knows more nodes' addresses and shards.
    pub fn is_better_than(&self, current: &Routing) -> bool {
        let is_known = |node: &&TopologyNode| node.client_addr.is_some() && node.shards.is_some();
        let known = |routing: &Routing| routing.nodes.iter().filter(is_known).count();
        if self.epoch != current.epoch {
            return self.epoch > current.epoch;
        }
        // An address or shard count that changed with a restart is news too, as long as nothing is forgotten for it.
        known(self) >= known(current) && self.nodes != current.nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::num::NonZeroU16;
    use rondo_protocol::ring::{RingNode, Token, VNodeBits};
    use rondo_protocol::view::ClusterView;

    /// Nodes a, b, c, each with its own rack; those named in `known` have an address and `shards` shards.
    fn routing(epoch: u64, known: &str, shards: u16) -> Routing {
        let ring_nodes = ["a", "b", "c"].map(|name| RingNode::new(name, name)).to_vec();
        let bits = VNodeBits::new(4).expect("4 is a number of bits");
        let ring = Ring::lay_out(bits, ring_nodes).expect("three nodes make a ring");
        let view = ClusterView::new(epoch, 9, NodeId::of_name("a"), ring, Vec::new());
        let topology = TopologyReply::of_view(&view, |node| {
            if known.contains(&node.name) {
                node.client_addr = Some(format!("{}:7600", node.name).into());
                node.shards = NonZeroU16::new(shards);
            }
        });
        Routing::new(9, topology).expect("a ring")
    }

    #[test]
    fn a_key_goes_to_the_owning_shard_of_its_owner_and_then_along_the_preference_list() {
        let routing = routing(1, "abc", 4);
        for number in 0..16u128 {
            let token = Token(number << 124 | 5);
            let targets: Vec<Target> = routing.targets(routing.ring().vnode(token)).collect();
            let list = routing.ring().preference_list(VNode(number as u16));
            let wanted: Vec<Target> = list
                .iter()
                .map(|id| Target {
                    address: format!("{}:7600", routing.node(*id).expect("a member").name).into(),
                    shard: Some(ShardIndex(number as u16 % 4)),
                })
                .collect();
            assert_eq!(targets, wanted);
            assert_eq!(routing.ring().owner(VNode(number as u16)), list[0]);
        }
    }

    #[test]
    fn nodes_without_an_address_are_skipped() {
        let routing = routing(1, "b", 1);
        for number in 0..16 {
            let addresses: Vec<_> = routing.targets(VNode(number)).map(|target| target.address).collect();
            assert_eq!(addresses, [Arc::from("b:7600")]);
        }
    }

    #[test]
    fn a_topology_is_replaced_by_a_newer_one_or_one_that_knows_more() {
        assert!(routing(2, "a", 1).is_better_than(&routing(1, "abc", 1)));
        assert!(!routing(1, "abc", 1).is_better_than(&routing(2, "a", 1)));
        assert!(routing(1, "ab", 1).is_better_than(&routing(1, "a", 1)));
        assert!(!routing(1, "a", 1).is_better_than(&routing(1, "ab", 1)));
        assert!(routing(1, "ab", 2).is_better_than(&routing(1, "ab", 1)));
        assert!(!routing(1, "ab", 1).is_better_than(&routing(1, "ab", 1)));
    }
}
