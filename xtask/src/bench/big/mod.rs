//! Benchmarks with data many times larger than memory: loading, cold gets and a mixed load compared with Kvrocks;
//! scaling with the key count; repair; and a crash.
//!
//! Servers run one after the other, each in a cgroup whose limit includes the page cache. That needs root.

mod cluster;
mod load_generator;
mod memory_group;
mod one_shard;
mod process;
mod scaling;
mod server;
pub mod table;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use signal_hook::consts::{SIGINT, SIGTERM};
use tempfile::TempDir;

pub(super) use server::series;

use super::report::Report;
use super::{BenchOptions, VALUE_BYTES};
use crate::proc::{dist, target};

/// The value size in the scaling benchmark, in bytes.
const SMALL_VALUE_BYTES: usize = 200;
/// The size of the load generator's keys, in bytes.
const KEY_BYTES: usize = 16;
/// The storage overhead per object, in bytes: key, version, checksum and summary entry.
const OBJECT_OVERHEAD_BYTES: u64 = 200;

static IS_INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Options of `--only big`.
#[derive(Args)]
#[command(next_help_heading = "With --only big")]
pub struct BigOptions {
    /// The rows to measure [default: all]
    #[arg(long, value_name = "ROW,…", value_delimiter = ',', requires = "only")]
    rows: Vec<Rows>,
    /// The number of 1 KB keys for load, get, mix and job.
    #[arg(long, value_name = "COUNT", default_value_t = 8_000_000, value_parser = value_parser!(u64).range(1..), requires = "only")]
    keys: u64,
    /// The memory limit for load, get, mix and job, including the page cache.
    #[arg(long, value_name = "MIB", default_value_t = 1024, value_parser = value_parser!(u64).range(1..1 << 30), requires = "only")]
    memory_mib: u64,
    /// Duration of each short measurement.
    #[arg(long, value_name = "SECONDS", default_value_t = 10, requires = "only")]
    case_seconds: u64,
    /// Duration of the mix.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, requires = "only")]
    mix_seconds: u64,
    /// Requests per second in the mix [default: the highest rate of Kvrocks; without it, half of rondo's]
    #[arg(long, value_name = "PER_SECOND", requires = "only")]
    mix_rate: Option<u64>,
    /// The longest wait for merges to settle, and for replicas to be in sync.
    #[arg(long, value_name = "SECONDS", default_value_t = 1800, requires = "only")]
    wait_seconds: u64,
    /// The smaller number of keys for scaling. The larger one is ten times as many.
    #[arg(long, value_name = "COUNT", default_value_t = 5_000_000, value_parser = value_parser!(u64).range(1..), requires = "only")]
    scaling_keys: u64,
    /// The number of 1 KB keys on each node of the cluster.
    #[arg(long, value_name = "COUNT", default_value_t = 5_000_000, value_parser = value_parser!(u64).range(1..), requires = "only")]
    cluster_keys: u64,
    /// A directory on the disk to measure [default: cargo's target directory]
    #[arg(long, value_name = "DIR", requires = "only")]
    dir: Option<PathBuf>,
    /// The rondo program to measure. Skips the build.
    #[arg(long, value_name = "PROGRAM", requires = "only")]
    rondo: Option<PathBuf>,
    /// The load generator [default: rondo-loadgen beside the rondo program]
    #[arg(long, value_name = "PROGRAM", requires = "only")]
    loadgen: Option<PathBuf>,
    /// The Kvrocks program, or `none` [default: kvrocks on the PATH, if it is there]
    #[arg(long, value_name = "PROGRAM", env = "KVROCKS")]
    kvrocks: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Rows {
    /// Loading new keys, until merges have settled.
    Load,
    /// Cold gets: over 64 connections, and one at a time.
    Get,
    /// 90 % gets and 10 % puts at a fixed rate.
    Mix,
    /// Load a node with default settings, kill it during the mix, restart it and verify every key.
    Job,
    /// CPU and memory at two numbers of keys.
    Scaling,
    /// Three nodes: a restart, anti-entropy, and the rebuild of an empty disk.
    Cluster,
}

impl BigOptions {
    pub fn names_programs(&self) -> bool {
        self.rondo.is_some()
    }

    fn wants(&self, rows: Rows) -> bool {
        self.rows.is_empty() || self.rows.contains(&rows)
    }

    fn wants_one_shard(&self) -> bool {
        [Rows::Load, Rows::Get, Rows::Mix, Rows::Job].into_iter().any(|rows| self.wants(rows))
    }

