//! The commands with which an operator directs repair.

use core::num::NonZeroU64;

use crate::node::NodeId;
use crate::ring::VNode;

/// An operator's repair command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RepairCommand {
    /// Starts a full Merkle tree comparison with the other replicas.
    Compare {
        /// If set, only keyspaces with this replication factor are compared.
        copies: Option<u8>,
        /// If set, the only node to compare with.
        source: Option<NodeId>,
    },
    /// Compares everything with all other replicas. If that is complete and no self-check fails meanwhile, it ends the
    /// trouble of earlier failures.
    Recheck,
    /// Cancels the comparisons that an operator has requested.
    StopComparing,
    /// Sets the ceilings of repair and of fills, in bytes per second.
    SetRates { repair: NonZeroU64, fill: NonZeroU64 },
    /// Declares the unreachable replicas of these virtual nodes permanently lost, so that the virtual nodes are served
    /// with the data of the reachable replicas.
    AcceptLoss {
        /// The affected virtual nodes. A shard ignores those that it does not own.
        vnodes: Vec<VNode>,
    },
}
