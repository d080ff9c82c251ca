//! The command line.

use core::num::{NonZeroU64, NonZeroUsize};
use core::time::Duration;
use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, value_parser};
use rondo_client::Level;
use rondo_command_line::host_and_port;
use rondo_wire::limits::{CONNECTION_IN_FLIGHT_MAX, REQUEST_TIMEOUT_MAX};

use crate::results::slo::Slo;
use crate::units::{parse_duration, parse_share, parse_start};
use crate::workload::keys::RING_SHARE_MIN;
use crate::workload::pacing::Arrivals;
use crate::workload::part::Part;
use crate::workload::pass::SampleSize;
use crate::workload::{KeyChoice, Mix, Ttl, ValueKind, ValueSizes, Weighted, WorkloadFile};

/// Generates load on a rondo cluster, measures it, and checks the objectives.
///
/// `load` fills the cluster, `run` measures it, and `verify` reads back what was written. `find-peak` and `step` repeat
/// the run at different rates. With --record, `load` and `run` log every acknowledged write, and `verify --record`
/// fails if one is missing: kill nodes in between to test durability.
///
/// In an open loop (--rate), latency counts from the time at which a request was due, even if it was sent later. Exit
/// status: 0 if the objectives were met and nothing is missing, 1 otherwise, 2 if there is no verdict, or the command
/// line or the cluster's address is wrong. Ctrl-C ends a measurement early and prints the result so far.
#[derive(Parser, Debug)]
#[command(name = "rondo-loadgen", version, max_term_width = 120)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Send requests for a fixed duration, at a fixed rate or as fast as the cluster answers
    Run(TimedArguments),
    /// Find the highest rate that meets the objectives (--slo); each trial lasts --duration
    FindPeak(TimedArguments),
    /// Measure goodput at rates from half to ten times the peak rate. --rate gives the peak; without it, the peak is
    /// measured first
    Step {
        #[command(flatten)]
        timed: TimedArguments,
        /// Rates to offer, as multiples of the peak
        #[arg(long, value_name = "FACTOR,…", value_delimiter = ',', default_value = "0.5,0.8,1,1.5,2,5,10",
              value_parser = |text: &str| parse_number(text, 0.01, 100.0))]
        factors: Vec<f64>,
    },
    /// Merge the parts of --json results, print one verdict, and write an HTML page that compares them
    Report(ReportArguments),
    /// Write every key once
    Load {
        #[command(flatten)]
        common: CommonArguments,
        #[command(flatten)]
        values: ValueArguments,
        /// Save the progress in this file, and continue from it if it exists. The load stops at the first failed write
        #[arg(long, value_name = "FILE")]
        resume: Option<PathBuf>,
    },
    /// Read every key back and check it
    Verify {
        #[command(flatten)]
        common: CommonArguments,
        /// Check the keys of this record: each must hold its latest acknowledged write, a later one, or one with an
        /// unknown outcome [default: all keys must hold an intact value]
        #[arg(long, value_name = "FILE")]
        record: Option<PathBuf>,
        /// Read only a random sample of the keys: a number (100000) or a percentage (0.1%)
        #[arg(long, value_name = "SIZE")]
        sample: Option<SampleSize>,
        /// The sizes with which the keys were written. An empty value is right only if they include 0
        #[arg(short = 's', long, value_name = "BYTES")]
        value_size: Option<Weighted<ValueSizes>>,
        /// The TTL with which the keys were written, so that an expired key is not taken for a lost one [default: the
        /// keyspace's]
        #[arg(long, value_name = "TIME")]
        ttl: Option<Weighted<Ttl>>,
    },
}

#[derive(Args, Debug)]
pub(crate) struct ReportArguments {
    /// Result files written with --json. A result made with --part needs all the other parts
    #[arg(value_name = "FILE", required = true)]
    pub(crate) results: Vec<PathBuf>,
    /// Where to write the page
    #[arg(short = 'o', long, value_name = "FILE", default_value = "report.html")]
    pub(crate) output: PathBuf,
    /// Write the merged result of one command to a file, or to the standard output with -
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Compare with this earlier result, and exit with 1 on a regression; repeat it for each part
    #[arg(long, value_name = "FILE")]
    pub(crate) baseline: Vec<PathBuf>,
    /// A figure has regressed if it is worse than the baseline by more than this, and by more than its noise
    #[arg(long, value_name = "PERCENT", value_parser = parse_share, default_value = "10%", requires = "baseline")]
    pub(crate) tolerance: f64,
}

