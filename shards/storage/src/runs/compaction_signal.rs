//! Wakes the compaction thread, and performs the pauses that the rate limiter in [`super::pressure`] decides on.

use super::pressure::{rest, write_delay_per_mib};
use super::state::lock;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::io;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Instant;

/// How long compaction works between two pauses.
const WORK_INTERVAL: Duration = Duration::from_millis(2);
/// The minimum output size, in bytes, for a merge to be included in the estimate of compaction throughput.
const MEASURED_BYTES_MIN: u64 = 8 << 20;

#[derive(Debug)]
pub(crate) struct CompactionSignal {
    state: Mutex<State>,
    changed: Condvar,
    /// A flag that each get sets when it reads from the disk, so that compaction pauses longer. `None` if compaction
    /// has no thread of its own, in which case it never pauses.
    was_read: Option<Arc<AtomicBool>>,
}

#[derive(Debug, Default)]
struct State {
    is_due: bool,
    is_working: bool,
    is_stopping: bool,
    since: Option<Instant>,
    pressure: f64,
    seconds_a_byte: f64,
}

impl CompactionSignal {
    pub(crate) fn new(was_read: Option<Arc<AtomicBool>>) -> CompactionSignal {
        CompactionSignal { state: Mutex::default(), changed: Condvar::new(), was_read }
    }

    /// Wakes the compaction thread to check for work.
    pub(super) fn wake(&self) {
        lock(&self.state).is_due = true;
        self.changed.notify_all();
    }

    /// Tells the compaction thread to exit.
    pub(super) fn stop(&self) {
        lock(&self.state).is_stopping = true;
        self.changed.notify_all();
    }

    /// Blocks the compaction thread until there is work or `timeout` expires. Returns false if the thread must exit.
    pub(super) fn wait(&self, timeout: Option<Duration>) -> bool {
        let mut state = lock(&self.state);
        (state.is_working, state.pressure) = (false, 0.0);
        self.changed.notify_all();
        let is_idle = |state: &mut State| !state.is_due && !state.is_stopping;
        state = match timeout {
            Some(left) => {
                self.changed.wait_timeout_while(state, left, is_idle).unwrap_or_else(PoisonError::into_inner).0
            }
            None => self.changed.wait_while(state, is_idle).unwrap_or_else(PoisonError::into_inner),
        };
        (state.is_due, state.is_working, state.since) = (false, true, None);
        !state.is_stopping
    }

    /// Blocks until compaction has no work left.
    pub(super) fn settle(&self) {
        let is_busy = |state: &mut State| state.is_due || state.is_working;
        drop(self.changed.wait_while(lock(&self.state), is_busy).unwrap_or_else(PoisonError::into_inner));
    }

    /// True while compaction has work.
    pub(super) fn is_busy(&self) -> bool {
        let state = lock(&self.state);
        self.was_read.is_some() && (state.is_due || state.is_working)
    }

    pub(super) fn set_pressure(&self, pressure: f64) {
        lock(&self.state).pressure = pressure;
    }

    /// Raises the pressure of a merge in progress. An idle or blocked compaction has no pressure, because delaying
    /// writers would not help it.
    pub(super) fn raise_pressure(&self, pressure: f64) {
        let mut state = lock(&self.state);
        if state.is_working {
            state.pressure = state.pressure.max(pressure);
        }
    }

    /// Records that compaction has written `bytes` bytes in `time`.
    pub(super) fn note_speed(&self, bytes: u64, time: Duration) {
        if MEASURED_BYTES_MIN <= bytes {
            lock(&self.state).seconds_a_byte = time.as_secs_f64() / bytes as f64;
        }
    }

    /// The least time that logging one MiB must take; zero unless compaction is far behind.
    pub(super) fn write_delay_per_mib(&self) -> Duration {
        let state = lock(&self.state);
        write_delay_per_mib(state.pressure, state.seconds_a_byte)
    }

    /// Throttles compaction by sleeping if a pause is due. Call it after each small unit of work.
    ///
    /// # Errors
    /// `Interrupted` if the store is closing and the work must stop.
    pub(crate) fn tick(&self) -> io::Result<()> {
        let Some(was_read) = &self.was_read else { return Ok(()) };
        let mut state = lock(&self.state);
        let worked = state.since.get_or_insert_with(Instant::now).elapsed();
        if WORK_INTERVAL <= worked {
            let pause = worked.mul_f64(rest(state.pressure, was_read.swap(false, Ordering::Relaxed)));
            let rested = self.changed.wait_timeout_while(state, pause, |state| !state.is_stopping);
            state = rested.unwrap_or_else(PoisonError::into_inner).0;
            state.since = None;
        }
        if state.is_stopping {
            Err(io::Error::new(io::ErrorKind::Interrupted, "the storage engine has been shut down"))
        } else {
            Ok(())
        }
    }
}
