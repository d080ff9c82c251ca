//! The phases at the fixed rate. Each runs the load generator through the client library, and meanwhile causes an event.
//!
//! An event is a function that returns when it is over, with a remark for its row. The load goes on until then, and for
//! at least the time of a phase.

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant, UNIX_EPOCH};

use rustix::process::Signal;
use serde_json::Value;

use super::picture::Band;
use super::row::{PhaseRow, Surroundings, Tails};
use super::scenario::{NODES, READS};
use super::{Phase, Run, VICTIM};
use crate::bench::harness::host_gaps::HostGaps;
use crate::bench::harness::interrupt::check_interrupt;
use crate::bench::harness::load_generator::{Background, number};
use crate::bench::harness::table::grouped;
use crate::bench::harness::waiting::{pause, wait_for};
use crate::bench::report::Report;
use crate::bench::standby::as_of_seconds;

/// The key prefixes of the main load and of the client that loads new keys.
pub(super) const PREFIXES: [&str; 2] = ["key-", "new-"];
/// The time in which the client opens its connections and learns the usual latency. It is not measured.
const WARMUP: Duration = Duration::from_secs(1);
/// The time from the start of the load generator to the event: its start, the warm-up, and a margin.
const EVENT_AFTER: Duration = Duration::from_millis(1300);
/// The bound of a load that ends by an interrupt, beyond the waits of its phase.
const LOAD_MARGIN: Duration = Duration::from_secs(120);
/// A phase is repeated if the host has withheld more than this percentage of a core.
const STEAL_PERCENT_MAX: f64 = 10.0;
const ATTEMPTS_MAX: usize = 3;
/// The time for which the floor runs before each phase.
const FLOOR_SECONDS: u64 = 4;
const HANG: Duration = Duration::from_secs(5);
/// The node that restarts.
const RESTARTED: usize = 1;
/// How long a node may take to end after it has handed over its keys.
const LEAVER_ENDS_WITHIN: Duration = Duration::from_secs(20);
/// Directories beside those of the nodes. They are deleted after the phase, because that disturbs the disk.
const BACKUP: &str = "backup";
const LOST_DISK: &str = "lost-disk";

/// One measurement of a phase.
struct Attempt {
    /// The result of the load generator.
    result: Value,
    remark: Result<String, String>,
    band: Band,
    surroundings: Surroundings,
}

