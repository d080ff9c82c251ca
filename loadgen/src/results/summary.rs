//! The result of one measurement, and the verdicts on its objectives.
//!
//! A result file carries the summary without loss. The sum of the summaries of several machines is therefore judged and
//! printed by the same code as that of one.

use core::time::Duration;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::{QUEUEING_MIN, QUEUEING_SHARE_MAX};
use crate::results::clocks::ServerClocks;
use crate::results::outages::Outages;
use crate::results::own_cost::OwnCost;
use crate::results::slo::{Period, Score, Slo, Verdict};
use crate::results::stalls::Stalls;
use crate::results::tally::Tally;
use crate::results::timeline::Timeline;
use crate::units::parse_duration;
use crate::workload::part::Part;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) setup: Setup,
    pub(crate) part: Part,
    /// `None` for merged parts with different seeds.
    pub(crate) seed: Option<u64>,
    pub(crate) is_interrupted: bool,
    pub(crate) tally: Tally,
    pub(crate) windows: Windows,
    /// The measured period, extended to the last operation that succeeded.
    pub(crate) took: Duration,
    /// The time between the starts of the first and the last part.
    #[serde(default)]
    pub(crate) spread: Duration,
    /// The CPU time that the servers used during the measured period.
    pub(crate) server_cpu: Option<Duration>,
    pub(crate) own_cost: OwnCost,
    pub(crate) stalls: Stalls,
    pub(crate) timeline: Timeline,
    #[serde(default)]
    pub(crate) clocks: ServerClocks,
    #[serde(default)]
    pub(crate) outages: Outages,
    /// The requests in flight that the flags of a closed loop ask for.
    #[serde(default)]
    pub(crate) in_flight: Option<u64>,
    /// `None` up to version 0.5.
    #[serde(default)]
    pub(crate) keys: Option<KeyFacts>,
    /// The keys that `load --resume` had written before this process.
    pub(crate) skipped: u64,
    /// The most keys that a thread has inserted, in this trial and those before it.
    #[serde(skip)]
    pub(crate) inserts: u64,
}

/// The description of a measurement. It is the same for all parts.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Setup {
    pub(crate) verb: Verb,
    pub(crate) title: String,
    /// Further options that change the meaning of a result, by name.
    pub(crate) options: BTreeMap<String, String>,
    pub(crate) objectives: Vec<Slo>,
    pub(crate) window: Option<Duration>,
    /// The offered rate of all parts together; `None` for a closed loop.
    pub(crate) rate: Option<f64>,
    pub(crate) through_client: bool,
    pub(crate) is_redis: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Verb {
    Run,
    Load,
    Verify,
}

/// The facts by which `report` relates a run to the load of its keys.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(crate) struct KeyFacts {
    pub(crate) count: u64,
    /// Identifies the keys of a file in any order; `None` without a file.
    pub(crate) listed: Option<u64>,
    /// True if keys expire or are deleted, or an objective allows misses.
    pub(crate) may_be_absent: bool,
    /// True with `--foreign-values accept`.
    pub(crate) are_foreign: bool,
    /// N, R and W.
    pub(crate) replicas: u8,
    pub(crate) read: u8,
    pub(crate) written: u8,
}

impl KeyFacts {
    /// True if each read of `self` meets a replica that has acknowledged a write of `writer`.
    pub(crate) fn is_read_after(&self, writer: &KeyFacts) -> bool {
        self.replicas.saturating_sub(self.read) < writer.written
    }
}

/// For each window of `--slo-window`, the number of operations that ended in it and the score of each objective.
#[derive(Default, Debug, Serialize, Deserialize)]
pub(crate) struct Windows(Vec<(u64, Vec<Score>)>);

impl Windows {
    pub(crate) fn push(&mut self, objectives: &[Slo], tally: &Tally) {
        self.0.push((tally.total(), objectives.iter().map(|slo| slo.score(tally)).collect()));
    }

    pub(crate) fn add(&mut self, other: Windows) {
        let mut more = other.0.into_iter();
        for ((total, scores), (more_total, more_scores)) in self.0.iter_mut().zip(&mut more) {
            *total += more_total;
            scores.iter_mut().zip(more_scores).for_each(|(sum, score)| *sum += score);
        }
        self.0.extend(more);
    }
}

impl Setup {
    /// The `--duration` of a run.
    pub(crate) fn duration(&self) -> Option<Duration> {
        parse_duration(&self.options.get("--duration")?.replace('µ', "u")).ok()
    }

    /// Describes each way in which `other` differs.
    pub(crate) fn differences(&self, other: &Setup) -> Vec<String> {
        let [ours, theirs] = [self, other].map(|setup| {
            let objectives = Vec::from_iter(setup.objectives.iter().map(|slo| &*slo.text)).join(",");
            let window = setup.window.map(|window| format!("{window:?}")).unwrap_or_default();
            let client = setup.through_client.to_string();
            let more = [
                ("the load", setup.title.clone()),
                ("--slo", objectives),
                ("--slo-window", window),
                ("--client", client),
            ];
            let mut options = setup.options.clone();
            options.extend(more.map(|(name, value)| (name.to_owned(), value)));
            options
        });
        let pairs = ours.iter().map(|(name, ours)| (name, ours, theirs.get(name).map_or("", String::as_str)));
        pairs
            .filter(|(_, ours, theirs)| ours != theirs)
            .map(|(name, ours, theirs)| format!("{name} is {ours:?} and {theirs:?}"))
            .collect()
    }
}

