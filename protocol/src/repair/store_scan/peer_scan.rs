//! The entry by which a shard limits the number and memory of the scans for its peers.

use crate::node::PeerShard;
use crate::ring::ReplicaGroup;
use crate::ticket::Ticket;

/// A store scan in progress for a peer. There is at most one per peer shard and replica group.
#[derive(Debug)]
pub(crate) struct PeerScan {
    pub(super) peer: PeerShard,
    pub(super) group: ReplicaGroup,
    pub(super) ticket: Ticket,
    /// Bytes of the objects that the scan holds.
    pub(super) bytes: usize,
}
