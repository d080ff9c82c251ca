//! A shard's state for read repair: the stale copies found, and the keys being fetched.

use std::collections::BTreeMap;

use crate::node::NodeId;
use crate::object::EncodedObject;
use crate::ring::{ObjectKey, Token};

/// A shard's read repair state. It tracks the fetches in progress. It also notes when a peer reports a stale key under
/// a topology that this node has not adopted yet.
#[derive(Debug, Default)]
pub(crate) struct ReadRepairs {
    /// The keys that read repair is fetching, by token. If a key is reported as stale again during its fetch, the value
    /// names the replica to fetch it from next.
    pub(super) under_way: BTreeMap<Token, Option<NodeId>>,
    /// The highest topology epoch in which a peer has reported a stale key prematurely. A report is premature if this
    /// node has not reached that epoch, and does not replicate the key yet.
    early: Option<u64>,
}

impl ReadRepairs {
    pub(super) fn note_early(&mut self, epoch: u64) {
        self.early = self.early.max(Some(epoch));
    }

    /// Returns true if a peer has reported a stale key prematurely, before this node adopted the topology that makes it
    /// a replica of the key. Call it on entering the topology `epoch`; it clears the reports up to that epoch.
    pub(crate) fn take_early(&mut self, epoch: u64) -> bool {
        let had_some = self.early.is_some();
        self.early = self.early.filter(|early| epoch < *early);
        had_some
    }
}

/// Identifies a replica whose copy of a key is stale. It is detected by a read, or by a missing write acknowledgement.
#[derive(Debug)]
pub(crate) enum Finding {
    /// The local replica is stale and lacks `object`.
    Here { key: ObjectKey, object: EncodedObject },
    /// The replica `behind` lacks a version of `key` that `holder` has.
    There { key: ObjectKey, behind: NodeId, holder: NodeId },
}
