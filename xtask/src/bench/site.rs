//! The driver of a cluster under load, for the benchmarks with much data: its commands, its counts, waits with a bound,
//! and the verification of its keys.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rondo_test_common::launcher::{Log, Process};
use rondo_test_common::node::{is_in_sync, is_ready, series_in};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::bench::harness::Harness;
use crate::bench::harness::load_generator::{LoadGenerator, Target, VALUE_BYTES, number};
use crate::bench::harness::process::Usage;
use crate::bench::harness::slow_link::SlowLink;
use crate::bench::harness::table::{Goal, Row, grouped};
use crate::bench::harness::waiting::{pause, wait_for};
use crate::bench::report::Report;
use crate::servers::{Cluster, ClusterOptions, PeerRoute, Server, http_get, series};

/// The bound of steps whose work does not grow with the data, unless `--wait-seconds` is lower.
const SHORT_LIMIT: Duration = Duration::from_secs(60);
/// A state counts once it has held for this long. The reports of the nodes are up to a second old.
const HOLDS_FOR: Duration = Duration::from_millis(1500);
/// The time in which an interrupted command cancels its job.
const CANCELLED_WITHIN: Duration = Duration::from_secs(10);
/// Four times the interval at which shards publish their metrics.
const PUBLISHED_WITHIN: Duration = Duration::from_secs(1);
/// Writing or reading all keys may take this many times the bound of a step.
const ALL_KEYS_LIMITS: u32 = 4;

/// The time that a piece of work took; `None` if it did not end within its bound.
pub type Took = Option<Duration>;

/// The nodes and the keys of a [`Site`].
pub struct SiteOptions<'a> {
    /// The program of the nodes, if it is not the one under test.
    pub program: Option<&'a Path>,
    pub nodes: usize,
    pub settings: &'a str,
    pub memory_mib: Option<u64>,
    pub cpu_percent: Option<u64>,
    /// The link through which the nodes reach each other.
    pub link: Option<Arc<SlowLink>>,
    pub keys: u64,
    pub value_bytes: usize,
    /// Whether the values are JSON records, which compress.
    pub is_json: bool,
    pub has_redis_ports: bool,
}

impl SiteOptions<'_> {
    /// Three nodes with default settings, and random values of 1 KB.
    pub fn of(keys: u64) -> Self {
        SiteOptions {
            program: None,
            nodes: 3,
            settings: "",
            memory_mib: None,
            cpu_percent: None,
            link: None,
            keys,
            value_bytes: VALUE_BYTES,
            is_json: false,
            has_redis_ports: false,
        }
    }
}

/// A cluster whose keyspace `default` has the keys of the load generator.
pub struct Site<'a> {
    pub cluster: Cluster,
    /// The nodes that are meant to run, in ascending order.
    pub members: Vec<usize>,
    pub keys: u64,
    value_bytes: usize,
    is_json: bool,
    /// The first share of the ring, if only that has keys.
    pub ring_share: Option<f64>,
    /// The bytes of a key's record in the log, which are about those in a run. 0 until the keys are loaded.
    pub record_bytes: f64,
    /// The bound of work that grows with the data.
    pub limit: Duration,
    /// The prefix and the count of further keys that steps have written with the load generator.
    pub further_keys: Vec<(&'static str, u64)>,
    /// The member that a step has killed and not yet started.
    killed: Option<usize>,
    harness: &'a Harness,
}

