//! Makes a checkpoint due for deletes that no further writes push out of the memtable.
//!
//! Compaction frees the space of a deleted value only after the delete has reached the sorted store.

use rondo_protocol::now::Instant;

use crate::limits::DELETES_FLUSHED_AFTER;
use crate::shard::Shard;

#[derive(Debug, Default)]
pub(crate) struct DeleteFlush {
    /// The number of dropped keyspaces whose removals have been flushed.
    keyspaces_removed: u64,
}

impl Shard {
    /// Flushes the deletes when the keys of a dropped keyspace are removed, and after a long time without a checkpoint.
    pub(crate) fn flush_deletes_if_due(&mut self, now: Instant) {
        let removed = self.core.keyspaces_removed();
        let is_due =
            removed != self.delete_flush.keyspaces_removed || DELETES_FLUSHED_AFTER <= now - self.checkpoint_at();
        if is_due && self.store.flush_deletes() {
            self.delete_flush.keyspaces_removed = removed;
        }
    }
}
