//! Searches for the highest rate that meets the objectives.
//!
//! The rate doubles or halves until one rate passes and one fails; the interval is then bisected geometrically. A rate
//! counts as too high only if it fails twice, because a single trial may fail for another reason.
//!
//! The search itself is pure; [`find`] tries the rates.

use core::time::Duration;
use std::io;

use serde::Serialize;
use serde_json::json;

use crate::cli::TimedArguments;
use crate::console::say;
use crate::interrupt;
use crate::limits::{ACHIEVED_SHARE_MIN, PEAK_PRECISION, TRIALS_MAX};
use crate::report::{self, Findings};
use crate::results::summary::Summary;
use crate::run::series::Series;

/// The result of running at one rate.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Trial {
    pub(crate) rate: f64,
    pub(crate) achieved_per_second: f64,
    pub(crate) is_held: bool,
    /// Text for the report: the measured value of each objective, and any other reasons why the trial failed.
    pub(crate) found: Vec<String>,
}

/// The result of the search for the highest request rate that meets the objectives.
#[derive(Debug)]
pub(crate) struct Peak {
    /// The highest request rate that met the objectives, per second. `None` means that no rate did.
    pub(crate) rate: Option<f64>,
    /// The measurement of the trial with the highest rate that met the objectives.
    pub(crate) best: Option<Summary>,
    pub(crate) trials: Vec<Trial>,
}

/// The command `find-peak`.
pub(crate) fn perform(timed: &TimedArguments) -> io::Result<Findings> {
    if timed.run.slo.is_empty() {
        return Err(io::Error::other(
            "--slo is missing: specify the objectives that a rate must meet, as in --slo p99=10ms --slo errors=0.1%",
        ));
    }
    let mut series = Series::new(timed, false)?;
    let Peak { rate, best, trials } = find(&mut series, |summary| summary.tally.done_total())?;
    let is_interrupted = interrupt::is_interrupted();
    let (text, mut document) = match rate.zip(best) {
        Some((rate, best)) => {
            let word = if is_interrupted { "interrupted; highest rate sustained so far" } else { "peak" };
            series.problems.extend(best.problems());
            (format!("{}{word}: {rate:.0}/s\n", report::as_text(&best)), report::as_json(&best))
        }
        None => {
            series.problems.push("no rate meets the objectives given with --slo".to_owned());
            (String::new(), json!({}))
        }
    };
    document["peak_per_second"] = json!(rate);
    document["trials"] = json!(trials);
    Ok(series.finish(text, document))
}

/// Searches for the peak, and prints each trial's result. `good` counts the operations that make the achieved rate. An
/// interrupt ends the search with the best result so far.
pub(super) fn find(series: &mut Series<'_>, good: impl Fn(&Summary) -> u64) -> io::Result<Peak> {
    let mut search = Search::from(series.first_rate()?);
    let mut peak = Peak { rate: None, best: None, trials: Vec::new() };
    while let Some(rate) = search.next() {
        let Some(summary) = series.measure(Some(rate))? else { break };
        let trial = judge(rate, good(&summary), series.timed.run.duration, &summary);
        say(&format!("{rate:>10.0}/s {}: {}", if trial.is_held { "held" } else { "missed" }, trial.found.join(", ")));
        search.record(trial.is_held);
        if trial.is_held {
            peak.best = Some(summary);
        }
        peak.trials.push(trial);
    }
    peak.rate = search.peak();
    // The last trial is close to the peak. If it got no answer at all, the search has found an outage.
    if peak.rate.is_some() && peak.trials.last().is_some_and(|trial| trial.achieved_per_second == 0.0) {
        series.problems.push("no operation succeeded in the last trial".to_owned());
    }
    Ok(peak)
}

