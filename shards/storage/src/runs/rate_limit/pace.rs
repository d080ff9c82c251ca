//! The rate limiter for all background work on one device. It has no clock and no thread: time is an argument.
//!
//! ```text
//! bytes logged ──► inflow ──► × 4 ───────────────────► checkpoints ─┐ whichever ends
//!                         └─► × 12 / (1 - pressure) ─► merges ──────┤ the piece sooner
//! slow requests ──► × 0.7 ──► spare rate ───────────────────────────┘
//! half was used ──► × 1.01 ─┘     └─► repair, fills, backups, scrubs
//! ```
//! *Necessary* work (checkpoints and merges) follows the *inflow*, the bytes logged in a second. All other work shares
//! the *spare rate*, which falls when requests become slow. A single feedback loop for both kinds fails: it starves
//! merges until their backlog forces them to run in bursts.
//!
//! While requests keep a core busy, necessary work does not use the spare rate. Its threads share the cores with the
//! shards, and at the speed of the device they would take half of one for as long as a checkpoint lasts.
//!
//! Each rate is a token bucket. A worker charges a piece of work, and then pauses for the time that it is given.
//!
//! Invariants:
//! 1. The spare rate is at least [`SPARE_RATE_MIN`], and no pause exceeds [`DEVICE_PAUSE_MAX`]. So every job progresses
//!    under any latency.
//! 2. Necessary work never runs slower than its own rate, whatever the spare rate and however many jobs share it.
//! 3. A device that serves no requests has no limit.

use super::device_load::DeviceLoad;
use crate::limits::{
    BUSY_CORE_RATE_MIN, CORE_BUSY_FOR, DEVICE_BURST, DEVICE_IDLE_AFTER, DEVICE_PAUSE_MAX, DEVICE_WINDOW, PIECE_BYTES,
    PIECE_BYTES_BEHIND, SPARE_RATE_MIN, SPARE_RATE_START,
};
use crate::runs::compaction::pressure::FULL_SPEED;
use core::time::Duration;

/// A checkpoint at this multiple of the inflow ends when the next memtable is a quarter full.
const CHECKPOINT_TIMES_INFLOW: f64 = 4.0;
/// Merges read and write each byte about four times. This multiple of the inflow leaves them a margin of one half.
const MERGE_TIMES_INFLOW: f64 = 12.0;
/// The spare rate falls if more than one request in this many is slow, because the objective is a P99.
const SLOW_ONE_IN: u64 = 100;
const SPARE_DECREASE: f64 = 0.7;
const SPARE_INCREASE: f64 = 1.01;
/// The time constant of the moving average of the inflow, in seconds.
const INFLOW_SECONDS: f64 = 1.0;

/// A kind of background work on a device.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum DeviceWork {
    /// Writing a memtable as a run.
    Checkpoint,
    /// Compaction, which includes freeing the files that it has replaced.
    Merge {
        /// How far compaction is behind, from 0 to 2. From 1 on it has no limit.
        pressure: f64,
    },
    /// Repair, fills, backups and scrubs.
    Spare,
}

/// The rate limiter for the background work of all shards on one device.
#[derive(Clone, Debug)]
pub struct DeviceLimiter {
    window_began: Duration,
    /// The load and the spare bytes since `window_began`.
    load: DeviceLoad,
    spare_used: u64,
    /// When a request last used the device.
    requested_at: Option<Duration>,
    core_busy_until: Duration,
    /// In bytes a second, like `spare_rate`.
    inflow: f64,
    spare_rate: f64,
    checkpoints: Bucket,
    merges: Bucket,
    spare: Bucket,
}

impl Default for DeviceLimiter {
    fn default() -> DeviceLimiter {
        let (window_began, load, spare_used, requested_at, checkpoints, merges, spare) = Default::default();
        let (inflow, spare_rate, core_busy_until) = (0.0, SPARE_RATE_START as f64, Duration::ZERO);
        DeviceLimiter {
            window_began,
            load,
            spare_used,
            requested_at,
            core_busy_until,
            inflow,
            spare_rate,
            checkpoints,
            merges,
            spare,
        }
    }
}

