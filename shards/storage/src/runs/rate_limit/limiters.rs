//! Applies both limits of background work to one piece of it.

use super::cpu_budget::CpuBudget;
use super::pace::{DeviceLimiter, DeviceWork};
use core::time::Duration;

/// The limiter of a shard's device and the shard's CPU budget, at one time on their common clock.
#[derive(Debug)]
pub struct Limiters<'a> {
    pub device: &'a mut DeviceLimiter,
    pub cpu: &'a mut CpuBudget,
    pub now: Duration,
}

impl Limiters<'_> {
    /// Charges a piece of `work` that has read and written `bytes` bytes in `cpu` of CPU time. Returns how long the worker
    /// must pause before its next piece.
    ///
    /// A checkpoint or a merge has a rate of its own, which follows the writes and the backlog. It needs spare capacity,
    /// of both device and core, only to run faster than that.
    pub fn charge(&mut self, work: DeviceWork, bytes: u64, cpu: Duration) -> Duration {
        let now = self.now;
        let spare_pause = self.device.spare_pause_after(bytes, now).max(self.cpu.pause_after(cpu, now));
        if let Some(pause) = self.device.charge_own_rate(work, bytes, spare_pause, now) {
            return pause;
        }
        self.device.charge_spare(bytes, now).max(self.cpu.charge(cpu, now))
    }
}
