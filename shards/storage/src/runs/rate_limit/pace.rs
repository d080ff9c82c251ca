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
//! Each rate is a token bucket. A worker charges a piece of work, and then pauses for the time that it is given.
//!
//! Invariants:
//! 1. The spare rate is at least [`SPARE_RATE_MIN`], and no pause exceeds a second. So every job progresses
//!    under any latency.
//! 2. Necessary work never runs slower than its own rate, whatever the spare rate and however many jobs share it.
//! 3. A device that serves no requests has no limit.

use super::bucket::Bucket;
use super::device_load::DeviceLoad;
use crate::limits::{
    DEVICE_WINDOW, PIECE_BYTES, PIECE_BYTES_BEHIND, SPARE_RATE_MIN, SPARE_RATE_START, UNLIMITED_AFTER,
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
        let (inflow, spare_rate) = (0.0, SPARE_RATE_START as f64);
        DeviceLimiter { window_began, load, spare_used, requested_at, inflow, spare_rate, checkpoints, merges, spare }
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

    /// Charges `bytes` to the rate that is reserved for `work`, unless that demands a longer pause than `pause_max`. Returns
    /// the pause if it has charged them.
    pub(super) fn charge_own_rate(
        &mut self,
        work: DeviceWork,
        bytes: u64,
        pause_max: Duration,
        now: Duration,
    ) -> Option<Duration> {
        let (bucket, rate) = match work {
            DeviceWork::Checkpoint => (&mut self.checkpoints, CHECKPOINT_TIMES_INFLOW * self.inflow),
            DeviceWork::Merge { pressure } if FULL_SPEED <= pressure => return Some(Duration::ZERO),
            DeviceWork::Merge { pressure } => {
                (&mut self.merges, MERGE_TIMES_INFLOW * self.inflow / (FULL_SPEED - pressure))
            }
            DeviceWork::Spare => return None,
        };
        let charged = bucket.after(bytes as f64 / rate.max(1.0), now);
        if pause_max < charged.pause(now) {
            return None;
        }
        *bucket = charged;
        Some(charged.pause(now))
    }

    /// Charges `bytes` to the spare rate. Returns how long the worker must pause before its next piece.
    pub fn charge_spare(&mut self, bytes: u64, now: Duration) -> Duration {
        if self.is_idle(now) {
            return Duration::ZERO;
        }
        self.spare = self.spare.after(bytes as f64 / self.spare_rate, now);
        self.spare_used = self.spare_used.saturating_add(bytes);
        self.spare.pause(now)
    }

    /// The pause that [`DeviceLimiter::charge_spare`] would return.
    pub(super) fn spare_pause_after(&self, bytes: u64, now: Duration) -> Duration {
        if self.is_idle(now) {
            Duration::ZERO
        } else {
            self.spare.after(bytes as f64 / self.spare_rate, now).pause(now)
        }
    }

    /// The size of the next read or write of `work`, in bytes. Small pieces delay requests less, and large ones move
    /// more data.
    pub fn piece_bytes(&self, work: DeviceWork, now: Duration) -> usize {
        let is_behind = matches!(work, DeviceWork::Merge { pressure } if FULL_SPEED <= pressure);
        if is_behind || self.is_idle(now) { PIECE_BYTES_BEHIND } else { PIECE_BYTES }
    }

    /// The spare rate in bytes a second; `None` while there is no limit.
    pub fn spare_rate(&self, now: Duration) -> Option<u64> {
        (!self.is_idle(now)).then_some(self.spare_rate as u64)
    }

    fn is_idle(&self, now: Duration) -> bool {
        self.requested_at.is_none_or(|at| at + UNLIMITED_AFTER <= now)
    }
}
