//! Benchmarks with data many times larger than memory: loading and cold gets compared with Kvrocks, scaling with the
//! key count, and the cost of requests on three nodes.
//!
//! Servers run one after the other, each in a cgroup whose limit includes the page cache. That needs root.

mod burst;
mod cost;
mod kvrocks;
mod large_shard;
mod loaded;
mod mongodb;
mod one_core;
mod one_shard;
mod overwrites;
mod quorum;
mod scaling;

use std::path::PathBuf;

use clap::{Args, ValueEnum, value_parser};

use super::harness::Harness;
use super::harness::interrupt::check_interrupt;
use super::harness::load_generator::VALUE_BYTES;
use super::harness::resources::{OBJECT_OVERHEAD_BYTES, ResourceOptions, Resources};
use super::report::Report;
use super::site::{Site, SiteOptions};
use large_shard::{LargeShard, StoredForm};

/// The number of keys without `--keys`.
const KEYS: u64 = 8_000_000;
/// The value size in the scaling benchmark, in bytes.
const SMALL_VALUE_BYTES: usize = 200;
/// The size of the load generator's keys, in bytes.
const KEY_BYTES: usize = 16;
/// The copies of a key in two clusters of three nodes.
const TWO_CLUSTERS_COPIES: u64 = 6;

/// Options of `--only big`.
#[derive(Args)]
#[command(next_help_heading = "With --only big")]
pub struct BigOptions {
    /// The rows to measure [default: all]
    #[arg(long, value_name = "ROW,…", value_delimiter = ',', requires = "only")]
    rows: Vec<Rows>,
    /// Duration of each short measurement.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, requires = "only")]
    case_seconds: u64,
    /// Duration of the long run of `core`.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, requires = "only")]
    mix_seconds: u64,
    /// Requests per second in that run [default: 0.7 of the highest rate]
    #[arg(long, value_name = "PER_SECOND", requires = "only")]
    mix_rate: Option<u64>,
    /// The smaller number of keys for scaling. The larger one is ten times as many.
    #[arg(long, value_name = "COUNT", default_value_t = 5_000_000, value_parser = value_parser!(u64).range(1..), requires = "only")]
    scaling_keys: u64,
    /// The Kvrocks program, or `none` [default: kvrocks on the PATH, if it is there]
    #[arg(long, value_name = "PROGRAM", env = "KVROCKS")]
    kvrocks: Option<PathBuf>,
    /// The server of MongoDB, 5.3 or later.
    #[arg(long, value_name = "PROGRAM", env = "MONGOD", default_value = "mongod")]
    mongod: PathBuf,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Rows {
    /// Loading new keys, until merges have settled.
    Load,
    /// Cold gets: over 64 connections, and one at a time.
    Get,
    /// One shard whose threads share one core: the P99 of each second at 0.7 of its highest rate.
    Core,
    /// Three nodes: the device reads of a get in the seconds after a load.
    Burst,
    /// CPU and memory at two numbers of keys.
    Scaling,
    /// Overwrites at the larger number of keys, until merges are steady: write amplification, space and CPU.
    Overwrites,
    /// The same with compression and encrypted files.
    OverwritesCompressed,
    /// Three nodes: device reads, CPU and space, with and without compression.
    Cost,
    /// Three nodes: CPU and highest rates, in turns with the floor and the program of --beside.
    Quorum,
    /// Three nodes beside a replica set of MongoDB: CPU, latency, space, a hung and a killed node.
    Mongodb,
}

impl BigOptions {
    fn wants(&self, rows: Rows) -> bool {
        self.rows.is_empty() || self.rows.contains(&rows)
    }

    fn wants_one_shard(&self) -> bool {
        self.wants(Rows::Load) || self.wants(Rows::Get)
    }

