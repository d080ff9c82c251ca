//! Measures a standby of three nodes that follows three others through a link with a round trip of 80 ms.

mod many_shards;
pub mod round_trips;
mod sites;

use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use super::harness::load_generator::VALUE_BYTES;
use super::harness::process::Usage;
use super::harness::statistics::percentile;
use super::harness::table::{Goal, Row};
use super::harness::{Harness, say};
use super::report::Report;
use sites::Sites;
pub use sites::as_of_seconds;

const ROUND_TRIP: Duration = Duration::from_millis(80);
const KEYS_A_SECOND: u64 = 60_000;
/// The size of the load generator's keys.
const KEY_BYTES: f64 = 16.0;

pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    measure_few_shards(harness, report)?;
    many_shards::measure(harness, report)
}

fn measure_few_shards(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let mut sites = Sites::start(harness, [(3, 1); 2], ROUND_TRIP)?;
    let keys = KEYS_A_SECOND * harness.seconds();
    harness.load_generator(&sites.primary, keys).load()?;
    let fill = sites.measure_fill()?;
    say("the first copy");
    sites.settle()?;
    let began = Instant::now();
    sites.follow()?;
    sites.await_copy()?;
    let (copy, megabytes) = (began.elapsed(), (keys * VALUE_BYTES as u64) as f64 / 1e6);
    report.add_row(Row::new("a fill of a node", megabytes / fill.as_secs_f64(), "MB/s"));
    report.add_row(Row::new("the first copy, to three replicas", megabytes / copy.as_secs_f64(), "MB/s"));
    report.add_row(Row::new("the same, of the fill", fill.div_duration_f64(copy), "").with_goal(Goal::AtLeast(0.7)));
    harness.load_generator(&sites.primary, keys).expect_all_keys()?;
    harness.load_generator(&sites.standby, keys).expect_all_keys()?;

    say("the highest rate of both clusters");
    sites.settle()?;
    let highest = sites.highest_rate()?;
    report.add_row(Row::new("the highest rate of puts, until all are copied", highest, "/s"));
    let half = format!("--rate {:.0}", highest / 2.0);
    sites.measure_steady(&half, report)?;
    sites.measure_absence(&half, report)?;
    sites.verify()?;
    sites.measure_switch(report)
}

impl Sites<'_> {
    fn measure_fill(&mut self) -> Result<Duration, String> {
        say("a fill");
        self.settle()?;
        self.primary.lose_disk(2)?;
        self.primary.wait_until_in_sync()
    }

    fn measure_steady(&self, rate: &str, report: &mut Report) -> Result<(), String> {
        for (values, is_json, most) in [("random bytes", false, 1.2), ("JSON", true, 0.6)] {
            say(&format!("half of that rate, with {values}"));
            self.settle()?;
            let before = self.link.bytes.load(Ordering::Relaxed);
            let puts = self.puts(rate, self.harness.seconds(), is_json)?;
            self.await_copy()?;
            let share = (self.link.bytes.load(Ordering::Relaxed) - before) as f64
                / puts.count
                / (KEY_BYTES + VALUE_BYTES as f64);
            report.add_row(
                Row::new(format!("{values}: bytes between the sites, of keys and values"), share, "")
                    .with_goal(Goal::AtMost(most)),
            );
            let lag = percentile(&puts.lags, 99).unwrap_or(f64::NAN);
            report.add_row(
                Row::new(format!("{values}: P99 of the lag at half that rate"), lag, "s").with_goal(Goal::AtMost(1.0)),
            );
        }
        Ok(())
    }

    /// A busy standby on the same cores makes the primary's batches larger, which hides its cost. So the passes and the
    /// objects are measured without puts.
    fn measure_absence(&self, rate: &str, report: &mut Report) -> Result<(), String> {
        say("the same while the link is cut");
        let followed = self.idle_cpu_micros_a_second()?;
        self.link.is_cut.store(true, Ordering::Relaxed);
        let passes = followed - self.idle_cpu_micros_a_second()?;
        let alone = self.puts(rate, self.harness.seconds(), false)?;
        let missed = alone.count + self.puts(rate, self.harness.seconds(), false)?.count;
        self.settle()?;
        let (began, before) = (Instant::now(), Usage::of(&self.primary.pids())?);
        self.link.is_cut.store(false, Ordering::Relaxed);
        self.await_copy()?;
        let catching_up = missed / began.elapsed().as_secs_f64() / alone.rate;
        report
            .add_row(Row::new("catching up, of the rate of the writes", catching_up, "").with_goal(Goal::AtLeast(2.0)));
        let (put, object) = (
            alone.cpu_micros / alone.count,
            (Usage::of(&self.primary.pids())?.cpu_micros - before.cpu_micros) / missed,
        );
        report.add_row(Row::new("CPU of the primary: a put", put, "us"));
        report.add_row(Row::new("CPU of the primary: an object for the standby", object, "us"));
        report.add_row(Row::new("CPU of the primary: passes without writes, of a core", passes / 1e4, "%"));
        let added = 100.0 * (object + passes / alone.rate) / put;
        report.add_row(Row::new("CPU that the standby adds", added, "%").with_goal(Goal::AtMost(15.0)));
        Ok(())
    }

    fn idle_cpu_micros_a_second(&self) -> Result<f64, String> {
        self.settle()?;
        let (seconds, before) = (self.harness.seconds(), Usage::of(&self.primary.pids())?);
        thread::sleep(Duration::from_secs(seconds));
        Ok((Usage::of(&self.primary.pids())?.cpu_micros - before.cpu_micros) / seconds as f64)
    }

    fn measure_switch(&self, report: &mut Report) -> Result<(), String> {
        say("a switch");
        self.settle()?;
        let back = self.addresses_through_link(&self.standby)?;
        let began = Instant::now();
        self.command(&["switch", "--reached-at", &back])?;
        report.add_row(
            Row::new("a switch, from the command until the standby takes writes", began.elapsed().as_secs_f64(), "s")
                .with_goal(Goal::AtMost(5.0)),
        );
        Ok(())
    }
}
