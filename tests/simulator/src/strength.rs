//! Measures the search: the CPU time until the ordinary mix finds a rare fault that a version of rondo has had.

use core::time::Duration;

use rondo_protocol::planted::Planted;
use rondo_storage::planted::StorageBug;
use rondo_store_model::{History, Search};

use crate::planted::Bug;
use crate::search::SeedSearch;
use crate::simulation;

/// The rare and silent faults that were found between 0.4.0 and 0.5.0. The model test of the store searches for those of
/// the store, and the simulator for the others.
pub const RARE_FAULTS: [Bug; 11] = [
    Bug::Storage(StorageBug::OvertakenDeleteWritten),
    Bug::Storage(StorageBug::DropPassesManifest),
    Bug::Storage(StorageBug::WrittenMemtableHidesLoss),
    Bug::Storage(StorageBug::MergePurgesAboveFill),
    Bug::Storage(StorageBug::EarlyDeleteClaimsLsn),
    Bug::Storage(StorageBug::DropMarksIgnored),
    Bug::Storage(StorageBug::SetBackKeepsCatalogue),
    Bug::Protocol(Planted::OutdatedPageCached),
    Bug::Protocol(Planted::OldPieceCredited),
    Bug::Protocol(Planted::FormerCursorProves),
    Bug::Protocol(Planted::FirstContactSkipped),
];

/// The CPU time until a search from `first_seed` finds `bug`. `None` if that takes more than `cpu_max`, or if the first
/// failure is not due to the bug.
pub fn time_to_find(bug: Bug, first_seed: u64, cpu_max: Duration) -> Option<Duration> {
    match bug {
        Bug::Storage(bug) => {
            let search =
                Search { first_seed, histories: u64::MAX, threads: 1, cpu_max, failures_max: 1, planted: Some(bug) };
            let searched = search.run();
            let seed = searched.failures.first()?.seed;
            rondo_store_model::play(&History::draw(seed)).is_none().then_some(searched.cpu)
        }
        Bug::Protocol(_) => {
            let (seeds, planted) = (first_seed..u64::MAX, Some(bug));
            let search =
                SeedSearch { seeds, with: Vec::new(), threads: 1, failures_max: 1, cpu_max, planted, is_traced: false };
            let searched = search.run(|_, _, _| {});
            let (seed, _) = searched.failures.values().next()?.first()?;
            simulation::run_seed(*seed, false).violation.is_none().then_some(searched.cpu)
        }
    }
}
