//! The topology for clients, which send each request to the shard that owns its key.
//!
//! It contains the nodes with their addresses, shards and reachability, the owner of each vnode, and the keyspaces.
//! Clients compute the preference lists from owners and racks, as the nodes do.

use core::num::NonZeroU16;
use core::time::Duration;
use std::sync::Arc;

use super::frame::append_frame;
use super::{DecodeError, Opcode};
use crate::encoding::{Field, Reader, fields};
use crate::limits::{KEYSPACES_MAX, NODES_MAX};
use crate::message::request::Level;
use crate::node::NodeId;
use crate::ring::{Ring, RingError, RingNode, VNodeBits};
use crate::view::Keyspace;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopologyNode {
    pub id: NodeId,
    pub name: String,
    pub rack: String,
    /// The address for clients (`host:port`); `None` if the answering node does not know it yet.
    pub client_addr: Option<Arc<str>>,
    /// The node's number of shards; `None` if the answering node does not know it yet.
    pub shards: Option<NonZeroU16>,
    /// True if the listed node is the answering node, or the answering node has a link to it.
    pub up: bool,
}

/// A node's repair progress: how much data it has lost, and how many comparisons with other replicas are pending.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SyncState {
    /// The number of virtual nodes in which the node lacks data, and which it does not serve until they are repaired.
    pub wounded_vnodes: u32,
    /// The number of pending repair comparisons with reachable replicas. A comparison becomes pending when the node
    /// starts, or when either side has been unreachable.
    pub comparisons_left: u32,
    /// The total number of anti-entropy comparisons for the node, whether done or pending. There is one for each pair
    /// of a replica group (keys with the same replicas) and another replica of that group.
    pub comparisons: u32,
    /// The estimated time for the remaining comparisons at the current rate; zero if unknown.
    pub time_left: Duration,
}

fields!(SyncState: wounded_vnodes, comparisons_left, comparisons, time_left);

impl SyncState {
    /// True if the node lacks no data and has no pending comparisons.
    pub fn is_in_sync(&self) -> bool {
        self.wounded_vnodes == 0 && self.comparisons_left == 0
    }

    /// Combines the sync states of two shards.
    #[must_use]
    pub fn and(self, other: SyncState) -> SyncState {
        SyncState {
            wounded_vnodes: self.wounded_vnodes.saturating_add(other.wounded_vnodes),
            comparisons_left: self.comparisons_left.saturating_add(other.comparisons_left),
            comparisons: self.comparisons.saturating_add(other.comparisons),
            time_left: self.time_left.max(other.time_left),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopologyReply {
    pub epoch: u64,
    /// The sync state of the answering node.
    pub sync: SyncState,
    /// The number of vnode bits b: the ring has 2^b vnodes.
    pub vnode_bits: VNodeBits,
    /// Members, sorted by name.
    pub nodes: Vec<TopologyNode>,
    /// For each of the 2^b vnodes, the index of its owner in `nodes`.
    pub owners: Vec<u16>,
    /// The keyspaces, sorted by name.
    pub keyspaces: Vec<Keyspace>,
}

impl TopologyReply {
    /// Builds the topology reply of `epoch`. `tell` is called for each node, to fill in what gossip has reported about
    /// it.
    pub fn new(epoch: u64, ring: &Ring, keyspaces: &[Keyspace], tell: impl Fn(&mut TopologyNode)) -> TopologyReply {
        let describe = |RingNode { id, name, rack, .. }: &RingNode| {
            let (name, rack) = (name.clone(), rack.clone());
            let mut node = TopologyNode { id: *id, name, rack, client_addr: None, shards: None, up: false };
            tell(&mut node);
            node
        };
        TopologyReply {
            epoch,
            sync: SyncState::default(),
            vnode_bits: ring.bits(),
            nodes: ring.nodes().iter().map(describe).collect(),
            owners: ring.owners().to_vec(),
            keyspaces: keyspaces.to_vec(),
        }
    }

    /// Builds the ring, with the same preference lists as on the nodes.
    ///
    /// # Errors
    /// The nodes or owners do not form a valid ring, which is a fault of the answering node.
    pub fn ring(&self) -> Result<Ring, RingError> {
        let ring_node = |node: &TopologyNode| RingNode { id: node.id, ..RingNode::new(&node.name, &node.rack) };
        Ring::from_owners(self.vnode_bits, self.nodes.iter().map(ring_node).collect(), &self.owners)
    }

    /// Appends the frame that answers a `TOPOLOGY` request.
    pub fn encode(&self, request_id: u32, out: &mut Vec<u8>) {
        append_frame(Opcode::TopologyReply, request_id, self, out);
    }
}

fields!(TopologyNode: id, shards, up + 1, name, rack, client_addr);
fields!(Keyspace: replicas, read, write, quorum, policy, name, ttl, ttl_max; options);

/// Encoded as `u64 epoch | u8 b | u8 zero | u16 nodes | u16 keyspaces | u8 split | u8 zero | sync state`, then nodes, keyspaces
/// and owners.
impl Field for TopologyReply {
    fn append(&self, out: &mut Vec<u8>) {
        assert_eq!(self.owners.len(), self.vnode_bits.count(), "one owner for each vnode");
        self.epoch.append(out);
        out.extend_from_slice(&[self.vnode_bits.get(), 0]);
        (self.nodes.len() as u16).append(out);
        (self.keyspaces.len() as u16).append(out);
        out.extend_from_slice(&[self.vnode_bits.split(), 0]);
        self.sync.append(out);
        self.nodes.iter().for_each(|node| node.append(out));
        self.keyspaces.iter().for_each(|keyspace| keyspace.append(out));
        self.owners.iter().for_each(|owner| owner.append(out));
    }

    fn read(reader: &mut Reader, _: &'static str) -> Result<TopologyReply, DecodeError> {
        let (epoch, vnode_bits): (_, VNodeBits) = (reader.read("epoch")?, reader.read("vnode bits")?);
        reader.zeros(1, "reserved byte of the topology")?;
        let (nodes, keyspaces): (u16, u16) = (reader.read("node count")?, reader.read("keyspace count")?);
        let split: u8 = reader.read("split")?;
        let vnode_bits =
            vnode_bits.with_split(split).ok_or(DecodeError::BadValue { what: "split", found: split.into() })?;
        reader.zeros(1, "reserved byte of the topology")?;
        let sync = reader.read("sync state")?;
        let nodes = reader.list(nodes.into(), NODES_MAX, "nodes", |reader| reader.read("node"))?;
        let keyspaces = reader.list(keyspaces.into(), KEYSPACES_MAX, "keyspaces", |reader| reader.read("keyspace"))?;
        let owners: Vec<u16> =
            reader.list(vnode_bits.count(), vnode_bits.count(), "owners", |reader| reader.read("owner"))?;
        match owners.iter().find(|owner| nodes.len() <= usize::from(**owner)) {
            Some(owner) => Err(DecodeError::BadValue { what: "vnode owner", found: (*owner).into() }),
            None => Ok(TopologyReply { epoch, sync, vnode_bits, nodes, owners, keyspaces }),
        }
    }
}

impl Field for Level {
    fn append(&self, out: &mut Vec<u8>) {
        out.push(self.code());
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<Level, DecodeError> {
        let code: u8 = reader.read(what)?;
        Level::from_code(code).ok_or(DecodeError::BadValue { what, found: code.into() })
    }
}