    /// The disk space for the largest chosen part: its data, 50 % more for merges, and a gigabyte for logs.
    fn disk_bytes_needed(&self, [keys, pair_keys]: [u64; 2], memory_mib: u64) -> u64 {
        let parts = [
            (self.wants_one_shard(), keys, VALUE_BYTES),
            // Five minutes of overwrites come on top.
            (self.wants(Rows::Core), 2 * keys, VALUE_BYTES),
            (self.wants(Rows::Burst), 4 * pair_keys, VALUE_BYTES),
            (self.wants(Rows::Scaling), self.scaling_keys.saturating_mul(10), SMALL_VALUE_BYTES),
            // Garbage comes on top.
            (self.wants(Rows::Overwrites), self.scaling_keys.saturating_mul(12), SMALL_VALUE_BYTES),
            (self.wants(Rows::OverwritesCompressed), self.scaling_keys.saturating_mul(10), SMALL_VALUE_BYTES),
            (self.wants(Rows::Cost), TWO_CLUSTERS_COPIES * loaded::keys(memory_mib), VALUE_BYTES),
            (self.wants(Rows::Quorum) || self.wants(Rows::Mongodb), TWO_CLUSTERS_COPIES * pair_keys, VALUE_BYTES),
        ];
        let data = parts.into_iter().filter(|(is_wanted, ..)| *is_wanted);
        let data = data.map(|(_, keys, value)| keys.saturating_mul(value as u64 + OBJECT_OVERHEAD_BYTES)).max();
        (data.unwrap_or(0) / 2).saturating_mul(3).saturating_add(1 << 30)
    }
}

/// The configuration shared by all parts.
struct Setup<'a> {
    options: &'a BigOptions,
    harness: &'a Harness,
    resources: Resources,
    /// The number of 1 KB keys for load, get and core.
    keys: u64,
    /// The same where two clusters take turns: for quorum and mongodb.
    pair_keys: u64,
    case_seconds: u64,
    mix_seconds: u64,
}

impl<'a> Setup<'a> {
    /// Starts nodes with the memory limit of the run, unless `options` have another.
    fn site(&self, options: SiteOptions<'_>) -> Result<Site<'a>, String> {
        let memory_mib = options.memory_mib.or(Some(self.resources.memory_mib));
        Site::start(self.harness, self.resources.wait_limit, SiteOptions { memory_mib, ..options })
    }

    fn one_shard(&self) -> Result<Site<'a>, String> {
        self.site(SiteOptions { nodes: 1, settings: "shards = 1\n", ..SiteOptions::of(self.keys) })
    }
}

/// Adds the chosen rows. A part that fails does not prevent the later ones.
pub fn measure(
    harness: &Harness,
    limits: &ResourceOptions,
    options: &BigOptions,
    report: &mut Report,
) -> Result<(), String> {
    let shortened = |seconds: u64| if harness.is_quick { seconds / 10 } else { seconds }.max(1);
    let (case_seconds, mix_seconds) = (shortened(options.case_seconds), shortened(options.mix_seconds));
    let [keys, pair_keys] = [KEYS, loaded::keys(limits.memory_mib)].map(|default| limits.keys.unwrap_or(default));
    let resources = Resources::new(limits, options.disk_bytes_needed([keys, pair_keys], limits.memory_mib))?;
    let setup = Setup { options, harness, resources, keys, pair_keys, case_seconds, mix_seconds };

    type Part = fn(&Setup<'_>, &mut Report) -> Result<(), String>;
    let parts: [(bool, Part); 8] = [
        (options.wants_one_shard(), one_shard::measure),
        (options.wants(Rows::Core), one_core::measure),
        (options.wants(Rows::Burst), burst::measure),
        (options.wants(Rows::Scaling) || options.wants(Rows::Overwrites), measure_plain_shard),
        (options.wants(Rows::OverwritesCompressed), measure_compressed_shard),
        (options.wants(Rows::Cost), cost::measure),
        (options.wants(Rows::Quorum), quorum::measure),
        (options.wants(Rows::Mongodb), mongodb::measure),
    ];
    let wanted = parts.into_iter().filter(|(is_wanted, _)| *is_wanted && check_interrupt().is_ok());
    let errors: Vec<String> = wanted.filter_map(|(_, part)| part(&setup, report).err()).collect();
    if errors.is_empty() { check_interrupt() } else { Err(errors.join("\n")) }
}

/// These rows share one shard, because its load takes minutes.
fn measure_plain_shard(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let mut shard = LargeShard::load(setup, 10 * setup.options.scaling_keys, StoredForm::Plain)?;
    if setup.options.wants(Rows::Scaling) {
        scaling::measure(setup, &mut shard, report).map_err(|error| shard.site.explain(error))?;
    }
    if setup.options.wants(Rows::Overwrites) {
        overwrites::measure(setup, &mut shard, "plain", report).map_err(|error| shard.site.explain(error))?;
    }
    shard.verify(report)
}

fn measure_compressed_shard(setup: &Setup<'_>, report: &mut Report) -> Result<(), String> {
    let mut shard = LargeShard::load(setup, 10 * setup.options.scaling_keys, StoredForm::CompressedAndEncrypted)?;
    let measured = overwrites::measure(setup, &mut shard, "compressed and encrypted", report);
    measured.map_err(|error| shard.site.explain(error))?;
    shard.verify(report)
}
