//! The types for time, which the protocol receives as an argument instead of reading a clock.

use core::ops::{Add, Sub};
use core::time::Duration;

use crate::causality::Hlc;
use crate::encoding::{newtypes, optional};

const MILLI_NANOS: u64 = 1_000_000;

/// A point in time on the shard's monotonic clock, in nanoseconds since a fixed origin.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Instant(pub u64);

/// The time of an event on two clocks. The monotonic `instant` is used for timeouts and deadlines. The `wall` clock is
/// used for the timestamps of versions and for expiry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Now {
    pub instant: Instant,
    /// The wall clock: Unix time in units of 2^-16 ms (about 15 ns). It may jump forwards or backwards.
    pub wall: Hlc,
}

newtypes!(Instant);
optional!(Instant);

impl Instant {
    /// The instant that is `millis` milliseconds after the origin of the monotonic clock.
    #[inline]
    pub fn from_millis(millis: u64) -> Instant {
        Instant(millis.saturating_mul(MILLI_NANOS))
    }

    /// The whole milliseconds since the origin of the monotonic clock.
    #[inline]
    pub fn millis(self) -> u64 {
        self.0 / MILLI_NANOS
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;
    #[inline]
    fn add(self, later: Duration) -> Instant {
        Instant(self.0.saturating_add(u64::try_from(later.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub for Instant {
    type Output = Duration;
    /// The duration from `earlier` to `self`; zero if `earlier` is later.
    #[inline]
    fn sub(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}
