//! Reads the resource usage of processes and the disk, and waits until merges have settled.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use rustix::fs::{major, minor};

use super::interrupt::check_interrupt;
use crate::proc::number;

/// The idle time after which a server has settled and its metrics are current: rondo publishes its store sizes every
/// ten seconds.
pub const QUIET_FOR: Duration = Duration::from_secs(12);
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The CPU time that an idle process may use per [`LOOK_INTERVAL`]. The next constant limits its writes.
const QUIET_CPU_MICROS: f64 = 100_000.0;
const QUIET_WRITTEN_BYTES: f64 = 1e6;
/// The unit of CPU time in `/proc/PID/stat`.
const TICK_MICROS: f64 = 10_000.0;

/// The total resource usage of some processes since their start.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    /// CPU time of all threads, including those that have exited.
    pub cpu_micros: f64,
    pub written_bytes: f64,
    /// Bytes read from files, with or without the page cache.
    pub read_bytes: f64,
}

impl Usage {
    pub fn of(pids: &[u32]) -> Result<Usage, String> {
        let mut sum = Usage::default();
        for &pid in pids {
            let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            // The fields after the process name: the state, ten others, then user and system time.
            let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
            if fields.first().is_none_or(|state| *state == "Z") {
                return Err("the server has ended".to_owned());
            }
            let ticks = fields.iter().skip(11).take(2).filter_map(|ticks| ticks.parse::<f64>().ok());
            sum.cpu_micros += ticks.sum::<f64>() * TICK_MICROS;
            sum.written_bytes += number(pid, "io", "write_bytes:")? as f64;
            sum.read_bytes += number(pid, "io", "read_bytes:")?.max(number(pid, "io", "rchar:")?) as f64;
        }
        Ok(sum)
    }
}

/// Runs `work`. Returns its result, and the CPU that the processes have used meanwhile, in microseconds.
pub fn with_cpu<T>(pids: &[u32], work: impl FnOnce() -> Result<T, String>) -> Result<(T, f64), String> {
    let before = Usage::of(pids)?;
    let result = work()?;
    Ok((result, Usage::of(pids)?.cpu_micros - before.cpu_micros))
}

/// The number of reads, by all processes, from the device that holds `directory`. NaN if it is not a block device.
pub fn device_reads(directory: &Path) -> f64 {
    let reads = || {
        let device = fs::metadata(directory).ok()?.dev();
        let stat = fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device))).ok()?;
        stat.split_whitespace().next()?.parse().ok()
    };
    reads().unwrap_or(f64::NAN)
}

/// Waits until the processes have stopped using CPU and writing for `quiet_for`. Returns the time at which they were last busy.
pub fn settle(pids: &[u32], quiet_for: Duration, limit: Duration) -> Result<Instant, String> {
    let began = Instant::now();
    let (mut busy_at, mut before, count) = (began, Usage::of(pids)?, pids.len() as f64);
    while busy_at.elapsed() < quiet_for {
        check_interrupt()?;
        if limit < busy_at - began {
            return Err(format!("merges have not settled after {} s; see --wait-seconds", limit.as_secs()));
        }
        thread::sleep(LOOK_INTERVAL);
        let now = Usage::of(pids)?;
        if QUIET_CPU_MICROS * count < now.cpu_micros - before.cpu_micros
            || QUIET_WRITTEN_BYTES * count < now.written_bytes - before.written_bytes
        {
            busy_at = Instant::now();
        }
        before = now;
    }
    Ok(busy_at)
}
