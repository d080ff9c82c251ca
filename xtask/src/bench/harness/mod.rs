//! The common parts of the benchmarks with data beyond memory (`--only big`, `--only slo`): their programs, their
//! directory, and the cleanup after Ctrl-C.

pub mod load_generator;
pub mod process;
pub mod table;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use clap::{Args, value_parser};
use signal_hook::consts::{SIGINT, SIGTERM};
use tempfile::TempDir;

use crate::proc::target;

/// The storage overhead per object, in bytes: key, version, checksum and summary entry.
pub const OBJECT_OVERHEAD_BYTES: u64 = 200;

static IS_INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

#[derive(Args)]
#[command(next_help_heading = "With --only big or --only slo")]
pub struct HarnessOptions {
    /// The number of 1 KB keys [default: big: 8000000; slo: four times the memory]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..1 << 40), requires = "only")]
    pub keys: Option<u64>,
    /// The memory limit of each server, including the page cache.
    #[arg(long, value_name = "MIB", default_value_t = 1024, value_parser = value_parser!(u64).range(1..1 << 30), requires = "only")]
    pub memory_mib: u64,
    /// The longest wait for merges to settle, and for replicas to be in sync.
    #[arg(long, value_name = "SECONDS", default_value_t = 1800, value_parser = value_parser!(u64).range(..1 << 20), requires = "only")]
    wait_seconds: u64,
    /// A directory on the disk to measure [default: cargo's target directory]
    #[arg(long, value_name = "DIR", requires = "only")]
    dir: Option<PathBuf>,
    /// The rondo program to measure. Skips the build.
    #[arg(long, value_name = "PROGRAM", requires = "only")]
    pub rondo: Option<PathBuf>,
    /// The load generator [default: rondo-loadgen beside the rondo program]
    #[arg(long, value_name = "PROGRAM", requires = "only")]
    loadgen: Option<PathBuf>,
}

pub struct Harness {
    pub rondo: PathBuf,
    pub loadgen: PathBuf,
    pub memory_mib: u64,
    pub wait_limit: Duration,
    _directory: TempDir,
}

impl Harness {
    /// Checks the programs and the disk, and catches signals. `built` is the program to measure without `--rondo`.
    pub fn new(options: &HarnessOptions, built: PathBuf, disk_bytes_needed: u64) -> Result<Harness, String> {
        let rondo = options.rondo.clone().unwrap_or(built);
        let loadgen = options.loadgen.clone().unwrap_or_else(|| rondo.with_file_name("rondo-loadgen"));
        if let Some(missing) = [&rondo, &loadgen].into_iter().find(|program| !program.is_file()) {
            return Err(format!("{} is missing; --rondo and --loadgen name the programs", missing.display()));
        }
        let _directory = create_directory(options, disk_bytes_needed)?;
        catch_interrupts().map_err(|error| format!("cannot catch signals: {error}"))?;
        let (memory_mib, wait_limit) = (options.memory_mib, Duration::from_secs(options.wait_seconds));
        Ok(Harness { rondo, loadgen, memory_mib, wait_limit, _directory })
    }
}

/// Checks the free space and creates the parent of all later temporary directories of this process.
fn create_directory(options: &HarnessOptions, needed: u64) -> Result<TempDir, String> {
    let parent = options.dir.clone().unwrap_or_else(target);
    let failed = |error: &dyn ToString| format!("{}: {}", parent.display(), error.to_string());
    let space = rustix::fs::statvfs(&parent).map_err(|error| failed(&error))?;
    let free = space.f_bavail * space.f_frsize;
    if free < needed {
        let (free, needed) = (free as f64 / 1e9, needed as f64 / 1e9);
        return Err(failed(&format!(
            "{free:.1} GB are free and {needed:.1} are needed; choose another --dir, or fewer keys"
        )));
    }
    let directory = parent.canonicalize().and_then(|parent| TempDir::with_prefix_in("rondo-bench-", parent));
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

pub fn check_interrupt() -> Result<(), String> {
    if IS_INTERRUPTED.load(Ordering::Relaxed) { Err("interrupted".to_owned()) } else { Ok(()) }
}
