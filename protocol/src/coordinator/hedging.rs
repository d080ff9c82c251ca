//! Hedged reads: decides when a slow get asks further replicas, and how many gets may do so.
//!
//! A hedge helps if one answer takes longer than nearly all others. If the whole cluster is slow, hedges only add load.
//! So hedges have a budget: every twenty gets earn one hedge, and at most ten can be saved up.
//!
//! A hedge is refunded if it proves useful: the get completes before one of the replicas asked first has answered. The
//! refunds let all gets bypass a single slow replica.

use core::time::Duration;

use crate::limits::{READ_HEDGE_AFTER, READ_HEDGE_AFTER_MIN, READ_HEDGES_SAVED_MAX, READ_TIMES_KEPT, READS_PER_HEDGE};
use crate::now::Instant;

/// The size of the latency histogram: one bucket per power of two of microseconds, up to [`READ_HEDGE_AFTER`].
const BUCKETS: usize = 16;

/// The hedging budget and a histogram of read latencies.
#[derive(Debug)]
pub(crate) struct Hedging {
    /// The remaining hedging budget. Each read adds 1, and each hedge costs [`READS_PER_HEDGE`].
    credit: u32,
    /// The latency histogram of recent reads.
    times: [u32; BUCKETS],
    reads: u32,
    after: Duration,
    /// When the histogram's counts were last halved. They are halved once per [`READ_TIMES_KEPT`].
    halved_at: Instant,
}

impl Default for Hedging {
    fn default() -> Hedging {
        let credit = READS_PER_HEDGE * READ_HEDGES_SAVED_MAX;
        Hedging { credit, times: [0; BUCKETS], reads: 0, after: READ_HEDGE_AFTER, halved_at: Instant(0) }
    }
}

impl Hedging {
    /// Records the latency of a read that has ended.
    #[inline]
    pub(crate) fn note(&mut self, time: Duration, now: Instant) {
        self.credit = (self.credit + 1).min(READS_PER_HEDGE * READ_HEDGES_SAVED_MAX);
        let micros = (time.as_micros() as u64).max(1);
        self.times[(micros.ilog2() as usize).min(BUCKETS - 1)] += 1;
        self.reads += 1;
        if self.reads.is_multiple_of(1024) {
            self.judge(now);
        }
    }

    /// The time after which a get asks further replicas: the 99th percentile of the latencies, within fixed bounds.
    #[inline]
    pub(crate) fn after(&self) -> Duration {
        self.after
    }

    /// Takes the cost of one hedge from the budget. Returns false if the budget is too low.
    pub(crate) fn spend(&mut self) -> bool {
        let left = self.credit.checked_sub(READS_PER_HEDGE);
        self.credit = left.unwrap_or(self.credit);
        left.is_some()
    }

    /// Returns the cost of one hedged read to the budget. Called if the hedge was useful: the get completed while a
    /// replica asked earlier had still not answered.
    pub(crate) fn refund(&mut self) {
        self.credit = (self.credit + READS_PER_HEDGE).min(READS_PER_HEDGE * READ_HEDGES_SAVED_MAX);
    }

    fn judge(&mut self, now: Instant) {
        let mut slower = self.reads / 100;
        let mut bucket = BUCKETS - 1;
        while 0 < bucket && self.times[bucket] <= slower {
            slower -= self.times[bucket];
            bucket -= 1;
        }
        self.after = Duration::from_micros(2 << bucket).clamp(READ_HEDGE_AFTER_MIN, READ_HEDGE_AFTER);
        if READ_TIMES_KEPT <= now - self.halved_at || u32::MAX / 2 < self.reads {
            self.times.iter_mut().for_each(|count| *count /= 2);
            self.reads = self.times.iter().sum();
            self.halved_at = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(1);

    #[test]
    fn a_second_call_is_made_when_nearly_all_are_quicker() {
        let mut hedging = Hedging::default();
        assert_eq!(hedging.after(), READ_HEDGE_AFTER);
        for read in 0..2048 {
            hedging.note(Duration::from_micros(if read % 200 == 0 { 15_000 } else { 1500 }), NOW);
        }
        assert_eq!(hedging.after(), Duration::from_micros(2048));
        (0..2048).for_each(|_| hedging.note(Duration::from_millis(90), NOW));
        assert_eq!(hedging.after(), READ_HEDGE_AFTER, "never later than that");
    }

    #[test]
    fn a_long_time_of_quick_reads_is_forgotten_within_seconds_when_reads_become_slow() {
        let (mut hedging, mut now) = (Hedging::default(), NOW);
        // Reads of cached keys are answered in the event that brings them, so they take no time.
        for (seconds, latency) in [(3600, Duration::ZERO), (10, Duration::from_millis(10))] {
            for _ in 0..seconds * 1000 {
                now = now + Duration::from_millis(1);
                hedging.note(latency, now);
            }
        }
        assert_eq!(hedging.after(), Duration::from_micros(16_384));
    }

    #[test]
    fn when_everything_is_slow_few_ask_twice() {
        let mut hedging = Hedging::default();
        let asked = (0..1000).filter(|_| hedging.spend()).count();
        assert_eq!(asked as u32, READ_HEDGES_SAVED_MAX);
        (0..READS_PER_HEDGE).for_each(|_| hedging.note(Duration::from_millis(1), NOW));
        assert!(hedging.spend() && !hedging.spend());
    }
}
