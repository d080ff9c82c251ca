//! Refuses the gets that an overloaded shard could not answer in time.
//!
//! All queues are first in, first out. Under overload they grow until each get starts just before its deadline, so
//! that the shard works at full speed on replies that nobody awaits. Refusing these gets at once costs little, and
//! moves the queue on to gets that still have time.

use core::time::Duration;

use crate::limits::{SHEDDING_IN_FLIGHT_MIN, SHEDDING_LATENCY_MAX};
use crate::planted::{Planted, is_planted};

/// The recent time from the start of a get to its reply.
#[derive(Debug, Default)]
pub(crate) struct Shedding {
    /// A moving average, in which each get has a weight of 1/16.
    latency_nanos: u64,
}

impl Shedding {
    /// Records the latency of a get that has completed.
    #[inline]
    pub(crate) fn note(&mut self, latency: Duration) {
        let nanos = u64::from(latency.min(SHEDDING_LATENCY_MAX).subsec_nanos());
        self.latency_nanos = self.latency_nanos - self.latency_nanos / 16 + nanos / 16;
    }

    /// True if a get with `time_left` should be refused, while `in_flight` requests are in progress. A shard with few
    /// requests refuses none, so the gets that it admits correct an outdated average.
    #[inline]
    pub(crate) fn refuses(&self, time_left: Duration, in_flight: u64) -> bool {
        SHEDDING_IN_FLIGHT_MIN <= in_flight
            && time_left < Duration::from_nanos(2 * self.latency_nanos)
            && !is_planted(Planted::NoShedding)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    fn after_gets_of(latency: Duration) -> Shedding {
        let mut shedding = Shedding::default();
        (0..200).for_each(|_| shedding.note(latency));
        shedding
    }

    #[test]
    fn a_busy_shard_refuses_a_get_with_less_than_twice_the_usual_time() {
        let shedding = after_gets_of(MILLI * 20);
        assert!(shedding.refuses(MILLI * 39, SHEDDING_IN_FLIGHT_MIN));
        assert!(!shedding.refuses(MILLI * 41, SHEDDING_IN_FLIGHT_MIN));
    }

    #[test]
    fn a_past_stall_refuses_nothing_on_a_quiet_shard_and_no_get_with_an_ordinary_timeout() {
        let shedding = after_gets_of(Duration::from_secs(5));
        assert!(!shedding.refuses(MILLI, SHEDDING_IN_FLIGHT_MIN - 1));
        assert!(!shedding.refuses(2 * SHEDDING_LATENCY_MAX + MILLI, 10_000));
    }
}
