//! Objectives for latency and errors, and whether they were met.
//!
//! `p99=10ms` covers all operations together, `get.p99=5ms` one kind, `errors=0.01%` the share of operations that
//! failed.

use core::str::FromStr;
use core::time::Duration;

use crate::limits::DURATION_MAX;
use crate::results::tally::{Kind, Tally};

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Slo {
    text: String,
    bound: Bound,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Bound {
    /// The latency percentile `percent` must not exceed `max`, for one kind of operation or for all together.
    Latency { kind: Option<Kind>, percent: f64, max: Duration },
    /// The fraction of operations that fail must not exceed `share_max`, which is from 0 to 1.
    Errors { share_max: f64 },
}

/// An objective and what was measured.
#[derive(Clone, Debug, serde::Serialize)]
pub(crate) struct Verdict {
    /// The objective as it was given.
    pub(crate) slo: String,
    /// The measured value, formatted with its unit.
    pub(crate) found: String,
    /// Whether the objective was met; false if nothing was measured for it.
    pub(crate) is_met: bool,
}

impl Slo {
    /// Checks the objective against `tally`.
    pub(crate) fn judge(&self, tally: &Tally) -> Verdict {
        let (found, is_met) = match self.bound {
            Bound::Errors { share_max } => {
                tally.error_share().map(|share| (format!("{:.3}%", share * 100.0), share <= share_max))
            }
            Bound::Latency { kind, percent, max } => {
                tally.latency(kind, percent).map(|latency| (format!("{latency:.2?}"), latency <= max))
            }
        }
        .unwrap_or_else(|| ("nothing was measured".to_owned(), false));
        Verdict { slo: self.text.clone(), found, is_met }
    }
}

impl FromStr for Slo {
    type Err = String;

    fn from_str(text: &str) -> Result<Slo, String> {
        let (name, bound) = text
            .split_once('=')
            .ok_or_else(|| format!("{text:?} has no '=': an objective is NAME=LIMIT; try p99=10ms"))?;
        let bound = if name == "errors" {
            Bound::Errors { share_max: parse_share(bound)? }
        } else {
            let (kind, percent) = match name.split_once('.') {
                Some(("get", percent)) => (Some(Kind::Get), percent),
                Some(("put", percent)) => (Some(Kind::Put), percent),
                Some(("modify", percent)) => (Some(Kind::Modify), percent),
                _ => (None, name),
            };
            Bound::Latency { kind, percent: parse_percent(percent)?, max: parse_duration(bound)? }
        };
        Ok(Slo { text: text.to_owned(), bound })
    }
}

fn parse_percent(text: &str) -> Result<f64, String> {
    let number = if text == "max" { Some("100") } else { text.strip_prefix('p').filter(|number| *number != "100") };
    let percent = number.and_then(|number| number.parse().ok()).filter(|percent| *percent > 0.0 && *percent <= 100.0);
    percent.ok_or_else(|| format!("{text:?} is not one of p50, p90, p99, p99.9 (any pNN), max, errors"))
}

fn parse_share(text: &str) -> Result<f64, String> {
    let percent = text.strip_suffix('%').ok_or_else(|| format!("{text:?} is not a percentage; try errors=0.01%"))?;
    match percent.parse::<f64>() {
        Ok(percent) if (0.0..=100.0).contains(&percent) => Ok(percent / 100.0),
        _ => Err(format!("{text:?} is not between 0% and 100%")),
    }
}

/// Parses a duration, and rejects one that is too long to be added to a clock reading.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = rondo_command_line::parse_duration(text)?;
    if DURATION_MAX < duration {
        return Err(format!("{text:?} is too long: the limit is 31 years"));
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally() -> Tally {
        let mut tally = Tally::new();
        for micros in 1..=1000u64 {
            tally.record_done(Kind::Get, Duration::from_micros(micros));
            tally.record_done(Kind::Put, Duration::from_micros(micros * 10));
        }
        tally.record_failed(Kind::Put, "unknown");
        tally
    }

    fn check(slo: &str, is_met: bool) {
        let parsed: Slo = slo.parse().expect("a valid objective");
        let verdict = parsed.judge(&tally());
        assert_eq!(verdict.slo, slo);
        assert_eq!(verdict.is_met, is_met, "{verdict:?}");
    }

    #[test]
    fn objectives_are_judged_by_kind_and_together() {
        check("get.p99=1ms", true);
        check("get.p99=900us", false);
        check("put.p50=5.1ms", true);
        check("put.max=9ms", false);
        check("p99.9=10.1ms", true);
        check("errors=0.05%", true);
        check("errors=0.01%", false);
    }

    #[test]
    fn an_objective_that_nothing_was_measured_for_is_not_met() {
        let slo: Slo = "p99=1s".parse().expect("valid");
        assert!(!slo.judge(&Tally::new()).is_met);
    }

    #[test]
    fn what_makes_no_sense_is_refused_with_the_reason() {
        for wrong in [
            "p99",
            "p99=10",
            "p0=1ms",
            "p100=1ms",
            "q99=1ms",
            "del.p99=1ms",
            "errors=1",
            "errors=101%",
            "p99=-1ms",
            "p99=ms",
        ] {
            assert!(wrong.parse::<Slo>().is_err(), "{wrong}");
        }
    }
}
