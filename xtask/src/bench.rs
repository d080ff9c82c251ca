//! The benchmarks: server CPU per operation, latency and memory, compared with a plain TCP echo and, if installed,
//! Redis.
//!
//! On a shared machine, throughput depends mostly on other tenants. The unit is therefore microseconds of server CPU
//! per operation, over all threads and nodes. Each figure is also given as a ratio to an echo of the same bytes at the
//! same depth in the same run.

mod beside;
mod big;
mod clients;
pub mod exercise;
mod generator;
mod harness;
mod idle;
mod kills;
mod memory;
mod metrics;
mod python;
mod registers;
mod report;
mod rest;
mod rondo;
mod shards;
mod slo;
pub mod storage;
mod tails;
mod transfer;
mod watch;

use std::io;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use clap::{Args, FromArgMatches};
use serde_json::Value;

use crate::echo;
use crate::proc::{cpu_seconds, dist, json, output};
use crate::servers::{Cluster, Server};
use report::{Figure, Report};

/// The number of connections in each load.
const CONNECTIONS: usize = 50;
/// The size of each value, in bytes.
const VALUE_BYTES: usize = 1024;
/// The number of keys in the Redis cases: the same as in rondo's cached cases.
const REDIS_KEYS: u64 = 10_000;
/// The pipeline depths (requests in flight per connection) for which budgets are defined.
const DEPTHS: [usize; 2] = [1, 16];

/// Options of `cargo xtask bench`.
#[derive(Args)]
pub struct BenchOptions {
    /// Run each case for a tenth of the time: enough for a smoke test, too short to quote.
    #[arg(long)]
    quick: bool,
    /// Measure `target/dist/rondo` as it is, for example after `cargo xtask dist`, instead of building it. `--only slo`
    /// measures `target/release/rondo`.
    #[arg(long)]
    as_built: bool,
    /// Write the figures as JSON to this file (`-` for standard output, instead of the table).
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Measure only this part.
    #[arg(long, value_name = "PART")]
    only: Option<Part>,
    /// The rondo binary of another version: compare each case with it and with Redis, in alternating turns. With
    /// `--only idle`, the CPU of its idle cluster, measured at the same time, is the budget for this version. With
    /// `--only slo`, it gets the same load of all keys. With `--only big`, it takes turns in the rows `cost`.
    #[arg(long, value_name = "PROGRAM")]
    beside: Option<PathBuf>,
    /// With `--only clients`: the class path of Jedis and its dependencies. Debian has no Redis client for Java.
    #[arg(long, value_name = "CLASSPATH", requires = "only")]
    jedis: Option<String>,
    #[command(flatten)]
    harness: harness::HarnessOptions,
    #[command(flatten)]
    big: big::BigOptions,
    #[command(flatten)]
    slo: slo::SloOptions,
}

/// The parts that can be measured separately.
#[derive(Clone, Copy, clap::ValueEnum)]
enum Part {
    /// The CPU of an idle cluster.
    Idle,
    /// The load generator's peak rate compared with a shard's.
    Generator,
    /// The cost of metrics: a scrape, its effect on requests, and the instrumentation of a request.
    Metrics,
    /// The cost of REST compared with the binary protocol.
    Rest,
    /// Registers compared with strict quorums and with etcd. Not part of the default run.
    Registers,
    /// The Python client compared with redis-py, both from the `python3` in `PATH`. Not part of the default run.
    Python,
    /// The Go and Java clients compared with Debian's redigo and go-redis, and with `--jedis`. Takes `--rondo`. Not
    /// part of the default run.
    Clients,
    /// `rondo import` and `rondo export` compared with `rondo-loadgen load`. Not part of the default run.
    Transfer,
    /// The delay of events compared with etcd, idle watches, and the rate of a feed. Not part of the default run.
    Watch,
    /// Two shards compared with one. Not part of the default run.
    Shards,
    /// The tail latency of gets during checkpoints and merges. Not part of the default run.
    Tails,
    /// Ten minutes at full load while nodes are killed, then a check of every acknowledged write. Not part of the
    /// default run.
    Kills,
    /// Data many times larger than memory, compared with Kvrocks. Needs root, 30 GB of disk and an hour or more. Not
    /// part of the default run.
    Big,
    /// Latency and failures of a cluster beside faults and background work, through the client library, with a chart.
    /// Needs root, 32 GB of disk and half an hour. Not part of the default run.
    #[value(aliases = ["healing", "growth"])]
    Slo,
}