impl Summary {
    /// Adds a part whose clock is `behind` by so many seconds. The sum begins with the earlier of the two.
    pub(crate) fn add(&mut self, other: Summary, behind: f64) {
        let delay = self.timeline.delay_of(&other.timeline) + behind;
        let [later, earlier] = [delay, -delay].map(|seconds| Duration::try_from_secs_f64(seconds).unwrap_or_default());
        self.took = self.took.saturating_add(earlier).max(other.took.saturating_add(later));
        self.spread = self.spread.saturating_add(earlier).max(later);
        self.outages.add_all(other.outages, behind);
        self.in_flight = self.in_flight.zip(other.in_flight).map(|(ours, theirs)| ours.saturating_add(theirs));
        self.seed = self.seed.filter(|_| self.seed == other.seed);
        self.is_interrupted |= other.is_interrupted;
        self.tally.add(&other.tally);
        self.windows.add(other.windows);
        // The parts may have watched the same processes, or different ones.
        self.server_cpu = None;
        self.own_cost += other.own_cost;
        self.stalls.add(&other.stalls);
        self.timeline.add(other.timeline, behind);
        self.timeline.started_at = self.timeline.started_at.saturating_sub(earlier);
        self.skipped += other.skipped;
    }

    /// Converts a count to a rate per second.
    pub(crate) fn per_second(&self, count: u64) -> f64 {
        let length = self.length();
        if length.is_zero() { 0.0 } else { count as f64 / length.as_secs_f64() }
    }

    /// The time by which rates are divided. For a run it is the time in which requests were due, so that a few slow
    /// replies at the end do not lower the rate. The time until the last reply counts if the server fell behind.
    pub(crate) fn length(&self) -> Duration {
        match self.setup.duration() {
            Some(duration) if self.queueing() <= duration.mul_f64(QUEUEING_SHARE_MAX).max(QUEUEING_MIN) => {
                self.took.min(duration.saturating_add(self.spread))
            }
            Some(_) | None => self.took,
        }
    }

    /// Like [`Summary::length`], but the smallest queue counts. A queue that grows steadily from nothing ends with
    /// twice its median.
    pub(crate) fn length_with_queue(&self) -> Duration {
        self.took.min(self.length() + 2 * self.queueing())
    }

    /// The median wait of an operation. In an open loop, the shortest latency only shifts the replies.
    fn queueing(&self) -> Duration {
        let latencies = self.tally.latencies(None);
        let shortest = latencies.at_rank(1).filter(|_| self.setup.rate.is_some());
        latencies.percentile(50.0).unwrap_or_default().saturating_sub(shortest.unwrap_or_default())
    }

    /// The verdict on each objective for the whole run, and then for its windows.
    pub(crate) fn verdicts(&self) -> Vec<Verdict> {
        let (objectives, length) = (self.setup.objectives.iter(), self.length());
        let pace = self.setup.duration().map_or(1.0, |duration| duration.div_duration_f64(length).min(1.0));
        let period = Period { pace, ..self.period(length, self.tally.total()) };
        let whole = objectives.clone().map(|slo| slo.judge(slo.score(&self.tally), period, Some(&self.tally)));
        let windows =
            objectives.enumerate().filter_map(|(index, slo)| Some(self.judge_windows(index, slo, self.setup.window?)));
        whole.chain(windows).collect()
    }

    fn judge_windows(&self, index: usize, slo: &Slo, length: Duration) -> Verdict {
        let (count, whole) = (self.windows.0.len(), self.length());
        let mut missed = self.windows.0.iter().enumerate().filter_map(|(number, (total, scores))| {
            let (from, score) = (length.saturating_mul(number as u32), scores.get(index).copied().unwrap_or_default());
            let length = if number + 1 == count { whole.saturating_sub(from) } else { length };
            let verdict = slo.judge(score, self.period(length, *total), None);
            let is_met = verdict.is_met || (*total != 0 && slo.is_idle(score));
            (!is_met).then_some((from, verdict.found))
        });
        let first = missed.next();
        let found = match &first {
            Some((from, found)) => {
                format!("missed in {} of {count}, first from {}s: {found}", 1 + missed.count(), from.as_secs_f64())
            }
            None => format!("in all {count}"),
        };
        Verdict { slo: format!("{} in each {length:?}", slo.text), found, is_met: first.is_none() }
    }

    fn period(&self, length: Duration, operations: u64) -> Period {
        Period { length, offered: self.setup.rate, pace: 1.0, operations, parts: self.part.count }
    }
}
