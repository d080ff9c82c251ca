//! The identities of nodes and of their shards.

use core::fmt;
use core::net::IpAddr;

use crate::encoding::{fields, newtypes, optional};

/// The ID of a node: the low 32 bits of XXH3-64 (seed 0) of its name. So each node computes the same ids from the same
/// names. A topology in which two names have the same id is refused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct NodeId(pub u32);

/// The index of a shard in its node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ShardIndex(pub u16);

/// Identifies one shard of a node. It is the endpoint of a link between nodes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PeerShard {
    pub node: NodeId,
    pub shard: ShardIndex,
}

/// The fingerprint of a node's TLS key: the SHA-256 hash of the public key (SubjectPublicKeyInfo) in its data
/// directory. The topology records one fingerprint for each member. A node proves in the TLS handshake that it holds
/// the matching private key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeKey(pub [u8; 32]);

newtypes!(NodeId, ShardIndex, NodeKey);
optional!(NodeKey);
fields!(PeerShard: node, shard);

impl NodeId {
    /// The id of the node called `name`.
    pub fn of_name(name: &str) -> NodeId {
        NodeId(xxhash_rust::xxh3::xxh3_64(name.as_bytes()) as u32)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// True if a connection between the addresses `own` and `peer` does not leave the machine, so no other host can read
/// it.
pub fn is_same_machine(own: IpAddr, peer: IpAddr) -> bool {
    let (own, peer) = (own.to_canonical(), peer.to_canonical());
    peer.is_loopback() || peer == own
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_stays_on_the_machine_whichever_way_its_addresses_are_written() {
        let is_same = |own: &str, peer: &str| {
            is_same_machine(own.parse().expect("an address"), peer.parse().expect("an address"))
        };
        for (own, peer) in [("127.0.0.1", "127.0.0.1"), ("::ffff:127.0.0.1", "::ffff:127.0.0.2"), ("::1", "::1")] {
            assert!(is_same(own, peer), "{own} {peer}");
        }
        assert!(is_same("10.0.0.1", "::ffff:10.0.0.1") && is_same("2001:db8::1", "2001:db8::1"));
        assert!(!is_same("10.0.0.1", "10.0.0.2") && !is_same("::ffff:10.0.0.1", "::ffff:10.0.0.2"));
    }
}
