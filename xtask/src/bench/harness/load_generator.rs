//! Runs the load generator against one target.

use std::net::SocketAddr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use rondo_test_common::launcher::Process;
use rustix::process::Signal;
use serde_json::Value;

use super::interrupt::check_interrupt;
use crate::proc::{json, output};
use crate::servers::Cluster;

/// The size of each value, in bytes, unless a benchmark chooses another.
pub const VALUE_BYTES: usize = 1024;
/// The time before a usual measurement.
const WARMUP: Duration = Duration::from_secs(1);

/// The servers that get the load.
#[derive(Clone)]
pub enum Target {
    /// The client addresses of nodes, separated by commas.
    Rondo(String),
    Redis(SocketAddr),
}

impl From<&Cluster> for Target {
    fn from(cluster: &Cluster) -> Target {
        Target::Rondo(cluster.addresses())
    }
}

pub struct LoadGenerator {
    program: PathBuf,
    target: Target,
    keys: u64,
    value_bytes: usize,
    is_json: bool,
    /// The first share of the ring, which gets all keys.
    ring_share: Option<f64>,
    /// The processes whose CPU [`LoadGenerator::window`] measures too.
    server_pids: Vec<u32>,
}

impl LoadGenerator {
    pub fn new(program: &Path, target: Target, keys: u64) -> LoadGenerator {
        let program = program.to_owned();
        let (value_bytes, server_pids) = (VALUE_BYTES, Vec::new());
        LoadGenerator { program, target, keys, value_bytes, is_json: false, ring_share: None, server_pids }
    }

    pub fn with_value_bytes(self, value_bytes: usize) -> LoadGenerator {
        LoadGenerator { value_bytes, ..self }
    }

    pub fn with_ring_share(self, ring_share: Option<f64>) -> LoadGenerator {
        LoadGenerator { ring_share, ..self }
    }

    /// Adds the CPU of these processes to the results of [`LoadGenerator::measure`].
    pub fn watching(self, server_pids: Vec<u32>) -> LoadGenerator {
        LoadGenerator { server_pids, ..self }
    }

    /// Makes the values JSON records, which compress.
    pub fn with_json(self, is_json: bool) -> LoadGenerator {
        LoadGenerator { is_json, ..self }
    }

    /// Writes each key once, with further `arguments`.
    pub fn fill(&self, arguments: &str) -> Result<(), String> {
        output(self.writing("load").args(arguments.split_whitespace())).map(drop)
    }

    /// Runs the load of `arguments` for a warm-up and some seconds, and returns what the load generator measured. Fails
    /// if the load generator does.
    pub fn measure(&self, seconds: u64, arguments: &str) -> Result<Value, String> {
        self.window(WARMUP, Duration::from_secs(seconds), arguments)
    }

    /// Like [`LoadGenerator::measure`], with other times.
    pub fn window(&self, warmup: Duration, duration: Duration, arguments: &str) -> Result<Value, String> {
        let mut command = self.writing("run");
        command.args(arguments.split_whitespace()).args(time_flags(warmup, duration));
        json(command.args(self.server_pids.iter().map(|pid| format!("--server-pid={pid}"))))
    }

    /// Writes each key once, to all its replicas, so that the slowest one leaves no work to repair.
    pub fn load(&self) -> Result<Value, String> {
        let mut command = self.writing("load");
        if matches!(self.target, Target::Rondo(_)) {
            command.arg("--w=all");
        }
        without_failures(result_of(command.args(["--connections=16", "--depth=32", "--retry-for=120s"]))?)
    }

    /// Sends one request at a time on each connection, as fast as the answers come. All must succeed.
    pub fn closed_loop(&self, reads: f64, connections: usize, seconds: u64) -> Result<Value, String> {
        without_failures(result_of(self.timed(reads, connections, seconds).arg("--depth=1"))?)
    }

    /// Sends `rate` requests a second. Some may fail.
    pub fn open_loop(&self, reads: f64, connections: usize, seconds: u64, rate: u64) -> Result<Value, String> {
        result_of(self.timed(reads, connections, seconds).arg(format!("--rate={rate}")))
    }

    /// Searches the highest rate at which no request fails, and gets and puts have a P99 below 10 ms. NaN if there is none.
    pub fn rate_within_objective(&self, reads: f64, trial_seconds: u64, arguments: &str) -> Result<f64, String> {
        let mut search = self.writing("find-peak");
        search.args(["--slo=get.p99=10ms", "--slo=put.p99=10ms", "--slo=errors=0%", "--arrivals=poisson"]);
        search.arg(format!("--reads={reads}")).args(time_flags(Duration::ZERO, Duration::from_secs(trial_seconds)));
        Ok(number(&result_of(search.args(arguments.split_whitespace()))?, "peak_per_second"))
    }

