//! The steps of a checkpoint, from the frozen memtable to the removal of old log segments.
//!
//! The memtable is frozen and then written to the sorted store, on a thread other than the store thread. After that,
//! the manifest is replaced and old log segments are removed. Finally, a call of `ShardStore::checkpointed` records
//! that the checkpoint is complete.
//!
//! ```text
//! freeze ──► SortedStore::checkpoint, beside the store thread ──► finish_checkpoint: manifest, removal of old segments
//!        ──► checkpointed
//! ```
//! Every step is idempotent, so a crash between two steps only repeats some of them.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::manifest::Manifest;
use crate::memory::frozen::FrozenMemtable;
use crate::sorted_store::{SortedStore, SortedStoreError};
use crate::wal::WalHousekeeper;
use std::sync::Arc;

/// First half of a checkpoint: writes the frozen memtable `table` to `store`, and blocks until it is durable.
pub fn write_checkpoint(store: &mut dyn SortedStore, table: &Arc<FrozenMemtable>) -> Result<(), SortedStoreError> {
    let task = store.checkpoint(table);
    task()
}

/// Second half of a checkpoint: replaces the manifest, then removes old log segments. Call it once `table` is durable
/// in the sorted store, and call [`crate::ShardStore::checkpointed`] afterwards. Failing to remove a segment does not
/// fail the checkpoint; the next checkpoint or startup removes it. The log may be written meanwhile.
pub async fn finish_checkpoint<D: Disk>(
    log: &WalHousekeeper<D>,
    manifest: &mut Manifest,
    table: &FrozenMemtable,
) -> Result<(), StorageError> {
    let obsolete = log.obsolete_before(table.last_lsn().next());
    let next = Manifest {
        upto: table.last_lsn(),
        hlc_bound: manifest.hlc_bound.max(table.hlc_bound()),
        first_segment: obsolete.first_kept,
        end: log.last_lsn(),
        is_sealed: false,
        ..manifest.clone()
    };
    next.write(log.disk()).await?;
    *manifest = next;
    if let Err(error) = log.remove(&obsolete).await {
        tracing::warn!(%error, "cannot delete obsolete write-ahead log segments; retrying after the next memtable \
            flush");
    }
    Ok(())
}

/// Records the log's end position in the manifest. Call it when a shard stops cleanly, after its last batch is written.
/// If the log is later found to be shorter, recovery then reports damage instead of assuming a torn write.
pub async fn seal_log<D: Disk>(log: &WalHousekeeper<D>, manifest: &mut Manifest) -> Result<(), StorageError> {
    let next = Manifest { end: log.last_lsn(), is_sealed: true, ..manifest.clone() };
    next.write(log.disk()).await?;
    *manifest = next;
    Ok(())
}
