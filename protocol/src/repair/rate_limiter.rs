//! The rate limiter for repair. Repair runs as fast as the operator allows, and slows down while the CPU core is busy.
//!
//! Work adds to a debt that is paid off as time passes. This crate cannot measure how long work takes, so it counts
//! bytes. Each object is charged a fixed overhead: the number of bytes that could be read in the time needed to process
//! it.
//!
//! The driver reports how busy the core is ([`RepairRateLimiter::adapt`]). On a busy core the rate is halved
//! immediately, and it rises again in small steps, as in TCP (additive increase, multiplicative decrease; Chiu and
//! Jain, 1989). Repair thus delays requests less, and operators need not know how much CPU time other processes use.

use core::num::NonZeroU64;
use core::time::Duration;

use crate::limits::{BUSY_PERCENT, OBJECTS_ANSWER_BYTES, PACE_AHEAD, PACE_LEAST_SHARE, PACE_STEPS};
use crate::now::Instant;

#[derive(Clone, Copy, Debug)]
pub(super) struct RepairRateLimiter {
    most: NonZeroU64,
    bytes_a_second: NonZeroU64,
    paid_until: Instant,
}

impl RepairRateLimiter {
    pub(super) fn new(most: NonZeroU64) -> RepairRateLimiter {
        RepairRateLimiter { most, bytes_a_second: most, paid_until: Instant(0) }
    }

    /// Adapts the repair rate to the CPU load. `busy_percent` is the share of time since the last call in which the
    /// shard had work to do, whether it was running or waiting for the CPU.
    pub(super) fn adapt(&mut self, busy_percent: u8) {
        let (most, now) = (self.most.get(), self.bytes_a_second.get());
        let next = if BUSY_PERCENT < busy_percent { now / 2 } else { now + most.div_ceil(PACE_STEPS) };
        let next = next.clamp(most.div_ceil(PACE_LEAST_SHARE), most);
        self.bytes_a_second = NonZeroU64::new(next).unwrap_or(self.most);
    }

    pub(super) fn most(&self) -> u64 {
        self.most.get()
    }

    /// Returns the page size for bulk imports, in bytes. A lower rate limit gives smaller pages, and so shorter pauses
    /// after each page. The pauses for many pages must fit within the timeout of a repair session.
    pub(super) fn page_bytes(&self) -> usize {
        (self.bytes_a_second.get() / 32).clamp(4096, OBJECTS_ANSWER_BYTES as u64) as usize
    }

    /// Charges the limiter for reading or merging `objects` objects: their total size `bytes`, plus an overhead of
    /// `bytes_each` per object.
    pub(super) fn spend(&mut self, objects: usize, bytes_each: u64, bytes: u64, now: Instant) {
        let bytes = bytes.saturating_add(objects as u64 * bytes_each);
        let nanos = bytes.saturating_mul(1_000_000_000) / self.bytes_a_second;
        self.paid_until = self.paid_until.max(now) + Duration::from_nanos(nanos);
    }

    /// The time until which repair must pause; `None` if it is within its rate.
    pub(super) fn rests_until(&self, now: Instant) -> Option<Instant> {
        (now + PACE_AHEAD < self.paid_until).then_some(self.paid_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_yields_to_a_busy_core_at_once_and_never_stands_still() {
        let most = 32_000_000;
        let mut rate_limiter = RepairRateLimiter::new(NonZeroU64::new(most).expect("it is more than 0"));
        let mut after = |busy_percent, times| {
            (0..times).for_each(|_| rate_limiter.adapt(busy_percent));
            rate_limiter.bytes_a_second.get()
        };
        assert_eq!(after(BUSY_PERCENT, 1), most);
        assert_eq!(after(BUSY_PERCENT + 1, 1), most / 2);
        assert_eq!(after(100, 50), most / PACE_LEAST_SHARE);
        assert_eq!(after(0, 1), most / PACE_LEAST_SHARE + most / PACE_STEPS);
        assert_eq!(after(0, PACE_STEPS), most);
        let mut least = RepairRateLimiter::new(NonZeroU64::MIN);
        least.adapt(100);
        assert_eq!(least.bytes_a_second, NonZeroU64::MIN);
    }
}
