//! Bugs planted on purpose, to prove that the checkers bite. Never in a release: without the feature `planted` the
//! question is the constant `false`.

/// The bugs of the storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Planted {
    /// Recovery takes the records of a torn last batch that happen to parse, whatever the checksum says.
    TornTailAccepted,
    /// The log says a batch is durable without having synced it.
    SkipSync,
    /// A segment's name is not made durable.
    SkipDirSync,
    /// Reading the log back looks at no checksum.
    SkipCrc,
    /// A checkpoint is said to be durable before the sorted store has it, and the log goes.
    DropLogEarly,
    /// The manifest is written in place and without a sync, and whatever is found in its place is believed.
    TornManifestAccepted,
    /// A sync that failed is tried again, and believed if it then succeeds.
    RetryFailedSync,
    /// A run is taken for durable without a sync of its file.
    SkipStoreSync,
    /// Reading an object from a run looks at no checksum.
    StoredIsTrusted,
    /// The checksum and the digest beside an object stay when it is replaced.
    KeptOutlivesObject,
    /// The filter of any run is taken for that of a run with the same name.
    ForeignFilterCounts,
    /// A shard keeps the filter of its start, and denies the keys that were stored later.
    OutdatedFilterKept,
    /// A bulk fill gets stored records that the memtable of the source has replaced.
    ReplacedIsExported,
    /// After a change of the number of shards each of them takes all keys of the old files for its own.
    ForeignVnodesCount,
    /// Objects that bypass the log do not reach the catalogue.
    FillBypassesCatalogue,
    /// A catalogue that has returned to an earlier state is taken for current.
    OutdatedCatalogueCounts,
    /// A read that began before a checkpoint is believed after it, and enters the cache.
    StaleReadCached,
    /// A get does not verify the records before and behind its key.
    PassedRecordUnchecked,
    /// A piece of a merge replaces its inputs beyond its last record.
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

    /// Is `bug` planted?
    pub fn is_planted(bug: Planted) -> bool {
        let everywhere = || *EVERYWHERE.read().unwrap_or_else(PoisonError::into_inner);
        ACTIVE.get() == Some(bug) || everywhere() == Some(bug)
    }
}

#[cfg(not(feature = "planted"))]
mod switch {
    /// Panics if `bug` is one: this build has none.
    pub fn plant(bug: Option<super::Planted>) {
        assert_eq!(bug, None, "planted bugs need the feature `planted`");
    }

    /// Panics if `bug` is one: this build has none.
    pub fn plant_everywhere(bug: Option<super::Planted>) {
        assert_eq!(bug, None, "planted bugs need the feature `planted`");
    }

    /// Is `bug` planted? Never, in this build.
    #[inline(always)]
    pub fn is_planted(_bug: super::Planted) -> bool {
        false
    }
}

pub use switch::*;
