//! The results of a run, second by second: its worst second, and its latencies in the seconds with little steal time.
//!
//! An operation belongs to the second in which it ends. This module does no I/O.

use core::time::Duration;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::{LOW_STEAL_PERCENT, WHOLE_SECOND_MIN};
use crate::results::tally::{Kind, Tally};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Timeline {
    /// The start of the run, since 1970.
    pub(crate) started_at: Duration,
    /// The warm-up: the time from the start of the run to that of the measurement.
    warmup: Duration,
    /// The end of the last second, since the start of the run.
    until: Duration,
    /// All seconds, including those of the warm-up. A result file has them at its top level.
    #[serde(skip)]
    pub(crate) seconds: Vec<Second>,
    /// The sum of the measured seconds with less than [`LOW_STEAL_PERCENT`] of steal time.
    pub(crate) low_steal: Tally,
}

/// The state of the load generator and its machine at the end of a second.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Sample {
    /// The time since the start of the run.
    pub(crate) until: Duration,
    pub(crate) backlog: u64,
    pub(crate) connections: usize,
    /// The steal time of all cores during the second; `None` if the kernel does not report it.
    pub(crate) stolen: Option<Duration>,
}

/// The statistics of one second.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Second {
    /// The whole seconds from the start of the run to the end of this one.
    pub(crate) second: u64,
    pub(crate) began_at_unix_seconds: f64,
    /// About 1, except at the end of the run.
    pub(crate) length_seconds: f64,
    pub(crate) is_warmup: bool,
    pub(crate) done: u64,
    pub(crate) failed: u64,
    #[serde(default)]
    pub(crate) not_found: u64,
    pub(crate) retries: u64,
    pub(crate) backlog: u64,
    pub(crate) connections: usize,
    pub(crate) p99_micros: Option<u64>,
    pub(crate) max_micros: Option<u64>,
    /// Steal time, in percent of one core.
    pub(crate) steal_percent: Option<u64>,
    #[serde(flatten)]
    kinds: BTreeMap<Kind, Option<KindSummary>>,
}

/// The counts and latencies of one kind of operation.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(crate) struct KindSummary {
    done: u64,
    failed: u64,
    p50_micros: Option<u64>,
    p99_micros: Option<u64>,
    max_micros: Option<u64>,
}

impl Timeline {
    pub(crate) fn new(started_at: Duration, warmup: Duration) -> Timeline {
        Timeline { started_at, warmup, until: Duration::ZERO, seconds: Vec::new(), low_steal: Tally::default() }
    }

    /// Appends the second in which the operations of `tally` ended.
    pub(crate) fn push(&mut self, tally: &Tally, sample: Sample) -> Second {
        let from = self.until;
        self.until = from.max(sample.until);
        let length_seconds = (self.until - from).as_secs_f64();
        // The kernel counts in hundredths of a second, which is too coarse for a shorter period.
        let stolen = sample.stolen.filter(|_| WHOLE_SECOND_MIN <= self.until - from);
        let second = Second {
            second: self.until.as_secs(),
            began_at_unix_seconds: (self.started_at + from).as_millis() as f64 / 1e3,
            length_seconds: (length_seconds * 1e3).round() / 1e3,
            is_warmup: from < self.warmup,
            done: tally.done_total(),
            failed: tally.failed_total(),
            not_found: tally.not_found,
            retries: tally.retries,
            backlog: sample.backlog,
            connections: sample.connections,
            p99_micros: micros(tally, None, 99.0),
            max_micros: micros(tally, None, 100.0),
            steal_percent: stolen.map(|stolen| (100.0 * stolen.as_secs_f64() / length_seconds).round() as u64),
            kinds: Kind::ALL.map(|kind| (kind, KindSummary::of(tally, kind))).into(),
        };
        if second.has_low_steal() {
            self.low_steal.add(tally);
        }
        self.seconds.push(second.clone());
        second
    }

    /// The seconds by which `other` began later, each by its own clock.
    pub(crate) fn delay_of(&self, other: &Timeline) -> f64 {
        (other.started_at.as_nanos() as i128 - self.started_at.as_nanos() as i128) as f64 / 1e9
    }

    /// Adds the seconds of a machine whose clock is `behind` by so many seconds, each to the nearest second of this
    /// one. Counts are summed, and each latency is the highest of the machines.
    pub(crate) fn add(&mut self, other: Timeline, behind: f64) {
        let origin = self.seconds.first().map_or(self.started_at.as_secs_f64(), |first| first.began_at_unix_seconds);
        let their_start = other.started_at.as_secs_f64();
        // A shift by whole seconds keeps the seconds of `other` apart.
        let their_origin = their_start - (their_start + behind - origin).round();
        let mut seconds: BTreeMap<i64, Second> = BTreeMap::new();
        for (own_origin, own) in [(origin, core::mem::take(&mut self.seconds)), (their_origin, other.seconds)] {
            for mut second in own {
                let offset = second.began_at_unix_seconds - own_origin;
                second.began_at_unix_seconds = origin + offset;
                seconds.entry(offset.round() as i64).and_modify(|sum| sum.add(&second)).or_insert(second);
            }
        }
        let first = seconds.keys().next().copied().unwrap_or_default();
        for (offset, second) in &mut seconds {
            second.second = offset.abs_diff(first).saturating_add(second.length_seconds.round() as u64);
        }
        self.seconds = seconds.into_values().collect();
        self.low_steal.add(&other.low_steal);
    }

