//! Separates the reads and the CPU of a node's background work from those of its requests and its compaction.

use std::fs;
use std::ops::{Add, Sub};

use rondo_test_common::background_read_bytes;

use crate::bench::harness::process::Usage;
use crate::proc::number;

const COMPACTION_THREAD: &str = "rondo-runs";

/// The work of processes since their start.
#[derive(Clone, Copy, Default)]
pub struct Work {
    /// See [`background_read_bytes`].
    pub read_bytes: f64,
    /// Of all threads.
    pub cpu_seconds: f64,
    pub compaction_cpu_seconds: f64,
}

impl Work {
    pub fn of(pid: u32) -> Result<Work, String> {
        let failed = |error| format!("/proc/{pid}: {error}");
        let mut compaction_cpu_seconds = 0.0;
        for thread in fs::read_dir(format!("/proc/{pid}/task")).map_err(failed)?.flatten() {
            if fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name.trim_end() == COMPACTION_THREAD) {
                let nanos = number(pid, &format!("task/{}/schedstat", thread.file_name().display()), "")?;
                compaction_cpu_seconds += nanos as f64 / 1e9;
            }
        }
        let read_bytes = background_read_bytes(pid).map_err(failed)? as f64;
        Ok(Work { read_bytes, cpu_seconds: Usage::of(&[pid])?.cpu_micros / 1e6, compaction_cpu_seconds })
    }

    fn combine(self, other: Work, operation: fn(f64, f64) -> f64) -> Work {
        Work {
            read_bytes: operation(self.read_bytes, other.read_bytes),
            cpu_seconds: operation(self.cpu_seconds, other.cpu_seconds),
            compaction_cpu_seconds: operation(self.compaction_cpu_seconds, other.compaction_cpu_seconds),
        }
    }
}

impl Add for Work {
    type Output = Work;

    fn add(self, other: Work) -> Work {
        self.combine(other, f64::add)
    }
}

impl Sub for Work {
    type Output = Work;

    fn sub(self, other: Work) -> Work {
        self.combine(other, f64::sub)
    }
}
