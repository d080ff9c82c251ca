//! Counts latencies, failures and other outcomes.
//!
//! Each thread has its own tally, and the result is their sum.

use core::fmt::Display;
use core::num::NonZeroU64;
use core::time::Duration;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::limits::{BAD_KEYS_SHOWN, MESSAGES_MAX};
use crate::results::latencies::Latencies;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    Get,
    Put,
    /// Read-modify-write: a get, then a put with its context. The latency covers both.
    Modify,
    Delete,
    /// A batch is one operation, which fails if any of its keys does.
    BatchGet,
    BatchPut,
}

/// Counts by the name of an error.
type Counts = BTreeMap<Cow<'static, str>, u64>;

/// The failure of a request that was due and never sent.
pub(crate) const NOT_SENT: &str = "not_sent";
/// The failure of a request that no connection could take.
pub(crate) const UNREACHABLE: &str = "unreachable";
/// The failure of a get whose value does not match its checksum or its key.
pub(crate) const DAMAGED_VALUE: &str = "damaged_value";

/// Latency histograms and counters for a period of time.
#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Tally {
    /// The latency histograms of the operations that succeeded, indexed by [`Kind`].
    latencies: [Latencies; Kind::ALL.len()],
    /// A histogram of how late requests were sent (send lag). It counts only delays that the load generator itself
    /// caused.
    pub(crate) lags: Latencies,
    failures: BTreeMap<Kind, Counts>,
    /// The time that failed operations took, indexed by [`Kind`].
    failed_seconds: [f64; Kind::ALL.len()],
    /// Some messages of the servers or the kernel, by the name of the error.
    messages: BTreeMap<Cow<'static, str>, BTreeSet<String>>,
    /// The number of gets that found no value. They count as completed, not as failed.
    pub(crate) not_found: u64,
    /// The number of retries: attempts after an operation's first.
    pub(crate) retries: u64,
    /// The retries that the load generator itself made, by the error of the attempt before.
    repeated: BTreeMap<Kind, Counts>,
    /// Attempts that went to another node, because the connections to the first choice were full or closed.
    pub(crate) rerouted: u64,
    /// Replies that arrived for abandoned requests.
    pub(crate) late_answers: u64,
    /// Connections that ended while they were in use.
    pub(crate) connections_lost: u64,
    /// The number of requests that were scheduled for the measurement period but were still unsent at its end.
    pub(crate) behind: u64,
    /// The number of requests that were due and never sent. They are among the failures.
    pub(crate) unsent: u64,
    /// The reads that found something wrong, and the keys that `verify` could not read, by reason.
    pub(crate) wrong_keys: Counts,
    /// The first few of those keys, each with its reason.
    pub(crate) wrong_examples: BTreeSet<String>,
    /// The keys that `verify` expected to hold a value.
    pub(crate) expected_values: u64,
    /// The reads that were accepted although the load generator has not written their values.
    pub(crate) unchecked: u64,
    /// The start of the oldest write whose value was read, in nanoseconds since 1970.
    pub(crate) oldest_write: Option<NonZeroU64>,
    /// The recorded keys that are absent, and old enough to have expired.
    pub(crate) expired: u64,
    /// The absent keys of which `verify` cannot tell whether they are lost, or have expired or been deleted.
    pub(crate) perhaps_gone: u64,
    /// The values of which `verify` cannot tell whether they are damaged, or a user's own.
    pub(crate) perhaps_foreign: u64,
}

/// The warning shown if most gets find nothing.
pub(crate) const MISSES: &str = "most gets found nothing, so this measures misses: first write the keys with \
    `rondo-loadgen load`, using the same --keys, --prefix, --keyspace and --workload";

impl Kind {
    /// All kinds, in the order in which reports list them.
    pub(crate) const ALL: [Kind; 6] =
        [Kind::Get, Kind::Put, Kind::Modify, Kind::Delete, Kind::BatchGet, Kind::BatchPut];

    /// Iterates over `kind`, or over all kinds for `None`.
    pub(crate) fn each(kind: Option<Kind>) -> impl Iterator<Item = Kind> {
        Kind::ALL.into_iter().filter(move |each| kind.is_none_or(|kind| kind == *each))
    }

    pub(crate) fn writes(self) -> bool {
        !matches!(self, Kind::Get | Kind::BatchGet)
    }

    /// The name used on the command line and in reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Get => "get",
            Kind::Put => "put",
            Kind::Modify => "modify",
            Kind::Delete => "delete",
            Kind::BatchGet => "batch-get",
            Kind::BatchPut => "batch-put",
        }
    }
}