impl<'a> Site<'a> {
    /// Starts the nodes, and waits until they are in sync.
    pub fn start(harness: &'a Harness, limit: Duration, options: SiteOptions<'_>) -> Result<Site<'a>, String> {
        let SiteOptions { program, nodes, settings, link, keys, value_bytes, is_json, .. } = options;
        let SiteOptions { memory_mib, cpu_percent, has_redis_ports, .. } = options;
        let settings = format!("redis-listen = \"\"\n{settings}");
        let peer_route = link.map(|link| Box::new(move |peer| link.lead_to(peer)) as PeerRoute);
        let options =
            ClusterOptions { settings, memory_mib, cpu_percent, peer_route, client_route: None, has_redis_ports };
        let cluster = Cluster::start(program.unwrap_or(&harness.programs.rondo), nodes, options)?;
        let site = Site {
            cluster,
            members: (0..nodes).collect(),
            keys,
            value_bytes,
            is_json,
            ring_share: None,
            record_bytes: 0.0,
            limit,
            further_keys: Vec::new(),
            killed: None,
            harness,
        };
        ended(site.until_in_sync(site.short_limit())?).map_err(|error| site.explain(format!("founding: {error}")))?;
        Ok(site)
    }

    /// Starts another cluster of one node, without limits.
    pub fn start_other(&self) -> Result<Site<'a>, String> {
        Site::start(self.harness, self.limit, SiteOptions { nodes: 1, ..SiteOptions::of(self.keys) })
    }

    pub fn kill(&mut self, node: usize) {
        self.cluster.nodes[node].kill();
        self.killed = Some(node);
    }

    pub fn start_again(&mut self, node: usize) -> Result<(), String> {
        self.killed.take_if(|killed| *killed == node);
        self.cluster.start_again(node)
    }

    /// Starts the members that are down.
    pub fn start_members(&mut self) -> Result<(), String> {
        for node in self.members.clone() {
            if !self.cluster.nodes[node].is_running() {
                self.start_again(node)?;
            }
        }
        Ok(())
    }

    /// Starts a further member, which owns no keys yet, and returns its index.
    pub fn join(&mut self) -> Result<usize, String> {
        let node = self.cluster.nodes.len();
        self.cluster.join()?;
        self.members.push(node);
        Ok(node)
    }

    /// Fails if a member has ended by itself.
    pub fn check_members(&self) -> Result<(), String> {
        let has_ended = |node: &&usize| self.killed != Some(**node) && Usage::of(&[self.pid(**node)]).is_err();
        self.members
            .iter()
            .find(has_ended)
            .map_or(Ok(()), |node| Err(format!("n{node} has ended, perhaps for lack of memory")))
    }

    pub fn short_limit(&self) -> Duration {
        self.limit.min(SHORT_LIMIT)
    }

    pub fn generator(&self, keys: u64) -> LoadGenerator {
        let generator = self.harness.load_generator(Target::Rondo(self.addresses().join(",")), keys);
        generator.with_value_bytes(self.value_bytes).with_json(self.is_json).with_ring_share(self.ring_share)
    }

    pub fn addresses(&self) -> Vec<String> {
        self.members.iter().map(|node| self.cluster.nodes[*node].address.to_string()).collect()
    }

    /// A command of the program under test, for the admin port of `node`.
    pub fn admin_command(&self, node: usize, words: &[&str]) -> Command {
        let mut command = Command::new(&self.harness.programs.rondo);
        command.args(words).arg("--json").arg(format!("--admin={}", self.cluster.admins()[node]));
        command
    }

    /// A command of the program under test, as a client.
    pub fn client_command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.harness.programs.rondo);
        command.args(words).arg(format!("--addr={}", self.addresses().join(","))).env_remove("RONDO_ADMIN");
        command
    }

    /// Changes the cluster. A refusal is repeated for a while, because a new member or an earlier change may cause it.
    pub fn order(&self, words: &[&str]) -> Result<(), String> {
        let mut last = Ok(None);
        wait_for(self.short_limit(), || {
            last = self.run(&mut self.admin_command(self.members[0], words), self.short_limit());
            last.is_ok()
        })?;
        ended(last?).map(drop)
    }

    /// Runs a command, and returns its output; `None` if it was interrupted after `limit`.
    pub fn run(&self, command: &mut Command, limit: Duration) -> Result<Option<String>, String> {
        Running::start(command)?.finish(self, limit)
    }

    /// Runs the load generator on all keys, and returns its result. Fails if the load generator does.
    pub fn on_all_keys(&self, command: &mut Command) -> Result<Value, String> {
        parse(&ended(self.run(command, ALL_KEYS_LIMITS * self.limit)?)?)
    }

    /// Runs `verify` commands of the load generator, and adds a row for each. Fails if a key is wrong or unreadable.
    pub fn verify(&self, checks: Vec<(&str, Command)>, report: &mut Report) -> Result<(), String> {
        let mut problems = Vec::new();
        for (what, mut command) in checks {
            match self.on_all_keys(&mut command) {
                Ok(result) => {
                    let what = format!("{what}, of {}", grouped(number(&result, "done") as i64));
                    report.add_row(Row::new(what, number(&result, "wrong_keys"), "").with_goal(Goal::AtMost(0.0)));
                }
                Err(error) => problems.push(format!("{what}: {error}")),
            }
        }
        if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
    }

    /// Polls `condition`, for which an error means "not yet". Fails at once if a member has ended by itself.
    pub fn until(&self, limit: Duration, mut condition: impl FnMut() -> Result<bool, String>) -> Result<Took, String> {
        let (began, mut last) = (Instant::now(), Ok(false));
        wait_for(limit, || {
            last = condition();
            last == Ok(true) || self.check_members().is_err()
        })?;
        self.check_members()?;
        Ok(last?.then(|| began.elapsed()))
    }

    /// Like [`Site::until`], for a condition that must last. Returns the time until it began to hold.
    pub fn until_lasting(
        &self,
        limit: Duration,
        mut condition: impl FnMut() -> Result<bool, String>,
    ) -> Result<Took, String> {
        let (began, mut since) = (Instant::now(), None);
        let lasted = self.until(limit + HOLDS_FOR, || {
            let (asked, holds) = (Instant::now(), condition());
            since = (holds == Ok(true)).then(|| since.unwrap_or(asked));
            holds.map(|_| since.is_some_and(|since| HOLDS_FOR <= since.elapsed()))
        })?;
        Ok(lasted.and(since).map(|since| since - began))
    }

    pub fn until_in_sync(&self, limit: Duration) -> Result<Took, String> {
        self.until_lasting(limit, || Ok(self.is_in_sync()))
    }

    pub fn is_in_sync(&self) -> bool {
        self.members.iter().all(|node| is_in_sync(self.cluster.admins()[*node]))
    }

    pub fn is_ready(&self, node: usize) -> bool {
        is_ready(self.cluster.admins()[node])
    }

    pub fn is_ring_settled(&self) -> Result<bool, String> {
        Ok(self.topology()?["steps_left"] == 0)
    }

    pub fn topology(&self) -> Result<Value, String> {
        let text = self.get(self.members[0], "/admin/cluster")?;
        serde_json::from_str(&text).map_err(|error| format!("/admin/cluster: {error}"))
    }

    /// The sum of a metric over `nodes`. `name` may end with one label in braces. A missing metric is an error.
    pub fn metric(&self, nodes: &[usize], name: &str) -> Result<f64, String> {
        let of_node = |node: &usize| {
            sum_of_series(&self.get(*node, "/metrics")?, name).ok_or_else(|| format!("n{node} has no metric {name}"))
        };
        nodes.iter().map(of_node).sum()
    }

    /// Like [`Site::metric`], but waits until the shards have published all that has happened.
    pub fn final_metric(&self, nodes: &[usize], name: &str) -> Result<f64, String> {
        pause(PUBLISHED_WITHIN).and_then(|()| self.metric(nodes, name))
    }

    /// The longest turn of a shard since the start of each node that answers; NaN if none reports one.
    pub fn longest_turn_millis(&self) -> f64 {
        let turns = self.cluster.admins().iter().flat_map(|admin| series(*admin, "rondo_shard_longest_turn_seconds"));
        1e3 * turns.fold(f64::NAN, f64::max)
    }

    pub fn pid(&self, node: usize) -> u32 {
        self.cluster.nodes[node].pid()
    }

    pub fn get(&self, node: usize, path: &str) -> Result<String, String> {
        http_get(self.cluster.admins()[node], path).map_err(|error| format!("{path} of n{node}: {error}"))
    }

    /// Adds the verdict of `rondo status` and the ends of the logs to an error.
    pub fn explain(&self, error: String) -> String {
        let status = self.run(&mut self.client_command(&["status"]), CANCELLED_WITHIN);
        let status = status.map_or_else(|printed| printed, Option::unwrap_or_default);
        self.cluster.with_logs(format!("{error}\n{}", status.trim_end()))
    }
}

