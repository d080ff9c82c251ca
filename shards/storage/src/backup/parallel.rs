//! Runs blocking requests to a directory or bucket on several threads, so that their latencies overlap.

use crate::limits::BACKUP_READERS;
use core::sync::atomic::{AtomicUsize, Ordering};
use std::panic::resume_unwind;

/// Calls `work` for each of `items`, and returns the results in the order of the items.
pub(super) fn in_parallel<I: Sync, T: Send>(items: &[I], work: impl Fn(&I) -> T + Sync) -> Vec<T> {
    let next = AtomicUsize::new(0);
    let take = || {
        let index = next.fetch_add(1, Ordering::Relaxed);
        Some((index, work(items.get(index)?)))
    };
    let drain = || core::iter::from_fn(take).collect::<Vec<_>>();
    let mut results = std::thread::scope(|scope| {
        let others: Vec<_> = (1..items.len().min(BACKUP_READERS)).map(|_| scope.spawn(drain)).collect();
        let mut results = drain();
        results.extend(others.into_iter().flat_map(|other| other.join().unwrap_or_else(|panic| resume_unwind(panic))));
        results
    });
    results.sort_unstable_by_key(|(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}
