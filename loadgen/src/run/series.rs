//! A series of trials at different rates, for `find-peak` and `step`.
//!
//! No trial profits from the one before it: each draws keys with a seed of its own, and inserts new keys.

use std::io;

use serde_json::{Value, json};

use crate::cli::TimedArguments;
use crate::console::say;
use crate::limits::PROBE_DEPTH;
use crate::plan::Plan;
use crate::report::Findings;
use crate::results::summary::{Setup, Summary};
use crate::run::measure::measure;
use crate::workload::part::Part;
use crate::{interrupt, random};

#[derive(Debug)]
pub(crate) struct Series<'a> {
    pub(super) timed: &'a TimedArguments,
    /// See [`Plan::callers_leave`].
    callers_leave: bool,
    seed: u64,
    trials: u64,
    inserts: u64,
    /// That of the last trial.
    setup: Option<Setup>,
    /// Why the series is missed, whatever its trials have found.
    pub(super) problems: Vec<String>,
    is_aborted: bool,
    is_undecided: bool,
    pub(super) is_through_client: bool,
}

impl Series<'_> {
    pub(super) fn new(timed: &TimedArguments, callers_leave: bool) -> io::Result<Series<'_>> {
        if timed.common.part != Part::WHOLE || timed.common.start_at.is_some() {
            return Err(io::Error::other("--part and --start-at need one rate: use `run` for each rate, and `report`"));
        }
        let seed = timed.common.seed.unwrap_or_else(random::fresh_seed);
        Ok(Series {
            timed,
            callers_leave,
            seed,
            trials: 0,
            inserts: 0,
            setup: None,
            problems: Vec::new(),
            is_aborted: false,
            is_undecided: false,
            is_through_client: false,
        })
    }

    /// The first rate of a peak search: `--rate`, or else the throughput of a closed loop.
    pub(super) fn first_rate(&mut self) -> io::Result<f64> {
        if let Some(rate) = self.timed.run.rate {
            return Ok(rate);
        }
        let rate = self.measure(None)?.map_or(0.0, |probe| probe.per_second(probe.tally.done_total()));
        say(&format!("{rate:>10.0}/s closed-loop throughput"));
        Ok(rate)
    }

    /// Runs one trial. Returns `None` if the series was interrupted, or the cluster has become unreachable.
    pub(super) fn measure(&mut self, rate: Option<f64>) -> io::Result<Option<Summary>> {
        if self.is_aborted || interrupt::is_interrupted() {
            return Ok(None);
        }
        let mut timed = self.timed.clone();
        timed.run.rate = rate;
        if rate.is_none() {
            timed.common.depth.get_or_insert(PROBE_DEPTH);
            timed.run.slo.clear();
        }
        let plan = Plan {
            seed: random::derive(self.seed, self.trials),
            earlier_inserts: self.inserts,
            callers_leave: self.callers_leave && rate.is_some(),
            ..Plan::of_run(timed)?
        };
        self.is_through_client = plan.common.client;
        self.trials += 1;
        match measure(plan) {
            Ok(summary) => {
                (self.inserts, self.setup) = (summary.inserts, Some(summary.setup.clone()));
                if summary.is_undecided() || !summary.wrong_data().is_empty() {
                    let problems = summary.problems_with(|_| summary.is_undecided());
                    self.problems.extend(problems.iter().map(|problem| format!("trial {}: {problem}", self.trials)));
                    (self.is_aborted, self.is_undecided) = (true, summary.is_undecided());
                }
                Ok((!summary.is_interrupted).then_some(summary))
            }
            Err(error) if self.trials == 1 => Err(error),
            Err(error) => {
                self.problems.push(format!("trial {} could not run: {error}", self.trials));
                self.is_aborted = true;
                Ok(None)
            }
        }
    }

    pub(super) fn finish(mut self, text: String, mut document: Value) -> Findings {
        let is_interrupted = interrupt::is_interrupted();
        self.problems.extend(is_interrupted.then(|| "it was interrupted".to_owned()));
        document["is_interrupted"] = json!(is_interrupted);
        document["setup"] = json!(self.setup);
        document["seed"] = json!(self.seed);
        Findings { text, document, problems: self.problems, is_undecided: self.is_undecided }
    }
}