/// The arguments of `run`, `find-peak` and `step`.
#[derive(Args, Clone, Debug)]
pub(crate) struct TimedArguments {
    #[command(flatten)]
    pub(crate) common: CommonArguments,
    #[command(flatten)]
    pub(crate) values: ValueArguments,
    #[command(flatten)]
    pub(crate) run: RunArguments,
}

/// Arguments of all commands that send requests: addresses, request options, concurrency, keys and output.
#[derive(Args, Clone, Debug)]
pub(crate) struct CommonArguments {
    /// Seed nodes, HOST or HOST:PORT; the first that answers supplies the topology
    #[arg(long, value_name = "ADDR,…", env = addr_variable(), value_delimiter = ',', value_parser = parse_node, default_value = "127.0.0.1:7600")]
    pub(crate) addr: Vec<String>,
    /// Test a Redis server instead, redis://HOST:PORT, with GET and SET and the same schedule, keys, values and
    /// histograms
    #[arg(long, value_name = "URL", value_parser = parse_target, conflicts_with_all = ["addr", "read", "write", "strict", "keyspace"])]
    pub(crate) target: Option<String>,
    /// Send through the Rust client library, as programs do. It routes, hedges and retries; the load generator repeats
    /// nothing. --connections times --depth calls are in progress, on the library's own connections
    #[arg(long, conflicts_with_all = ["target", "unrouted", "retry_for", "no_retry_unknown"])]
    pub(crate) client: bool,
    /// The keyspace. In a register keyspace each write uses consensus [default: default]
    #[arg(long, value_name = "NAME")]
    pub(crate) keyspace: Option<String>,
    /// Replicas that a read waits for: one, quorum, all or a number [default: the keyspace's]
    #[arg(short = 'r', long = "r", value_name = "LEVEL")]
    pub(crate) read: Option<Level>,
    /// Durable copies that a write waits for: one, quorum, all or a number [default: the keyspace's]
    #[arg(short = 'w', long = "w", value_name = "LEVEL")]
    pub(crate) write: Option<Level>,
    /// Use strict quorums: only the key's replicas count [default: the keyspace's]
    #[arg(long)]
    pub(crate) strict: bool,
    /// How long each attempt may take; with --client, the whole call (at most 60s)
    #[arg(long, value_name = "TIME", value_parser = parse_timeout, default_value = "2s")]
    pub(crate) timeout: Duration,
    /// How long an operation is retried after refusals and lost connections before it counts as failed [default:
    /// 10s, but at most --timeout beyond the end of a run]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) retry_for: Option<Duration>,
    /// Do not retry writes whose outcome is unknown (by default they are retried, which is harmless with one writer per
    /// key)
    #[arg(long)]
    pub(crate) no_retry_unknown: bool,
    /// Total number of connections, divided among threads and shards; at least one per thread and shard
    #[arg(short = 'c', long, value_name = "COUNT", default_value = "1")]
    pub(crate) connections: NonZeroUsize,
    /// Number of threads, each with its own event loop
    #[arg(short = 't', long, value_name = "COUNT", default_value = "1")]
    pub(crate) threads: NonZeroUsize,
    /// CPUs to pin the threads to, one per thread [default: not pinned]
    #[arg(long, value_name = "CPU,…", value_delimiter = ',')]
    pub(crate) cpus: Vec<usize>,
    /// Requests in flight per connection. Without a fixed rate (closed loop), exactly this many; with one (open loop),
    /// at most this many
    #[arg(short = 'd', long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=CONNECTION_IN_FLIGHT_MAX as i64))]
    pub(crate) depth: Option<u16>,
    /// Send each request to an arbitrary node and shard, not to the one that owns the key
    #[arg(long)]
    pub(crate) unrouted: bool,
    /// The rack in which the load generator runs. A get asks a replica in that rack first
    #[arg(long, value_name = "RACK", conflicts_with_all = ["target", "unrouted"])]
    pub(crate) rack: Option<String>,
    /// Server process whose CPU time is measured during the run; may be repeated
    #[arg(long, value_name = "PID")]
    pub(crate) server_pid: Vec<u32>,
    /// Serve Prometheus metrics at http://ADDRESS/metrics during the run
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) metrics_listen: Option<SocketAddr>,
    /// Do not show progress
    #[arg(short = 'q', long)]
    pub(crate) quiet: bool,
    /// Write the result as JSON to a file, or to the standard output with -
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// A preset (ycsb-a, ycsb-b, ycsb-c, ycsb-d, ycsb-f) or a TOML file that defines keys, sizes and operations; other
    /// flags override it
    #[arg(long, value_name = "NAME|FILE")]
    pub(crate) workload: Option<WorkloadFile>,
    /// Number of keys [default: 100000]
    #[arg(short = 'k', long, value_name = "COUNT")]
    pub(crate) keys: Option<NonZeroU64>,
    /// Key prefix; each key is this prefix followed by a 12-digit number [default: key-]
    #[arg(long, value_name = "TEXT")]
    pub(crate) prefix: Option<String>,
    /// Take the keys from this file. Each line has a key, and optionally a tab and the size of its value
    #[arg(long, value_name = "FILE")]
    pub(crate) keys_file: Option<PathBuf>,
    /// Take each line of --keys-file for a key, even if it looks like a title, a total or a row of CSV
    #[arg(long)]
    pub(crate) literal_keys: bool,
    /// How to judge a value that the load generator has not written [default: reject; with --keys-file, a run accepts
    /// it and `verify` gives no verdict]
    #[arg(long, value_name = "HOW")]
    pub(crate) foreign_values: Option<ForeignValues>,
    /// Be one of N load generators, which divide the keys and the rate; `report` merges their results. Count from 1 to
    /// N, or from 0 to N-1
    #[arg(long, value_name = "I/N", default_value = "1/1")]
    pub(crate) part: Part,
    /// Begin at this time: seconds since 1970, or as in 2030-01-31T14:00:00Z [default: at once]
    #[arg(long, value_name = "TIME", value_parser = parse_start)]
    pub(crate) start_at: Option<Duration>,
    /// Random seed; the same seed gives the same keys, sizes and values [default: a new one each time]
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Put all keys into this first share of the ring, from 0.01 to 1, by three letters behind each number. A few
    /// virtual nodes then get all the data
    #[arg(long, value_name = "SHARE", value_parser = |text: &str| parse_number(text, RING_SHARE_MIN, 1.0))]
    pub(crate) ring_share: Option<f64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub(crate) enum ForeignValues {
    /// The keys may hold other data, whose content is not checked
    Accept,
    /// Such a value misses the verdict
    Reject,
}