    /// The measured second with the most failures or, among equals, the highest P99. The remainder at the end of a run
    /// counts only if it has failures or is all there is, because its few operations give no P99.
    pub(crate) fn worst(&self) -> Option<&Second> {
        let measured = self.seconds.iter().filter(|second| !second.is_warmup && second.done + second.failed != 0);
        measured.max_by_key(|second| {
            (second.failed, WHOLE_SECOND_MIN.as_secs_f64() <= second.length_seconds, second.p99_micros)
        })
    }

    /// The mean steal time of the measured seconds, in percent of one core.
    pub(crate) fn steal_percent(&self) -> Option<f64> {
        let measured = self.seconds.iter().filter(|second| !second.is_warmup);
        let known: Vec<u64> = measured.filter_map(|second| second.steal_percent).collect();
        (!known.is_empty()).then(|| known.iter().sum::<u64>() as f64 / known.len() as f64)
    }

    pub(crate) fn low_steal_seconds(&self) -> usize {
        self.seconds.iter().filter(|second| second.has_low_steal()).count()
    }
}

impl Second {
    fn add(&mut self, other: &Second) {
        self.length_seconds = self.length_seconds.max(other.length_seconds);
        self.done += other.done;
        self.failed += other.failed;
        self.not_found += other.not_found;
        self.retries += other.retries;
        self.backlog += other.backlog;
        self.connections += other.connections;
        self.p99_micros = self.p99_micros.max(other.p99_micros);
        self.max_micros = self.max_micros.max(other.max_micros);
        self.steal_percent = self.steal_percent.max(other.steal_percent);
        for (kind, more) in &other.kinds {
            let Some(more) = more else { continue };
            let sum = self.kinds.entry(*kind).or_default().get_or_insert_default();
            sum.done += more.done;
            sum.failed += more.failed;
            sum.p50_micros = sum.p50_micros.max(more.p50_micros);
            sum.p99_micros = sum.p99_micros.max(more.p99_micros);
            sum.max_micros = sum.max_micros.max(more.max_micros);
        }
    }

    fn has_low_steal(&self) -> bool {
        !self.is_warmup && self.steal_percent.is_some_and(|percent| percent < LOW_STEAL_PERCENT)
    }
}

impl KindSummary {
    /// `None` if no operation of that kind has ended.
    pub(crate) fn of(tally: &Tally, kind: Kind) -> Option<KindSummary> {
        let (done, failed) = (tally.done(kind), tally.failed(kind));
        let [p50_micros, p99_micros, max_micros] = [50.0, 99.0, 100.0].map(|rank| micros(tally, Some(kind), rank));
        (done + failed != 0).then_some(KindSummary { done, failed, p50_micros, p99_micros, max_micros })
    }
}

fn micros(tally: &Tally, kind: Option<Kind>, percent: f64) -> Option<u64> {
    tally.latency(kind, percent).map(|latency| latency.as_micros() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A timeline with one second of warm-up. Each entry has its end, the latency of its get and its steal time, all in
    /// milliseconds, and its failures.
    fn timeline(entries: &[(u64, u64, u64, u64)]) -> Timeline {
        let mut timeline = Timeline::new(Duration::from_secs(1000), Duration::from_secs(1));
        for &(until, latency, stolen, failures) in entries {
            let [until, latency, stolen] = [until, latency, stolen].map(Duration::from_millis);
            let mut tally = Tally::default();
            tally.record_done(Kind::Get, latency);
            (0..failures).for_each(|_| tally.record_failed(Kind::Put, "busy", Duration::ZERO));
            timeline.push(&tally, Sample { until, stolen: Some(stolen), ..Sample::default() });
        }
        timeline
    }

    #[test]
    fn the_worst_second_has_the_most_failures_or_else_the_highest_p99() {
        let worst = |entries: &[_]| timeline(entries).worst().map(|second| second.began_at_unix_seconds);
        assert_eq!(worst(&[(1000, 900, 0, 9), (2000, 5, 0, 0), (3000, 50, 0, 0), (3010, 70, 0, 0)]), Some(1002.0));
        assert_eq!(worst(&[(1000, 1, 0, 0), (2000, 5, 0, 1), (3000, 50, 0, 0)]), Some(1001.0));
        assert_eq!(worst(&[(1000, 1, 0, 0), (2000, 5, 0, 0), (2010, 1, 0, 1)]), Some(1002.0));
        assert_eq!(worst(&[(1000, 1, 0, 0), (1200, 5, 0, 0)]), Some(1001.0));
        assert_eq!(worst(&[(1000, 1, 0, 0)]), None);
    }

    #[test]
    fn seconds_with_steal_time_and_the_warmup_are_left_out_of_the_low_steal_latencies() {
        let timeline = timeline(&[(1000, 70, 0, 0), (2001, 80, 20, 0), (3000, 2, 10, 0), (3100, 90, 0, 0)]);
        assert_eq!((timeline.low_steal_seconds(), timeline.low_steal.done_total()), (1, 1));
        assert!(timeline.low_steal.latency(None, 100.0) < Some(Duration::from_millis(3)));
        assert_eq!(timeline.steal_percent(), Some(1.5));
    }
}
