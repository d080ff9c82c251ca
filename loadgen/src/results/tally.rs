//! Counts latencies, failures and other outcomes.
//!
//! Each thread has its own tally, and the result is their sum. Latencies have three significant digits, from 100 ns to
//! 10 minutes.

use core::time::Duration;
use std::collections::BTreeMap;

use hdrhistogram::Histogram;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    Get,
    Put,
    /// Read-modify-write: a get, then a put with its context. The latency covers both.
    Modify,
}

/// Latency histograms and counters for a period of time.
#[derive(Debug)]
pub(crate) struct Tally {
    /// The latency histograms, in nanoseconds, indexed by [`Kind`].
    latencies: [Histogram<u64>; Kind::ALL.len()],
    /// A histogram of how late requests were sent (send lag). It counts only delays that the load generator itself
    /// caused.
    lags: Histogram<u64>,
    failures: BTreeMap<(Kind, &'static str), u64>,
    /// The number of gets that found no value. They count as completed, not as failed.
    pub(crate) not_found: u64,
    /// The number of retries: attempts after an operation's first.
    pub(crate) retries: u64,
    /// The retries that the load generator itself made, by the error of the attempt before.
    repeated: BTreeMap<(Kind, &'static str), u64>,
    /// Attempts that went to another node, because the connections to the first choice were full or closed.
    pub(crate) rerouted: u64,
    /// Replies that arrived for abandoned requests.
    pub(crate) late_answers: u64,
    /// Connections that ended while they were in use.
    pub(crate) connections_lost: u64,
    /// The number of requests that were scheduled for the measurement period but were still unsent at its end.
    pub(crate) behind: u64,
    /// The number of requests that were due but still unsent when the run finished.
    pub(crate) unsent: u64,
    /// The index of each key that failed verification, with the reason.
    pub(crate) wrong_keys: Vec<(u64, &'static str)>,
}

/// The smallest recorded latency, in nanoseconds. Smaller latencies are rounded up to it.
const NANOS_MIN: u64 = 100;
/// The largest recorded latency, in nanoseconds; larger ones are clamped to it. It exceeds any timeout and any outage
/// worth waiting for.
const NANOS_MAX: u64 = 600_000_000_000;

/// The warning shown if most gets find nothing.
pub(crate) const MISSES: &str = "most gets found nothing, so this measures misses: first write the keys with \
    `rondo-loadgen load`, using the same --keys, --prefix, --keyspace and --workload";

impl Kind {
    /// All kinds, in the order in which reports list them.
    pub(crate) const ALL: [Kind; 3] = [Kind::Get, Kind::Put, Kind::Modify];

    /// The name used on the command line and in reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Get => "get",
            Kind::Put => "put",
            Kind::Modify => "modify",
        }
    }
}

impl Tally {
    pub(crate) fn new() -> Tally {
        let empty = || Histogram::new_with_bounds(NANOS_MIN, NANOS_MAX, 3).expect("the bounds are constants that fit");
        Tally {
            latencies: Kind::ALL.map(|_| empty()),
            lags: empty(),
            failures: BTreeMap::new(),
            not_found: 0,
            retries: 0,
            repeated: BTreeMap::new(),
            rerouted: 0,
            late_answers: 0,
            connections_lost: 0,
            behind: 0,
            unsent: 0,
            wrong_keys: Vec::new(),
        }
    }

    /// Records a successful operation.
    pub(crate) fn record_done(&mut self, kind: Kind, latency: Duration) {
        record(&mut self.latencies[kind as usize], latency);
    }

    /// Records one sample of send lag: the load generator itself delayed a request by `lag`.
    pub(crate) fn record_lag(&mut self, lag: Duration) {
        record(&mut self.lags, lag);
    }

    /// Records an operation that failed after all retries.
    pub(crate) fn record_failed(&mut self, kind: Kind, failure: &'static str) {
        *self.failures.entry((kind, failure)).or_default() += 1;
    }

    /// Records that the load generator sends an operation again after the error `after`.
    pub(crate) fn record_repeated(&mut self, kind: Kind, after: &'static str) {
        self.retries += 1;
        *self.repeated.entry((kind, after)).or_default() += 1;
    }

    /// Adds the measurements of another tally, such as that of another thread or another second.
    pub(crate) fn add(&mut self, other: &Tally) {
        for (sum, more) in self.latencies.iter_mut().zip(&other.latencies) {
            sum.add(more).expect("all histograms have the same bounds");
        }
        self.lags.add(&other.lags).expect("all histograms have the same bounds");
        for (failure, count) in &other.failures {
            *self.failures.entry(*failure).or_default() += count;
        }
        for (repeated, count) in &other.repeated {
            *self.repeated.entry(*repeated).or_default() += count;
        }
        self.rerouted += other.rerouted;
        self.not_found += other.not_found;
        self.retries += other.retries;
        self.late_answers += other.late_answers;
        self.connections_lost += other.connections_lost;
        self.behind += other.behind;
        self.unsent += other.unsent;
        self.wrong_keys.extend(&other.wrong_keys);
    }

    /// The number of operations of the given `kind` that succeeded.
    pub(crate) fn done(&self, kind: Kind) -> u64 {
        self.latencies[kind as usize].len()
    }

    /// The number of operations of the given `kind` that failed.
    pub(crate) fn failed(&self, kind: Kind) -> u64 {
        self.failures.iter().filter(|((of, _), _)| *of == kind).map(|(_, count)| count).sum()
    }

