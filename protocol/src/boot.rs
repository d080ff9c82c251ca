//! The state with which the core of a shard starts.

use std::sync::Arc;

use crate::causality::{ActorId, Hlc};
use crate::node::ShardIndex;
use crate::repair::RepairLimits;
use crate::ring::TokenRange;
use crate::ticket::Lsn;
use crate::view::ClusterView;

/// The state with which a core starts.
#[derive(Clone, Debug)]
pub struct Boot {
    pub shard: ShardIndex,
    /// The number of shards of this node, fixed while it runs.
    pub shards: core::num::NonZeroU16,
    /// The actor ID in the dots that this shard creates. Its incarnation is already durable.
    pub actor: ActorId,
    /// The upper bound of the hybrid logical clock, as recovered from disk.
    pub hlc_bound: Hlc,
    /// Any number that differs between starts, such as a time or a random number. Tickets begin with it, so that late
    /// answers to the previous run match no request of this one.
    pub salt: u64,
    /// The last record in the log. All records up to it are durable, and the next append follows it.
    pub recovered: Lsn,
    /// Ranges in which stored data are lost or were never received.
    pub wounded: Vec<TokenRange>,
    /// Token ranges that are repaired, but in which this replica does not vote on registers yet.
    pub non_voting: Vec<TokenRange>,
    /// The result of [`crate::ShardCore::saved_cursors`] in an earlier run. Empty if this shard has since had a wound
    /// that is missing from `wounded`.
    pub cursors: bytes::Bytes,
    /// The limits on the resources that repair may use.
    pub repair: RepairLimits,
    pub view: Arc<ClusterView>,
}
