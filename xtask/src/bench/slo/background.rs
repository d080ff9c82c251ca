//! The phases that show that background work ends: its times on an idle cluster, and a store under writes alone.

use std::time::{Duration, Instant};

use super::Run;
use super::events::{PREFIXES, has_ended};
use crate::bench::harness::load_generator::{Background, number};
use crate::bench::harness::table::{Goal, Row};
use crate::bench::harness::waiting::pause;
use crate::bench::report::Report;
use crate::bench::site::time_row;

/// The highest time of a refill at the fixed rate, as a multiple of that on an idle cluster.
const REFILL_TIMES_IDLE_MAX: f64 = 5.0;
/// Above this number of files for a key, compaction has a backlog.
const RUNS_PER_KEY_MAX: f64 = 48.0;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

impl Run<'_> {
    /// Times a backup, a scrub and a refill without requests.
    pub(super) fn idle(&mut self, report: &mut Report) -> Result<(), String> {
        let mut time = |what: &str, work: fn(&mut Self) -> Result<String, String>| {
            let began = Instant::now();
            let remark = work(self)?;
            let took = has_ended(&remark).then(|| began.elapsed());
            report.add_row(time_row(format!("without requests, {what}"), took));
            self.remove_leftovers().map(|()| took)
        };
        time("a backup", Run::backup)?;
        time("a scrub", |run| run.job(&["scrub"], run.site.limit))?;
        let refill = time("a refill", Run::wipe)?;
        if let Some((loaded, refill)) = self.loaded_refill.zip(refill) {
            let row = Row::new("a refill at the fixed rate, relative to that", loaded.div_duration_f64(refill), "");
            report.add_row(row.with_goal(Goal::AtMost(REFILL_TIMES_IDLE_MAX)));
        }
        Ok(())
    }

    /// Overwrites the keys at the highest rate for two steady phases, and reports the peaks of each.
    pub(super) fn writes(&mut self, report: &mut Report) -> Result<(), String> {
        let mut puts = self.generator.run(0.0, Duration::ZERO, 2 * self.steady_time + self.site.limit);
        puts.args(["--connections=18", "--depth=32", "--record"]).arg(self.record(PREFIXES[0]));
        let puts = Background::start(&mut puts)?;
        for half in ["first", "second"] {
            let (began, mut runs, mut space) = (Instant::now(), 0.0f64, 0.0f64);
            while began.elapsed() < self.steady_time {
                pause(SAMPLE_INTERVAL)?;
                for node in &self.site.members {
                    let metric = |name| self.site.metric(&[*node], name);
                    runs = runs.max(metric("rondo_store_runs_per_key")?);
                    space = space.max(metric("rondo_store_disk_bytes")? / metric("rondo_store_live_bytes")?);
                }
            }
            let row = Row::new(format!("only puts, {half} half: most files for a key"), runs, "");
            report.add_row(row.with_goal(Goal::AtMost(RUNS_PER_KEY_MAX)));
            report.add_row(Row::new("their largest size, relative to the live data", space, ""));
        }
        let result = puts.interrupt()?;
        report.add_row(Row::new("the rate of those puts", number(&result, "done") / number(&result, "seconds"), "/s"));
        report.add_row(Row::new("failed ones", number(&result["put"], "failed"), "").with_goal(Goal::AtMost(0.0)));
        Ok(())
    }
}