impl BenchOptions {
    fn of_flags(flags: &[&str]) -> BenchOptions {
        let command = BenchOptions::augment_args(clap::Command::new("bench").no_binary_name(true));
        BenchOptions::from_arg_matches(&command.get_matches_from(flags)).expect("the command has parsed them")
    }

    fn seconds(&self) -> u64 {
        if self.quick { 1 } else { 10 }
    }
}

/// Builds the optimised binaries, runs every case, prints the report.
pub fn run(options: &BenchOptions) -> Result<(), String> {
    let has_programs =
        matches!(options.only, Some(Part::Big | Part::Slo | Part::Clients)) && options.harness.rondo.is_some();
    if !options.as_built && !has_programs {
        if matches!(options.only, Some(Part::Slo)) { build_release() } else { build() }?;
    }
    let mut report = Report::default();
    // The figures of the cases before a failure are printed too.
    let measured = measure(options, &mut report);
    measured.and(report.write(options.json.as_deref()))
}

fn measure(options: &BenchOptions, report: &mut Report) -> Result<(), String> {
    match options.only {
        Some(Part::Generator) => generator::measure(options, report),
        Some(Part::Metrics) => metrics::measure(options, report),
        Some(Part::Rest) => rest::measure(options, report),
        Some(Part::Idle) => idle::measure(options, report),
        Some(Part::Registers) => registers::measure(options, report),
        Some(Part::Python) => python::measure(options, report),
        Some(Part::Clients) => clients::measure(options, report),
        Some(Part::Transfer) => transfer::measure(options, report),
        Some(Part::Watch) => watch::measure(options, report),
        Some(Part::Shards) => shards::measure(options, report),
        Some(Part::Tails) => tails::measure(options, report),
        Some(Part::Kills) => kills::measure(options, report),
        Some(Part::Big) => big::measure(options, report),
        Some(Part::Slo) => slo::measure(options, report),
        None => {
            if let Some(other) = &options.beside {
                return beside::measure(other, options, report);
            }
            measure_echo(options, report)?;
            measure_redis(options, report)?;
            rondo::measure(options, report)?;
            rest::measure(options, report)?;
            memory::measure(report)?;
            idle::measure(options, report)
        }
    }
}

/// Builds the node alone first, so that it gets exactly the features of `cargo run --release`.
fn build_release() -> Result<(), String> {
    cargo("build --release --quiet")?;
    cargo("build --release --quiet --package rondo-loadgen").map(drop)
}

fn build() -> Result<(), String> {
    let mut command = Command::new(cargo_program());
    command.args(["build", "--profile", "dist", "--quiet", "--package", "rondo", "--package", "rondo-loadgen"]);
    output(&mut command).map(|_| ())
}

fn cargo_program() -> String {
    std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned())
}

/// Runs cargo and returns its stdout, which includes that of a program that it runs.
fn cargo(arguments: &str) -> Result<String, String> {
    let printed = output(Command::new(cargo_program()).args(arguments.split_whitespace()))?;
    Ok(String::from_utf8_lossy(&printed).into_owned())
}

/// Measures the echo with the message sizes of a get: a small request and a reply with a value.
fn measure_echo(options: &BenchOptions, report: &mut Report) -> Result<(), String> {
    let sizes = (64, VALUE_BYTES + 64);
    for depth in DEPTHS {
        say(&format!("echo, depth {depth}"));
        let (server, (request_bytes, reply_bytes)) = (Server::echo(sizes)?, sizes);
        let address = server.address;
        let operations = converse_on_all(options.seconds(), move |_, ends| {
            echo::converse(TcpStream::connect(address)?, reply_bytes, request_bytes, depth, Some(ends))
        })?;
        report.add(Figure::of_server("kernel TCP echo", depth, cpu_seconds(server.pid())?, operations));
    }
    Ok(())
}

fn measure_redis(options: &BenchOptions, report: &mut Report) -> Result<(), String> {
    let Some(server) = Server::redis(None)? else {
        report.note("redis-server is not on this machine; its rows are missing");
        return Ok(());
    };
    let url = format!("redis://{}", server.address);
    output(&mut loadgen_at(["--target", &url], "load", &format!("--keys {REDIS_KEYS}")))?;
    for (kind, reads, case) in [("put", 0, "redis set, in memory"), ("get", 1, "redis get, in memory")] {
        for depth in DEPTHS {
            say(&format!("{case}, depth {depth}"));
            let arguments =
                format!("--reads {reads} --keys {REDIS_KEYS} --connections {CONNECTIONS} --depth {depth} --cpus 1");
            let result = load_at(["--target", &url], &[server.pid()], options.seconds(), &arguments)?;
            report.add(Figure::of_load(case, depth, &result, kind)?);
        }
    }
    Ok(())
}

