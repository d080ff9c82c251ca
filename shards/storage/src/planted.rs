//! Deliberate bugs, which prove that the tests detect them. Never in a release: without the feature `planted` each
//! check is the constant `false`.

/// The bugs that can be planted in the storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Planted {
    /// Recovery accepts the records of a torn last batch that happen to parse, regardless of the checksum.
    TornTailAccepted,
    /// The log reports a batch as durable without syncing it.
    SkipSync,
    /// A segment's name is not made durable.
    SkipDirSync,
    /// Log replay verifies no checksum.
    SkipCrc,
    /// A checkpoint is reported as durable, and the log is deleted, before the sorted store has the data.
    DropLogEarly,
    /// The manifest is written in place without a sync, and is trusted even if it is damaged.
    TornManifestAccepted,
    /// A failed sync is retried, and trusted if the retry succeeds.
    RetryFailedSync,
    /// A run is treated as durable without a sync of its file.
    SkipStoreSync,
    /// Reading an object from a run verifies no checksum.
    StoredIsTrusted,
    /// The cached checksum and digest of an object are kept when it is replaced.
    KeptOutlivesObject,
    /// A filter file is accepted by its name alone, even if it belongs to another run.
    ForeignFilterCounts,
    /// A shard keeps its initial filter, and reports keys that were stored later as absent.
    OutdatedFilterKept,
    /// An export for a bulk fill includes stored records that the source's memtable has superseded.
    ReplacedIsExported,
    /// After a change of the shard count, each shard treats all keys in the old files as its own.
    ForeignVnodesCount,
    /// Objects that bypass the log do not reach the catalogue.
    FillBypassesCatalogue,
    /// A catalogue that has rolled back to an earlier state is treated as current.
    OutdatedCatalogueCounts,
    /// A read that began before a checkpoint is trusted after it, and its result is cached.
    StaleReadCached,
    /// A get does not verify the records before and after its key.
    PassedRecordUnchecked,
    /// An output run of a merge replaces the input runs for tokens beyond its last record.
    CutLeavesGap,
    /// A merge purges a delete though an older run has the key.
    PurgeUncoversOlder,
    /// A backup omits the objects of bulk fills.
    BackupSkipsFills,
}

#[cfg(feature = "planted")]
mod switch {
    use super::Planted;
    use core::cell::Cell;
    use std::sync::{PoisonError, RwLock};

    std::thread_local!(static ACTIVE: Cell<Option<Planted>> = const { Cell::new(None) });

    /// Plants `bug` (or none) for this thread.
    pub fn plant(bug: Option<Planted>) {
        ACTIVE.set(bug);
    }

    static EVERYWHERE: RwLock<Option<Planted>> = RwLock::new(None);

    /// Plants `bug` (or none) for all threads of the process: for a process that does nothing else.
    pub fn plant_everywhere(bug: Option<Planted>) {
        *EVERYWHERE.write().unwrap_or_else(PoisonError::into_inner) = bug;
    }

    /// True if `bug` is planted.
    pub fn is_planted(bug: Planted) -> bool {
        let everywhere = || *EVERYWHERE.read().unwrap_or_else(PoisonError::into_inner);
        ACTIVE.get() == Some(bug) || everywhere() == Some(bug)
    }
}

#[cfg(not(feature = "planted"))]
mod switch {
    /// Panics unless `bug` is `None`: this build has no planted bugs.
    pub fn plant(bug: Option<super::Planted>) {
        assert_eq!(bug, None, "planted bugs need the feature `planted`");
    }

    /// Panics unless `bug` is `None`: this build has no planted bugs.
    pub fn plant_everywhere(bug: Option<super::Planted>) {
        assert_eq!(bug, None, "planted bugs need the feature `planted`");
    }

    /// Always false in this build.
    #[inline(always)]
    pub fn is_planted(_bug: super::Planted) -> bool {
        false
    }
}

pub use switch::*;
