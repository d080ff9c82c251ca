//! The rate limiter for repair. On an idle node, repair runs at the speed of the machine.
//!
//! Each step of repair is charged here, and pauses until the latest of three times:
//!
//! - **The device.** Repair shares the device's spare rate with backups and scrubs. The driver collects the bytes, and
//!   returns the pause that they cause.
//! - **The core.** While requests keep the core busy, each step adds [`REPAIR_BUSY_STEP_TIME`].
//! - **The operator's ceilings**, one for fills and one for all other repair.
//!
//! The receiver of a fill delays few requests while it serves few keys, so only the ceiling limits it then. Afterwards
//! device and core slow it down to no less than [`FILL_BYTES_A_SECOND_MIN`].

use core::num::NonZeroU64;
use core::time::Duration;

use super::RepairLimits;
use crate::limits::{
    BUSY_PERCENT, FILL_BYTES_A_SECOND_MIN, FILL_PAGE_BYTES_LATE, FILL_PAGE_BYTES_LIMITED, FILL_PAGE_BYTES_SERVING,
    MERGED_OBJECTS_IDLE, MERGED_OBJECTS_MAX, OBJECTS_ANSWER_BYTES, PACE_AHEAD, PULL_ANSWER_MIN, REMOVAL_TIME,
    REPAIR_BUSY_STEP_TIME, REPAIR_DEVICE_PAUSE_MAX,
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
    /// The bytes for which the device has not been charged yet.
    device_bytes: u64,
    /// The end of the last pause that the device has demanded.
    device_until: Option<Instant>,
    is_core_busy: bool,
    has_requests: bool,
    core_until: Instant,
    /// When the received pages would have taken their time at the lowest rate.
    floor_until: Instant,
    /// When the last page of a fill began to be read.
    paged_at: Instant,
}

impl RepairRateLimiter {
    pub(super) fn new(limits: &RepairLimits) -> RepairRateLimiter {
        let rates = [limits.repair_bytes_a_second, limits.fill_bytes_a_second];
        let ceilings = rates.map(|bytes_a_second| Ceiling { bytes_a_second, paid_until: Instant(0) });
        RepairRateLimiter {
            ceilings,
            device_bytes: 0,
            device_until: None,
            is_core_busy: false,
            has_requests: false,
            core_until: Instant(0),
            floor_until: Instant(0),
            paged_at: Instant(0),
        }
    }

    /// Replaces the ceilings, and ends the pauses that the former ones demanded.
    pub(super) fn set_rates(&mut self, rates: [NonZeroU64; 2]) {
        self.ceilings = rates.map(|bytes_a_second| Ceiling { bytes_a_second, paid_until: Instant(0) });
    }

    /// Sets the share of the recent time in which the shard was running or waiting for the CPU; 0 without requests.
    pub(crate) fn set_load(&mut self, busy_percent: u8) {
        self.is_core_busy = BUSY_PERCENT < busy_percent;
        self.has_requests = busy_percent != 0;
    }

    /// Charges one step of repair that has read or received `bytes` bytes.
    pub(super) fn spend(&mut self, traffic: RepairTraffic, bytes: u64, now: Instant) {
        self.ceilings[traffic as usize].spend(bytes, now);
        self.device_bytes = self.device_bytes.saturating_add(bytes);
        if self.is_core_busy {
            self.core_until = self.core_until.max(now) + REPAIR_BUSY_STEP_TIME;
        }
    }

    /// Charges a received page of a fill, and returns the time until which that fill must pause. `is_serving` is false
    /// while the shard serves few of its keys.
    pub(super) fn spend_import(&mut self, bytes: u64, is_serving: bool, now: Instant) -> Option<Instant> {
        let mut paced = now;
        if is_serving {
            self.spend(RepairTraffic::Records, bytes, now);
            let mut floor = Ceiling { bytes_a_second: FILL_BYTES_A_SECOND_MIN, paid_until: self.floor_until };
            floor.spend(bytes, now);
            self.floor_until = floor.paid_until.min(now + PULL_ANSWER_MIN);
            paced = self.core_until.max(self.device_until.unwrap_or_default()).min(self.floor_until);
        } else {
            self.ceilings[RepairTraffic::Records as usize].spend(bytes, now);
        }
        Some(self.ceilings[RepairTraffic::Records as usize].paid_until.max(paced))
            .filter(|until| now + PACE_AHEAD < *until)
    }

    /// The number of fetched objects to merge in one step. Requests wait for a step.
    pub(super) fn merged_at_once(&self, now: Instant) -> usize {
        if self.is_limited(now) { MERGED_OBJECTS_MAX.into() } else { MERGED_OBJECTS_IDLE }
    }

