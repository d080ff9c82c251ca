//! Enforces the instruction and CPU time limits of a script run.

use core::cell::Cell;
use core::time::Duration;
use std::time::Instant;

use rustix::time::{ClockId, clock_gettime};

use crate::limits::{CPU_TIME_MAX, INSTRUCTIONS_MAX};

/// Tracks the instruction count and CPU time of the current script run.
#[derive(Debug)]
pub(crate) struct Meter {
    instructions: Cell<u32>,
    /// The thread's CPU time when the script started.
    began: Cell<Duration>,
    /// The earliest instant at which the script could reach its CPU time limit. Until then, checks skip the system call
    /// that reads the CPU time.
    safe_until: Cell<Instant>,
    is_over: Cell<bool>,
}

impl Default for Meter {
    fn default() -> Meter {
        let safe_until = Cell::new(Instant::now());
        Meter { instructions: Cell::new(0), began: Cell::default(), safe_until, is_over: Cell::new(false) }
    }
}

impl Meter {
    pub(crate) fn begin(&self) {
        self.instructions.set(0);
        self.safe_until.set(Instant::now() + CPU_TIME_MAX);
        self.began.set(cpu_time());
        self.is_over.set(false);
    }

    /// Adds `instructions` to the script's count. Fails if the script has reached its instruction limit or its CPU time
    /// limit.
    pub(crate) fn check(&self, instructions: u32) -> mlua::Result<()> {
        self.instructions.set(self.instructions.get().saturating_add(instructions));
        let limit = if INSTRUCTIONS_MAX <= self.instructions.get() {
            format!("{INSTRUCTIONS_MAX} instructions")
        } else if self.is_out_of_time() {
            format!("{} ms", CPU_TIME_MAX.as_millis())
        } else {
            return Ok(());
        };
        self.is_over.set(true);
        Err(mlua::Error::RuntimeError(format!("ERR the script exceeded its limit of {limit}")))
    }

    /// True if the script has reached a limit and must be aborted, even if it catches the error.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.get()
    }

    fn is_out_of_time(&self) -> bool {
        let now = Instant::now();
        if now < self.safe_until.get() {
            return false;
        }
        let left = CPU_TIME_MAX.saturating_sub(cpu_time().saturating_sub(self.began.get()));
        self.safe_until.set(now + left);
        left.is_zero()
    }
}

/// CPU time of this thread.
pub(crate) fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
