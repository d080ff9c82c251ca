//! Refuses the gets that an overloaded shard could not answer in time.
//!
//! All queues are first in, first out. Under overload they grow until each get starts just before its deadline, so
//! that the shard works at full speed on replies that nobody awaits. Refusing these gets at once costs little, and
//! moves the queue on to gets that still have time.

use core::time::Duration;

use crate::limits::{SHEDDING_HALF_LIFE, SHEDDING_LATENCY_MAX};
use crate::now::Instant;

/// The recent time from the start of a get to its reply.
#[derive(Debug, Default)]
pub(crate) struct Shedding {
    /// A moving average, in which each get has a weight of 1/16.
    latency_nanos: u64,
    noted_at: Instant,
}

impl Shedding {
    /// Records the latency of a get that has completed.
    #[inline]
    pub(crate) fn note(&mut self, latency: Duration, now: Instant) {
        let (usual, nanos) = (self.usual_nanos(now), u64::from(latency.min(SHEDDING_LATENCY_MAX).subsec_nanos()));
        (self.latency_nanos, self.noted_at) = (usual - usual / 16 + nanos / 16, now);
    }

    /// True if a get with this deadline should be refused.
    #[inline]
    pub(crate) fn refuses(&self, deadline: Instant, now: Instant) -> bool {
        deadline.0 < now.0 + 2 * self.usual_nanos(now)
    }

    /// The average decays while no get completes. Otherwise a shard that refuses all gets would never correct it.
    #[inline]
    fn usual_nanos(&self, now: Instant) -> u64 {
        let halvings = now.0.saturating_sub(self.noted_at.0) / u64::from(SHEDDING_HALF_LIFE.subsec_nanos());
        self.latency_nanos >> halvings.min(63)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: Duration = Duration::from_millis(1);
    const NOW: Instant = Instant(1);

    fn after_gets_of(latency: Duration) -> Shedding {
        let mut shedding = Shedding::default();
        (0..200).for_each(|_| shedding.note(latency, NOW));
        shedding
    }

    #[test]
    fn a_get_with_less_than_twice_the_usual_time_is_refused() {
        let shedding = after_gets_of(MILLI * 20);
        assert!(shedding.refuses(NOW + MILLI * 39, NOW));
        assert!(!shedding.refuses(NOW + MILLI * 41, NOW));
    }

    #[test]
    fn a_stall_refuses_no_get_with_an_ordinary_timeout_and_is_soon_forgotten() {
        let shedding = after_gets_of(Duration::from_secs(5));
        assert!(!shedding.refuses(NOW + 2 * SHEDDING_LATENCY_MAX + MILLI, NOW));
        let later = NOW + MILLI * 100;
        assert!(!shedding.refuses(later + MILLI, later));
    }
}