/// Arguments of the commands that write: value size, TTL and record file.
#[derive(Args, Clone, Debug)]
pub(crate) struct ValueArguments {
    /// Value size in bytes: fixed (1024), a range (100-4000), or long-tailed (1000:50000, median and 99th percentile);
    /// or several with weights (100@90,1000-4000@10). --record needs at least 24 bytes [default: 1024]
    #[arg(short = 's', long, value_name = "BYTES")]
    pub(crate) value_size: Option<Weighted<ValueSizes>>,
    /// Content of the values; those below 90 bytes are always random [default: random]
    #[arg(long = "values", value_name = "KIND")]
    pub(crate) kind: Option<ValueKind>,
    /// TTL of the values, or several with weights (1m@30,none@70) [default: the keyspace's]
    #[arg(long, value_name = "TIME", conflicts_with = "record")]
    pub(crate) ttl: Option<Weighted<Ttl>>,
    /// Append every acknowledged write to this file, for `verify --record`
    #[arg(long, value_name = "FILE")]
    pub(crate) record: Option<PathBuf>,
}

/// Arguments of a timed run: rate, operation mix, duration and objectives.
#[derive(Args, Clone, Debug)]
pub(crate) struct RunArguments {
    /// Total requests per second (open loop). `find-peak` starts its search at this rate. `step` takes it as the peak
    /// rate and skips the search [default: as fast as replies arrive (closed loop)]
    #[arg(long, value_name = "PER_SECOND", value_parser = |text: &str| parse_number(text, 0.001, 1e9))]
    pub(crate) rate: Option<f64>,
    /// How requests are spaced in time at a fixed rate (open loop)
    #[arg(long, value_enum, default_value_t = Arrivals::Even)]
    pub(crate) arrivals: Arrivals,
    /// Fraction of the requests that are reads, from 0 to 1; the rest are writes [default: 0.9]
    #[arg(long, value_name = "SHARE", value_parser = |text: &str| parse_number(text, 0.0, 1.0).map(Mix::of_reads))]
    pub(crate) reads: Option<Mix>,
    /// Key distribution: uniform, zipfian or zipfian:THETA, latest or latest:THETA (favours the newest keys),
    /// ycsb-zipfian and ycsb-latest (as in YCSB), hot-set or hot-set:KEYS:REQUESTS (0.01:0.9: 1 % of the keys get 90 %
    /// of the requests) [default: uniform]
    #[arg(long, value_name = "NAME")]
    pub(crate) distribution: Option<KeyChoice>,
    /// How long to measure
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "10s")]
    pub(crate) duration: Duration,
    /// Warm-up time before the measurement
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "1s")]
    pub(crate) warmup: Duration,
    /// An objective, such as p99=10ms, get.p99.9=20ms, put.max=1s, errors=0.01%, put.errors=0%, rate=5000, rate=99%
    /// (of the requests that were due) or misses=0% (every key must exist); may be given several times. Failed and
    /// unsent requests count against latency, errors and rate
    #[arg(long, value_name = "OBJECTIVE", value_delimiter = ',')]
    pub(crate) slo: Vec<Slo>,
    /// The objectives must also hold in each period of this length, such as 1m
    #[arg(long, value_name = "TIME", value_parser = parse_window, requires = "slo")]
    pub(crate) slo_window: Option<Duration>,
}