impl DeviceLimiter {
    /// Adds the load that one shard has seen since its last report. Each shard reports once per [`DEVICE_WINDOW`].
    pub fn report(&mut self, load: DeviceLoad, now: Duration) {
        if 0 < load.operations {
            if self.is_idle(now) {
                // The latencies that lowered the rate are outdated.
                self.spare_rate = self.spare_rate.max(SPARE_RATE_START as f64);
            }
            self.requested_at = Some(now);
        }
        self.load.add(load);
        if self.window_began + DEVICE_WINDOW <= now {
            self.end_window(now);
        }
    }

    /// Notes that requests keep the core of a shard busy.
    pub fn report_busy_core(&mut self, now: Duration) {
        self.core_busy_until = now + CORE_BUSY_FOR;
    }

    fn end_window(&mut self, now: Duration) {
        let seconds = (now - core::mem::replace(&mut self.window_began, now)).as_secs_f64();
        let (load, used) = (core::mem::take(&mut self.load), core::mem::take(&mut self.spare_used));
        self.inflow += (load.logged_bytes as f64 / seconds - self.inflow) * (seconds / INFLOW_SECONDS).min(1.0);
        if load.operations < load.slow * SLOW_ONE_IN {
            let least = SPARE_RATE_MIN;
            self.spare_rate = (self.spare_rate * SPARE_DECREASE).max(least as f64);
        } else if self.spare_rate * seconds <= 2.0 * used as f64 {
            self.spare_rate *= SPARE_INCREASE;
        }
    }

    /// Charges a piece of work that reads and writes `bytes` bytes in all. Returns how long the worker must pause
    /// before its next piece.
    pub fn charge(&mut self, work: DeviceWork, bytes: u64, now: Duration) -> Duration {
        let Some(own_rate) = self.own_rate(work, now) else { return Duration::ZERO };
        let spare = self.spare.after(bytes, self.spare_rate, now);
        let bucket = match work {
            DeviceWork::Checkpoint => Some(&mut self.checkpoints),
            DeviceWork::Merge { .. } => Some(&mut self.merges),
            DeviceWork::Spare => None,
        };
        if let Some(bucket) = bucket {
            let is_core_busy = now < self.core_busy_until;
            let rate = if is_core_busy { own_rate.max(BUSY_CORE_RATE_MIN as f64) } else { own_rate };
            let own = bucket.after(bytes, rate, now);
            if is_core_busy || own.pause(now) <= spare.pause(now) {
                *bucket = own;
                return own.pause(now);
            }
        }
        self.spare = spare;
        self.spare_used = self.spare_used.saturating_add(bytes);
        spare.pause(now)
    }

    /// The size of the next read or write of `work`, in bytes. Small pieces delay requests less, and large ones move
    /// more data.
    pub fn piece_bytes(&self, work: DeviceWork, now: Duration) -> usize {
        if self.own_rate(work, now).is_some() { PIECE_BYTES } else { PIECE_BYTES_BEHIND }
    }

    /// The spare rate in bytes a second; `None` while there is no limit.
    pub fn spare_rate(&self, now: Duration) -> Option<u64> {
        (!self.is_idle(now)).then_some(self.spare_rate as u64)
    }

    /// The rate that is reserved for `work`, in bytes a second; `None` if it has no limit.
    fn own_rate(&self, work: DeviceWork, now: Duration) -> Option<f64> {
        match work {
            _ if self.is_idle(now) => None,
            DeviceWork::Checkpoint => Some(CHECKPOINT_TIMES_INFLOW * self.inflow),
            DeviceWork::Merge { pressure } => {
                (pressure < FULL_SPEED).then(|| MERGE_TIMES_INFLOW * self.inflow / (FULL_SPEED - pressure))
            }
            DeviceWork::Spare => Some(0.0),
        }
    }

    fn is_idle(&self, now: Duration) -> bool {
        self.requested_at.is_none_or(|at| at + DEVICE_IDLE_AFTER <= now)
    }
}

/// A token bucket, stored as the time at which all charged work is paid for.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket(Duration);

impl Bucket {
    /// The bucket after a charge of `bytes` at `rate` bytes a second.
    fn after(self, bytes: u64, rate: f64, now: Duration) -> Bucket {
        let seconds = (bytes as f64 / rate.max(1.0)).min((DEVICE_PAUSE_MAX + DEVICE_BURST).as_secs_f64());
        let paid = self.0.max(now.saturating_sub(DEVICE_BURST)) + Duration::from_secs_f64(seconds);
        Bucket(paid.min(now + DEVICE_PAUSE_MAX))
    }

    fn pause(self, now: Duration) -> Duration {
        self.0.saturating_sub(now)
    }
}
