//! Objectives for latency, errors and rate, and whether they were met.
//!
//! Each objective divides the operations into good ones and others. An operation that failed or was never sent is
//! never good, so `p99=10ms` needs 99 % of all that were due to succeed within 10 ms. These counts add up exactly over
//! threads and machines.
//!
//! An open loop achieves the share of its offered rate that succeeded among the requests that were due. So neither
//! random arrivals nor a slow reply at the end of a period change its rate.
//!
//! A closed loop sends nothing while it waits, so an outage of any length fails only a few operations. There the
//! operations that failed or stalled must also keep within the allowed share of the time.

use core::ops::AddAssign;
use core::str::FromStr;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::limits::OUTAGE_MIN;
use crate::results::tally::{Kind, Tally};
use crate::units::{parse_duration, parse_share};

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Slo {
    pub(crate) text: String,
    /// `None` covers all kinds together.
    pub(crate) kind: Option<Kind>,
    bound: Bound,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Bound {
    Latency {
        percent: f64,
        max: Duration,
    },
    Errors {
        share_max: f64,
    },
    /// Reads that found nothing, among those that were answered.
    Misses {
        share_max: f64,
    },
    /// Successful operations a second, of all parts together.
    Rate {
        min: f64,
    },
    /// The same, as a fraction of the offered rate.
    RateShare {
        min: f64,
    },
}

/// The counts that decide one objective in one period.
#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Score {
    good: u64,
    total: u64,
    /// The time that failed or stalled operations took, and the time that all took.
    lost_seconds: f64,
    total_seconds: f64,
}

/// The circumstances of a [`Score`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Period {
    pub(crate) length: Duration,
    /// The rate that all parts offered together; `None` for a closed loop.
    pub(crate) offered: Option<f64>,
    /// The fraction of `length` in which the server kept up with all parts.
    pub(crate) pace: f64,
    /// The operations of all kinds.
    pub(crate) operations: u64,
    /// The score is that of one among this many parts.
    pub(crate) parts: u64,
}

/// An objective and what was measured.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Verdict {
    /// The objective as it was given.
    pub(crate) slo: String,
    /// The measured value, formatted with its unit.
    pub(crate) found: String,
    /// Whether the objective was met; false if nothing was measured for it.
    pub(crate) is_met: bool,
}

impl Slo {
    pub(crate) fn needs_offered_rate(&self) -> bool {
        matches!(self.bound, Bound::RateShare { .. })
    }

    pub(crate) fn is_least_rate(&self) -> bool {
        matches!(self.bound, Bound::Rate { .. })
    }

    /// The share of the reads that may find nothing, if this objective limits it.
    pub(crate) fn misses_max(&self) -> Option<f64> {
        if let Bound::Misses { share_max } = self.bound { Some(share_max) } else { None }
    }

    /// True if the objective asks nothing of a window in which only other kinds of operations ended.
    pub(crate) fn is_idle(&self, score: Score) -> bool {
        score.total == 0 && !self.is_least_rate()
    }

    /// True if the failures alone miss the objective, however fast the other operations were.
    pub(crate) fn is_missed_by(&self, done: u64, failed: u64) -> bool {
        let score = Score { good: done, total: done.saturating_add(failed), ..Score::default() };
        let length = Duration::from_secs(1);
        !self.judge(score, Period { length, offered: None, pace: 1.0, operations: score.total, parts: 1 }, None).is_met
    }

    pub(crate) fn score(&self, tally: &Tally) -> Score {
        let latencies = tally.latencies(self.kind);
        let (good, stalled_seconds) = match self.bound {
            Bound::Latency { max, .. } => (latencies.count_within(max), latencies.seconds_beyond(max.max(OUTAGE_MIN))),
            Bound::Errors { .. } | Bound::Rate { .. } | Bound::RateShare { .. } => (latencies.count(), 0.0),
            Bound::Misses { .. } => {
                let total = tally.reads().max(tally.not_found);
                return Score { good: total - tally.not_found, total, ..Score::default() };
            }
        };
        let failed: u64 = Kind::each(self.kind).map(|kind| tally.failed(kind)).sum();
        let failed_seconds: f64 = Kind::each(self.kind).map(|kind| tally.failed_seconds(kind)).sum();
        let total_seconds = failed_seconds + latencies.seconds_beyond(Duration::ZERO);
        Score { good, total: latencies.count() + failed, lost_seconds: failed_seconds + stalled_seconds, total_seconds }
    }

