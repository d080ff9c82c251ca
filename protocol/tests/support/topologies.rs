//! Small topologies. Each member has a rack of its own, and the first three are the keepers of up to four members.

use rondo_protocol::access::Access;
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::topology::{Goal, Member, Topology, TopologyChange};
use rondo_protocol::view::{ConflictPolicy, Keyspace};

pub(crate) const NAMES: [&str; 6] = ["n1", "n2", "n3", "n4", "n5", "n6"];
const VNODE_BITS: u8 = 3;

/// A bit for each index of a member.
pub(crate) type NodeSet = u8;

pub(crate) fn member(index: usize) -> Member {
    let name = NAMES[index].to_owned();
    // IDs that differ only in their lower half are those of copies.
    let disk = (index as u64 + 1) << 32;
    Member { rack: name.clone(), peer_addr: format!("{name}:7601"), name, disk, weight: 1, since: 0, key: None }
}

/// A new cluster with the keyspace `lww`, which has N = 3 and strict quorums.
pub(crate) fn founded(members: usize) -> Topology {
    let (bits, members) = (VNodeBits::new(VNODE_BITS).expect("few"), (0..members).map(member).collect());
    let keyspaces = vec![Keyspace::new("lww", 3, ConflictPolicy::Lww)];
    Topology::found((1, "test"), bits, members, keyspaces, Access::default()).expect("a ring")
}

/// A cluster in epoch 2, in which only `replicas` own virtual nodes.
pub(crate) fn owned_by(members: usize, replicas: NodeSet) -> Topology {
    Topology { epoch: 2, owners: owners(replicas), ..founded(members) }
}

/// Five members that begin to move all keys from `replicas` through these steps.
pub(crate) fn moving(replicas: NodeSet, steps: &[NodeSet]) -> Topology {
    let still = owned_by(5, replicas);
    let goal = Goal { steps: steps.iter().copied().map(owners).collect(), ..still.standing() };
    still.amended(&TopologyChange::Begin { epoch: still.epoch, goal }).expect("another ring")
}

/// A ring of these members alone. Up to three are thus the replicas of every key.
pub(crate) fn owners(replicas: NodeSet) -> Vec<u16> {
    (0..NAMES.len() as u16).filter(|index| replicas & 1 << index != 0).cycle().take(1 << VNODE_BITS).collect()
}

pub(crate) fn create(keyspace: &str) -> TopologyChange {
    TopologyChange::CreateKeyspace(Keyspace::new(keyspace, 3, ConflictPolicy::Lww))
}
