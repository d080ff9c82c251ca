//! Records the times at which the host of a virtual machine stops a core.
//!
//! A real-time thread on each core sleeps briefly, again and again. No process of the benchmark can delay it, so a late
//! wake-up is the doing of the host or of the kernel.

use std::ops::Range;
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, UNIX_EPOCH};

use crate::proc::output;

const SLEEP: Duration = Duration::from_millis(3);
/// A wake-up that is this late is a gap.
const GAP_MIN: Duration = Duration::from_millis(4);

/// The threads, each of which ends when its sender is dropped.
pub struct HostGaps(Vec<(Sender<()>, JoinHandle<Option<CoreGaps>>)>);

/// The gaps of one core, in Unix seconds.
type CoreGaps = Vec<Range<f64>>;

/// The gaps of each core. There are no cores if real-time threads are not allowed.
pub struct SeenGaps(Vec<CoreGaps>);

impl HostGaps {
    pub fn watch() -> HostGaps {
        let start = |core| {
            let (running, end) = channel();
            let watch = move || {
                let thread = rustix::thread::gettid().as_raw_nonzero().to_string();
                output(Command::new("chrt").args(["--fifo", "--pid", "50", &thread])).ok()?;
                core_affinity::set_for_current(core).then_some(())?;
                let (mut gaps, mut woken) = (Vec::new(), Instant::now());
                while end.recv_timeout(SLEEP) == Err(RecvTimeoutError::Timeout) {
                    let (late, now) = (woken.elapsed().saturating_sub(SLEEP), UNIX_EPOCH.elapsed().ok()?);
                    gaps.extend((GAP_MIN <= late).then(|| (now - late).as_secs_f64()..now.as_secs_f64()));
                    woken = Instant::now();
                }
                Some(gaps)
            };
            (running, thread::spawn(watch))
        };
        HostGaps(core_affinity::get_core_ids().into_iter().flatten().map(start).collect())
    }

    pub fn end(self) -> SeenGaps {
        let threads: Vec<_> = self.0.into_iter().map(|(_, thread)| thread).collect();
        let cores: Option<Vec<CoreGaps>> = threads.into_iter().map(|thread| thread.join().ok()?).collect();
        SeenGaps(cores.unwrap_or_default())
    }
}

impl SeenGaps {
    /// The gaps of the core with the most; NaN if no core was watched.
    pub fn count(&self) -> f64 {
        self.0.iter().map(|gaps| gaps.len() as f64).fold(f64::NAN, f64::max)
    }

    /// NaN if there was no gap.
    pub fn longest_millis(&self) -> f64 {
        self.0.iter().flatten().map(|gap| 1e3 * (gap.end - gap.start)).fold(f64::NAN, f64::max)
    }

    /// True if a gap or its backlog falls into `seconds`. `utilisation` is the server's rate as a share of its highest one.
    pub fn disturb(&self, seconds: Range<f64>, utilisation: f64) -> bool {
        let caught_up_at = |gap: &Range<f64>| gap.start + (gap.end - gap.start) / (1.0 - utilisation);
        self.0.iter().flatten().any(|gap| gap.start < seconds.end && seconds.start < caught_up_at(gap))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_disturbs_its_own_second_and_the_next_only_by_its_backlog() {
        let gaps = SeenGaps(vec![vec![], vec![1.1..1.2, 3.8..3.9]]);
        let disturbed = [0.0, 1.0, 2.0, 3.0, 4.0, 5.0].map(|start| gaps.disturb(start..start + 1.0, 0.7));
        assert_eq!(disturbed, [false, true, false, true, true, false]);
    }
}
