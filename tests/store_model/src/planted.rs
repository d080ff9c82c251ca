//! The planted bugs that measure the strength of the search.

use rondo_storage::planted::StorageBug;

/// The faults of the store that released versions have had, or that were found just before a release.
pub const KNOWN_FAULTS: [StorageBug; 7] = [
    StorageBug::OvertakenDeleteWritten,
    StorageBug::DropPassesManifest,
    StorageBug::WrittenMemtableHidesLoss,
    StorageBug::MergePurgesAboveFill,
    StorageBug::EarlyDeleteClaimsLsn,
    StorageBug::DropMarksIgnored,
    StorageBug::SetBackKeepsCatalogue,
];

/// Further bugs that make a store lose or misreport data, with at least one for each check of this crate.
pub const OTHER_BUGS: [StorageBug; 9] = [
    StorageBug::SkipSync,
    StorageBug::SkipCrc,
    StorageBug::FillBypassesCatalogue,
    StorageBug::PurgeUncoversOlder,
    StorageBug::IncrementMissesPurges,
    StorageBug::MergeSkipsRecord,
    StorageBug::FillSkipsRecord,
    StorageBug::WriteKeepsCacheEntry,
    StorageBug::RunsOpenedOutOfOrder,
];
