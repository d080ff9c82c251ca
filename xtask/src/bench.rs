//! The figures: CPU of the server per operation, latency, memory; beside a plain TCP echo, and Redis where there is one.
//!
//! Rates say more about the machine's neighbours than about rondo, so the unit is microseconds of server CPU per operation
//! (all its threads, all its nodes), and each figure is given as a ratio to an echo of the same bytes at the same depth in the same run.

mod beside;
mod big;
pub mod exercise;
mod generator;
mod growth;
mod healing;
mod kills;
mod memory;
mod metrics;
mod registers;
mod report;
mod rest;
mod rondo;
mod shards;
pub mod storage;
mod tails;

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

/// Connections of every load.
const CONNECTIONS: usize = 50;
/// Bytes of every value.
const VALUE_BYTES: usize = 1024;
/// Keys of the Redis that is measured beside rondo: as many as rondo's cached ones.
const REDIS_KEYS: u64 = 10_000;
/// Requests that one connection keeps in flight: the two depths of the budgets.
const DEPTHS: [usize; 2] = [1, 16];

/// Options of `cargo xtask bench`.
#[derive(Args)]
pub struct BenchOptions {
    /// A tenth of the time for each case: enough to see that all works, too short to quote.
    #[arg(long)]
    quick: bool,
    /// Measure `target/dist/rondo` as it is, for example after `cargo xtask dist`, instead of building it.
    #[arg(long)]
    as_built: bool,
    /// Write the figures as JSON to this file (`-` for standard output, instead of the table).
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Measure only this.
    #[arg(long, value_name = "PART")]
    only: Option<Part>,
    /// The rondo binary of another version: compare each case with it and with Redis, in turns. With `--only healing`, what an idle cluster
    /// of it takes at the same time is the budget of ours.
    #[arg(long, value_name = "PROGRAM")]
    beside: Option<PathBuf>,
    #[command(flatten)]
    big: big::BigOptions,
}

/// What can be measured by itself.
#[derive(Clone, Copy, clap::ValueEnum)]
enum Part {
    /// What healing costs the requests beside it, and an idle cluster.
    Healing,
    /// How much more the load generator can ask than a shard can answer.
    Generator,
    /// What metrics cost: their scrape, the requests beside it, and measuring a request.
    Metrics,
    /// What HTTP costs beside the binary protocol.
    Rest,
    /// Registers beside strict quorums, and beside etcd. Not in the table of all.
    Registers,
    /// Two shards beside one. Not in the table of all.
    Shards,
    /// The slowest gets beside checkpoints and merges. Not in the table of all.
    Tails,
    /// What clients feel while a cluster grows and shrinks, with a picture. Takes some minutes, and is not in the table of all.
    Growth,
    /// Ten minutes at full load while nodes are killed: is every acknowledged write there? Not in the table of all.
    Kills,
    /// Data many times the memory, beside Kvrocks. Needs root, 30 GB of disk and an hour or more. Not in the table of all.
    Big,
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
    let has_programs = matches!(options.only, Some(Part::Big)) && options.big.names_programs();
    if !options.as_built && !has_programs {
        build(&[])?;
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
        Some(Part::Healing) => measure_healing(options, report),
        Some(Part::Registers) => registers::measure(options, report),
        Some(Part::Shards) => shards::measure(options, report),
        Some(Part::Tails) => tails::measure(options, report),
        Some(Part::Growth) => growth::measure(options, report),
        Some(Part::Kills) => kills::measure(options, report),
        Some(Part::Big) => big::measure(options, report),
        None if let Some(other) = &options.beside => beside::measure(other, options, report),
        None => {
            measure_echo(options, report)?;
            measure_redis(options, report)?;
            rondo::measure(options, report)?;
            rest::measure(options, report)?;
            memory::measure(report)?;
            measure_healing(options, report)
        }
    }
}

fn measure_healing(options: &BenchOptions, report: &mut Report) -> Result<(), String> {
    healing::measure_idle(options, report)?;
    healing::measure_load_beside_it(options, report)
}

/// Builds the programs with these variables in cargo's environment.
pub fn build(environment: &[(&str, &str)]) -> Result<(), String> {
    let mut command = Command::new(cargo_program());
    command.args(["build", "--profile", "dist", "--quiet", "--package", "rondo", "--package", "rondo-loadgen"]);
    output(command.envs(environment.iter().copied())).map(|_| ())
}

fn cargo_program() -> String {
    std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned())
}

/// What cargo has printed, or the program that it ran.
fn cargo(arguments: &str) -> Result<String, String> {
    let printed = output(Command::new(cargo_program()).args(arguments.split_whitespace()))?;
    Ok(String::from_utf8_lossy(&printed).into_owned())
}

/// The echo moves the bytes of a get: a small request, an answer with a value.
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

/// A fresh cluster of the optimised binary, each node with one shard.
fn cluster(nodes: usize, flags: &[&str]) -> Result<Cluster, String> {
    Cluster::start(&dist("rondo"), nodes, flags)
}

/// The load generator's `verb` on a cluster, with values of [`VALUE_BYTES`] and more `arguments`.
fn loadgen(cluster: &Cluster, verb: &str, arguments: &str) -> Command {
    loadgen_at(["--addr", &cluster.addresses()], verb, arguments)
}

/// The same at another target.
fn loadgen_at(target: [&str; 2], verb: &str, arguments: &str) -> Command {
    let mut command = Command::new(dist("rondo-loadgen"));
    command.arg(verb).args(target).args(["--quiet", "--value-size", &VALUE_BYTES.to_string()]);
    command.args(arguments.split_whitespace());
    command
}

/// How long to measure, and where the result goes.
fn window(seconds: u64) -> [String; 4] {
    ["--warmup=1s".to_owned(), format!("--duration={seconds}s"), "--json".to_owned(), "-".to_owned()]
}

/// Puts load on a cluster for some seconds, and returns what the load generator measured.
fn load(cluster: &Cluster, seconds: u64, arguments: &str) -> Result<Value, String> {
    let pids: Vec<u32> = cluster.nodes.iter().map(Server::pid).collect();
    load_at(["--addr", &cluster.addresses()], &pids, seconds, arguments)
}

/// Does the same at another target, whose processes are `pids`.
fn load_at(target: [&str; 2], pids: &[u32], seconds: u64, arguments: &str) -> Result<Value, String> {
    json(loadgen_watching(target, pids, arguments).args(window(seconds)))
}

/// A run of the load generator that also measures the CPU of the processes `pids`.
fn loadgen_watching(target: [&str; 2], pids: &[u32], arguments: &str) -> Command {
    let mut command = loadgen_at(target, "run", arguments);
    command.args(pids.iter().map(|pid| format!("--server-pid={pid}")));
    command
}

/// What the load generator is told for gets or puts, so many in flight on each connection.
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

/// Runs `converse` on [`CONNECTIONS`] threads for some seconds, with the thread's number and the end; returns the sum of the answers.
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

/// A number that the load generator says; none where it has measured nothing.
fn number(value: &Value, field: &str) -> f64 {
    value[field].as_f64().unwrap_or(f64::NAN)
}

/// Not a number if there are none.
fn median(mut numbers: Vec<f64>) -> f64 {
    numbers.sort_by(f64::total_cmp);
    numbers.get(numbers.len() / 2).copied().unwrap_or(f64::NAN)
}

/// Progress goes to the terminal, so that `--json -` stays clean.
fn say(what: &str) {
    eprintln!("measuring {what} …");
}
