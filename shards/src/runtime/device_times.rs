//! Measures how long the jobs of a disk thread take, without the time that the thread waits for a core.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::time::Instant;

use crate::shard::load::Load;

/// The least time between two measured jobs. A measurement costs two system calls.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// The number of measured jobs, and the sum of their times.
#[derive(Debug, Default)]
pub(crate) struct DeviceTimes {
    jobs: AtomicU64,
    micros: AtomicU64,
}

impl DeviceTimes {
    /// Runs `jobs` on the calling thread, and measures a sample of them.
    pub(super) fn run_all(&self, jobs: impl Iterator<Item = impl FnOnce()>) {
        let (load, mut due) = (Load::new(), Instant::now());
        let waited = || load.times().map_or(Duration::ZERO, |[_, waiting]| waiting);
        for job in jobs {
            if Instant::now() < due {
                job();
                continue;
            }
            // The waits are read around the clock, so that none of them is within the time and not subtracted.
            let (waited_before, began) = (waited(), Instant::now());
            job();
            let time = began.elapsed().saturating_sub(waited().saturating_sub(waited_before));
            self.micros.fetch_add(time.as_micros() as u64, Ordering::Relaxed);
            self.jobs.fetch_add(1, Ordering::Relaxed);
            due = began + SAMPLE_INTERVAL;
        }
    }

    pub(crate) fn totals(&self) -> (u64, Duration) {
        (self.jobs.load(Ordering::Relaxed), Duration::from_micros(self.micros.load(Ordering::Relaxed)))
    }
}
