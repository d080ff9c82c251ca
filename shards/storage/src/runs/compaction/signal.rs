//! Wakes the compaction thread, and performs the pauses that [`crate::runs::rate_limit`] decides on.

use super::pressure::write_delay_per_mib;
use crate::panics::lock;
use crate::runs::rate_limit::pace::DeviceWork;
use crate::runs::rate_limit::throttle::{ShardThrottle, Unpaid};
use core::time::Duration;
use std::io;
use std::sync::{Condvar, Mutex, PoisonError};

/// The minimum output size, in bytes, for a merge to be included in the estimate of compaction throughput.
const MEASURED_BYTES_MIN: u64 = 8 << 20;

#[derive(Debug)]
pub(in crate::runs) struct CompactionSignal {
    state: Mutex<State>,
    changed: Condvar,
    /// `None` if compaction has no thread of its own, in which case it never pauses.
    pub(in crate::runs) throttle: Option<ShardThrottle>,
}

#[derive(Debug, Default)]
struct State {
    is_due: bool,
    is_working: bool,
    is_stopping: bool,
    unpaid: Unpaid,
    /// The pauses of the current step.
    paused: Duration,
    pressure: f64,
    seconds_a_byte: f64,
}

impl CompactionSignal {
    pub(in crate::runs) fn new(throttle: Option<ShardThrottle>) -> CompactionSignal {
        CompactionSignal { state: Mutex::default(), changed: Condvar::new(), throttle }
    }

    /// Wakes the compaction thread to check for work.
    pub(in crate::runs) fn wake(&self) {
        lock(&self.state).is_due = true;
        self.changed.notify_all();
    }

    /// Tells the compaction thread to exit.
    pub(in crate::runs) fn stop(&self) {
        lock(&self.state).is_stopping = true;
        self.changed.notify_all();
    }

    /// Blocks the compaction thread until there is work or `timeout` expires. Returns false if the thread must exit.
    pub(in crate::runs) fn wait(&self, timeout: Option<Duration>) -> bool {
        let mut state = lock(&self.state);
        state.is_working = false;
        state.pressure = 0.0;
        self.changed.notify_all();
        let is_idle = |state: &mut State| !state.is_due && !state.is_stopping;
        state = match timeout {
            Some(left) => {
                self.changed.wait_timeout_while(state, left, is_idle).unwrap_or_else(PoisonError::into_inner).0
            }
            None => self.changed.wait_while(state, is_idle).unwrap_or_else(PoisonError::into_inner),
        };
        state.is_due = false;
        state.is_working = true;
        state.paused = Duration::ZERO;
        !state.is_stopping
    }

    /// Blocks until compaction has no work left.
    pub(in crate::runs) fn settle(&self) {
        let is_busy = |state: &mut State| state.is_due || state.is_working;
        drop(self.changed.wait_while(lock(&self.state), is_busy).unwrap_or_else(PoisonError::into_inner));
    }

    /// True while compaction has work.
    pub(in crate::runs) fn is_busy(&self) -> bool {
        let state = lock(&self.state);
        self.throttle.is_some() && (state.is_due || state.is_working)
    }

    pub(in crate::runs) fn set_pressure(&self, pressure: f64) {
        lock(&self.state).pressure = pressure;
    }

    /// Raises the pressure of a merge in progress. An idle or blocked compaction has no pressure, because delaying
    /// writers would not help it.
    pub(in crate::runs) fn raise_pressure(&self, pressure: f64) {
        let mut state = lock(&self.state);
        if state.is_working {
            state.pressure = state.pressure.max(pressure);
        }
    }

    /// Records that a step of compaction has written `bytes` bytes in `time`, which includes its pauses.
    pub(in crate::runs) fn note_speed(&self, bytes: u64, time: Duration) {
        let mut state = lock(&self.state);
        let worked = time.saturating_sub(core::mem::take(&mut state.paused));
        if MEASURED_BYTES_MIN <= bytes {
            state.seconds_a_byte = worked.as_secs_f64() / bytes as f64;
        }
    }

    /// The least time that logging one MiB must take; zero unless compaction is far behind.
    pub(in crate::runs) fn write_delay_per_mib(&self) -> Duration {
        let state = lock(&self.state);
        write_delay_per_mib(state.pressure, state.seconds_a_byte)
    }

    /// The measured speed in bytes a second.
    pub(in crate::runs) fn copy_rate(&self) -> Option<u64> {
        let seconds = lock(&self.state).seconds_a_byte;
        (0.0 < seconds).then(|| seconds.recip() as u64)
    }

    /// The size of compaction's next read or write; `None` without a thread.
    pub(in crate::runs) fn piece_bytes(&self) -> Option<usize> {
        let pressure = lock(&self.state).pressure;
        self.throttle.as_ref().map(|throttle| throttle.piece_bytes(DeviceWork::Merge { pressure }))
    }

    /// Charges `bytes` bytes that compaction has read or written, and sleeps if a pause is due. Returns true if they
    /// have completed a piece.
    ///
    /// # Errors
    /// `Interrupted` if the store is closing and the work must stop.
    pub(in crate::runs) fn spend(&self, bytes: u64) -> io::Result<bool> {
        let Some(throttle) = &self.throttle else { return Ok(false) };
        let mut state = lock(&self.state);
        let piece = state.unpaid.add(bytes);
        if let Some(bytes) = piece {
            let pause = throttle.charge(DeviceWork::Merge { pressure: state.pressure }, bytes);
            state.paused += pause;
            let rested = self.changed.wait_timeout_while(state, pause, |state| !state.is_stopping);
            state = rested.unwrap_or_else(PoisonError::into_inner).0;
        }
        if state.is_stopping {
            return Err(io::Error::new(io::ErrorKind::Interrupted, "the storage engine has been shut down"));
        }
        Ok(piece.is_some())
    }
}
