//! The budget of CPU time for all background work of one shard. It has no clock and no thread: time is an argument.
//!
//! ```text
//! the shard's wait ──► share of a core ──► token bucket ──► pause after each piece of work
//!                      ▲ floor             ▲ CPU time of the piece
//! ```
//! The signal is the time that work waits for the shard. It includes the shard's own turns, other threads on its core and
//! the pauses of a CPU quota. CPU use is no signal, because a shard uses its whole core at half of its capacity.
//!
//! The share falls while the wait is above [`CORE_WAIT_TARGET`]. Otherwise it rises, but only as far as the work uses it.
//! So a job that begins on a loaded shard starts slowly, and does not first delay the requests that would stop it.
//!
//! Invariants:
//! 1. The share is at least the floor, which is a part of the CPU that the shard can get.
//! 2. No worker pauses for longer than its own piece would take at a quarter of the floor. Work that cannot pause, such
//!    as the scans of clients, thus cannot starve a job.
//! 3. A shard that serves no requests has no limit.

use super::bucket::Bucket;
use crate::limits::{
    CORE_WAIT_TARGET, CPU_FLOOR, CPU_FLOOR_RESTORING, CPU_FLOOR_WORKERS, CPU_SHARE_FALL_MAX, CPU_SHARE_KEPT,
    CPU_SHARE_RISE_MAX, CPU_SHARE_START, HELD_BACK_FOR, REPAIR_ROUND_TIME, UNLIMITED_AFTER,
};
use core::time::Duration;

/// The load on a shard's core during some interval, in which the shard has served requests.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct CoreLoad {
    /// The mean time that work has waited for the shard.
    pub wait: Duration,
    /// The share of a core that the shard can get, given its quota and the other processes.
    pub available: f64,
    pub need: CpuNeed,
}

/// Selects the floor of the budget.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CpuNeed {
    /// Admission control limits the requests, so the share falls whatever the wait.
    Overloaded,
    Usual,
    /// Repair restores copies that the cluster lacks.
    Restoring,
}

/// The CPU budget of one shard's background work.
#[derive(Clone, Debug, Default)]
pub struct CpuBudget {
    /// In cores, like `floor`.
    share: f64,
    floor: f64,
    bucket: Bucket,
    reported_at: Option<Duration>,
    /// The CPU time that was charged since then.
    used: Duration,
    /// When requests last lowered the share or kept it from rising.
    contended_at: Option<Duration>,
    /// When the work last used most of a contended share.
    held_at: Option<Duration>,
}

impl CpuBudget {
    /// Adapts the share. A shard reports once per [`DEVICE_WINDOW`](crate::limits::DEVICE_WINDOW) while it has requests.
    pub fn report(&mut self, load: CoreLoad, now: Duration) {
        let start = CPU_SHARE_START * load.available;
        let passed = self.reported_at.map_or(Duration::MAX, |at| now.saturating_sub(at));
        let used = core::mem::take(&mut self.used).as_secs_f64() / passed.as_secs_f64().max(0.001);
        if self.is_idle(now) {
            self.share = start;
        }
        self.reported_at = Some(now);
        let excess = load.wait.div_duration_f64(CORE_WAIT_TARGET);
        let (floor, factor) = match load.need {
            CpuNeed::Overloaded => (CPU_FLOOR, CPU_SHARE_FALL_MAX),
            CpuNeed::Usual => (CPU_FLOOR, factor_for(excess)),
            CpuNeed::Restoring => (CPU_FLOOR_RESTORING, factor_for(excess)),
        };
        if factor <= 1.0 {
            self.contended_at = Some(now);
            if self.share <= 2.0 * used {
                self.held_at = Some(now);
            }
        }
        self.floor = floor * load.available;
        let wanted = start.max(2.0 * used).max(self.share * CPU_SHARE_KEPT);
        self.share = (self.share * factor).min(wanted).max(self.floor);
    }

    /// Charges a piece of work that has taken `cpu`. Returns how long its worker must pause.
    pub fn charge(&mut self, cpu: Duration, now: Duration) -> Duration {
        let pause = self.pause_after(cpu, now);
        if !self.is_idle(now) {
            self.used += cpu;
            self.bucket = self.bucket.after(cpu.as_secs_f64() / self.share, now);
        }
        pause
    }

    /// The pause that [`CpuBudget::charge`] would return.
    pub(super) fn pause_after(&self, cpu: Duration, now: Duration) -> Duration {
        if self.is_idle(now) {
            return Duration::ZERO;
        }
        let pause = self.bucket.after(cpu.as_secs_f64() / self.share, now).pause(now);
        pause.min(cpu.mul_f64(CPU_FLOOR_WORKERS / self.floor))
    }

    /// The pause of a worker whose steps other threads perform and charge, as the store's threads do for repair.
    pub fn debt(&self, now: Duration) -> Duration {
        if self.is_idle(now) {
            return Duration::ZERO;
        }
        self.bucket.pause(now).min(REPAIR_ROUND_TIME.mul_f64(CPU_FLOOR_WORKERS / self.floor))
    }

    /// The share in cores, if requests have recently kept it from rising.
    pub fn contended_share(&self, now: Duration) -> Option<f64> {
        is_recent(self.contended_at, now).then_some(self.share)
    }

    /// True if requests have recently slowed background work down.
    pub fn is_held_back(&self, now: Duration) -> bool {
        is_recent(self.held_at, now)
    }

    fn is_idle(&self, now: Duration) -> bool {
        self.reported_at.is_none_or(|at| at + UNLIMITED_AFTER <= now)
    }
}

/// The change of the share after a wait of `excess` times the target.
fn factor_for(excess: f64) -> f64 {
    (1.0 + (CPU_SHARE_RISE_MAX - 1.0) * (1.0 - excess)).max(CPU_SHARE_FALL_MAX)
}

fn is_recent(at: Option<Duration>, now: Duration) -> bool {
    at.is_some_and(|at| now < at + HELD_BACK_FOR)
}
