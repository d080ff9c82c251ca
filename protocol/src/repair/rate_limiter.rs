//! The rate limiter for repair. On an idle node, repair runs at the speed of the machine.
//!
//! Each step of repair is charged here, and pauses until the latest of three times:
//!
//! - **The device.** Repair shares the device's spare rate with backups and scrubs.
//! - **The core.** Repair shares the shard's CPU budget with all other background work.
//! - **The operator's ceilings**, one for fills and one for all other repair.
//!
//! After each turn the driver takes the [`RepairWork`], charges it to the first two, and returns [`RepairPauses`].
//!
//! The device slows the receiver of a fill down to no less than [`FILL_BYTES_A_SECOND_MIN`], and not at all while that
//! serves few keys.

use core::num::NonZeroU64;
use core::time::Duration;

use super::RepairLimits;
use crate::limits::{
    FILL_BYTES_A_SECOND_MIN, FILL_PAGE_BYTES_LATE, FILL_PAGE_BYTES_LIMITED, FILL_PAGE_BYTES_SERVING,
    MERGED_OBJECTS_IDLE, MERGED_OBJECTS_MAX, OBJECTS_ANSWER_BYTES, PACE_AHEAD, PULL_ANSWER_MIN, REMOVAL_TIME,
    REPAIR_DEVICE_PAUSE_MAX,
};
use crate::now::Instant;

/// Selects the ceiling that applies to a step of repair.
#[derive(Clone, Copy, Debug)]
pub(super) enum RepairTraffic {
    /// Scans, and objects that are transferred one by one.
    Objects,
    /// The stored records of a bulk fill.
    Records,
}

/// The work of repair that the driver has not charged yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RepairWork {
    pub steps: u32,
    /// The bytes that count against the device's spare rate.
    pub device_bytes: u64,
}