    /// The total number of operations that succeeded.
    pub(crate) fn done_total(&self) -> u64 {
        self.latencies.iter().map(Histogram::len).sum()
    }

    /// True if more than half of the reads found no value.
    pub(crate) fn are_misses(&self) -> bool {
        self.not_found * 2 > self.done(Kind::Get) + self.done(Kind::Modify)
    }

    /// The total number of operations that succeeded with a latency of at most `time`.
    pub(crate) fn done_within(&self, time: Duration) -> u64 {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.latencies.iter().map(|latencies| latencies.count_between(0, nanos)).sum()
    }

    /// The total number of operations that failed.
    pub(crate) fn failed_total(&self) -> u64 {
        self.failures.values().sum()
    }

    /// Iterates over the failures as tuples of operation kind, error name and count.
    pub(crate) fn failures(&self) -> impl Iterator<Item = (Kind, &'static str, u64)> {
        self.failures.iter().map(|((kind, failure), count)| (*kind, *failure, *count))
    }

    /// Iterates over the load generator's own retries as tuples of operation kind, error name and count.
    pub(crate) fn repeated(&self) -> impl Iterator<Item = (Kind, &'static str, u64)> {
        self.repeated.iter().map(|((kind, after), count)| (*kind, *after, *count))
    }

    /// The fraction of operations that failed; `None` if there were no operations.
    pub(crate) fn error_share(&self) -> Option<f64> {
        let all = self.done_total() + self.failed_total();
        (all != 0).then(|| self.failed_total() as f64 / all as f64)
    }

    /// Returns the latency at percentile `percent` (0 to 100), or `None` if there are no samples. A `kind` of `None`
    /// covers all kinds of operation.
    pub(crate) fn latency(&self, kind: Option<Kind>, percent: f64) -> Option<Duration> {
        match kind {
            Some(kind) => quantile(&self.latencies[kind as usize], percent),
            None => {
                let [mut all, puts, modifies] = self.latencies.clone();
                all += puts;
                all += modifies;
                quantile(&all, percent)
            }
        }
    }

    /// Iterates over the latency histogram for operations of the given `kind`, as `(seconds, count)` pairs.
    pub(crate) fn latencies(&self, kind: Kind) -> impl Iterator<Item = (f64, usize)> {
        recorded(&self.latencies[kind as usize])
    }

    /// Iterates over the histogram of how late requests were sent, as `(seconds, count)` pairs.
    pub(crate) fn lags(&self) -> impl Iterator<Item = (f64, usize)> {
        recorded(&self.lags)
    }

    /// Returns how late requests were sent, at percentile `percent` (0 to 100). Returns `None` for a run without a
    /// fixed rate, where requests have no scheduled time.
    pub(crate) fn lag(&self, percent: f64) -> Option<Duration> {
        quantile(&self.lags, percent)
    }

    /// The mean latency of operations of the given `kind`; `None` if none succeeded.
    pub(crate) fn mean(&self, kind: Kind) -> Option<Duration> {
        let histogram = &self.latencies[kind as usize];
        (!histogram.is_empty()).then(|| Duration::from_nanos(histogram.mean() as u64))
    }
}

fn record(histogram: &mut Histogram<u64>, time: Duration) {
    let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    histogram.saturating_record(nanos.clamp(NANOS_MIN, NANOS_MAX));
}

/// Iterates over the recorded values in seconds, each with its count.
fn recorded(histogram: &Histogram<u64>) -> impl Iterator<Item = (f64, usize)> {
    let values = histogram.iter_recorded();
    values.map(|found| (found.value_iterated_to() as f64 / 1e9, found.count_since_last_iteration() as usize))
}

fn quantile(histogram: &Histogram<u64>, percent: f64) -> Option<Duration> {
    (!histogram.is_empty()).then(|| Duration::from_nanos(histogram.value_at_quantile(percent / 100.0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sum_of_threads_is_what_one_thread_would_have_measured() {
        let (mut one, mut left, mut right) = (Tally::new(), Tally::new(), Tally::new());
        for micros in 1..=10_000u64 {
            let latency = Duration::from_micros(micros);
            one.record_done(Kind::Get, latency);
            let half = if micros % 2 == 0 { &mut left } else { &mut right };
            half.record_done(Kind::Get, latency);
        }
        right.record_failed(Kind::Put, "busy");
        left.add(&right);
        for percent in [50.0, 90.0, 99.0, 99.9] {
            assert_eq!(left.latency(Some(Kind::Get), percent), one.latency(Some(Kind::Get), percent));
        }
        assert_eq!((left.done(Kind::Get), left.failed(Kind::Put)), (10_000, 1));
    }

    #[test]
    fn a_latency_beyond_the_bounds_is_counted_and_not_lost() {
        let mut tally = Tally::new();
        tally.record_done(Kind::Put, Duration::ZERO);
        tally.record_done(Kind::Put, Duration::from_secs(100_000));
        assert_eq!(tally.done(Kind::Put), 2);
        assert!(tally.latency(None, 100.0) >= Some(Duration::from_secs(599)));
    }

    #[test]
    fn nothing_measured_is_not_zero() {
        assert_eq!(Tally::new().latency(None, 100.0), None);
        assert_eq!(Tally::new().error_share(), None);
    }
}
