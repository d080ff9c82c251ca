//! A shard's state for read repair: the stale copies found, and the keys being fetched.

use std::collections::BTreeMap;

use crate::limits::READ_REPAIRS_MAX;
use crate::node::NodeId;
use crate::object::EncodedObject;
use crate::ring::{ObjectKey, Token};
use crate::stats::Stats;

/// A shard's read repair state. It tracks the fetches in progress. It also notes when a peer reports a stale key under
/// a topology that this node has not adopted yet.
#[derive(Debug, Default)]
pub(crate) struct ReadRepairs {
    /// The keys that read repair is fetching, by token. If a key is reported as stale again during its fetch, the value
    /// names the replica to fetch it from next.
    under_way: BTreeMap<Token, Option<NodeId>>,
    /// The highest topology epoch in which a peer has reported a stale key prematurely. A report is premature if this
    /// node has not reached that epoch, and does not replicate the key yet.
    early: Option<u64>,
    /// The stale replicas that reads and writes have detected during the current event.
    findings: Vec<Finding>,
    /// See [`Stats::read_repairs`].
    repaired: u64,
    /// See [`Stats::read_repairs_dropped`].
    dropped: u64,
}

impl ReadRepairs {
    /// Queues a read repair, which starts at the end of the current event.
    pub(crate) fn report_stale(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    #[inline]
    pub(in crate::repair) fn take_finding(&mut self) -> Option<Finding> {
        self.findings.pop()
    }

    /// Returns true if `key` is being fetched. It is then fetched again from `holder` afterwards, because the fetch in
    /// progress may return a version older than the one just reported.
    pub(super) fn repeat_fetch(&mut self, key: &ObjectKey, holder: NodeId) -> bool {
        let Some(again) = self.under_way.get_mut(&key.token()) else { return false };
        *again = Some(holder);
        true
    }

    /// Registers a fetch of `key`. Returns false if [`READ_REPAIRS_MAX`] are in progress.
    pub(super) fn begin_fetch(&mut self, key: &ObjectKey) -> bool {
        let has_capacity = self.under_way.len() < READ_REPAIRS_MAX;
        if has_capacity {
            self.under_way.insert(key.token(), None);
        }
        has_capacity
    }

    /// Ends the fetch of `key` by the node `me`, and queues its repetition if there is one.
    pub(super) fn end_fetch(&mut self, key: &ObjectKey, me: NodeId) {
        if let Some(Some(holder)) = self.under_way.remove(&key.token()) {
            self.report_stale(Finding::There { key: key.clone(), behind: me, holder });
        }
    }

    pub(super) fn count_repaired(&mut self) {
        self.repaired += 1;
    }

    pub(crate) fn count_dropped(&mut self) {
        self.dropped += 1;
    }

    pub(crate) fn add_stats(&self, stats: &mut Stats) {
        stats.read_repairs += self.repaired;
        stats.read_repairs_dropped += self.dropped;
    }

    pub(super) fn note_early(&mut self, epoch: u64) {
        self.early = self.early.max(Some(epoch));
    }

    /// Returns true if a peer has reported a stale key prematurely, before this node adopted the topology that makes it
    /// a replica of the key. Call it on entering the topology `epoch`; it clears the reports up to that epoch.
    pub(in crate::repair) fn take_early(&mut self, epoch: u64) -> bool {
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
