//! The planted bugs that measure the strength of the search.

use rondo_storage::planted::StorageBug;

/// The faults of the store that released versions have had, or that were found just before a release.
pub const KNOWN_FAULTS: [StorageBug; 15] = [
    StorageBug::OvertakenDeleteWritten,
    StorageBug::DropPassesManifest,
    StorageBug::WrittenMemtableHidesLoss,
    StorageBug::MergePurgesAboveFill,
    StorageBug::EarlyDeleteClaimsLsn,
    StorageBug::DropMarksIgnored,
    StorageBug::SetBackKeepsCatalogue,
    StorageBug::FillKeepsCachedObjects,
    StorageBug::MergeDropsReportedBlock,
    StorageBug::UnpublishedRunCounts,
    StorageBug::CatalogueForgetsDamagedKey,
    StorageBug::FillOmitsUnreadKeys,
    StorageBug::FillPassesManifest,
    StorageBug::RemovedRunPunched,
    StorageBug::ReplayHidesNewerRun,
];

/// Further bugs that make a store lose or misreport data, with at least one for each check of this crate.
pub const OTHER_BUGS: [StorageBug; 23] = [
    StorageBug::SkipSync,
    StorageBug::SkipCrc,
    StorageBug::RetryFailedSync,
    StorageBug::SegmentGoesBeforeManifest,
    StorageBug::SkipStoreSync,
    StorageBug::InventoryIgnored,
    StorageBug::OutdatedFilterKept,
    StorageBug::OmissionUnreported,
    StorageBug::HiddenKeysUnreported,
    StorageBug::ForeignVnodesCount,
    StorageBug::FillBypassesCatalogue,
    StorageBug::StaleReadCached,
    StorageBug::CutLeavesGap,
    StorageBug::PurgeUncoversOlder,
    StorageBug::BackupSkipsFills,
    StorageBug::IncrementMissesPurges,
    StorageBug::YoungRunsSkipped,
    StorageBug::MergeDropsDictionary,
    StorageBug::MergeSkipsRecord,
    StorageBug::FillSkipsRecord,
    StorageBug::FillMergesMarkedBlock,
    StorageBug::WriteKeepsCacheEntry,
    StorageBug::RunsOpenedOutOfOrder,
];
