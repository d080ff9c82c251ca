//! Deliberate bugs that can be switched on to prove that the tests detect them. They are never part of a release:
//! without the feature `planted`, each check is the constant `false`.

/// The bugs that can be planted in the storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StorageBug {
    /// Planted bug: the log reports a batch as durable without syncing it.
    SkipSync,
    /// Planted bug: log replay does not verify checksums.
    SkipCrc,
    /// Planted bug: a bulk import, which bypasses the log, does not add its keys to the catalogue.
    FillBypassesCatalogue,
    /// Planted bug: compaction purges a tombstone although an older run still has the key.
    PurgeUncoversOlder,
    /// Planted bug: the journal omits the keys that a merge has purged, so an increment keeps their old values.
    IncrementMissesPurges,
    /// Planted bug: `latest` passes over a later backup that a listing omits.
    LatestTrustsListing,
    /// Planted bug: a drop begins while a checkpoint awaits its manifest, whose memtable keeps the dropped keys.
    DropPassesManifest,
    /// Planted bug: a memtable that awaits its manifest keeps answering after a loss in its run.
    WrittenMemtableHidesLoss,
    /// Planted bug: a delete that was written ahead keeps its LSN in a scan, although its checkpoint is lost.
    EarlyDeleteClaimsLsn,
    /// Planted bug: deletes are written ahead of their checkpoint although later checkpoints have overtaken them.
    OvertakenDeleteWritten,
    /// Planted bug: the marks of dropped keyspaces hide no record, so the loss of a run brings their keys back.
    DropMarksIgnored,
    /// Planted bug: the catalogue stays as it is when the horizon goes back, and lacks the tombstones that count again.
    SetBackKeepsCatalogue,
    /// Planted bug: a merge does not write its first record.
    MergeSkipsRecord,
    /// Planted bug: a fill does not write the first record of each page.
    FillSkipsRecord,
    /// Planted bug: a write leaves the former object of its key in the cache.
    WriteKeepsCacheEntry,
    /// Planted bug: a start swaps the positions of the two newest runs.
    RunsOpenedOutOfOrder,
    /// Planted bug: a merge is published although a fill has placed a run below the removals that it purges.
    MergePurgesAboveFill,
}

#[cfg(feature = "planted")]
mod switch {
    use super::StorageBug;
    use core::cell::Cell;
    use core::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{LazyLock, PoisonError, RwLock};

    std::thread_local!(static ACTIVE: Cell<Option<StorageBug>> = const { Cell::new(None) });

    /// Enables the planted bug `bug` on the current thread; `None` disables it.
    pub fn plant(bug: Option<StorageBug>) {
        ACTIVE.set(bug);
    }

    static EVERYWHERE: RwLock<Option<StorageBug>> = RwLock::new(None);
    static IS_EVERYWHERE: AtomicBool = AtomicBool::new(false);
    /// The name of the bug that an end-to-end test has planted in a whole node.
    static OF_PROCESS: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("RONDO_PLANTED").ok());

    /// Enables the planted bug `bug` on all threads; `None` disables it. Use this only in a process that does nothing
    /// else.
    pub fn plant_everywhere(bug: Option<StorageBug>) {
        *EVERYWHERE.write().unwrap_or_else(PoisonError::into_inner) = bug;
        IS_EVERYWHERE.store(bug.is_some(), Ordering::Release);
    }

    /// True if `bug` is planted.
    pub fn is_planted(bug: StorageBug) -> bool {
        let everywhere = || *EVERYWHERE.read().unwrap_or_else(PoisonError::into_inner);
        ACTIVE.get() == Some(bug)
            || IS_EVERYWHERE.load(Ordering::Acquire) && everywhere() == Some(bug)
            || OF_PROCESS.as_ref().is_some_and(|name| *name == format!("{bug:?}"))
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
