//! The identities of nodes and of their shards.

use core::fmt;

use crate::encoding::{fields, newtypes};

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

newtypes!(NodeId, ShardIndex);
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
