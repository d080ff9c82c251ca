//! Forecasts when a standby will have caught up, from the cursors that a keeper knows.
//!
//! The *backlog* is the part of the ring that the first copy has not reached, and afterwards the mean lag of all tokens.
//! The lag in the status is that of the worst token, which grows until a long pass ends. The mean falls evenly.

use core::time::Duration;
use std::collections::VecDeque;

use crate::causality::Hlc;
use crate::encoding::{fields, numbered};
use crate::now::{Instant, Now};
use crate::ring::TokenRange;
use crate::standby::RingCoverage;
use crate::standby::limits::{FORECAST_FROM_LAG, FORECAST_TIMES, REPORT_INTERVAL};

numbered! {
    /// The limit that delays a copy most.
    CopyBound: u8 {
        /// The operator's limit.
        RateLimit = 1,
        /// The replicas of the standby store more slowly than the pages arrive.
        Standby = 2,
        /// Pages take much longer than a round trip.
        PrimaryOrLink = 3,
        RoundTrip = 4,
    }
}

/// The outlook of a standby that is behind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CatchUp {
    /// The seconds until the first copy ends, or the lag is made up. `u32::MAX` if the backlog does not shrink.
    seconds_left: u32,
    pub bound: CopyBound,
}

fields!(CatchUp: seconds_left, bound);

impl CatchUp {
    /// `None` if the backlog does not shrink.
    pub fn time_left(self) -> Option<Duration> {
        (self.seconds_left != u32::MAX).then(|| Duration::from_secs(self.seconds_left.into()))
    }
}

#[derive(Debug, Default)]
pub(super) struct Forecast {
    is_first_copy: bool,
    /// The backlog at recent times, oldest first.
    samples: VecDeque<(Instant, f64)>,
}

impl Forecast {
    /// Takes the current cursors. Without them the copy is interrupted, and its earlier rate says nothing.
    pub(super) fn observe(&mut self, coverage: Option<&RingCoverage>, now: Now) {
        let is_behind = |coverage: &&RingCoverage| coverage.as_of().plus(FORECAST_FROM_LAG) < now.wall;
        let Some(coverage) = coverage.filter(is_behind) else { return self.samples.clear() };
        let is_first_copy = coverage.as_of() == Hlc(0);
        if core::mem::replace(&mut self.is_first_copy, is_first_copy) != is_first_copy {
            self.samples.clear();
        }
        if self.samples.back().is_some_and(|(at, _)| now.instant < *at + REPORT_INTERVAL) {
            return;
        }
        let backlog = coverage.pieces(TokenRange::ALL).map(|(range, cursor)| {
            let lag_seconds = now.wall.millis().saturating_sub(cursor.as_of.millis()) as f64 / 1000.0;
            let backlog = if is_first_copy { f64::from(!cursor.is_copied()) } else { lag_seconds };
            backlog * (range.last.0 - range.first.0) as f64 / u128::MAX as f64
        });
        self.samples.push_back((now.instant, backlog.sum()));
        self.samples.retain(|(at, _)| now.instant - *at <= FORECAST_TIMES[1]);
    }

    /// `None` unless the standby has been behind for some seconds.
    pub(super) fn catch_up(&self, bound: CopyBound) -> Option<CatchUp> {
        let ((began, before), (ended, backlog)) = (*self.samples.front()?, *self.samples.back()?);
        let rate = (before - backlog) / (ended - began).as_secs_f64();
        let seconds_left = if 0.0 < rate { (backlog / rate).ceil() as u32 } else { u32::MAX };
        (FORECAST_TIMES[0] <= ended - began).then_some(CatchUp { seconds_left, bound })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::standby::StandbyCursor;

    /// The seconds left at second 1,010. From second 1,000 on, a pass brings `percent` of the ring each second from the
    /// second `as_of` to its own start.
    fn seconds_left(as_of: u64, percent: u128) -> Option<u64> {
        let cursor =
            |seconds: u64| StandbyCursor { as_of: Hlc::from_millis(seconds * 1000), ..StandbyCursor::default() };
        let (mut forecast, mut coverage) = (Forecast::default(), RingCoverage::new(cursor(as_of)));
        for second in 0..=10 {
            coverage.improve(TokenRange::new(0, u128::MAX / 100 * percent * u128::from(second)), &cursor(1000));
            let millis = (1000 + second) * 1000;
            let now = Now { instant: Instant::from_millis(millis), wall: Hlc::from_millis(millis) };
            forecast.observe(Some(&coverage), now);
            assert_eq!(forecast.catch_up(CopyBound::Standby).is_some(), 3 <= second);
        }
        forecast.catch_up(CopyBound::Standby)?.time_left().map(|time| time.as_secs())
    }

    #[test]
    fn the_first_copy_ends_at_its_recent_rate() {
        assert!(matches!(seconds_left(0, 2), Some(40 | 41)));
        assert_eq!(seconds_left(0, 0), None);
    }

    #[test]
    fn a_backlog_counts_the_writes_that_arrive_meanwhile() {
        // A pass of 50 s makes up 100 s, and the next ones take 25 s, 12.5 s and so on.
        assert!(matches!(seconds_left(900, 2), Some(90 | 91)));
        assert_eq!(seconds_left(960, 2), None, "a pass of 50 s that makes up 40 s falls further behind");
    }
}
