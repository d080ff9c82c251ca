//! A global view of the cluster: the members and the key placement that the nodes have agreed on.

use core::num::NonZeroU16;
use std::collections::BTreeMap;
use std::sync::Arc;

use rondo_protocol::access::{Access, Entrance, NodeKey, PeerCredentials};
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::ring::{ObjectKey, VNodeBits};
use rondo_protocol::topology::{Member, Topology};
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::request::Level;
use rondo_protocol::wire::request::QuorumKind;

use crate::fault::Seat;
use crate::history::Key;
use crate::profile::Profile;
use crate::registers;

/// The initial N of all keyspaces.
pub const REPLICAS: u8 = 3;

/// All machines, and the topology of each epoch that any of them has adopted.
#[derive(Clone, Debug)]
pub struct Cluster {
    shards: Vec<NonZeroU16>,
    ids: Vec<NodeId>,
    epochs: BTreeMap<u64, Topology>,
    has_new_copies: bool,
    /// The view of the latest epoch, as its first member sees it.
    view: Arc<ClusterView>,
}

impl Cluster {
    /// Creates the cluster of a profile: nodes `n1`, `n2`, …, assigned to racks round-robin. The last ones may join
    /// later.
    pub fn new(profile: &Profile) -> Cluster {
        let founders = profile.shards.len() - profile.joining;
        let members = (0..founders).map(|seat| member(Seat(seat), first_disk(Seat(seat)), profile.racks)).collect();
        let bits = VNodeBits::new(profile.vnode_bits).expect("profiles have 1 to 16 bits");
        let quorum = if profile.has_sloppy_keyspaces() { QuorumKind::Sloppy } else { QuorumKind::Strict };
        let keyspaces = vec![
            Keyspace { quorum, ..Keyspace::new("lww", REPLICAS, ConflictPolicy::Lww) },
            Keyspace::new(registers::KEYSPACE, REPLICAS, ConflictPolicy::Register),
            Keyspace { quorum, ..Keyspace::new("siblings", REPLICAS, ConflictPolicy::Siblings) },
        ];
        let founded = Topology::found((profile.site.unwrap_or(1), "sim"), bits, members, keyspaces, Access::default())
            .expect("the names n1, n2, … make a ring");
        let ids: Vec<NodeId> = (0..profile.shards.len()).map(|seat| NodeId::of_name(&Seat(seat).to_string())).collect();
        Cluster {
            shards: profile.shards.iter().map(|count| NonZeroU16::new(*count).expect("nodes have shards")).collect(),
            view: Arc::new(founded.view(ids[0]).expect("a ring")),
            ids,
            // Fewer than N nodes keep fewer copies, until others join.
            has_new_copies: founders < REPLICAS.into() && 0 < profile.joining,
            epochs: [(1, founded)].into(),
        }
    }

    pub fn founded(&self) -> &Topology {
        &self.epochs[&1]
    }

    /// The topology of the latest epoch that any node has adopted.
    pub fn latest(&self) -> &Topology {
        self.epochs.last_key_value().expect("there is the first one").1
    }

    /// The topology of an epoch that a node has adopted.
    pub fn at(&self, epoch: u64) -> &Topology {
        &self.epochs[&epoch]
    }

    /// The last topology up to `epoch` that a node has adopted. A recovery can build on one that was only accepted.
    pub fn up_to(&self, epoch: u64) -> &Topology {
        self.epochs.range(..=epoch).next_back().expect("there is the first one").1
    }

    /// The view of the latest epoch.
    pub fn latest_view(&self) -> &ClusterView {
        &self.view
    }

    /// Records that a node adopts this topology. Returns true if the epoch is new, and an error if another node adopted
    /// a different topology for the same epoch.
    pub fn note(&mut self, topology: &Topology) -> Result<bool, String> {
        if let Some(known) = self.epochs.get(&topology.epoch) {
            let epoch = topology.epoch;
            return if known == topology { Ok(false) } else { Err(format!("epoch {epoch} has two topologies")) };
        }
        self.epochs.insert(topology.epoch, topology.clone());
        self.has_new_copies |= topology.goal().replicas.iter().any(|copies| *copies != REPLICAS);
        let latest = self.latest();
        self.view = Arc::new(latest.view(latest.members[0].id()).expect("a ring"));
        Ok(true)
    }

