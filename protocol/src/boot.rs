//! The state with which the core of a shard starts.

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
    /// The actor ID in the dots that this shard creates. Its incarnation is already durable.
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
    /// Token ranges that are repaired, but in which this replica does not vote on registers yet.
    pub non_voting: Vec<TokenRange>,
    /// The repair cursors that [`crate::ShardCore::saved_cursors`] returned before the restart. Empty if this shard has
    /// since had a wound (a range with lost data) that is not listed in `wounded`.
    pub cursors: bytes::Bytes,
    /// The limits on the resources that repair may use.
    pub repair: RepairLimits,
    pub view: Arc<ClusterView>,
}
