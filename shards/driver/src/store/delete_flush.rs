//! Makes a checkpoint due for deletes that no further writes push out of the memtable.
//!
//! Compaction frees the space of a deleted value only after the delete has reached the sorted store.

use rondo_protocol::now::Instant;
use rondo_storage::ShardStore;

use crate::limits::DELETES_FLUSHED_AFTER;

#[derive(Debug, Default)]
pub(crate) struct DeleteFlush {
    /// The number of dropped keyspaces whose removals have been flushed.
    keyspaces_removed: u64,
}

impl DeleteFlush {
    /// Flushes the deletes when the keys of a dropped keyspace are removed, and after a long time without a checkpoint.
    /// `removed` is the number of dropped keyspaces whose keys are removed.
    pub(crate) fn flush_if_due(&mut self, now: Instant, removed: u64, checkpoint_at: Instant, store: &mut ShardStore) {
        let is_due = removed != self.keyspaces_removed || DELETES_FLUSHED_AFTER <= now - checkpoint_at;
        if is_due && store.flush_deletes() {
            self.keyspaces_removed = removed;
        }
    }
}