    pub(super) fn is_limited(&self, now: Instant) -> bool {
        self.is_core_busy || self.device_until.is_some_and(|until| now < until + PULL_ANSWER_MIN)
    }

    /// Charges the removal of `keys` keys. A scan does not wait for its removals to become durable, so it could
    /// otherwise fill the memtable faster than checkpoints empty it.
    pub(super) fn spend_removals(&mut self, keys: usize, now: Instant) {
        self.core_until = self.core_until.max(now) + REMOVAL_TIME * u32::try_from(keys).unwrap_or(u32::MAX);
    }

    /// Returns the bytes that were charged since the last call.
    pub(crate) fn take_device_bytes(&mut self) -> u64 {
        core::mem::take(&mut self.device_bytes)
    }

    /// Applies the pause that the device demands for the bytes of [`RepairRateLimiter::take_device_bytes`].
    pub(crate) fn pause_for_device(&mut self, pause: Duration, now: Instant) {
        if !pause.is_zero() {
            self.device_until = Some(now + pause.min(REPAIR_DEVICE_PAUSE_MAX));
        }
    }

    /// The time until which repair must pause; `None` if it is within its rates.
    pub(super) fn rests_until(&self, traffic: RepairTraffic, now: Instant) -> Option<Instant> {
        let until = self.ceilings[traffic as usize].paid_until.max(self.core_until);
        Some(until.max(self.device_until.unwrap_or_default())).filter(|until| now + PACE_AHEAD < *until)
    }

    /// The ceiling for fills, in bytes per second.
    pub(crate) fn fill_rate(&self) -> u64 {
        self.ceilings[RepairTraffic::Records as usize].bytes_a_second.get()
    }

    /// Returns the page size for fills, in bytes. A lower rate gives smaller pages, and so shorter pauses before
    /// each page.
    ///
    /// A fill has one page in flight. So pages grow when they are requested too seldom for two fills at the lowest rate.
    pub(super) fn page_bytes(&mut self, now: Instant) -> usize {
        let since = now - core::mem::replace(&mut self.paged_at, now);
        let due = (since.as_secs_f64() * (2 * FILL_BYTES_A_SECOND_MIN.get()) as f64) as usize;
        let limited = due.clamp(FILL_PAGE_BYTES_LIMITED, FILL_PAGE_BYTES_LATE);
        let most = match (self.is_limited(now), self.has_requests) {
            (true, _) => limited,
            (false, true) => limited.max(FILL_PAGE_BYTES_SERVING),
            (false, false) => OBJECTS_ANSWER_BYTES,
        };
        (self.fill_rate() / 32).clamp(4096, most as u64) as usize
    }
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
        rate_limiter.set_load(20);
        assert_eq!(rate_limiter.page_bytes(NOW), FILL_PAGE_BYTES_SERVING);
    }

    #[test]
    fn pages_grow_on_a_busy_core_if_each_takes_long() {
        let mut rate_limiter = RepairRateLimiter::new(&RepairLimits::default());
        rate_limiter.set_load(100);
        rate_limiter.page_bytes(NOW);
        let pages = [1, 11, 111].map(|millis| rate_limiter.page_bytes(NOW + Duration::from_millis(millis)));
        assert_eq!(pages, [FILL_PAGE_BYTES_LIMITED, 240_000, FILL_PAGE_BYTES_LATE]);
    }

    #[test]
    fn repair_has_no_limit_by_default_until_the_core_is_busy() {
        let mut rate_limiter = RepairRateLimiter::new(&RepairLimits::default());
        rate_limiter.set_load(BUSY_PERCENT);
        assert_eq!(rest_after_steps(&mut rate_limiter, 1000), None);
        rate_limiter.set_load(BUSY_PERCENT + 1);
        assert_eq!(rest_after_steps(&mut rate_limiter, 10), Some(10 * REPAIR_BUSY_STEP_TIME));
    }

    #[test]
    fn a_pause_for_the_device_is_bounded_and_makes_pages_small() {
        let mut rate_limiter = RepairRateLimiter::new(&RepairLimits::default());
        assert_eq!(rest_after_steps(&mut rate_limiter, 3), None);
        assert_eq!([rate_limiter.take_device_bytes(), rate_limiter.take_device_bytes()], [3 << 20, 0]);
        rate_limiter.pause_for_device(Duration::from_secs(9), NOW);
        assert_eq!(rest_after_steps(&mut rate_limiter, 0), Some(REPAIR_DEVICE_PAUSE_MAX));
        rate_limiter.page_bytes(NOW);
        let pages = [NOW, NOW + 2 * PULL_ANSWER_MIN].map(|now| rate_limiter.page_bytes(now));
        assert_eq!(pages, [FILL_PAGE_BYTES_LIMITED, OBJECTS_ANSWER_BYTES]);
    }
}
