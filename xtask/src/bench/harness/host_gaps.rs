//! Counts the times at which the host of a virtual machine stops a core.
//!
//! A real-time thread on each core sleeps briefly, again and again. No process of the benchmark can delay it, so a late
//! wake-up is the doing of the host or of the kernel.

use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::proc::output;

const SLEEP: Duration = Duration::from_millis(3);
/// A wake-up that is this late is a gap.
const GAP_MIN: Duration = Duration::from_millis(4);

/// The threads, each of which ends when its sender is dropped.
pub struct HostGaps(Vec<(Sender<()>, JoinHandle<Option<u32>>)>);

impl HostGaps {
    pub fn watch() -> HostGaps {
        let start = |core| {
            let (running, end) = channel();
            let count = move || {
                let thread = rustix::thread::gettid().as_raw_nonzero().to_string();
                output(Command::new("chrt").args(["--fifo", "--pid", "50", &thread])).ok()?;
                core_affinity::set_for_current(core).then_some(())?;
                let (mut gaps, mut woken) = (0, Instant::now());
                while end.recv_timeout(SLEEP) == Err(RecvTimeoutError::Timeout) {
                    gaps += u32::from(SLEEP + GAP_MIN <= woken.elapsed());
                    woken = Instant::now();
                }
                Some(gaps)
            };
            (running, thread::spawn(count))
        };
        HostGaps(core_affinity::get_core_ids().into_iter().flatten().map(start).collect())
    }

    /// The gaps of the core with the most. NaN if real-time threads are not allowed.
    pub fn end(self) -> f64 {
        let threads: Vec<_> = self.0.into_iter().map(|(_, thread)| thread).collect();
        let counts: Option<Vec<u32>> = threads.into_iter().map(|thread| thread.join().ok()?).collect();
        counts.into_iter().flatten().max().map_or(f64::NAN, f64::from)
    }
}
