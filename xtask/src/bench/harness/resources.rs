//! The memory, disk and time of the benchmarks with much data (`--only big`, `--only slo`, `--only size`).

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, value_parser};
use tempfile::TempDir;

use super::interrupt::catch_interrupts;
use super::memory_disk::MemoryDisk;
use crate::proc::target;

/// The storage overhead per object, in bytes: key, version, checksum and summary entry.
pub const OBJECT_OVERHEAD_BYTES: u64 = 200;

#[derive(Args)]
#[command(next_help_heading = "With --only big, slo or size")]
pub struct ResourceOptions {
    /// The number of keys [default: values of four times the memory; for one node 8000000; for `size` 10000000]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..1 << 40), requires = "only")]
    pub keys: Option<u64>,
    /// The memory limit of each server, including the page cache. `size` sets none.
    #[arg(long, value_name = "MIB", default_value_t = 1024, value_parser = value_parser!(u64).range(1..1 << 30), requires = "only")]
    pub memory_mib: u64,
    /// The longest wait for merges to settle, for replicas to be in sync, and for a step of `size`.
    #[arg(long, value_name = "SECONDS", default_value_t = 1800, value_parser = value_parser!(u64).range(..1 << 20), requires = "only")]
    wait_seconds: u64,
    /// Skip the phases of `slo` and the steps of `size` that would begin later than this after the start, except `verify`.
    #[arg(long, value_name = "SECONDS", requires = "only")]
    pub skip_after: Option<u64>,
    /// A directory on the disk to measure [default: cargo's target directory]
    #[arg(long, value_name = "DIR", requires = "only")]
    dir: Option<PathBuf>,
    /// Put the data on an ext4 file system in memory. The latencies then leave out those of a device.
    #[arg(long, requires = "only", conflicts_with = "dir")]
    memory_disk: bool,
}

/// The limits of a run, and its directory, which is deleted on drop.
pub struct Resources {
    pub memory_mib: u64,
    pub wait_limit: Duration,
    /// Declared before the directory, on which it is mounted.
    _memory_disk: Option<MemoryDisk>,
    _directory: TempDir,
}

impl Resources {
    /// Checks the disk, and catches signals so that the directory is deleted after Ctrl-C too.
    pub fn new(options: &ResourceOptions, disk_bytes_needed: u64) -> Result<Resources, String> {
        let directory = create_directory(options, if options.memory_disk { 0 } else { disk_bytes_needed })?;
        catch_interrupts().map_err(|error| format!("cannot catch signals: {error}"))?;
        let mounted = options.memory_disk.then(|| MemoryDisk::mount(directory.path(), disk_bytes_needed));
        let _memory_disk = mounted.transpose().map_err(|error| format!("--memory-disk: {error}"))?;
        let (memory_mib, wait_limit) = (options.memory_mib, Duration::from_secs(options.wait_seconds));
        Ok(Resources { memory_mib, wait_limit, _memory_disk, _directory: directory })
    }
}

/// Checks the free space and creates the parent of all later temporary directories of this process.
fn create_directory(options: &ResourceOptions, needed: u64) -> Result<TempDir, String> {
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
