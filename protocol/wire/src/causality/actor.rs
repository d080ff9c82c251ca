//! Actors: the identities under which nodes write. Every dot contains one.

use crate::encoding::{DecodeError, Field, Reader, newtypes};
use crate::node::NodeId;

/// The generation number in a node's writer ID. A node picks a new number whenever it may have forgotten some of its
/// own writes, so that no write ID (dot) is reused. The new number is on disk before the node serves requests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Incarnation(pub u32);

/// The identity of a writer in dots and version vectors: a node and one of its incarnations.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ActorId {
    pub node: NodeId,
    pub incarnation: Incarnation,
}

newtypes!(Incarnation);

impl ActorId {
    /// Packs the actor into a `u64`, with the node ID in the upper 32 bits.
    #[inline]
    pub fn to_u64(self) -> u64 {
        (u64::from(self.node.0) << 32) | u64::from(self.incarnation.0)
    }

    /// Unpacks an actor ID from a `u64` that [`ActorId::to_u64`] has returned.
    #[inline]
    pub fn from_u64(number: u64) -> ActorId {
        ActorId { node: NodeId((number >> 32) as u32), incarnation: Incarnation(number as u32) }
    }
}

impl Field for ActorId {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        self.to_u64().append(out);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<ActorId, DecodeError> {
        reader.read(what).map(ActorId::from_u64)
    }
}
