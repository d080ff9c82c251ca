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
    /// Planted bug: a checkpoint removes old log segments before the manifest that releases them is durable.
    SegmentGoesBeforeManifest,
    /// Planted bug: the manifest requires a log segment that the writer is still creating.
    UnfinishedSegmentNamed,
    /// Planted bug: the manifest is written in place without a sync, and is trusted even if it is damaged.
    TornManifestAccepted,
    /// Planted bug: a failed sync is retried, and the data is considered durable if the retry succeeds.
    RetryFailedSync,
    /// Planted bug: a run is treated as durable without being synced.
    SkipStoreSync,
    /// Planted bug: an object's checksum is not verified when it is read from a run.
    StoredIsTrusted,
    /// Planted bug: the cached checksum and digest of an object are kept when the object is replaced.
    KeptOutlivesObject,
    /// Planted bug: a Bloom filter file is accepted by its name alone, even if it belongs to another run.
    ForeignFilterCounts,
    /// Planted bug: a sorted store is opened without its inventory, so a missing last run is not noticed.
    InventoryIgnored,
    /// Planted bug: a shard keeps using the Bloom filters that it loaded at startup, so keys stored later are reported
    /// as absent.
    OutdatedFilterKept,
    /// Planted bug: a bulk export to another replica sends outdated records from disk, although the memtable has newer
    /// ones.
    ReplacedIsExported,
    /// Planted bug: a page of a fill does not report that it omits a damaged record.
    OmissionUnreported,
    /// Planted bug: a fill does not report the keys whose stored records hide the imported ones.
    HiddenKeysUnreported,
    /// Planted bug: after a change of the shard count, a shard treats all keys in the inherited files as its own, even
    /// those of other shards.
    ForeignVnodesCount,
    /// Planted bug: a bulk import, which bypasses the log, does not add its keys to the catalogue.
    FillBypassesCatalogue,
    /// Planted bug: the catalogue is trusted at startup even if its database has rolled back to an earlier state.
    OutdatedCatalogueCounts,
    /// Planted bug: a disk read that overlaps a checkpoint is trusted and cached, although its result may be outdated.
    StaleReadCached,
    /// Planted bug: while searching a run for a key, a get does not verify the checksums of the records that it skips.
    PassedRecordUnchecked,
    /// Planted bug: one output file of a compaction claims the compaction's whole token range. It thereby hides the
    /// input records that are not copied yet.
    CutLeavesGap,
    /// Planted bug: slow requests lower the spare rate of a device without bound.
    NoLowestSpareRate,
    /// Planted bug: merges have no rate of their own, and share the spare rate with backups and repair.
    MergesWaitForSpareRate,
    /// Planted bug: background work uses the device at full speed, however slow requests become.
    BackgroundUnpaced,
    /// Planted bug: compaction purges a tombstone although an older run still has the key.
    PurgeUncoversOlder,
    /// Planted bug: a backup omits the objects that were imported in bulk.
    BackupSkipsFills,
    /// Planted bug: an incremental backup skips a record because its parent has the same key and record number.
    IncrementTrustsRecordNumbers,
    /// Planted bug: the journal omits the keys that a merge has purged, so an increment keeps their old values.
    IncrementMissesPurges,
    /// Planted bug: `latest` passes over a later backup that a listing omits.
    LatestTrustsListing,
    /// Planted bug: a cluster backup counts as holding every key without the parts of a whole write quorum.
    AbsentQuorumIgnored,
    /// Planted bug: the retention of a schedule counts a jump of the clock as age.
    ClockJumpExpiresBackups,
    /// Planted bug: an upload counts as complete although its last request has failed.
    FailedUploadCounts,
    /// Planted bug: a restore from object storage has one request in flight.
    SerialDownloads,
    /// Planted bug: the memory above which the kernel throttles a control group counts as usable.
    MemoryHighIgnored,
    /// Planted bug: deletes stay in the memtable until further writes fill it, so an idle shard frees no space.
    IdleShardKeepsDeletes,
    /// Planted bug: a replica answers that a cursor covers a key without asking the filters of its young runs.
    YoungRunsSkipped,
    /// Planted bug: a merged run counts as old as its oldest input, so that a cursor seems to cover it.
    MergedRunLooksOld,
    /// Planted bug: a merge that only copies compressed records leaves their dictionary out.
    MergeDropsDictionary,
    /// Planted bug: the key index of a run has the digest of the compressed bytes.
    DigestOfCompressedBytes,
    /// Planted bug: a keyspace takes over the dictionary of a dropped keyspace with the same name.
    DictionaryOutlivesKeyspace,
    /// Planted bug: a change of the compression ratio does not bring the next training forward.
    TrainingIgnoresChange,
    /// Planted bug: a fill invalidates only cached absences, so a tombstone that compaction has purged hides its value.
    FillKeepsCachedObjects,
    /// Planted bug: a fill begins while a checkpoint awaits its manifest, so a start can replay a removal above it.
    FillPassesManifest,
    /// Planted bug: a drop begins while a checkpoint awaits its manifest, whose memtable keeps the dropped keys.
    DropPassesManifest,
    /// Planted bug: a memtable that awaits its manifest keeps answering after a loss in its run.
    WrittenMemtableHidesLoss,
    /// Planted bug: a delete that was written ahead keeps its LSN in a scan, although its checkpoint is lost.
    EarlyDeleteClaimsLsn,
    /// Planted bug: deletes are written ahead of their checkpoint although later checkpoints have overtaken them.
    OvertakenDeleteWritten,
    /// Planted bug: the file of a run whose publication has failed may stay, and counts at the next start.
    UnpublishedRunCounts,
    /// Planted bug: the marks of dropped keyspaces hide no record, so the loss of a run brings their keys back.
    DropMarksIgnored,
    /// Planted bug: an unreadable block is tried again by each reader, and a merge leaves it out once it was reported.
    MergeDropsReportedBlock,
    /// Planted bug: the catalogue removes the name of a key whose record is marked as lost.
    CatalogueForgetsDamagedKey,
    /// Planted bug: a fill leaves out the keys whose second lookup fails, and reports nothing.
    FillOmitsUnreadKeys,
    /// Planted bug: a fill tries to merge with a block that is marked as unreadable, and fails at each attempt.
    FillMergesMarkedBlock,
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
    /// Planted bug: Compaction punches holes into a run that it has removed, and whose file another shard has inherited too.
    RemovedRunPunched,
    /// Planted bug: A start writes the first part of the log as a run, above a run that has later records too.
    ReplayHidesNewerRun,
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