impl CommonArguments {
    pub(crate) fn keyspace(&self) -> &str {
        self.keyspace.as_deref().unwrap_or("default")
    }

    pub(crate) fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or("key-")
    }
}

/// The variable of `--addr`. It is ignored beside `--target`, where clap would take it for a conflicting flag.
fn addr_variable() -> Option<&'static str> {
    let has_target =
        std::env::args_os().any(|word| word == "--target" || word.as_encoded_bytes().starts_with(b"--target="));
    (!has_target).then_some("RONDO_ADDR")
}

/// Parses a node's address; the default port is 7600.
fn parse_node(typed: &str) -> Result<String, String> {
    host_and_port(typed, 7600)
}

/// Parses `redis://HOST:PORT` into `HOST:PORT`.
fn parse_target(url: &str) -> Result<String, String> {
    let address = url.strip_prefix("redis://").map(|address| address.trim_end_matches('/'));
    let is_address = |address: &&str| {
        address.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
    };
    let address = address.filter(is_address).filter(|address| !address.contains(['/', '@']));
    address
        .map(str::to_owned)
        .ok_or_else(|| "expected redis://HOST:PORT; passwords and databases other than 0 are not supported".to_owned())
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = parse_duration(text)?;
    if timeout.is_zero() || timeout > REQUEST_TIMEOUT_MAX {
        return Err("the timeout must be greater than 0 and at most 60s".to_owned());
    }
    Ok(timeout)
}

fn parse_window(text: &str) -> Result<Duration, String> {
    let window = parse_duration(text)?;
    if window.as_secs() == 0 { Err("a window must be at least 1s".to_owned()) } else { Ok(window) }
}

fn parse_number(text: &str, least: f64, most: f64) -> Result<f64, String> {
    let number = text.parse().ok().filter(|number| (least..=most).contains(number));
    number.ok_or_else(|| format!("{text:?} is not a number from {least} to {most}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(arguments: &str, is_valid: bool) {
        let words = core::iter::once("rondo-loadgen").chain(arguments.split(' '));
        assert_eq!(Cli::try_parse_from(words).is_ok(), is_valid, "{arguments}");
    }

    #[test]
    fn flags_that_make_no_sense_are_refused() {
        check(
            "run --rate 1000 --reads 0.5 --slo p99=10ms --slo errors=0.01% -r quorum -w 2 --strict -c 50 -d 16",
            true,
        );
        check("load --keys 10 --value-size 0", true);
        check("verify --record file", true);
        for wrong in ["--rate 0", "--reads 2", "--slo p99", "-r none", "-w 0", "-d 0", "-d 1025", "--timeout 61s"] {
            check(&format!("run {wrong}"), false);
        }
        check("run --workload ycsb-a --distribution hot-set:0.01:0.9 --value-size 1000:50000", true);
        for wrong in ["--value-size 1048577", "--workload ycsb-e", "--value-size 9-1"] {
            check(&format!("load {wrong}"), false);
        }
        check("run --target redis://localhost:6379/", true);
        for wrong in
            ["localhost:6379", "redis://localhost", "redis://:secret@localhost:6379", "redis://localhost:6379/1"]
        {
            check(&format!("run --target {wrong}"), false);
        }
        check("run --target redis://localhost:6379 --addr localhost:7600", false);
        check("run --client -c 4 -d 8", true);
        for own in ["--target redis://localhost:6379", "--unrouted", "--retry-for 1s", "--no-retry-unknown"] {
            check(&format!("run --client {own}"), false);
        }
        check("run --rack a --unrouted", false);
        check("run --ttl 5s", true);
        check("run --ttl 0s", false);
        check("run --ttl 5s --record file", false);
        check("fly", false);
    }
}
