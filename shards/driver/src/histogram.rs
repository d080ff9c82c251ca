//! A histogram of durations whose bucket bounds are round numbers.
//!
//! With six buckets per decade, any percentile from 20 us to 1 s is accurate to about 20 %. Common latency targets (1,
//! 5, 10 ms) are exact bucket bounds, so the requests that miss them are counted, not estimated.

use core::time::Duration;

/// Inclusive upper bounds of the buckets in microseconds. One more bucket holds longer durations.
const ENDS_MICROS: [u64; 29] = [
    20, 30, 50, 70, //
    100, 150, 200, 300, 500, 700, //
    1_000, 1_500, 2_000, 3_000, 5_000, 7_000, //
    10_000, 15_000, 20_000, 30_000, 50_000, 70_000, //
    100_000, 150_000, 200_000, 300_000, 500_000, 700_000, //
    1_000_000,
];
const BUCKETS: usize = ENDS_MICROS.len() + 1;

/// Lookup table that speeds up finding a duration's bucket. Entry `i` is the first bucket that can hold 2^i
/// nanoseconds. Finding the exact bucket from there takes one or two comparisons.
const FIRST_BUCKET: [u8; 64] = {
    let mut first = [0; 64];
    let mut power = 1;
    while power < 64 {
        let mut bucket = first[power - 1];
        while (bucket as usize) < ENDS_MICROS.len() && ENDS_MICROS[bucket as usize] * 1000 < 1 << power {
            bucket += 1;
        }
        first[power] = bucket;
        power += 1;
    }
    first
};

/// Counts per bucket, and the sum of all durations.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Histogram {
    counts: [u64; BUCKETS],
    sum_nanos: u64,
}

impl Histogram {
    #[inline]
    pub fn record(&mut self, time: Duration) {
        self.record_many(time, 1);
    }

    /// Records the same duration `count` times.
    #[inline]
    pub fn record_many(&mut self, time: Duration, count: u32) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.counts[bucket_of(nanos)] += u64::from(count);
        self.sum_nanos = self.sum_nanos.saturating_add(nanos.saturating_mul(count.into()));
    }

    /// Adds the counts of another histogram.
    pub fn add(&mut self, other: &Histogram) {
        self.counts.iter_mut().zip(other.counts).for_each(|(count, more)| *count += more);
        self.sum_nanos = self.sum_nanos.saturating_add(other.sum_nanos);
    }

    /// The durations that were recorded after `before`, an earlier state of this histogram.
    #[must_use]
    pub fn since(&self, before: &Histogram) -> Histogram {
        let counts = core::array::from_fn(|bucket| self.counts[bucket] - before.counts[bucket]);
        Histogram { counts, sum_nanos: self.sum_nanos - before.sum_nanos }
    }

    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    pub fn sum(&self) -> Duration {
        Duration::from_nanos(self.sum_nanos)
    }

    /// Each bucket's upper bound (`None` for the last) with the count of all durations up to it.
    pub fn cumulative(&self) -> impl Iterator<Item = (Option<Duration>, u64)> {
        let ends = ENDS_MICROS.iter().map(|&end| Some(Duration::from_micros(end))).chain([None]);
        let up_to = self.counts.iter().scan(0, |so_far, count| {
            *so_far += count;
            Some(*so_far)
        });
        ends.zip(up_to)
    }
}

#[inline]
fn bucket_of(nanos: u64) -> usize {
    let first = usize::from(FIRST_BUCKET[(nanos | 1).ilog2() as usize]);
    first + ENDS_MICROS[first..].iter().take_while(|&&end| end * 1000 < nanos).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end_of(bucket: usize) -> u64 {
        ENDS_MICROS.get(bucket).map_or(u64::MAX, |micros| micros * 1000)
    }

    #[test]
    fn a_time_lies_in_the_first_bucket_that_does_not_end_before_it() {
        let powers = (0..64).flat_map(|bits| [(1_u64 << bits) - 1, 1 << bits, (1 << bits) + 1]);
        let ends = ENDS_MICROS.iter().flat_map(|end| [end * 1000 - 1, end * 1000, end * 1000 + 1]);
        for nanos in powers.chain(ends).chain([u64::MAX]) {
            let bucket = bucket_of(nanos);
            assert!(nanos <= end_of(bucket), "{nanos} ns in bucket {bucket}");
            assert!(bucket == 0 || end_of(bucket - 1) < nanos, "{nanos} ns in bucket {bucket}");
        }
    }

    #[test]
    fn the_last_cumulative_count_is_the_count() {
        let mut histogram = Histogram::default();
        [1, 5_000, 2_000_000, u64::MAX].into_iter().for_each(|nanos| histogram.record(Duration::from_nanos(nanos)));
        let mut both = histogram;
        both.add(&histogram);
        assert_eq!(histogram.cumulative().last(), Some((None, 4)));
        assert_eq!((histogram.count(), both.count()), (4, 8));
    }

    /// Common latency goals must be bucket bounds, so that the requests that miss them can be counted.
    #[test]
    fn what_took_longer_than_a_usual_goal_can_be_counted() {
        let mut histogram = Histogram::default();
        [999, 1_000, 5_000, 5_001, 10_000, 10_001].into_iter().map(Duration::from_micros).for_each(|time| {
            histogram.record(time);
        });
        let within = |millis| {
            let goal = Some(Duration::from_millis(millis));
            histogram.cumulative().find(|(end, _)| *end == goal).map(|(_, count)| count)
        };
        assert_eq!([1, 5, 10].map(within), [Some(2), Some(3), Some(5)]);
    }
}
