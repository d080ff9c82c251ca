//! Connects a shard with the limiters of its background work: reports the load of requests, and charges repair.
//! `rondo_storage`'s module `rate_limit` explains the scheduling.

use core::time::Duration;

use rondo_protocol::ShardCore;
use rondo_protocol::now::Instant;
use rondo_protocol::repair::RepairPauses;
use rondo_protocol::wire::peer::PeerMessage;
use rondo_storage::limits::DEVICE_WINDOW;
use rondo_storage::{CoreLoad, CpuNeed, DeviceLoad, DeviceMeter, DeviceOperation, Limiters};

/// The measurements of a shard's thread for the CPU budget.
#[derive(Clone, Copy, Debug)]
pub struct TurnCpu {
    /// The time of the last turn, less the usual cost of its requests and messages.
    pub background: Duration,
    /// The share of a core that the shard can get.
    pub available: f64,
}

/// The limits of a shard's background work, as of its last report.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct BackgroundLimits {
    /// The spare rate of the device in bytes a second; `None` while it has no limit.
    pub spare_rate: Option<u64>,
    /// The CPU budget in cores; `None` while requests let it rise.
    pub cpu_share: Option<f64>,
    /// True if that budget has recently slowed some work down.
    pub is_held_back: bool,
}

#[derive(Debug, Default)]
pub(crate) struct BackgroundShare {
    meter: DeviceMeter,
    waits: Waits,
    /// The bytes of repair's cold reads, which are charged with its next step.
    read_bytes: u64,
    reported_at: Instant,
    /// The number of client requests up to the last report.
    client_requests: u64,
    has_peer_requests: bool,
    /// When the CPU budget has paid for the work so far.
    paid_at: Instant,
    limits: BackgroundLimits,
}

/// Estimates the mean time that work waits for a shard, from the delays of its timer.
///
/// A stall delays the timer once, and all work that arrives during it by half of its length on average. So a delay counts
/// for its own length too.
#[derive(Debug, Default)]
struct Waits {
    /// The sum of waits times the time for which they applied, and the sum of those times, in seconds.
    weighted: f64,
    time: f64,
}

impl Waits {
    fn add(&mut self, slept: Duration, delay: Duration) {
        let (slept, delay) = (slept.as_secs_f64(), delay.as_secs_f64());
        self.weighted += delay * (slept + delay / 2.0);
        self.time += slept + delay;
    }

    /// Returns the mean since the last call, which was `passed` ago. A shard without a timer is idle, and has no wait.
    fn take(&mut self, passed: Duration) -> Duration {
        let Waits { weighted, time } = core::mem::take(self);
        Duration::from_secs_f64(weighted / time.max(passed.as_secs_f64()))
    }
}

impl BackgroundShare {
    /// Notes whether a peer's message is part of a client's request.
    pub(crate) fn note_message(&mut self, message: &PeerMessage) {
        use PeerMessage::{Fetch, Forward, RegAccept, RegPrepare, RegRead, Replicate};
        self.has_peer_requests |= matches!(
            message,
            Fetch { .. } | Replicate { .. } | Forward { .. } | RegRead { .. } | RegPrepare { .. } | RegAccept { .. }
        );
    }

    /// Records the latency of a read or a sync.
    #[inline]
    pub(crate) fn note_operation(&mut self, operation: DeviceOperation, took: Duration) {
        self.meter.note_operation(operation, took);
    }

    pub(crate) fn note_timer(&mut self, slept: Duration, delay: Duration) {
        self.waits.add(slept, delay);
    }

    pub(crate) fn note_logged(&mut self, bytes: u64) {
        self.meter.note_logged(bytes);
    }

    pub(crate) fn note_repair_read(&mut self, bytes: u64) {
        self.read_bytes += bytes;
    }

    /// True if [`BackgroundShare::share`] has something to charge or to report.
    #[inline]
    pub(crate) fn is_due(&self, now: Instant, core: &ShardCore) -> bool {
        core.has_repair_work() || self.reported_at + DEVICE_WINDOW <= now
    }

    /// Reports the load if that is due. Then charges the recent work of repair, and pauses it as the limiters demand.
    pub(crate) fn share(
        &mut self,
        now: Instant,
        core: &mut ShardCore,
        is_overloaded: bool,
        turn: TurnCpu,
        mut limiters: Limiters<'_>,
    ) {
        if self.reported_at + DEVICE_WINDOW <= now {
            let need = if is_overloaded {
                CpuNeed::Overloaded
            } else if core.is_restoring_copies(now) {
                CpuNeed::Restoring
            } else {
                CpuNeed::Usual
            };
            let wait = self.waits.take(now - core::mem::replace(&mut self.reported_at, now));
            self.report(core, CoreLoad { wait, available: turn.available, need }, &mut limiters);
        }
        let Limiters { device, cpu, now: clock } = limiters;
        if core.has_repair_work() {
            core.charge_repair(now, |work| {
                cpu.charge(turn.background, clock);
                let bytes = work.device_bytes + core::mem::take(&mut self.read_bytes);
                let device = if bytes == 0 { Duration::ZERO } else { device.charge_spare(bytes, clock) };
                // The store's threads have been charged for their part of the steps.
                RepairPauses { device, core: cpu.debt(clock) }
            });
        }
        self.paid_at = now + cpu.debt(clock);
    }

    fn report(&mut self, core: &mut ShardCore, load: CoreLoad, limiters: &mut Limiters<'_>) {
        let (stats, clock) = (core.stats(), limiters.now);
        let requests = stats.gets + stats.replies_done;
        let has_client_requests = core::mem::replace(&mut self.client_requests, requests) != requests;
        let has_requests = core::mem::take(&mut self.has_peer_requests) || has_client_requests;
        core.set_has_requests(has_requests);
        let mut device_load = self.meter.take();
        if has_requests {
            limiters.cpu.report(load, clock);
        } else {
            // The reads and syncs are those of repair, which would otherwise throttle itself.
            device_load = DeviceLoad { operations: 0, slow: 0, ..device_load };
        }
        limiters.device.report(device_load, clock);
        self.limits = BackgroundLimits {
            spare_rate: limiters.device.spare_rate(clock),
            cpu_share: limiters.cpu.contended_share(clock),
            is_held_back: limiters.cpu.is_held_back(clock),
        };
    }

    /// True if background work has used up the CPU budget.
    pub(crate) fn is_in_debt(&self, now: Instant) -> bool {
        now < self.paid_at
    }

    pub(crate) fn limits(&self) -> BackgroundLimits {
        self.limits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_counts_for_all_work_that_arrives_during_it() {
        let mean_micros = |delays: &[u64]| {
            let mut waits = Waits::default();
            delays.iter().for_each(|delay| waits.add(Duration::from_millis(5), Duration::from_micros(*delay)));
            waits.take(DEVICE_WINDOW).as_micros()
        };
        assert_eq!(mean_micros(&[]), 0);
        assert!((470..500).contains(&mean_micros(&[500; 20])));
        // A quota of a half stops the shard for 50 ms in each 100.
        assert!((14_900..=15_000).contains(&mean_micros(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 50_000])));
    }
}
