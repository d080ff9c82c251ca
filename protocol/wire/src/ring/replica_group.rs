//! The unit of comparison and repair: the keys of a virtual node that have the same number of replicas.

use super::VNode;
use crate::encoding::fields;

/// The number of replicas of a key (N), in the current ring and in the next one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Copies {
    pub ring: u8,
    /// The replication factor after the ring change in progress. Equal to `ring` if there is no such change.
    pub next: u8,
}

/// The keys of one virtual node whose keyspaces have the same N, and hence the same replicas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReplicaGroup {
    pub vnode: VNode,
    pub copies: Copies,
}

fields!(Copies: ring, next);
fields!(ReplicaGroup: vnode, copies);

impl Copies {
    /// A replica count that is the same in the current and the next ring.
    #[inline]
    pub const fn steady(copies: u8) -> Copies {
        Copies { ring: copies, next: copies }
    }

    #[inline]
    pub fn most(self) -> u8 {
        self.ring.max(self.next)
    }
}