/// A fresh cluster of the optimised binary, each node with one shard. Its nodes stop without waiting for load balancers.
fn cluster(nodes: usize, flags: &[&str]) -> Result<Cluster, String> {
    Cluster::start(&dist("rondo"), nodes, &[flags, &["--unready-seconds=0"]].concat())
}

/// The load generator's command `verb` for a cluster, with values of [`VALUE_BYTES`] and further `arguments`.
fn loadgen(cluster: &Cluster, verb: &str, arguments: &str) -> Command {
    loadgen_at(["--addr", &cluster.addresses()], verb, arguments)
}

/// The load generator's command `verb` for any target.
fn loadgen_at(target: [&str; 2], verb: &str, arguments: &str) -> Command {
    let mut command = Command::new(dist("rondo-loadgen"));
    command.arg(verb).args(target).args(["--quiet", "--value-size", &VALUE_BYTES.to_string()]);
    command.args(arguments.split_whitespace());
    command
}

/// The load generator's flags for the warm-up, the duration and JSON output.
fn window(seconds: u64) -> [String; 4] {
    ["--warmup=1s".to_owned(), format!("--duration={seconds}s"), "--json".to_owned(), "-".to_owned()]
}

/// Puts load on a cluster for some seconds, and returns what the load generator measured.
fn load(cluster: &Cluster, seconds: u64, arguments: &str) -> Result<Value, String> {
    let pids: Vec<u32> = cluster.nodes.iter().map(Server::pid).collect();
    load_at(["--addr", &cluster.addresses()], &pids, seconds, arguments)
}

/// Like `load`, for any target. `pids` are the target's processes.
fn load_at(target: [&str; 2], pids: &[u32], seconds: u64, arguments: &str) -> Result<Value, String> {
    json(loadgen_watching(target, pids, arguments).args(window(seconds)))
}

/// The load generator's `run` command, which also measures the CPU of the processes `pids`.
fn loadgen_watching(target: [&str; 2], pids: &[u32], arguments: &str) -> Command {
    let mut command = loadgen_at(target, "run", arguments);
    command.args(pids.iter().map(|pid| format!("--server-pid={pid}")));
    command
}

/// The load generator's arguments for gets or puts at this pipeline depth.
fn arguments_of(kind: &str, depth: usize) -> String {
    format!("--reads {} --depth {depth} --cpus 1", u8::from(kind == "get"))
}

/// Measures one case, gets or puts as `kind` says, and adds its figure to the report.
fn measure_case(
    cluster: &Cluster,
    options: &BenchOptions,
    report: &mut Report,
    (name, kind, depth): (&str, &str, usize),
    budget_micros: Option<f64>,
    arguments: &str,
) -> Result<Figure, String> {
    say(&format!("{name}, depth {depth}"));
    let arguments = format!("{} {arguments}", arguments_of(kind, depth));
    let result = load(cluster, options.seconds(), &arguments)?;
    let figure = Figure { budget_micros, ..Figure::of_load(name, depth, &result, kind)? };
    report.add(figure.clone());
    Ok(figure)
}

/// Runs `converse` on [`CONNECTIONS`] threads for `seconds`, passing the thread's number and the end time. Returns the
/// sum of their reply counts.
fn converse_on_all(
    seconds: u64,
    converse: impl Fn(u64, Instant) -> io::Result<u64> + Copy + Send + 'static,
) -> Result<u64, String> {
    let ends = Instant::now() + Duration::from_secs(seconds);
    let clients: Vec<_> = (0..CONNECTIONS as u64).map(|client| thread::spawn(move || converse(client, ends))).collect();
    let answered = clients.into_iter().map(|client| client.join().expect("a client does not panic"));
    answered.sum::<io::Result<u64>>().map_err(|error| format!("a client failed: {error}"))
}

/// Writes keys 0 to `keys`, once each.
fn fill(cluster: &Cluster, keys: u64, arguments: &str) -> Result<(), String> {
    output(loadgen(cluster, "load", arguments).args(["--keys", &keys.to_string()])).map(|_| ())
}

/// A numeric field of the load generator's result; NaN if it was not measured.
fn number(value: &Value, field: &str) -> f64 {
    value[field].as_f64().unwrap_or(f64::NAN)
}

/// The median; NaN if there are no numbers.
fn median(mut numbers: Vec<f64>) -> f64 {
    numbers.sort_by(f64::total_cmp);
    numbers.get(numbers.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Prints progress to stderr, so that the output of `--json -` stays clean.
fn say(what: &str) {
    eprintln!("measuring {what} …");
}
