//! Searches for the highest rate that meets the objectives.
//!
//! The rate doubles or halves until one rate passes and one fails; the interval is then bisected geometrically. A rate
//! counts as too high only if it fails twice, because a single trial may fail for another reason.
//!
//! The search itself is pure; [`find`] tries the rates.

use std::io;

use serde::Serialize;

use crate::interrupt;
use crate::limits::{PEAK_PRECISION, SENT_SHARE_MIN, TRIALS_MAX};
use crate::run::measure::Measured;

/// The result of running at one rate.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Trial {
    pub(crate) rate: f64,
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
    pub(crate) best: Option<Measured>,
    pub(crate) trials: Vec<Trial>,
}

/// Searches for the peak, starting at `rate`. `measure` runs a trial and `judge` decides whether it passed. Prints each
/// trial's result. An interrupt ends the search with the best result so far.
pub(crate) fn find(
    rate: f64,
    mut measure: impl FnMut(f64) -> io::Result<Measured>,
    judge: impl Fn(f64, &Measured) -> Trial,
) -> io::Result<Peak> {
    let (mut search, mut peak) = (Search::from(rate), Peak { rate: None, best: None, trials: Vec::new() });
    while let Some(rate) = search.next().filter(|_| !interrupt::is_interrupted()) {
        let measured = measure(rate)?;
        if measured.plan.is_interrupted() {
            break;
        }
        let trial = judge(rate, &measured);
        eprintln!("{rate:>10.0}/s {}: {}", if trial.is_held { "held" } else { "missed" }, trial.found.join(", "));
        search.record(trial.is_held);
        if trial.is_held {
            peak.best = Some(measured);
        }
        peak.trials.push(trial);
    }
    peak.rate = search.peak();
    Ok(peak)
}

/// Decides whether a trial run at `rate` passed. It must meet all latency and error objectives, and must have sent
/// nearly all scheduled requests. The second check is needed because unsent requests do not show up in the latencies.
pub(crate) fn judge(rate: f64, measured: &Measured) -> Trial {
    let Measured { result, verdicts, .. } = measured;
    let mut found: Vec<String> = verdicts.iter().map(|verdict| format!("{} {}", verdict.slo, verdict.found)).collect();
    let sent = rate - result.per_second(result.measured.behind);
    let is_sent = sent >= rate * SENT_SHARE_MIN;
    if !is_sent {
        found.push(format!("only {sent:.0}/s could be sent"));
    }
    if let Some(why) = result.own_cost.limit(&result.measured) {
        found.push(format!("the load generator was the limit: {why}"));
    }
    Trial { rate, is_held: is_sent && measured.is_good(), found }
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