    /// Checks the objective. With the `tally` of the score, the verdict on a latency names the percentile.
    pub(crate) fn judge(&self, score: Score, period: Period, tally: Option<&Tally>) -> Verdict {
        let verdict = |is_met, found| Verdict { slo: self.text.clone(), found, is_met };
        if score.total == 0 && self.misses_max().is_some() {
            return verdict(true, "nothing was read".to_owned());
        }
        if score.total == 0 || period.length.is_zero() {
            return verdict(false, "nothing was measured".to_owned());
        }
        let share = score.good as f64 / period.operations.max(score.total) as f64 * period.pace;
        let reaches = |found: f64, min: f64| min <= found * (1.0 + 1e-12);
        let (share_max, is_latency) = match self.bound {
            Bound::Rate { min } => {
                let parts = period.parts as f64;
                let of_closed_loop = score.good as f64 / period.length.as_secs_f64() * parts;
                let rate = period.offered.map_or(of_closed_loop, |offered| offered * share);
                let of_part = if period.parts == 1 { "" } else { " if all parts do as well" };
                return verdict(reaches(rate, min), format!("{rate:.1}/s{of_part}"));
            }
            Bound::RateShare { min } => return verdict(reaches(share, min), format!("{:.3}%", share * 100.0)),
            Bound::Errors { share_max } | Bound::Misses { share_max } => (share_max, false),
            Bound::Latency { percent, .. } => (1.0 - percent / 100.0, true),
        };
        // Whole numbers, because 0.1 % of 1,000 must be 1 and not a little less.
        let allowed = (u128::from(score.total) * (share_max * 1e12).round() as u128 / 10_u128.pow(12)) as u64;
        let (bad, lost) = (score.total.saturating_sub(score.good), score.lost_seconds / score.total_seconds);
        if bad <= allowed && period.offered.is_none() && share_max < lost {
            return verdict(false, format!("failures and stalls took {:.3}% of the closed loop's time", lost * 100.0));
        }
        let percent = bad as f64 * 100.0 / score.total as f64;
        let found = match tally.and_then(|tally| tally.latencies(self.kind).at_rank(score.total - allowed)) {
            _ if !is_latency => format!("{percent:.3}%"),
            Some(latency) => format!("{latency:.2?}"),
            None => format!("{bad} of {} failed or were slower", score.total),
        };
        verdict(bad <= allowed, found)
    }
}

impl AddAssign for Score {
    fn add_assign(&mut self, other: Score) {
        self.good += other.good;
        self.total += other.total;
        self.lost_seconds += other.lost_seconds;
        self.total_seconds += other.total_seconds;
    }
}

impl FromStr for Slo {
    type Err = String;

    fn from_str(text: &str) -> Result<Slo, String> {
        let plain = text.replace(' ', "").to_ascii_lowercase();
        let split = |sign| plain.split_once(sign).map(|(name, limit)| (name, sign, limit));
        let (name, sign, limit) = ["<=", ">=", "=", "<", ">"]
            .into_iter()
            .find_map(split)
            .ok_or_else(|| format!("{text:?} has no '=': an objective is NAME=LIMIT; try p99=10ms"))?;
        let of_kind = |kind: Kind| Some((Some(kind), name.strip_prefix(kind.name())?.strip_prefix('.')?));
        let (kind, name) = Kind::ALL.into_iter().find_map(of_kind).unwrap_or((None, name));
        if sign.starts_with(if name == "rate" { '<' } else { '>' }) {
            return Err(format!("{text:?} is reversed: a rate has a lower limit, latency and errors an upper one"));
        }
        let bound = match name {
            "errors" => Bound::Errors { share_max: parse_share(limit)? },
            "misses" if kind.is_some() => return Err(format!("{text:?}: misses count for all reads; try misses=0%")),
            "misses" => Bound::Misses { share_max: parse_share(limit)? },
            "rate" if kind.is_none() && limit.ends_with('%') => Bound::RateShare { min: parse_share(limit)? },
            "rate" => Bound::Rate { min: parse_rate(limit)? },
            _ => Bound::Latency { percent: parse_percent(name)?, max: parse_duration(limit)? },
        };
        Ok(Slo { text: text.trim().to_owned(), kind, bound })
    }
}

impl TryFrom<String> for Slo {
    type Error = String;

    fn try_from(text: String) -> Result<Slo, String> {
        text.parse()
    }
}

