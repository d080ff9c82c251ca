//! Deliberate bugs that can be switched on to prove that the tests detect them. They are never part of a release:
//! without the feature `planted`, each check is the constant `false`.

/// The bugs that can be planted in the storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StorageBug {
    /// Planted bug: recovery accepts any records of a torn last batch that happen to parse, regardless of the checksum.
    TornTailAccepted,
    /// Planted bug: the log reports a batch as durable without syncing it.
    SkipSync,
    /// Planted bug: the directory is not synced after a log segment is created, so the segment's name is not durable.
    SkipDirSync,
    /// Planted bug: log replay does not verify checksums.
    SkipCrc,
    /// Planted bug: a checkpoint is reported as durable, and the log is deleted, before the sorted store has the data.
    DropLogEarly,
    /// Planted bug: the manifest is written in place without a sync, and is trusted even if it is damaged.
    TornManifestAccepted,
    /// Planted bug: a failed sync is retried, and the data is considered durable if the retry succeeds.
    RetryFailedSync,
    /// Planted bug: a run (sorted file) is treated as durable without being synced.
    SkipStoreSync,
    /// Planted bug: an object's checksum is not verified when it is read from a run (sorted file).
    StoredIsTrusted,
    /// Planted bug: the cached checksum and digest of an object are kept when the object is replaced.
    KeptOutlivesObject,
    /// Planted bug: a Bloom filter file is accepted by its name alone, even if it belongs to another run.
    ForeignFilterCounts,
    /// Planted bug: a shard never replaces its initial Bloom filter. Keys that are stored later are therefore reported
    /// as absent.
    OutdatedFilterKept,
    /// Planted bug: a bulk export to another replica includes stored records that the source's memtable has superseded.
    ReplacedIsExported,
    /// Planted bug: after a change of the shard count, each shard treats all keys in the old files as its own.
    ForeignVnodesCount,
    /// Planted bug: objects that bypass the log, as in a bulk import, are not added to the catalogue of key names.
    FillBypassesCatalogue,
    /// Planted bug: a catalogue of key names that has rolled back to an earlier state is treated as current.
    OutdatedCatalogueCounts,
    /// Planted bug: the result of a disk read that began before a checkpoint is still trusted afterwards, and is
    /// cached.
    StaleReadCached,
    /// Planted bug: a get does not verify the neighbouring records that it passes while searching for its key.
    PassedRecordUnchecked,
    /// Planted bug: one of a merge's several output files claims to cover the merge's whole token range. It thereby
    /// hides the input records that have not been copied yet.
    CutLeavesGap,
    /// Planted bug: compaction purges a tombstone although an older run (sorted file) still has the key.
    PurgeUncoversOlder,
    /// Planted bug: a backup omits the objects that were imported in bulk.
    BackupSkipsFills,
}

#[cfg(feature = "planted")]
mod switch {
    use super::StorageBug;
    use core::cell::Cell;
    use std::sync::{PoisonError, RwLock};

    std::thread_local!(static ACTIVE: Cell<Option<StorageBug>> = const { Cell::new(None) });

    /// Enables the planted bug `bug` on the current thread; `None` disables it.
    pub fn plant(bug: Option<StorageBug>) {
        ACTIVE.set(bug);
    }

    static EVERYWHERE: RwLock<Option<StorageBug>> = RwLock::new(None);

    /// Enables the planted bug `bug` on all threads; `None` disables it. Use this only in a process that does nothing
    /// else.
    pub fn plant_everywhere(bug: Option<StorageBug>) {
        *EVERYWHERE.write().unwrap_or_else(PoisonError::into_inner) = bug;
    }

    /// True if `bug` is planted.
    pub fn is_planted(bug: StorageBug) -> bool {
        let everywhere = || *EVERYWHERE.read().unwrap_or_else(PoisonError::into_inner);
        ACTIVE.get() == Some(bug) || everywhere() == Some(bug)
    }
}

#[cfg(not(feature = "planted"))]
mod switch {
    /// Panics unless `bug` is `None`: this build has no planted bugs.
    pub fn plant(bug: Option<super::StorageBug>) {
        assert_eq!(bug, None, "planted bugs need the feature `planted`");
    }

    /// Panics unless `bug` is `None`: this build has no planted bugs.
    pub fn plant_everywhere(bug: Option<super::StorageBug>) {
        assert_eq!(bug, None, "planted bugs need the feature `planted`");
    }

    /// Always false in this build.
    #[inline(always)]
    pub fn is_planted(_bug: super::StorageBug) -> bool {
        false
    }
}

pub use switch::*;