    /// Whether any keyspace ever had another number of copies, or a change of N was started.
    pub fn has_new_copies(&self) -> bool {
        self.has_new_copies
    }

    /// A node's view of the cluster in this epoch.
    pub fn view(&self, seat: Seat, epoch: u64) -> Arc<ClusterView> {
        Arc::new(self.epochs[&epoch].view(self.id(seat)).expect("a ring"))
    }

    /// The members in the latest epoch.
    pub fn members(&self) -> Vec<Seat> {
        self.seats().filter(|seat| self.latest().member(self.id(*seat)).is_some()).collect()
    }

    pub fn nodes(&self) -> usize {
        self.ids.len()
    }

    pub fn seats(&self) -> impl Iterator<Item = Seat> + use<> {
        (0..self.nodes()).map(Seat)
    }

    /// How many shards a node has.
    pub fn shards(&self, seat: Seat) -> NonZeroU16 {
        self.shards[seat.0]
    }

    pub fn id(&self, seat: Seat) -> NodeId {
        self.ids[seat.0]
    }

    /// The seat of the node with this id.
    pub fn seat(&self, id: NodeId) -> Seat {
        Seat(self.ids.iter().position(|known| *known == id).expect("cores only name members"))
    }

    /// The initial number of replicas per key: [`REPLICAS`], unless a scenario has fewer nodes.
    pub fn copies(&self) -> u8 {
        self.ids.len().min(REPLICAS.into()) as u8
    }

    /// The primary replicas of a workload key.
    pub fn replicas(&self, key: Key) -> Vec<Seat> {
        self.replicas_of(&key.object_key())
    }

    /// The primary replicas of a key in any keyspace; none if that does not exist.
    pub fn replicas_of(&self, key: &ObjectKey) -> Vec<Seat> {
        let (ring, Some(keyspace)) = (&self.view.ring, self.view.keyspace(key.keyspace())) else { return Vec::new() };
        let list = ring.preference_list(ring.vnode(key.token()));
        list.iter().take(usize::from(keyspace.replicas)).map(|id| self.seat(*id)).collect()
    }

    /// The shard of a node that owns a key.
    pub fn owning_shard(&self, seat: Seat, key: &ObjectKey) -> ShardIndex {
        self.view.ring.bits().shard_at(key.token(), self.shards(seat))
    }

    /// The number of replicas that a consistency level requires.
    pub fn required(&self, level: Level) -> u8 {
        match level {
            Level::One => 1,
            Level::Default | Level::Quorum => self.copies() / 2 + 1,
            Level::All => self.copies(),
            Level::Count(count) => count,
        }
    }
}

/// The id of a machine's first data directory. Ids of its copies differ only in the lower 32 bits.
pub fn first_disk(seat: Seat) -> u64 {
    (seat.0 as u64 + 1) << 32
}

/// A machine's initial peer address.
pub fn first_address(seat: Seat) -> String {
    format!("{seat}:7601")
}

/// The part of a data directory's ID that it shares with its copies.
pub fn original(disk: u64) -> u64 {
    disk >> 32
}

/// The node key that belongs to a data directory and to its copies.
pub fn node_key(disk: u64) -> NodeKey {
    let mut key = [0; 32];
    key[..8].copy_from_slice(&original(disk).to_le_bytes());
    NodeKey(key)
}

/// The credentials that a node with this key presents to its peers.
pub fn credentials(key: Option<NodeKey>, knows_cluster_key: bool) -> PeerCredentials {
    let entrance = Entrance { is_local: true, is_encrypted: key.is_some(), is_open: false };
    PeerCredentials { key, knows_cluster_key, entrance }
}

/// The member record with which a machine joins.
pub fn member(seat: Seat, disk: u64, racks: usize) -> Member {
    let (name, rack) = (seat.to_string(), format!("r{}", seat.0 % racks));
    Member { peer_addr: first_address(seat), name, disk, rack, weight: 1, since: 0, key: None }
}