impl From<Slo> for String {
    fn from(slo: Slo) -> String {
        slo.text
    }
}

fn parse_percent(text: &str) -> Result<f64, String> {
    let number = if text == "max" { Some("100") } else { text.strip_prefix('p').filter(|number| *number != "100") };
    let percent = number.and_then(|number| number.parse().ok()).filter(|percent| *percent > 0.0 && *percent <= 100.0);
    percent.ok_or_else(|| {
        let kinds = Kind::ALL.map(Kind::name).join(", ");
        format!(
            "{text:?} is not one of p50, p99, p99.9 (any pNN), max, errors, misses, rate; the operations are {kinds}"
        )
    })
}

fn parse_rate(text: &str) -> Result<f64, String> {
    let rate = text.trim_end_matches("/s").parse().ok().filter(|rate: &f64| 0.0 < *rate && rate.is_finite());
    rate.ok_or_else(|| format!("{text:?} is not a number of operations a second; try rate=5000"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally() -> Tally {
        let mut tally = Tally::default();
        for micros in 1..=1000u64 {
            tally.record_done(Kind::Get, Duration::from_micros(micros));
            tally.record_done(Kind::Put, Duration::from_micros(micros * 10));
        }
        tally.record_failed(Kind::Put, "unknown", Duration::from_secs(2));
        tally
    }

    fn judge(slo: &str, tally: &Tally, offered: Option<f64>) -> Verdict {
        let slo: Slo = slo.parse().expect("a valid objective");
        let period = Period { length: Duration::from_secs(4), offered, pace: 1.0, operations: tally.total(), parts: 1 };
        slo.judge(slo.score(tally), period, Some(tally))
    }

    fn check(slo: &str, is_met: bool) {
        let verdict = judge(slo, &tally(), Some(500.25));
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
        check("get.errors=0%", true);
        check("put.errors <= 0.05 %", false);
        check("P99 < 11 ms", true);
        check("rate>=500/s", true);
        check("get.rate=251", false);
        check("rate=99.9%", true);
        check("rate=100%", false);
    }

    #[test]
    fn misses_are_a_share_of_the_answered_reads() {
        let mut tally = tally();
        assert!(judge("misses=0%", &tally, None).is_met, "a failure is not a miss");
        tally.not_found = 10;
        assert!(judge("misses=1%", &tally, None).is_met && !judge("misses=0.9%", &tally, None).is_met);
    }

    #[test]
    fn random_arrivals_do_not_miss_a_rate() {
        let mut tally = Tally::default();
        (0..370).for_each(|_| tally.record_done(Kind::Get, Duration::from_millis(1)));
        assert!(judge("rate=100%", &tally, Some(100.0)).is_met && judge("rate=100", &tally, Some(100.0)).is_met);
        assert!(!judge("rate=101", &tally, Some(100.0)).is_met && !judge("rate=100", &tally, None).is_met);
    }

    #[test]
    fn an_objective_that_nothing_was_measured_for_is_not_met() {
        assert!(!judge("p99=1s", &Tally::default(), None).is_met);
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
            "p99>1ms",
            "rate<5",
            "rate=0",
            "get.rate=5%",
            "get.misses=0%",
        ] {
            assert!(wrong.parse::<Slo>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn failed_and_unsent_operations_are_slower_than_any_limit() {
        check("max=1h", false);
        let mut tally = Tally::default();
        (0..999).for_each(|_| tally.record_done(Kind::Get, Duration::from_millis(1)));
        for is_met in [true, false] {
            tally.record_unsent(Kind::Get, 1);
            for slo in ["p99.9=1h", "get.p99.9=1h", "errors=0.1%"] {
                assert_eq!(judge(slo, &tally, Some(250.0)).is_met, is_met, "{slo}");
            }
        }
    }

    #[test]
    fn a_closed_loop_weighs_a_failure_or_a_stall_by_its_time() {
        let mut stalled = tally();
        assert!(judge("get.p99=1s", &stalled, None).is_met);
        stalled.record_done(Kind::Get, Duration::from_secs(3));
        assert!(!judge("get.p99=1s", &stalled, None).is_met && judge("get.p99=4s", &stalled, None).is_met);
        for slo in ["p99=1s", "errors=1%"] {
            assert!(judge(slo, &tally(), Some(1.0)).is_met && !judge(slo, &tally(), None).is_met, "{slo}");
        }
    }
}
