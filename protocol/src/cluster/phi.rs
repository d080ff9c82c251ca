//! The φ accrual failure detector, which expresses the suspicion of a silent peer as a number.
//!
//! φ compares the current silence with the usual intervals between the peer's heartbeats. φ = 8 means that only one in
//! a hundred million heartbeats would arrive this late.
//!
//! Follows Hayashibara, Défago, Yared and Katayama, "The φ accrual failure detector" (2004), and assumes normally
//! distributed intervals.
//!
//! This module is pure: time is an argument. [`Links`](super::Links) decides which peers are measured, and what happens
//! to a suspected peer.

use core::f64::consts::{LN_10, PI};
use core::time::Duration;

use crate::limits::{PHI_DEVIATION_MIN, PHI_INTERVALS_MAX, PHI_INTERVALS_MIN};

/// A phi accrual failure detector for one peer, based on the recent intervals between its heartbeats.
#[derive(Clone, Copy, Debug)]
pub(super) struct PhiAccrual {
    /// Ring buffer of the recent heartbeat intervals, in milliseconds.
    intervals: [u16; PHI_INTERVALS_MAX],
    recorded: usize,
    sum: u64,
    sum_of_squares: u64,
}

impl PhiAccrual {
    pub(super) fn new() -> PhiAccrual {
        PhiAccrual { intervals: [0; PHI_INTERVALS_MAX], recorded: 0, sum: 0, sum_of_squares: 0 }
    }

    /// Records the interval between the latest heartbeat and the previous one.
    pub(super) fn record(&mut self, interval: Duration) {
        let newest = u16::try_from(interval.as_millis()).unwrap_or(u16::MAX);
        let oldest = core::mem::replace(&mut self.intervals[self.recorded % PHI_INTERVALS_MAX], newest);
        self.recorded += 1;
        let [newest, oldest] = [newest, oldest].map(u64::from);
        self.sum = self.sum + newest - oldest;
        self.sum_of_squares = self.sum_of_squares + newest * newest - oldest * oldest;
    }

    /// Returns the suspicion level: -log10 of the probability that a healthy peer stays silent for `silence`. Returns 0
    /// if too few intervals are known, or if the silence is not longer than usual.
    pub(super) fn phi(&self, silence: Duration) -> f64 {
        if self.recorded < PHI_INTERVALS_MIN {
            return 0.0;
        }
        let known = self.recorded.min(PHI_INTERVALS_MAX) as f64;
        let mean = self.sum as f64 / known;
        let variance = self.sum_of_squares as f64 / known - mean * mean;
        let deviation = variance.max(0.0).sqrt().max(PHI_DEVIATION_MIN.as_millis() as f64);
        let lateness = (silence.as_secs_f64() * 1000.0 - mean) / deviation;
        if 0.0 < lateness { surprise(lateness) } else { 0.0 }
    }
}

/// Returns -log10 of the probability that a normally distributed value is at least `deviations` standard deviations
/// above its mean.
fn surprise(deviations: f64) -> f64 {
    // Approximate the ratio of the normal density to its tail probability by (x + √(x² + 8/π)) / 2. The error is 6 % at
    // x = 1 and shrinks as x grows. Computing the tail directly, as 1 minus a value near 1, would lose it to rounding
    // at 8 or more standard deviations.
    let density_over_tail = (deviations + (deviations * deviations + 8.0 / PI).sqrt()) / 2.0;
    (deviations * deviations / 2.0 + (2.0 * PI).sqrt().ln() + density_over_tail.ln()) / LN_10
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::PHI_SUSPECTED;

    /// The milliseconds of silence after which a peer with these intervals is suspected.
    fn patience(intervals: impl IntoIterator<Item = u64>) -> Option<u64> {
        let mut habits = PhiAccrual::new();
        intervals.into_iter().for_each(|millis| habits.record(Duration::from_millis(millis)));
        (0..20_000).find(|millis| PHI_SUSPECTED <= habits.phi(Duration::from_millis(*millis)))
    }

    #[test]
    fn regular_peers_are_suspected_sooner_than_irregular_ones() {
        assert_eq!(patience([500; 100]), Some(1343), "H23");
        assert_eq!(patience((0..100).map(|beat| 400 + beat % 2 * 200)), Some(1343), "a usual jitter changes nothing");
        let often_late = patience((0..100).map(|beat| if beat % 10 == 0 { 1500 } else { 500 })).expect("in the end");
        assert!((2000..3000).contains(&often_late), "{often_late}");
    }

    #[test]
    fn a_stranger_is_not_judged() {
        assert_eq!(patience([500; PHI_INTERVALS_MIN - 1]), None);
        assert_eq!(patience([500; PHI_INTERVALS_MIN]), Some(1343));
    }

    #[test]
    fn bad_days_are_forgotten_after_a_hundred_good_ones() {
        let days = |good| core::iter::repeat_n(3000, 30).chain(core::iter::repeat_n(500, good));
        assert!(patience(days(99)) > Some(1343));
        assert_eq!(patience(days(100)), Some(1343));
    }

    #[test]
    fn surprise_is_that_of_the_normal_distribution() {
        // -log10 of the upper tail, from tables.
        for (deviations, expected) in [(0.0, 0.301), (1.0, 0.7995), (3.0, 2.8697), (5.0, 6.5426), (10.0, 23.118)] {
            let found = surprise(deviations);
            assert!((found - expected).abs() < 0.03, "{deviations}: {found} instead of {expected}");
        }
    }
}