/// How long repair must wait after some [`RepairWork`].
#[derive(Clone, Copy, Debug, Default)]
pub struct RepairPauses {
    pub device: Duration,
    pub core: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Ceiling {
    bytes_a_second: NonZeroU64,
    paid_until: Instant,
}

impl Ceiling {
    fn spend(&mut self, bytes: u64, now: Instant) {
        let nanos = bytes.saturating_mul(1_000_000_000) / self.bytes_a_second;
        self.paid_until = self.paid_until.max(now) + Duration::from_nanos(nanos);
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct RepairRateLimiter {
    /// Indexed by [`RepairTraffic`].
    ceilings: [Ceiling; 2],
    work: RepairWork,
    /// The ends of the last pauses that the device and the CPU budget have demanded.
    device_until: Option<Instant>,
    core_until: Option<Instant>,
    removals_until: Instant,
    has_requests: bool,
    /// When the received pages would have taken their time at the lowest rate.
    floor_until: Instant,
    /// When the last page of a fill began to be read.
    paged_at: Option<Instant>,
}

impl RepairRateLimiter {
    pub(super) fn new(limits: &RepairLimits) -> RepairRateLimiter {
        let rates = [limits.repair_bytes_a_second, limits.fill_bytes_a_second];
        let ceilings = rates.map(|bytes_a_second| Ceiling { bytes_a_second, paid_until: Instant(0) });
        RepairRateLimiter {
            ceilings,
            work: RepairWork::default(),
            device_until: None,
            core_until: None,
            removals_until: Instant(0),
            has_requests: false,
            floor_until: Instant(0),
            paged_at: None,
        }
    }

    /// Replaces the ceilings, and ends the pauses that the former ones demanded.
    pub(super) fn set_rates(&mut self, rates: [NonZeroU64; 2]) {
        self.ceilings = rates.map(|bytes_a_second| Ceiling { bytes_a_second, paid_until: Instant(0) });
    }

    pub(crate) fn set_has_requests(&mut self, has_requests: bool) {
        self.has_requests = has_requests;
    }

    /// Charges one step of repair that has read or received `bytes` bytes.
    pub(super) fn spend(&mut self, traffic: RepairTraffic, bytes: u64, now: Instant) {
        self.ceilings[traffic as usize].spend(bytes, now);
        self.work.steps += 1;
        self.work.device_bytes = self.work.device_bytes.saturating_add(bytes);
    }

    /// Charges a received page of a fill, and returns the time until which that fill must pause. `is_serving` is false
    /// while the shard serves few of its keys.
    pub(super) fn spend_import(&mut self, bytes: u64, is_serving: bool, now: Instant) -> Option<Instant> {
        let mut paced = self.core_until.unwrap_or(now);
        if is_serving {
            self.spend(RepairTraffic::Records, bytes, now);
            let mut floor = Ceiling { bytes_a_second: FILL_BYTES_A_SECOND_MIN, paid_until: self.floor_until };
            floor.spend(bytes, now);
            self.floor_until = floor.paid_until.min(now + PULL_ANSWER_MIN);
            paced = paced.max(self.device_until.unwrap_or_default().min(self.floor_until));
        } else {
            self.ceilings[RepairTraffic::Records as usize].spend(bytes, now);
            self.work.steps += 1;
        }
        Some(self.ceilings[RepairTraffic::Records as usize].paid_until.max(paced))
            .filter(|until| now + PACE_AHEAD < *until)
    }

    /// The number of fetched objects to merge in one step. Requests wait for a step.
    pub(super) fn merged_at_once(&self, now: Instant) -> usize {
        if self.is_limited(now) { MERGED_OBJECTS_MAX.into() } else { MERGED_OBJECTS_IDLE }
    }

    pub(super) fn is_limited(&self, now: Instant) -> bool {
        is_recent(self.core_until, now) || is_recent(self.device_until, now)
    }

    /// Charges the removal of `keys` keys. A scan does not wait for its removals to become durable, so it could
    /// otherwise fill the memtable faster than checkpoints empty it.
    pub(super) fn spend_removals(&mut self, keys: usize, now: Instant) {
        self.removals_until = self.removals_until.max(now) + REMOVAL_TIME * u32::try_from(keys).unwrap_or(u32::MAX);
    }

    #[inline]
    pub(crate) fn has_work(&self) -> bool {
        self.work.steps != 0
    }

    /// Returns the work since the last call.
    pub(crate) fn take_work(&mut self) -> RepairWork {
        core::mem::take(&mut self.work)
    }

    /// Applies the pauses for the result of [`RepairRateLimiter::take_work`].
    pub(crate) fn pause(&mut self, pauses: RepairPauses, now: Instant) {
        if !pauses.device.is_zero() {
            self.device_until = Some(now + pauses.device.min(REPAIR_DEVICE_PAUSE_MAX));
        }
        if !pauses.core.is_zero() {
            self.core_until = Some(now + pauses.core);
        }
    }

    /// True if a page of a fill was just read for a peer.
    pub(super) fn is_sending_fill(&self, now: Instant) -> bool {
        is_recent(self.paged_at, now)
    }

    /// The time until which repair must pause; `None` if it is within its rates.
    pub(super) fn rests_until(&self, traffic: RepairTraffic, now: Instant) -> Option<Instant> {
        let until = self.ceilings[traffic as usize].paid_until.max(self.removals_until);
        Some(until).max(self.core_until).max(self.device_until).filter(|until| now + PACE_AHEAD < *until)
    }

    /// The ceiling for fills, in bytes per second.
    pub(crate) fn fill_rate(&self) -> u64 {
        self.ceilings[RepairTraffic::Records as usize].bytes_a_second.get()
    }

    /// Returns the page size for fills, in bytes. A lower rate gives smaller pages, and so shorter pauses before
    /// each page.
    ///
    /// A fill has one page in flight. So pages grow when they are requested too seldom for two fills at the lowest rate,
    /// unless the CPU budget has delayed them.
    pub(super) fn page_bytes(&mut self, now: Instant) -> usize {
        let since = now - self.paged_at.replace(now).unwrap_or_default();
        let due = (since.as_secs_f64() * (2 * FILL_BYTES_A_SECOND_MIN.get()) as f64) as usize;
        let limited = due.clamp(FILL_PAGE_BYTES_LIMITED, FILL_PAGE_BYTES_LATE);
        let most = match (self.is_limited(now), self.has_requests) {
            _ if is_recent(self.core_until, now) => FILL_PAGE_BYTES_LIMITED,
            (true, _) => limited,
            (false, true) => limited.max(FILL_PAGE_BYTES_SERVING),
            (false, false) => OBJECTS_ANSWER_BYTES,
        };
        (self.fill_rate() / 32).clamp(4096, most as u64) as usize
    }
}

fn is_recent(time: Option<Instant>, now: Instant) -> bool {
    time.is_some_and(|time| now < time + PULL_ANSWER_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(5_000_000_000);

    fn rest_after_steps(rate_limiter: &mut RepairRateLimiter, steps: u32) -> Option<Duration> {
        (0..steps).for_each(|_| rate_limiter.spend(RepairTraffic::Objects, 1 << 20, NOW));
        rate_limiter.rests_until(RepairTraffic::Objects, NOW).map(|until| until - NOW)
    }

    #[test]
    fn only_a_shard_without_requests_sends_the_largest_pages() {
        let mut rate_limiter = RepairRateLimiter::new(&RepairLimits::default());
        assert_eq!(rate_limiter.page_bytes(NOW), OBJECTS_ANSWER_BYTES);
        rate_limiter.set_has_requests(true);
        assert_eq!(rate_limiter.page_bytes(NOW), FILL_PAGE_BYTES_SERVING);
    }

    #[test]
    fn pages_grow_if_each_takes_long_unless_the_core_delays_them() {
        let pages = |pauses| {
            let mut rate_limiter = RepairRateLimiter::new(&RepairLimits::default());
            rate_limiter.pause(pauses, NOW);
            rate_limiter.page_bytes(NOW);
            [1, 11, 111].map(|millis| rate_limiter.page_bytes(NOW + Duration::from_millis(millis)))
        };
        let (device, core) = (PACE_AHEAD, PACE_AHEAD);
        assert_eq!(
            pages(RepairPauses { device, core: Duration::ZERO }),
            [FILL_PAGE_BYTES_LIMITED, 240_000, FILL_PAGE_BYTES_LATE]
        );
        assert_eq!(pages(RepairPauses { device, core }), [FILL_PAGE_BYTES_LIMITED; 3]);
    }

    #[test]
    fn the_cpu_budget_pauses_every_kind_of_repair() {
        let mut rate_limiter = RepairRateLimiter::new(&RepairLimits::default());
        assert_eq!(rest_after_steps(&mut rate_limiter, 1000), None);
        let core = 5 * PACE_AHEAD;
        rate_limiter.pause(RepairPauses { core, ..RepairPauses::default() }, NOW);
        assert_eq!(rest_after_steps(&mut rate_limiter, 1), Some(core));
        assert_eq!(
            [false, true].map(|is_serving| rate_limiter.spend_import(1, is_serving, NOW)),
            [Some(NOW + core); 2]
        );
        assert_eq!(rate_limiter.take_work().steps, 1003);
    }

    #[test]
    fn a_pause_for_the_device_is_bounded_and_makes_pages_small() {
        let mut rate_limiter = RepairRateLimiter::new(&RepairLimits::default());
        assert_eq!(rest_after_steps(&mut rate_limiter, 3), None);
        assert_eq!([(); 2].map(|()| rate_limiter.take_work().device_bytes), [3 << 20, 0]);
        rate_limiter.pause(RepairPauses { device: Duration::from_secs(9), core: Duration::ZERO }, NOW);
        assert_eq!(rest_after_steps(&mut rate_limiter, 0), Some(REPAIR_DEVICE_PAUSE_MAX));
        rate_limiter.page_bytes(NOW);
        let pages = [NOW, NOW + 2 * PULL_ANSWER_MIN].map(|now| rate_limiter.page_bytes(now));
        assert_eq!(pages, [FILL_PAGE_BYTES_LIMITED, OBJECTS_ANSWER_BYTES]);
    }
}
