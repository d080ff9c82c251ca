//! The phases at the highest rate: the load, the overload and the verification.
//!
//! They use the load generator's own connections, because the client library would take too much of the shared cores.
//! Only the highest rate, from which the fixed one follows, goes through the library.

use std::time::Duration;

use serde_json::Value;

use super::Run;
use super::events::PREFIXES;
use super::scenario::READS;
use crate::bench::harness::load_generator::{number, result_of, without_failures};
use crate::bench::harness::say;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::report::Report;
use crate::bench::site::time_row;

/// The longest measurement of a highest rate.
const PROBE_TIME_MAX: Duration = Duration::from_secs(5);
const IN_SYNC_SECONDS_MAX: f64 = 10.0;
const SLOWEST_PUT_MILLIS_MAX: f64 = 500.0;
const TIMELY_PERCENT_MIN: f64 = 85.0;

impl Run<'_> {
    /// Writes every key, with the default quorum.
    pub(super) fn load(&mut self, report: &mut Report) -> Result<(), String> {
        say(&format!("the load of {} keys", grouped(self.site.keys as i64)));
        let mut load = self.generator.writing("load");
        let result = without_failures(result_of(load.args(["--connections=18", "--depth=32", "--retry-for=120s"]))?)?;
        self.keep("load", &result);
        let what = format!("a load of {} keys at the highest rate", grouped(self.site.keys as i64));
        report.add_row(Row::new(what, rate_of(&result), "/s"));
        report.add_row(
            Row::new("its slowest put", number(&result["put"], "max_micros") / 1e3, "ms")
                .with_goal(Goal::AtMost(SLOWEST_PUT_MILLIS_MAX)),
        );
        report.add_row(Row::new("its puts that were repeated", number(&result, "retries"), ""));
        let took = self.site.until_in_sync(self.site.limit)?;
        report.add_row(time_row("in sync after its end", took).with_goal(Goal::AtMost(IN_SYNC_SECONDS_MAX)));
        Ok(())
    }

    /// The rate of `--rate`, or else `--rate-percent` of the highest one through the same client. The first call
    /// measures that.
    pub(super) fn fixed_rate(&mut self, report: &mut Report) -> Result<u64, String> {
        if let Some(rate) = self.rate {
            return Ok(rate);
        }
        let highest = self.highest_rate(READS, &["--client"])?;
        report.add_row(Row::new("the highest rate of 90 % gets, through the client", highest, "/s"));
        Ok(*self.rate.insert((highest * f64::from(self.rate_percent) / 100.0).ceil() as u64))
    }

    pub(super) fn overload(&mut self, report: &mut Report) -> Result<(), String> {
        let highest = self.highest_rate(1.0, &[])?;
        report.add_row(Row::new("the highest rate of gets", highest, "/s"));
        let mut step = self.generator.writing("step");
        step.args(["--reads=1", "--factors=2", "--timeout=200ms", "--connections=48", &format!("--rate={highest}")]);
        let result = result_of(step.arg(format!("--duration={}s", self.phase_time.as_secs().div_ceil(2))))?;
        self.keep("overload", &result);
        let step = &result["steps"][0];
        let what = "twice that rate with a timeout of 200 ms: timely replies, of the highest rate";
        let timely = 100.0 * number(step, "good_per_second") / highest;
        report.add_row(Row::new(what, timely, "%").with_goal(Goal::AtLeast(TIMELY_PERCENT_MIN)));
        if let Some(why) = step["was_the_limit"].as_str() {
            report.note(&format!("In `overload` the load generator was a limit: {why}."));
        }
        Ok(())
    }

    /// Checks that every loaded key has an intact value, and that no acknowledged write of a phase is lost.
    pub(super) fn verify(&mut self, report: &mut Report) -> Result<(), String> {
        let mut checks = vec![("loaded keys that are missing or damaged", self.generator.command("verify"))];
        let whats = ["keys without their last acknowledged put", "new keys of the other client that are missing"];
        for (prefix, what) in PREFIXES.into_iter().zip(whats).filter(|(prefix, _)| self.record(prefix).exists()) {
            let mut command = self.generator.command("verify");
            command.args(["--prefix", prefix, "--record"]).arg(self.record(prefix));
            checks.push((what, command));
        }
        for (_, command) in &mut checks {
            command.args(["--connections=12", "--depth=32", "--retry-for=120s"]);
        }
        self.site.verify(checks, report)
    }

    fn highest_rate(&self, reads: f64, flags: &[&str]) -> Result<f64, String> {
        let mut command = self.generator.run(reads, Duration::ZERO, self.phase_time.min(PROBE_TIME_MAX));
        Ok(rate_of(&without_failures(result_of(command.args(["--connections=48", "--depth=2"]).args(flags))?)?))
    }
}

fn rate_of(result: &Value) -> f64 {
    number(result, "done") / number(result, "seconds")
}
