//! The state with which a shard's protocol state machine starts.

use std::sync::Arc;

use crate::causality::{ActorId, Hlc};
use crate::node::ShardIndex;
use crate::repair::RepairLimits;
use crate::ring::TokenRange;
use crate::ticket::Lsn;
use crate::view::ClusterView;

/// The initial state of a shard's core (its protocol state machine): identity, what was recovered from disk, and
/// limits.
#[derive(Clone, Debug)]
pub struct Boot {
    pub shard: ShardIndex,
    /// The number of shards of this node, fixed while it runs.
    pub shards: core::num::NonZeroU16,
    /// The writer ID (node and incarnation) with which this shard marks its writes. The incarnation is already saved on
    /// disk.
    pub actor: ActorId,
    /// The upper bound of the hybrid logical clock, as recovered from disk.
    pub hlc_bound: Hlc,
    /// Any number that differs between starts, such as a time or a random number. It seeds the tickets (operation IDs),
    /// so that late replies to the previous run of the process match no request of this run.
    pub salt: u64,
    /// The last record in the log. All records up to it are durable, and the next append follows it.
    pub recovered: Lsn,
    /// Ranges in which stored data are lost or were never received.
    pub wounded: Vec<TokenRange>,
    /// Token ranges whose lost data are restored, but in which this replica does not vote in Paxos rounds for registers
    /// yet.
    pub non_voting: Vec<TokenRange>,
    /// How far this shard had synchronized with other replicas before the restart, as returned by
    /// [`crate::ShardCore::saved_cursors`]. Empty if the shard has since lost data in a range that is not listed in
    /// `wounded`.
    pub cursors: bytes::Bytes,
    /// The limits on the resources that repair may use.
    pub repair: RepairLimits,
    pub view: Arc<ClusterView>,
}