    /// Fails unless every key holds an intact value.
    pub fn expect_all_keys(&self) -> Result<(), String> {
        let result = result_of(self.command("verify").args(["--connections=8", "--depth=16", "--retry-for=120s"]))?;
        let wrong = self.keys as f64 - number(&result, "done") + number(&result, "wrong_keys");
        if wrong == 0.0 { Ok(()) } else { Err(format!("{wrong} keys are wrong: {}", result["wrong_keys_by_kind"])) }
    }

    fn timed(&self, reads: f64, connections: usize, seconds: u64) -> Command {
        let mut command = self.run(reads, Duration::ZERO, Duration::from_secs(seconds));
        command.arg(format!("--connections={connections}"));
        command
    }

    /// The command `run`, with this share of gets.
    pub fn run(&self, reads: f64, warmup: Duration, duration: Duration) -> Command {
        let mut command = self.writing("run");
        command.arg(format!("--reads={reads}")).args(time_flags(warmup, duration));
        command
    }

    pub fn writing(&self, verb: &str) -> Command {
        let mut command = self.command(verb);
        command.arg(format!("--value-size={}", self.value_bytes)).args(self.is_json.then_some("--values=json"));
        command
    }

    pub fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(&self.program);
        let target = match &self.target {
            Target::Rondo(addresses) => ["--addr".to_owned(), addresses.clone()],
            Target::Redis(address) => ["--target".to_owned(), format!("redis://{address}")],
        };
        command.arg(verb).args(target).args(["--quiet", "--json=-", &format!("--keys={}", self.keys)]);
        command.args(self.ring_share.map(|share| format!("--ring-share={share}")));
        command.env_remove("RONDO_ADDR");
        command
    }
}

fn time_flags(warmup: Duration, duration: Duration) -> [String; 2] {
    [format!("--warmup={}ms", warmup.as_millis()), format!("--duration={}ms", duration.as_millis())]
}

/// A program that runs beside the benchmark. It is killed on drop.
pub struct Background(Process);

impl Background {
    pub fn start(command: &mut Command) -> Result<Background, String> {
        // In a process group of its own it misses Ctrl-C. The interrupt of `end` would be its second one, after which
        // it prints no result.
        command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Process::start(command).map(Background)
    }

    pub fn is_running(&mut self) -> bool {
        self.0.is_running()
    }

    /// Interrupts the program unless it has ended, and returns its output.
    pub fn end(mut self) -> Result<Output, String> {
        if self.is_running() {
            self.0.signal(Signal::INT).map_err(|error| error.to_string())?;
        }
        self.0.wait_with_output().map_err(|error| error.to_string())
    }

    /// Waits for the end of a load generator, and returns what it has measured.
    pub fn finish(self) -> Result<Value, String> {
        let output = self.0.wait_with_output().map_err(|error| error.to_string())?;
        check_interrupt()?;
        parse(&output)
    }

    /// Interrupts a load generator, and returns what it has measured.
    pub fn interrupt(self) -> Result<Value, String> {
        parse(&self.end()?)
    }
}

/// Runs the load generator and parses its JSON. Ignores the exit status, because the result reports failures.
pub fn result_of(command: &mut Command) -> Result<Value, String> {
    check_interrupt()?;
    let output = command.output().map_err(|error| format!("cannot start the load generator: {error}"))?;
    check_interrupt()?;
    parse(&output)
}

fn parse(output: &Output) -> Result<Value, String> {
    serde_json::from_slice(&output.stdout).map_err(|_| String::from_utf8_lossy(&output.stderr).into_owned())
}

/// A numeric field of the load generator's result; NaN if it was not measured.
pub fn number(value: &Value, field: &str) -> f64 {
    value[field].as_f64().unwrap_or(f64::NAN)
}

pub fn without_failures(result: Value) -> Result<Value, String> {
    let [done, failed, not_found] = ["done", "failed", "not_found"].map(|field| number(&result, field));
    if 0.0 < done && failed + not_found == 0.0 {
        return Ok(result);
    }
    Err(format!("{}: {done} done, {not_found} keys not found, {failed} failed: {}", result["what"], result["failures"]))
}