    /// The disk space for the largest chosen part: its data, 50 % more for merges, and a gigabyte for logs.
    fn disk_bytes_needed(&self) -> u64 {
        let parts = [
            (self.wants_one_shard(), self.keys, VALUE_BYTES),
            (self.wants(Rows::Scaling), self.scaling_keys.saturating_mul(10), SMALL_VALUE_BYTES),
            (self.wants(Rows::Cluster), self.cluster_keys.saturating_mul(3), VALUE_BYTES),
        ];
        let data = parts.into_iter().filter(|(is_wanted, ..)| *is_wanted);
        let data = data.map(|(_, keys, value)| keys.saturating_mul(value as u64 + OBJECT_OVERHEAD_BYTES)).max();
        (data.unwrap_or(0) / 2).saturating_mul(3).saturating_add(1 << 30)
    }
}

/// The configuration shared by all parts.
struct Setup<'a> {
    options: &'a BigOptions,
    rondo: PathBuf,
    loadgen: PathBuf,
    case_seconds: u64,
    mix_seconds: u64,
    wait_limit: Duration,
}

/// Adds the chosen rows. A part that fails does not prevent the later ones.
pub fn measure(bench: &BenchOptions, report: &mut Report) -> Result<(), String> {
    let options = &bench.big;
    let rondo = options.rondo.clone().unwrap_or_else(|| dist("rondo"));
    let loadgen = options.loadgen.clone().unwrap_or_else(|| rondo.with_file_name("rondo-loadgen"));
    if let Some(missing) = [&rondo, &loadgen].into_iter().find(|program| !program.is_file()) {
        return Err(format!("{} is missing; --rondo and --loadgen name the programs", missing.display()));
    }
    let shortened = |seconds: u64| if bench.quick { seconds / 10 } else { seconds }.max(1);
    let (case_seconds, mix_seconds) = (shortened(options.case_seconds), shortened(options.mix_seconds));
    let wait_limit = Duration::from_secs(options.wait_seconds);
    let setup = Setup { options, rondo, loadgen, case_seconds, mix_seconds, wait_limit };
    let _directory = create_directory(options)?;
    catch_interrupts().map_err(|error| format!("cannot catch signals: {error}"))?;

    type Part = fn(&Setup<'_>, &mut Report) -> Result<(), String>;
    let parts: [(bool, Part); 3] = [
        (options.wants_one_shard(), one_shard::measure),
        (options.wants(Rows::Scaling), scaling::measure),
        (options.wants(Rows::Cluster), cluster::measure),
    ];
    let wanted = parts.into_iter().filter(|(is_wanted, _)| *is_wanted && check_interrupt().is_ok());
    let errors: Vec<String> = wanted.filter_map(|(_, part)| part(&setup, report).err()).collect();
    if errors.is_empty() { check_interrupt() } else { Err(errors.join("\n")) }
}

/// Checks the free space and creates the parent of all later temporary directories of this process.
fn create_directory(options: &BigOptions) -> Result<TempDir, String> {
    let parent = options.dir.clone().unwrap_or_else(target);
    let failed = |error: &dyn ToString| format!("{}: {}", parent.display(), error.to_string());
    let space = rustix::fs::statvfs(&parent).map_err(|error| failed(&error))?;
    let (free, needed) = (space.f_bavail * space.f_frsize, options.disk_bytes_needed());
    if free < needed {
        let (free, needed) = (free as f64 / 1e9, needed as f64 / 1e9);
        return Err(failed(&format!(
            "{free:.1} GB are free and {needed:.1} are needed; choose another --dir, or fewer keys"
        )));
    }
    let directory = parent.canonicalize().and_then(|parent| TempDir::with_prefix_in("rondo-big-", parent));
    let directory = directory.map_err(|error| failed(&error))?;
    tempfile::env::override_temp_dir(directory.path()).map_err(|_| failed(&"another directory is in use already"))?;
    Ok(directory)
}

/// Installs signal handlers. The first signal fails the current step, so that servers and files are cleaned up. The
/// second terminates the process.
fn catch_interrupts() -> std::io::Result<()> {
    for signal in [SIGINT, SIGTERM] {
        signal_hook::flag::register_conditional_default(signal, Arc::clone(&IS_INTERRUPTED))?;
        signal_hook::flag::register(signal, Arc::clone(&IS_INTERRUPTED))?;
    }
    Ok(())
}

fn check_interrupt() -> Result<(), String> {
    if IS_INTERRUPTED.load(Ordering::Relaxed) { Err("interrupted".to_owned()) } else { Ok(()) }
}