/// A trial passes if it meets the objectives, and achieves nearly the rate that it offered.
fn judge(rate: f64, good: u64, duration: Duration, summary: &Summary) -> Trial {
    // Random arrivals offer only about `rate`.
    let (offered, achieved_per_second) = (
        summary.tally.total() as f64 / duration.as_secs_f64(),
        good as f64 / summary.length_with_queue().max(duration).as_secs_f64(),
    );
    let mut found =
        Vec::from_iter(summary.verdicts().iter().map(|verdict| format!("{} {}", verdict.slo, verdict.found)));
    found.push(format!("{achieved_per_second:.0}/s achieved"));
    found.extend(report::failures(&summary.tally));
    if let Some(why) = summary.own_cost.limit(&summary.tally) {
        found.push(format!("the load generator was the limit: {why}"));
    }
    // A least rate is a demand on the peak. Missing it must not lead the search to lower rates.
    let is_met = summary.problems_with(|slo| !slo.is_least_rate()).is_empty();
    let is_held = is_met && offered * ACHIEVED_SHARE_MIN <= achieved_per_second;
    Trial { rate, achieved_per_second, is_held, found }
}

/// The state of the search for the peak request rate: the highest rate that passed and the lowest that failed so far.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Search {
    /// The highest request rate whose trial passed, per second; 0 if none did.
    held: f64,
    /// The lowest request rate whose trial failed twice, per second.
    missed: Option<f64>,
    next: f64,
    /// Whether the rate `next` has already failed once and is being tried again.
    is_second_try: bool,
    trials: usize,
}

impl Search {
    pub(crate) fn from(rate: f64) -> Search {
        Search { held: 0.0, missed: None, next: rate, is_second_try: false, trials: 0 }
    }

    /// Returns the next request rate to try, or `None` if the search is over. It ends when the result is precise
    /// enough, the trial limit is reached, or the rate falls below one per second.
    pub(crate) fn next(&self) -> Option<f64> {
        let is_exact = self.missed.is_some_and(|missed| missed <= self.held * (1.0 + PEAK_PRECISION));
        (!is_exact && self.trials < TRIALS_MAX && self.next >= 1.0).then_some(self.next)
    }

    /// Records the result of the current trial and chooses the next rate.
    pub(crate) fn record(&mut self, is_held: bool) {
        self.trials += 1;
        if !is_held && !self.is_second_try {
            self.is_second_try = true;
            return;
        }
        self.is_second_try = false;
        if is_held {
            self.held = self.next;
        } else {
            self.missed = Some(self.next);
        }
        self.next = match self.missed {
            None => self.held * 2.0,
            Some(missed) if self.held == 0.0 => missed / 2.0,
            // Bisect at the geometric mean, because the search ends on the ratio of the two bounds, not on their
            // difference.
            Some(missed) => (self.held * missed).sqrt(),
        };
    }

    /// The highest rate that passed; `None` if none did.
    pub(crate) fn peak(&self) -> Option<f64> {
        (self.held > 0.0).then_some(self.held)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Searches for `peak` from `start`; `spoilt` selects trials that fail spuriously.
    fn search(start: f64, peak: f64, spoilt: impl Fn(usize) -> bool) -> Search {
        let mut search = Search::from(start);
        while let Some(rate) = search.next() {
            search.record(rate <= peak && !spoilt(search.trials));
        }
        search
    }

    #[test]
    fn the_peak_is_found_from_above_and_below() {
        for start in [10.0, 9_000.0, 1_000_000.0] {
            let found = search(start, 12_345.0, |_| false).peak().expect("something is held");
            assert!(found <= 12_345.0 && 12_345.0 <= found * (1.0 + PEAK_PRECISION), "{found} from {start}");
        }
    }

    #[test]
    fn one_spoilt_trial_does_not_hide_the_peak() {
        let found = search(1_000.0, 12_345.0, |trial| trial % 4 == 2).peak().expect("something is held");
        assert!(12_345.0 <= found * (1.0 + PEAK_PRECISION), "{found}");
    }

    #[test]
    fn a_server_that_holds_nothing_or_everything_ends_the_search() {
        assert_eq!(search(1_000.0, 0.0, |_| false).peak(), None);
        assert_eq!(search(1.0, f64::INFINITY, |_| false).trials, TRIALS_MAX);
    }
}