impl Tally {
    /// Records a successful operation.
    pub(crate) fn record_done(&mut self, kind: Kind, latency: Duration) {
        self.latencies[kind as usize].record(latency);
    }

    /// Records an operation that failed after all retries, and the time that it took.
    pub(crate) fn record_failed(&mut self, kind: Kind, failure: &'static str, took: Duration) {
        *self.failures.entry(kind).or_default().entry(failure.into()).or_default() += 1;
        self.failed_seconds[kind as usize] += took.as_secs_f64();
        self.unsent += u64::from(failure == NOT_SENT);
    }

    /// Records requests that were due and never sent.
    pub(crate) fn record_unsent(&mut self, kind: Kind, count: u64) {
        if count != 0 {
            *self.failures.entry(kind).or_default().entry(NOT_SENT.into()).or_default() += count;
            self.unsent += count;
        }
    }

    /// Records that the load generator sends an operation again after the error `after`.
    pub(crate) fn record_repeated(&mut self, kind: Kind, after: &'static str) {
        self.retries += 1;
        *self.repeated.entry(kind).or_default().entry(after.into()).or_default() += 1;
    }

    /// Keeps the message of an error, unless this tally has one for it. So a flood of errors is not formatted.
    pub(crate) fn record_message(&mut self, failure: &'static str, message: &dyn Display) {
        self.messages.entry(failure.into()).or_insert_with(|| BTreeSet::from([message.to_string()]));
    }

    /// Records a key that failed verification.
    pub(crate) fn record_wrong(&mut self, reason: &'static str, name: impl FnOnce() -> String) {
        *self.wrong_keys.entry(reason.into()).or_default() += 1;
        if self.wrong_examples.len() < BAD_KEYS_SHOWN {
            self.wrong_examples.insert(format!("{} {reason}", name()));
        }
    }

    /// Records the start of a write whose value was read. 0 stands for an unknown time.
    #[inline]
    pub(crate) fn record_write_time(&mut self, began_at: u64) {
        // The subtraction makes 0 the highest number.
        if began_at.wrapping_sub(1) < self.oldest_write.map_or(0, NonZeroU64::get).wrapping_sub(1) {
            self.oldest_write = NonZeroU64::new(began_at);
        }
    }

    /// Adds the measurements of another thread, second or machine.
    pub(crate) fn add(&mut self, other: &Tally) {
        for kind in Kind::ALL.map(|kind| kind as usize) {
            self.latencies[kind].add(&other.latencies[kind]);
            self.failed_seconds[kind] += other.failed_seconds[kind];
        }
        self.lags.add(&other.lags);
        for (sum, more) in [(&mut self.failures, &other.failures), (&mut self.repeated, &other.repeated)] {
            more.iter().for_each(|(kind, counts)| add_counts(sum.entry(*kind).or_default(), counts));
        }
        for (failure, messages) in &other.messages {
            add_examples(self.messages.entry(failure.clone()).or_default(), messages, MESSAGES_MAX);
        }
        add_counts(&mut self.wrong_keys, &other.wrong_keys);
        add_examples(&mut self.wrong_examples, &other.wrong_examples, BAD_KEYS_SHOWN);
        self.rerouted += other.rerouted;
        self.not_found += other.not_found;
        self.retries += other.retries;
        self.late_answers += other.late_answers;
        self.connections_lost += other.connections_lost;
        self.behind += other.behind;
        self.unsent += other.unsent;
        self.expected_values += other.expected_values;
        self.unchecked += other.unchecked;
        self.record_write_time(other.oldest_write.map_or(0, NonZeroU64::get));
        self.expired += other.expired;
        self.perhaps_gone += other.perhaps_gone;
        self.perhaps_foreign += other.perhaps_foreign;
    }

    /// The number of operations of the given `kind` that succeeded.
    pub(crate) fn done(&self, kind: Kind) -> u64 {
        self.latencies[kind as usize].count()
    }

    /// The number of operations of the given `kind` that failed.
    pub(crate) fn failed(&self, kind: Kind) -> u64 {
        self.failures.get(&kind).map_or(0, |counts| counts.values().sum())
    }

    pub(crate) fn failed_seconds(&self, kind: Kind) -> f64 {
        self.failed_seconds[kind as usize]
    }

    /// The total number of operations that succeeded.
    pub(crate) fn done_total(&self) -> u64 {
        self.latencies.iter().map(Latencies::count).sum()
    }

    /// The total number of operations that failed.
    pub(crate) fn failed_total(&self) -> u64 {
        self.failures().map(|(.., count)| count).sum()
    }

    /// The number of operations, whether they succeeded or not.
    pub(crate) fn total(&self) -> u64 {
        self.done_total() + self.failed_total()
    }

