//! Progress counters of a long-running job.

use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The progress of a job, readable from other threads.
#[derive(Debug, Default)]
pub struct JobProgress {
    pub keys: AtomicU64,
    /// Bytes that were read.
    pub bytes: AtomicU64,
    /// The completed fraction of the work, from 0 to [`JobProgress::WHOLE`].
    pub done: AtomicU64,
    /// True while requests leave the job less CPU than it would use.
    pub is_held_back: AtomicBool,
}

impl JobProgress {
    /// The value of `done` when the job is complete.
    pub const WHOLE: u64 = 1 << 16;

    /// Adds `keys` and `bytes` to the totals that the job has read, and sets its completed fraction to `done / all`.
    pub(crate) fn advance(&self, keys: u64, bytes: u64, done: u64, all: u64) {
        self.keys.fetch_add(keys, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.done.store(
            (u128::from(done) * u128::from(JobProgress::WHOLE) / u128::from(all.max(1))) as u64,
            Ordering::Relaxed,
        );
    }
}
