//! An HDR histogram of times, with three significant digits from 100 ns to 10 minutes.
//!
//! In JSON it is a text of `NANOSECONDS:COUNT` pairs, with the highest time of each bucket that is used. Reading it
//! restores every bucket, so sums of histograms are exact.

use core::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

/// Shorter times are rounded up to this.
const NANOS_MIN: u64 = 100;
/// Longer times are clamped to this. It exceeds any timeout and any outage worth waiting for.
const NANOS_MAX: u64 = 600_000_000_000;

/// The 200 KB of buckets are allocated with the first sample.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Latencies(Option<Histogram<u64>>);

impl Latencies {
    pub(crate) fn record(&mut self, time: Duration) {
        self.record_many(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX), 1);
    }

    fn record_many(&mut self, nanos: u64, count: u64) {
        self.0.get_or_insert_with(empty).saturating_record_n(nanos.clamp(NANOS_MIN, NANOS_MAX), count);
    }

    pub(crate) fn add(&mut self, other: &Latencies) {
        let Some(other) = &other.0 else { return };
        self.0.get_or_insert_with(empty).add(other).expect("all histograms have the same bounds");
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.as_ref().map_or(0, Histogram::len)
    }

    /// The number of samples in the buckets that end by `limit`.
    pub(crate) fn count_within(&self, limit: Duration) -> u64 {
        self.buckets().take_while(|(time, _)| *time <= limit).map(|(_, count)| count).sum()
    }

    /// The time at `percent`, from 0 to 100.
    pub(crate) fn percentile(&self, percent: f64) -> Option<Duration> {
        self.0.as_ref().map(|histogram| Duration::from_nanos(histogram.value_at_quantile(percent / 100.0)))
    }

    /// The `rank`-th shortest time, counted from 1; `None` if there are fewer samples.
    pub(crate) fn at_rank(&self, rank: u64) -> Option<Duration> {
        let mut seen = 0;
        self.buckets().find_map(|(time, count)| {
            seen += count;
            (rank <= seen).then_some(time)
        })
    }

    pub(crate) fn mean(&self) -> Option<Duration> {
        self.0.as_ref().map(|histogram| Duration::from_nanos(histogram.mean() as u64))
    }

    /// The sum of the samples that exceed `limit`.
    pub(crate) fn seconds_beyond(&self, limit: Duration) -> f64 {
        let longer = self.buckets().filter(|(time, _)| limit < *time);
        longer.fold(0.0, |sum, (time, count)| sum + time.as_secs_f64() * count as f64)
    }

    /// The highest time and the count of each bucket that is used, in ascending order.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        let used = self.0.iter().flat_map(Histogram::iter_recorded);
        used.map(|bucket| (Duration::from_nanos(bucket.value_iterated_to()), bucket.count_at_value()))
    }
}

#[cold]
fn empty() -> Histogram<u64> {
    Histogram::new_with_bounds(NANOS_MIN, NANOS_MAX, 3).expect("the bounds are constants that fit")
}

impl From<Latencies> for String {
    fn from(latencies: Latencies) -> String {
        Vec::from_iter(latencies.buckets().map(|(time, count)| format!("{}:{count}", time.as_nanos()))).join(" ")
    }
}

impl TryFrom<String> for Latencies {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Latencies, &'static str> {
        let mut latencies = Latencies::default();
        for pair in text.split_ascii_whitespace() {
            match pair.split_once(':').map(|(nanos, count)| (nanos.parse(), count.parse())) {
                Some((Ok(nanos), Ok(count @ 1..))) if latencies.count().checked_add(count).is_some() => {
                    latencies.record_many(nanos, count)
                }
                _ => return Err("a histogram is damaged: expected NANOSECONDS:COUNT"),
            }
        }
        Ok(latencies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::RngExt;

    #[test]
    fn parts_merged_through_text_equal_the_histogram_of_all_samples() {
        let mut random = crate::random::stream(9, 9);
        let (mut all, mut merged, mut samples) = (Latencies::default(), Latencies::default(), Vec::new());
        for bits in [10.0, 20.0, 30.0, 41.0] {
            let mut part = Latencies::default();
            for _ in 0..2500 {
                let sample = Duration::from_nanos((random.random::<f64>() * bits).exp2() as u64);
                part.record(sample);
                all.record(sample);
                samples.push(sample);
            }
            merged.add(&String::from(part).try_into().expect("valid"));
        }
        assert!(merged.buckets().eq(all.buckets()));
        samples.sort_unstable();
        let p99 = merged.percentile(99.0).expect("there are samples");
        assert!(samples[9899].min(Duration::from_nanos(NANOS_MAX)) <= p99 && p99 <= samples[9899].mul_f64(1.001));
    }
}
