//! The state with which a shard's protocol state machine starts.

use std::sync::Arc;

use crate::causality::{ActorId, Hlc};
use crate::node::ShardIndex;
use crate::repair::RepairLimits;
use crate::ring::TokenRange;
use crate::ticket::Lsn;
use crate::view::ClusterView;

/// The initial state of a shard's core: identity, what was recovered from disk, and limits.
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
    /// True if a wound comes from lost records of the log. They may have held a later bound.
    pub has_lost_log: bool,
    /// A number that differs between starts of the process, such as a time or a random number. Operation IDs are
    /// derived from it, so that a late reply to a request from before the restart matches no current request.
    pub salt: u64,
    /// The last record in the log. All records up to it are durable, and the next append follows it.
    pub recovered: Lsn,
    /// Ranges in which stored data are lost or were never received.
    pub wounded: Vec<TokenRange>,
    /// Token ranges in which this replica must still abstain from Paxos votes after a data loss, although repair has
    /// already restored the data.
    pub non_voting: Vec<TokenRange>,
    /// The saved progress of repair: how far this shard had synchronized with each other replica before the restart.
    /// The bytes come from [`crate::ShardCore::saved_cursors`]. They must be empty if data were lost after the save and
    /// `wounded` does not list that loss.
    pub cursors: bytes::Bytes,
    /// The limits on the resources that repair may use.
    pub repair: RepairLimits,
    pub view: Arc<ClusterView>,
}

impl Boot {
    /// True if this shard may have issued watermarks beyond `hlc_bound`, although its directory was not restored. It has
    /// then lost a part of its log, or replaces a lost directory.
    pub(crate) fn has_lost_bound(&self) -> bool {
        self.has_lost_log || self.hlc_bound == Hlc(0) && !self.wounded.is_empty()
    }
}