    pub(crate) fn damaged(&self) -> u64 {
        self.failures.values().filter_map(|counts| counts.get(DAMAGED_VALUE)).sum()
    }

    pub(crate) fn wrong_total(&self) -> u64 {
        self.wrong_keys.values().sum()
    }

    /// True if more than half of the reads found no value.
    pub(crate) fn are_misses(&self) -> bool {
        self.not_found * 2 > self.reads()
    }

    /// The operations that read and succeeded.
    pub(crate) fn reads(&self) -> u64 {
        self.done(Kind::Get) + self.done(Kind::Modify) + self.done(Kind::BatchGet)
    }

    /// Iterates over the failures as tuples of operation kind, error name and count.
    pub(crate) fn failures(&self) -> impl Iterator<Item = (Kind, &str, u64)> {
        flatten(&self.failures)
    }

    /// Iterates over the load generator's own retries as tuples of operation kind, error name and count.
    pub(crate) fn repeated(&self) -> impl Iterator<Item = (Kind, &str, u64)> {
        flatten(&self.repeated)
    }

    pub(crate) fn messages(&self, failure: &str) -> Vec<&str> {
        self.messages.get(failure).into_iter().flatten().map(String::as_str).collect()
    }

    /// The message of an error that a limit of this machine has caused.
    pub(crate) fn own_limit(&self) -> Option<&str> {
        let codes = [Errno::MFILE, Errno::NFILE].map(|errno| format!("(os error {})", errno.raw_os_error()));
        let mut messages = self.messages.values().flatten();
        messages.find(|message| codes.iter().any(|code| message.contains(code))).map(String::as_str)
    }

    /// The fraction of operations that failed; `None` if there were no operations.
    pub(crate) fn error_share(&self) -> Option<f64> {
        (self.total() != 0).then(|| self.failed_total() as f64 / self.total() as f64)
    }

    /// The latencies of the successful operations of one kind, or of all kinds for `None`.
    pub(crate) fn latencies(&self, kind: Option<Kind>) -> Cow<'_, Latencies> {
        if let Some(kind) = kind {
            return Cow::Borrowed(&self.latencies[kind as usize]);
        }
        let mut all = Latencies::default();
        self.latencies.iter().for_each(|latencies| all.add(latencies));
        Cow::Owned(all)
    }

    /// The percentile `percent` (0 to 100) of [`Tally::latencies`], or `None` if there are no samples.
    pub(crate) fn latency(&self, kind: Option<Kind>, percent: f64) -> Option<Duration> {
        self.latencies(kind).percentile(percent)
    }
}

fn add_counts(sum: &mut Counts, more: &Counts) {
    more.iter().for_each(|(name, count)| *sum.entry(name.clone()).or_default() += count);
}

fn add_examples(sum: &mut BTreeSet<String>, more: &BTreeSet<String>, count_max: usize) {
    *sum = sum.union(more).take(count_max).cloned().collect();
}

fn flatten(kinds: &BTreeMap<Kind, Counts>) -> impl Iterator<Item = (Kind, &str, u64)> {
    kinds.iter().flat_map(|(kind, counts)| counts.iter().map(|(name, count)| (*kind, &**name, *count)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sum_of_threads_is_what_one_thread_would_have_measured() {
        let (mut one, mut left, mut right) = (Tally::default(), Tally::default(), Tally::default());
        for micros in 1..=10_000u64 {
            let latency = Duration::from_micros(micros);
            one.record_done(Kind::Get, latency);
            let half = if micros % 2 == 0 { &mut left } else { &mut right };
            half.record_done(Kind::Get, latency);
        }
        right.record_failed(Kind::Put, "busy", Duration::ZERO);
        left.add(&right);
        for percent in [50.0, 90.0, 99.0, 99.9] {
            assert_eq!(left.latency(Some(Kind::Get), percent), one.latency(Some(Kind::Get), percent));
        }
        assert_eq!((left.done(Kind::Get), left.failed(Kind::Put)), (10_000, 1));
    }

    #[test]
    fn a_latency_beyond_the_bounds_is_counted_and_not_lost() {
        let mut tally = Tally::default();
        tally.record_done(Kind::Put, Duration::ZERO);
        tally.record_done(Kind::Put, Duration::from_secs(100_000));
        assert_eq!(tally.done(Kind::Put), 2);
        assert!(tally.latency(None, 100.0) >= Some(Duration::from_secs(599)));
    }

    #[test]
    fn nothing_measured_is_not_zero() {
        assert_eq!(Tally::default().latency(None, 100.0), None);
        assert_eq!(Tally::default().error_share(), None);
    }
}