impl Run<'_> {
    /// Measures the fixed rate while `event` happens, and adds the row. The report also names each spoilt attempt.
    pub(super) fn measure_beside(
        &mut self,
        phase: Phase,
        report: &mut Report,
        event: impl Fn(&mut Self) -> Result<String, String>,
    ) -> Result<(), String> {
        let rate = self.fixed_rate(report)?;
        let mut attempt = self.attempt(phase, rate, &event)?;
        for _ in 1..ATTEMPTS_MAX {
            if !phase.is_repeatable() || attempt.remark.is_err() || !is_spoilt(&attempt.result) {
                break;
            }
            report.note(&format!(
                "`{}` was repeated after {:.0} % of steal time, with a P99 of gets of {:.1} ms.",
                phase.name(),
                number(&attempt.result, "steal_percent"),
                number(&attempt.result["get"], "p99_micros") / 1e3,
            ));
            self.prepare(phase, report)?;
            attempt = self.attempt(phase, rate, &event)?;
        }
        let Attempt { result, remark, band, surroundings } = attempt;
        self.keep(&phase.name(), &result);
        if phase == Phase::Steady {
            self.steady = Some(Tails::of(&result));
        }
        let shown = remark.clone().unwrap_or_else(|_| "**the event failed**".to_owned());
        report.add_phase(PhaseRow::new(phase, shown, &result, self.steady, rate).beside(surroundings));
        self.bands.push(band);
        remark.and(check_interrupt())
    }

    fn attempt(
        &mut self,
        phase: Phase,
        rate: u64,
        event: impl Fn(&mut Self) -> Result<String, String>,
    ) -> Result<Attempt, String> {
        let time = if phase == Phase::Steady { self.steady_time } else { self.phase_time };
        let floor_p99_millis = self.floor.measure(READS, FLOOR_SECONDS, rate)?.p99_millis;
        let gaps = HostGaps::watch();
        let load = Background::start(&mut self.fixed_load(rate, time + self.short_wait() + self.site.limit))?;
        pause(EVENT_AFTER)?;
        let (began, event_at) = (Instant::now(), UNIX_EPOCH.elapsed().unwrap_or_default());
        let remark = event(self);
        let event_took = began.elapsed();
        // After an interrupt, the seconds so far still make a row.
        _ = pause(time.saturating_sub(began.elapsed()));
        let result = load.interrupt()?;
        let host_gaps = gaps.end().count();
        let longest_turn_millis = self.site.longest_turn_millis();
        let surroundings = Surroundings { floor_p99_millis, host_gaps, longest_turn_millis };
        let band = Band::of(phase, &result, (phase != Phase::Steady).then_some((event_at, event_took)));
        if phase == Phase::Wipe && remark.as_deref().is_ok_and(has_ended) {
            self.loaded_refill = Some(event_took);
        }
        self.remove_leftovers()?;
        Ok(Attempt { result, remark, band, surroundings })
    }

    pub(super) fn remove_leftovers(&self) -> Result<(), String> {
        for leftover in [BACKUP, LOST_DISK].map(|name| self.site.cluster.directory.path().join(name)) {
            if leftover.exists() {
                fs::remove_dir_all(&leftover).map_err(|error| format!("{}: {error}", leftover.display()))?;
            }
        }
        Ok(())
    }

    fn fixed_load(&self, rate: u64, longest: Duration) -> Command {
        let mut command = self.generator.run(READS, WARMUP, longest + LOAD_MARGIN);
        // The timeout is the default of the client library. The connections only raise the bound of the calls in
        // progress, which a program does not have.
        command.args(["--client", "--timeout=5s", "--connections=48", "--arrivals=poisson", &format!("--rate={rate}")]);
        command.arg("--record").arg(self.record(PREFIXES[0]));
        command
    }

    pub(super) fn hang(&mut self) -> Result<String, String> {
        self.site.cluster.nodes[VICTIM].signal(Signal::STOP)?;
        let paused = pause(HANG);
        self.site.cluster.nodes[VICTIM].signal(Signal::CONT)?;
        paused.and_then(|()| self.until_in_sync(self.short_wait()))
    }

    pub(super) fn restart(&mut self) -> Result<String, String> {
        self.site.cluster.nodes[RESTARTED].stop()?;
        self.site.start_again(RESTARTED)?;
        self.until_in_sync(self.short_wait())
    }

    pub(super) fn kill(&mut self) -> Result<String, String> {
        self.site.kill(VICTIM);
        Ok(String::new())
    }

    pub(super) fn start_victim(&mut self) -> Result<String, String> {
        self.site.start_again(VICTIM)?;
        self.until_in_sync(self.short_wait())
    }

    pub(super) fn backup(&mut self) -> Result<String, String> {
        let place = self.site.cluster.directory.path().join(BACKUP);
        self.job(&["backup", "create", &format!("--to={}", place.display())], self.site.limit)
    }

    /// Runs a command that follows a job of the first node, and cancels it after `limit`.
    pub(super) fn job(&mut self, words: &[&str], limit: Duration) -> Result<String, String> {
        let began = Instant::now();
        let output = self.site.run(&mut self.site.admin_command(0, words), limit)?;
        let seconds = began.elapsed().as_secs_f64();
        Ok(if output.is_some() { format!("done in {seconds:.0} s") } else { format!("cancelled after {seconds:.0} s") })
    }

    pub(super) fn flood(&mut self) -> Result<String, String> {
        let mut flood = self.generator.run(1.0, Duration::ZERO, self.phase_time + LOAD_MARGIN);
        self.beside_second_client(flood.args(["--connections=48", "--depth=64"]), "gets")
    }

    pub(super) fn ingest(&mut self) -> Result<String, String> {
        // More keys than it can write in the phase.
        let mut load = self.site.generator(1 << 32).writing("load");
        load.args(["--connections=6", "--depth=64", "--prefix", PREFIXES[1], "--record"]).arg(self.record(PREFIXES[1]));
        self.beside_second_client(&mut load, "puts")
    }

    fn beside_second_client(&self, command: &mut Command, what: &str) -> Result<String, String> {
        let client = Background::start(command)?;
        pause(self.phase_time)?;
        let result = client.interrupt()?;
        self.keep(&format!("second-client-{what}"), &result);
        Ok(format!("{} {what} a second", grouped((number(&result, "done") / number(&result, "seconds")) as i64)))
    }

    pub(super) fn wipe(&mut self) -> Result<String, String> {
        self.site.kill(VICTIM);
        let (data, lost) = (self.site.cluster.data_of(VICTIM), self.site.cluster.directory.path().join(LOST_DISK));
        fs::rename(&data, lost).map_err(|error| format!("{}: {error}", data.display()))?;
        self.site.start_again(VICTIM)?;
        // A cluster that was not in sync before may never be.
        self.until_in_sync(if self.began_in_sync { self.site.limit } else { self.short_wait() })
    }

    pub(super) fn join(&mut self) -> Result<String, String> {
        self.site.join()?;
        self.move_keys(&["cluster", "add", "--yes"])
    }

    pub(super) fn leave(&mut self) -> Result<String, String> {
        // The node ends by itself.
        self.site.members.retain(|member| *member != NODES);
        let remark = self.move_keys(&["cluster", "leave", &format!("n{NODES}"), "--yes"])?;
        let has_ended = || self.site.cluster.nodes.get_mut(NODES).is_none_or(|node| !node.is_running());
        let has_ended = wait_for(LEAVER_ENDS_WITHIN, has_ended)?;
        self.site.cluster.remove_from(NODES);
        Ok(if has_ended { remark } else { format!("{remark}; **the node did not end, and was killed**") })
    }

    /// The standby is one node, which is killed after its copy.
    pub(super) fn standby(&mut self) -> Result<String, String> {
        let standby = self.site.start_other()?;
        standby.order(&["standby", "follow", &self.site.addresses().join(",")])?;
        let is_copied = || Ok(as_of_seconds(standby.cluster.admin()).is_some());
        Ok(match standby.until(self.site.limit, is_copied)? {
            Some(time) => format!("copied in {:.0} s", time.as_secs_f64()),
            None => format!("**not copied after {} s**", self.site.limit.as_secs()),
        })
    }

    /// Changes the ring, and waits until the keys have moved.
    fn move_keys(&mut self, words: &[&str]) -> Result<String, String> {
        self.site.order(words)?;
        let began = Instant::now();
        let have_moved = self.site.until(self.site.limit, || self.site.is_ring_settled())?.is_some();
        let seconds = began.elapsed().as_secs_f64();
        Ok(if have_moved {
            format!("keys moved in {seconds:.0} s")
        } else {
            format!("**keys still move after {seconds:.0} s**")
        })
    }

    fn until_in_sync(&self, limit: Duration) -> Result<String, String> {
        Ok(match self.site.until_in_sync(limit)? {
            Some(time) => format!("in sync after {:.0} s", time.as_secs_f64()),
            None => format!("**not in sync after {} s**", limit.as_secs()),
        })
    }
}

/// False for the remark of an event that has not ended within its limit.
pub(super) fn has_ended(remark: &str) -> bool {
    !remark.starts_with("**") && !remark.starts_with("cancelled")
}

/// True if the host has disturbed the latencies. A result with a failed request always counts.
fn is_spoilt(result: &Value) -> bool {
    let failed = number(&result["get"], "failed") + number(&result["put"], "failed") + number(result, "not_found");
    STEAL_PERCENT_MAX < number(result, "steal_percent") && failed == 0.0
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn steal_time_spoils_a_result_unless_a_request_has_failed() {
        let spoilt = |steal: u8, failed: u8| {
            is_spoilt(
                &json!({ "steal_percent": steal, "not_found": 0, "get": { "failed": 0 }, "put": { "failed": failed } }),
            )
        };
        assert_eq!([spoilt(2, 0), spoilt(30, 0), spoilt(30, 1)], [false, true, false]);
    }
}
