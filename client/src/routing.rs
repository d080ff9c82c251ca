//! Routes a key to the shard (core) that owns it.
//!
//! The key's token determines its vnode. The vnode determines the preference list and the shard within each node. One
//! topology reply has all this information, so a client sends each request directly to a shard that stores the key.
//!
//! No I/O: the caller decides when to refresh the topology.

use std::sync::Arc;

use rondo_wire::message::{HelloExtras, SyncState, TopologyNode, TopologyReply};
use rondo_wire::node::{NodeId, ShardIndex};
use rondo_wire::ring::{Ring, RingError, VNode};
use rondo_wire::trouble::Troubles;
use rondo_wire::view::{ConflictPolicy, Keyspace, Keyspaces};

/// An immutable snapshot of the cluster's topology. A newer one replaces it as a whole.
#[derive(Clone, Debug)]
pub struct Routing {
    cluster_id: u64,
    epoch: u64,
    sync: SyncState,
    troubles: Troubles,
    extras: Option<HelloExtras>,
    ring: Ring,
    nodes: Vec<TopologyNode>,
    keyspaces: Keyspaces,
}

/// The destination of a request: a node and optionally a shard.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Target {
    /// The node's address for clients.
    pub address: Arc<str>,
    /// The shard to ask for in the handshake; `None` for any.
    pub shard: Option<ShardIndex>,
}

impl Routing {
    /// Builds the routing table from a topology reply of the cluster `cluster_id`.
    ///
    /// # Errors
    /// The reply does not describe a valid ring; the node that sent it is at fault.
    pub fn new(cluster_id: u64, topology: TopologyReply) -> Result<Routing, RingError> {
        let ring = topology.ring()?;
        let TopologyReply { epoch, sync, nodes, keyspaces, .. } = topology;
        let keyspaces = Keyspaces::from(keyspaces);
        Ok(Routing { cluster_id, epoch, sync, troubles: Troubles::default(), extras: None, ring, nodes, keyspaces })
    }

    /// Attaches the health information that the node sent in the same handshake as this topology.
    pub(crate) fn with_health(self, troubles: Troubles, extras: Option<HelloExtras>) -> Routing {
        Routing { troubles, extras, ..self }
    }

    /// The cluster's identifier.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The topology's epoch, which grows with each change.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// How far anti-entropy repair had brought the sending node up to date with the other replicas. The sending node is
    /// the one that supplied this topology.
    pub fn sync(&self) -> SyncState {
        self.sync
    }

    /// The health problems of the node that supplied this topology, as reported in its handshake.
    pub fn troubles(&self) -> Troubles {
        self.troubles
    }

    /// Extra handshake data from the node that supplied this topology: its software version, the backup age, and the
    /// health problems reported by other members. `None` if the topology is from a later refresh.
    pub fn extras(&self) -> Option<&HelloExtras> {
        self.extras.as_ref()
    }

    /// All members, sorted by name.
    pub fn nodes(&self) -> &[TopologyNode] {
        &self.nodes
    }

    /// Returns the member with this id.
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

    /// Returns the destinations for requests to `vnode`, best first. For each node of the preference list, this is the
    /// shard that owns `vnode`. Nodes without a known address are skipped.
    pub fn targets(&self, vnode: VNode) -> impl Iterator<Item = Target> {
        self.ring.preference_list(vnode).iter().filter_map(move |id| self.target(*id, vnode))
    }

    /// Like [`Routing::targets`], for a get of a client in `rack`: the first replica in that rack moves to the front.
    /// A register keeps the order of the preference list, because two coordinators would compete for it.
    pub fn targets_from_rack(&self, vnode: VNode, keyspace: &Keyspace, rack: &str) -> impl Iterator<Item = Target> {
        let list = self.ring.preference_list(vnode);
        let replicas = if keyspace.policy == ConflictPolicy::Register { 0 } else { usize::from(keyspace.replicas) };
        let is_near = |id: &&NodeId| self.node(**id).is_some_and(|node| *node.rack == *rack);
        let near = list.iter().take(replicas).find(is_near);
        let others = list.iter().filter(move |id| Some(*id) != near);
        near.into_iter().chain(others).filter_map(move |id| self.target(*id, vnode))
    }

    /// Returns the keyspace with this name.
    pub fn keyspace(&self, name: impl AsRef<[u8]>) -> Option<&Keyspace> {
        self.keyspaces.named(name.as_ref())
    }

    fn target(&self, id: NodeId, vnode: VNode) -> Option<Target> {
        Some(self.target_at(id, self.node(id)?.client_addr.clone()?, vnode))
    }

    /// Returns the request destination on node `id`: its `address`, and the shard that owns `vnode` there.
    pub(crate) fn target_at(&self, id: NodeId, address: Arc<str>, vnode: VNode) -> Target {
        let shards = self.node(id).and_then(|node| node.shards);
        Target { address, shard: shards.map(|shards| self.ring.bits().shard_of(vnode, shards)) }
    }

    /// The known client addresses of all members: the fallbacks if no replica of a key is reachable.
    pub fn addresses(&self) -> impl Iterator<Item = &Arc<str>> {
        self.nodes.iter().filter_map(|node| node.client_addr.as_ref())
    }

    /// The number of shards of all members. One whose number is not known counts as one.
    pub(crate) fn shard_count(&self) -> usize {
        self.nodes.iter().map(|node| node.shards.map_or(1, |shards| usize::from(shards.get()))).sum()
    }

    /// Returns true if this topology should replace `current`. The higher topology version (epoch) wins. With equal
    /// epochs, this topology wins if its node list differs and is at least as complete. Completeness is the number of
    /// nodes whose address and shard count are known.
    pub fn is_better_than(&self, current: &Routing) -> bool {
        let is_known = |node: &&TopologyNode| node.client_addr.is_some() && node.shards.is_some();
        let known = |routing: &Routing| routing.nodes.iter().filter(is_known).count();
        if self.epoch != current.epoch {
            return self.epoch > current.epoch;
        }
        // A restart can change a node's address or shard count without changing the epoch. Accept such an update,
        // provided that it has these details for at least as many nodes.
        known(self) >= known(current) && self.nodes != current.nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::num::NonZeroU16;
    use rondo_wire::ring::{RingNode, Token, VNodeBits};

    /// Nodes a, b, c, each in its own rack; those named in `known` have an address and `shards` shards.
    fn routing(epoch: u64, known: &str, shards: u16) -> Routing {
        let ring_nodes = ["a", "b", "c"].map(|name| RingNode::new(name, name)).to_vec();
        let bits = VNodeBits::new(4).expect("4 is a number of bits");
        let ring = Ring::lay_out(bits, ring_nodes).expect("three nodes make a ring");
        let topology = TopologyReply::new(epoch, &ring, &[], |node| {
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
