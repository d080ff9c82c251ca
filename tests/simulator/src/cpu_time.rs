//! The CPU time of a thread, by which searches are bounded and measured on a noisy machine.

use core::time::Duration;

use rustix::time::{ClockId, clock_gettime};

pub fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("a CPU time is not negative")
}
