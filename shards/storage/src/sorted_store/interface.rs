//! The operations of a sorted store.

use super::error::SortedStoreError;
use super::page::{PageLimits, ScanPage, StoreSizes, Stored};
use crate::bulk::{ExportedPage, Import, RangeExport};
use crate::cache_probe::{CachedKey, StoredDigest};
use crate::catalogue::CataloguedStore;
use crate::filter::KeyFilter;
use crate::memory::frozen::FrozenMemtable;
use crate::record::Lsn;
use crate::runs::Findings;
use crate::runs::{CompressedBytes, CompressionSettings};
use crate::wounds::Wound;
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A closure that performs the slow part of a checkpoint or bulk change: the disk writes and syncs. May run on another
/// thread.
pub type FlushTask = Box<dyn FnOnce() -> Result<(), SortedStoreError> + Send>;

/// A sorted store. Its methods block, and one thread (the store thread) calls them.
pub trait SortedStore: Send {
    /// Reads the object of a key. Returns `None` if the key is absent or removed.
    fn get(&self, token: Token, routed: &[u8]) -> Result<Option<Stored>, SortedStoreError>;
    /// Looks up the digests of the ascending `keys`.
    fn digests(&self, keys: &[CachedKey]) -> Vec<StoredDigest> {
        let digest = |(token, routed): &CachedKey| match self.get(*token, routed) {
            Ok(Some(stored)) => StoredDigest::Object(xxhash_rust::xxh3::xxh3_64(&stored.object)),
            Ok(None) => StoredDigest::Absent,
            Err(_) => StoredDigest::Unknown,
        };
        keys.iter().map(digest).collect()
    }

    /// Returns one page of the entries in `tokens`. Entries with the same token are never split
    /// across pages. If `whole` is true, the entries include their objects. If it is false, damaged objects may go
    /// unnoticed.
    fn scan(&self, tokens: TokenRange, limits: PageLimits, whole: bool) -> Result<ScanPage, SortedStoreError>;
    /// Like [`SortedStore::scan`], but returns only entries written after the LSN `since`. Skips the files that hold
    /// only older entries.
    fn scan_since(
        &self,
        tokens: TokenRange,
        limits: PageLimits,
        whole: bool,
        since: Lsn,
    ) -> Result<ScanPage, SortedStoreError>;
    /// Reads one page of a token range for [`SortedStore::import`]: the newest object of each requested key.
    fn export(&self, export: &RangeExport) -> Result<ExportedPage, SortedStoreError>;
    /// Returns a task for one step of a fill. Run it like that of a checkpoint. The task verifies each record, and fails
    /// if one is damaged. An imported record never hides a stored one, not even a damaged one.
    fn import(&mut self, import: Import) -> FlushTask;
    /// Returns a closure that removes all entries in these token ranges, without reading them. Run it in the
    /// same way as the closure that `checkpoint` returns.
    fn drop_ranges(&mut self, ranges: &[TokenRange]) -> FlushTask;
    /// Starts writing a frozen memtable, whose entries replace older ones. A removal is kept as an entry without an
    /// object.
    ///
    /// The returned task does the slow part. It may run on another thread while this store is read, but nothing else
    /// may be written until it ends. When it succeeds, the entries are durable, and the store's durable LSN is that of
    /// the memtable's last record. After an error the whole memtable must be written again.
    fn checkpoint(&mut self, table: &Arc<FrozenMemtable>) -> FlushTask;
    /// Makes sure that a start finds no further effect of a task that has failed. Until this succeeds, it may.
    fn withdraw_failed_change(&mut self) -> Result<(), SortedStoreError> {
        Ok(())
    }

    /// The current key filter, which tells which keys the store certainly lacks.
    fn filter(&self) -> KeyFilter {
        KeyFilter::unknown()
    }
    /// The last LSN of the last successful checkpoint; `Lsn(0)` if there was none.
    fn durable_upto(&self) -> Result<Lsn, SortedStoreError>;
    /// Allows the store to purge deleted and expired objects up to the given time. An object qualifies if its
    /// [`crate::ScanEntry::purge_at`] is at or before that time.
    fn set_horizon(&mut self, _horizon: u64) {}
    /// Tells the store whether the disk is full. On a full disk, the store reclaims as much space as it can, working
    /// within the little that is still free.
    fn set_full(&mut self, _is_full: bool) {}
    /// Sets the free disk space that the operator requires for puts, in bytes. Compaction grows the data only well above
    /// that.
    fn set_free_min(&mut self, _bytes: u64) {}
    /// Sets the keyspaces whose objects are compressed. Existing objects follow in the background.
    fn set_compression(&mut self, _settings: CompressionSettings) {}
    /// The sizes of the objects of each keyspace that is compressed, or still has compressed objects.
    fn compressed_bytes(&self) -> BTreeMap<Vec<u8>, CompressedBytes> {
        BTreeMap::new()
    }
    /// Verifies the dictionaries in the store's files in the background, and rewrites the files with damaged ones.
    fn check_dictionaries(&mut self) {}
    /// Durably marks all present records of these keyspaces as removed, so that they stay so if their removals are lost.
    /// The store must already have those removals. This call must not run concurrently with a flush.
    ///
    /// # Errors
    /// The disk has failed, or compaction must first finish a piece. The caller tries again later.
    fn mark_dropped(&mut self, _keyspaces: &[String]) -> Result<(), SortedStoreError> {
        Ok(())
    }
    /// The data losses that the store has found when it was opened, and that the shard has not recorded yet.
    fn losses(&self) -> Vec<Wound> {
        Vec::new()
    }
    /// Clears the known losses, after the caller has recorded them durably.
    fn forget_losses(&mut self) -> Result<(), SortedStoreError> {
        Ok(())
    }
    /// Takes the damage that readers have found since the last call.
    fn take_findings(&self) -> Option<Findings> {
        None
    }

    /// Durably removes the unreadable blocks that [`SortedStore::take_findings`] has returned. Their keys must have been
    /// repaired since. This call must not run concurrently with a flush.
    fn remove_unreadable(&mut self) -> Result<(), SortedStoreError> {
        Ok(())
    }

    fn sizes(&self) -> StoreSizes;
    /// Gives access to the store's catalogue. Returns `None` if the store has none.
    fn catalogue(&self) -> Option<&CataloguedStore> {
        None
    }
}
