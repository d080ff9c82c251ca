//! Measures a standby of three nodes that follows three others through a link with a round trip of 80 ms.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use serde_json::Value;

use super::harness::load_generator::{VALUE_BYTES, number};
use super::harness::process::{Usage, settle};
use super::harness::slow_link::SlowLink;
use super::harness::statistics::percentile;
use super::harness::table::{Goal, Row};
use super::harness::{Harness, say};
use super::report::Report;
use crate::proc::output;
use crate::servers::{Cluster, http_get, wait_within};

const ROUND_TRIP: Duration = Duration::from_millis(80);
const KEYS_A_SECOND: u64 = 30_000;
/// The size of the load generator's keys.
const KEY_BYTES: f64 = 16.0;
const WAIT_MAX: Duration = Duration::from_secs(600);
const QUIET_FOR: Duration = Duration::from_secs(2);

struct Sites<'a> {
    harness: &'a Harness,
    primary: Cluster,
    standby: Cluster,
    link: Arc<SlowLink>,
}

/// The result of puts at the primary.
struct Puts {
    count: f64,
    rate: f64,
    /// Of the primary.
    cpu_micros: f64,
    /// Sorted samples, in seconds; empty without a standby.
    lags: Vec<f64>,
}

pub fn measure(harness: &Harness, report: &mut Report) -> Result<(), String> {
    let (primary, standby) = (harness.cluster(3, &[])?, harness.cluster(3, &[])?);
    let mut sites = Sites { harness, primary, standby, link: Arc::new(SlowLink::with_round_trip(ROUND_TRIP)) };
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
    report.add_row(Row::new("the same, of the fill", fill.div_duration_f64(copy), "").with_goal(Goal::AtLeast(0.5)));

    say("the highest rate of both clusters");
    let began = Instant::now();
    let burst = sites.puts("--depth 16", false)?;
    sites.await_copy()?;
    let highest = burst.count / began.elapsed().as_secs_f64();
    report.add_row(Row::new("the highest rate of puts, until all are copied", highest, "/s"));
    let half = format!("--rate {:.0}", highest / 2.0);
    sites.measure_steady(&half, report)?;
    sites.measure_absence(&half, report)?;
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
            let puts = self.puts(rate, is_json)?;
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
                Row::new(format!("{values}: P99 of the lag at half that rate"), lag, "s").with_goal(Goal::AtMost(2.0)),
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
        let alone = self.puts(rate, false)?;
        let missed = alone.count + self.puts(rate, false)?.count;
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

    fn follow(&self) -> Result<(), String> {
        self.command(&["follow", &self.addresses_through_link(&self.primary)?])
    }

    fn addresses_through_link(&self, cluster: &Cluster) -> Result<String, String> {
        let addresses =
            cluster.nodes.iter().map(|node| self.link.lead_to(node.address).map(|address| address.to_string()));
        Ok(addresses.collect::<Result<Vec<_>, _>>().map_err(|error| error.to_string())?.join(","))
    }

    fn command(&self, words: &[&str]) -> Result<(), String> {
        let mut command = Command::new(&self.harness.programs.rondo);
        output(command.arg("standby").args(words).arg(format!("--admin={}", self.standby.admin()))).map(drop)
    }

    /// Writes new keys for the usual time, and samples the lag meanwhile.
    fn puts(&self, arguments: &str, is_json: bool) -> Result<Puts, String> {
        let generator = self.harness.load_generator(&self.primary, 100_000_000).with_json(is_json);
        let (duration, before) = (Duration::from_secs(self.harness.seconds()), Usage::of(&self.primary.pids())?);
        let mut command = generator.run(0.0, Duration::ZERO, duration);
        command.arg("--connections=16").args(arguments.split_whitespace());
        let load = thread::spawn(move || crate::proc::json(&mut command));
        let mut lags = Vec::new();
        while !load.is_finished() {
            lags.extend(self.as_of_seconds().map(|as_of| unix_seconds() - as_of));
            thread::sleep(Duration::from_millis(50));
        }
        lags.sort_by(f64::total_cmp);
        let count = number(&load.join().map_err(|_| "the load has panicked")??["put"], "done");
        let cpu_micros = Usage::of(&self.primary.pids())?.cpu_micros - before.cpu_micros;
        Ok(Puts { count, rate: count / duration.as_secs_f64(), cpu_micros, lags })
    }

    fn as_of_seconds(&self) -> Option<f64> {
        let site: Value = serde_json::from_str(&http_get(self.standby.admin(), "/admin/standby").ok()?).ok()?;
        Some(site["links"][0]["as_of_unix_ms"].as_f64()? / 1000.0)
    }

    fn await_copy(&self) -> Result<(), String> {
        let now = unix_seconds();
        wait_within("the standby", WAIT_MAX, || self.as_of_seconds().is_some_and(|as_of| now <= as_of))
    }

    fn settle(&self) -> Result<(), String> {
        self.primary.wait_until_in_sync()?;
        settle(&[self.primary.pids(), self.standby.pids()].concat(), QUIET_FOR, WAIT_MAX).map(drop)
    }
}

fn unix_seconds() -> f64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}
