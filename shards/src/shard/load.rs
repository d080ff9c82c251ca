//! Measures the load on a shard's CPU core, including the time that other threads occupy it.

use core::time::Duration;
use std::fs::File;
use std::os::unix::fs::FileExt;

use rondo_protocol::now::Instant;

/// Measures the current thread's load from the kernel's scheduler statistics.
#[derive(Debug)]
pub(crate) struct Load {
    /// The thread's `schedstat` file; `None` if the kernel lacks it.
    schedstat: Option<File>,
    looked: Instant,
    /// Total time that the thread has spent running or waiting for a CPU core.
    runnable: Duration,
}

impl Load {
    /// Creates a load meter for the calling thread.
    pub(crate) fn new() -> Load {
        Load { schedstat: File::open("/proc/thread-self/schedstat").ok(), looked: Instant(0), runnable: Duration::ZERO }
    }

    /// Returns the thread's load since the last call: the percentage of time that it spent running or waiting for a CPU
    /// core. The call takes a few microseconds.
    pub(crate) fn look(&mut self, now: Instant) -> Option<u8> {
        let runnable: Duration = self.times()?.into_iter().sum();
        let (worked, passed) = (runnable.saturating_sub(self.runnable), now - self.looked);
        (self.looked, self.runnable) = (now, runnable);
        let percent = worked.as_nanos() * 100 / passed.as_nanos().max(1);
        Some(percent.min(100) as u8)
    }

    /// The total time that the thread has run, and that it has waited for a CPU core.
    pub(crate) fn times(&self) -> Option<[Duration; 2]> {
        let mut text = [0; 64];
        let length = self.schedstat.as_ref()?.read_at(&mut text, 0).ok()?;
        parse_times(core::str::from_utf8(&text[..length]).ok()?)
    }
}

/// Parses a `schedstat` line (`RUNNING WAITING SLICES`) and returns its first two fields, which are in
/// nanoseconds.
fn parse_times(schedstat: &str) -> Option<[Duration; 2]> {
    let mut numbers = schedstat.split_whitespace().map(str::parse::<u64>);
    Some([numbers.next()?.ok()?, numbers.next()?.ok()?].map(Duration::from_nanos))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_works_is_busy_and_one_that_waits_is_not() {
        assert_eq!(parse_times("700 300 12\n"), Some([700, 300].map(Duration::from_nanos)));
        assert_eq!(parse_times("none"), None);
        let mut load = Load::new();
        let Some(_) = load.look(Instant(0)) else {
            return rondo_test_common::skip("load of a thread: no schedstat here");
        };
        let (before, began) = (load.runnable, std::time::Instant::now());
        while load.runnable == before {
            assert!(began.elapsed() < Duration::from_secs(10), "the kernel does not count");
            load.look(Instant(1));
        }
        assert_eq!(load.look(Instant(u64::MAX)), Some(0));
    }
}