impl Drop for Site<'_> {
    /// A clean stop would write checkpoints that are deleted at once.
    fn drop(&mut self) {
        self.cluster.nodes.iter_mut().for_each(Server::kill);
    }
}

/// A command in progress. It writes to files, because its output may be larger than a pipe.
pub struct Running {
    process: Process,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Running {
    pub fn start(command: &mut Command) -> Result<Running, String> {
        let file = || NamedTempFile::new().map_err(|error| format!("cannot create a file: {error}"));
        let (stdout, stderr) = (file()?, file()?);
        let open = |file: &NamedTempFile| Log(file.path().to_owned()).open();
        let process = Process::start(command.stdin(Stdio::null()).stdout(open(&stdout)?).stderr(open(&stderr)?))?;
        Ok(Running { process, stdout, stderr })
    }

    /// Waits for the end, and returns the output; `None` if the command was interrupted after `limit`.
    pub fn finish(mut self, site: &Site<'_>, limit: Duration) -> Result<Option<String>, String> {
        site.until(limit, || Ok(!self.process.is_running()))?;
        let Some(status) = self.process.status() else {
            self.process.signal(Signal::INT).map_err(|error| error.to_string())?;
            return wait_for(CANCELLED_WITHIN, || !self.process.is_running()).map(|_| None);
        };
        let read = |file: &NamedTempFile| fs::read_to_string(file).map_err(|error| error.to_string());
        if status.success() {
            return read(&self.stdout).map(Some);
        }
        Err(format!("{status}: {}{:.2000}", read(&self.stderr)?, read(&self.stdout)?))
    }
}

/// Turns the absence of an end into the error of a step.
pub fn ended<T>(result: Option<T>) -> Result<T, String> {
    result.ok_or_else(|| "no end".to_owned())
}

/// A row with the time of a piece of work.
pub fn time_row(what: impl Into<String>, took: Took) -> Row {
    Row::new(what, took.map_or(f64::NAN, |took| took.as_secs_f64()), "s").ended(took.is_some())
}

pub fn parse(output: &str) -> Result<Value, String> {
    serde_json::from_str(output).map_err(|error| format!("{error}: {output:.200}"))
}

fn sum_of_series(scrape: &str, name: &str) -> Option<f64> {
    series_in(scrape, name).into_iter().reduce(|sum, value| sum + value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metric_is_the_sum_of_its_series_and_a_missing_one_is_not_zero() {
        let scrape = "a{shard=\"0\",port=\"peer\"} 1\na{shard=\"1\",port=\"peer\"} 2\na{port=\"client\"} 4\nab 8\n";
        let sums = ["a", "a{port=\"peer\"}", "ab", "b"].map(|name| sum_of_series(scrape, name));
        assert_eq!(sums, [Some(7.0), Some(3.0), Some(8.0), None]);
    }
}
