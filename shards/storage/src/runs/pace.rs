//! Rate limiting that shares the disk between compaction, gets and writers.
//!
//! ```text
//! pressure   0 ───────────────── 1 ───────────────── 2
//! runs      18                  39                  60       that may hold one key
//!           compaction rests     it never rests      checkpoints wait, and so do writers
//! ```
//! Writers wait in proportion to the time that compaction takes per byte, so they slow down smoothly and never stop.
//! Even a store of version 0.1.0 with hundreds of runs accepts writes while it is converted.

use super::usage::Weight;
use crate::limits::RunLimits;
use core::time::Duration;

/// The compaction pressure (backlog, from 0 to 2) at which compaction stops pausing.
pub(super) const FULL_SPEED: f64 = 1.0;
/// At the highest pressure, compaction writes this many bytes for each byte of a checkpoint: more than it needs to keep
/// up.
const MERGED_BYTES_EACH: f64 = 8.0;
/// The longest delay that compaction backpressure imposes on one checkpoint.
const CHECKPOINT_DELAY_MAX: Duration = Duration::from_secs(5);

/// How far compaction is behind, from 0 to 2. `depth` is the most runs that may hold one key; `weight` has the live and
/// dead bytes of the whole store.
pub(super) fn pressure(depth: usize, weight: Weight, limits: &RunLimits) -> f64 {
    let by_runs = (depth as f64 / limits.runs_merged as f64 - 1.5) / 1.75;
    // Full speed when half of a large store is dead, the highest pressure at two thirds.
    let by_space = weight.dead as f64 / (weight.live + 8 * limits.piece_bytes) as f64;
    by_runs.max(by_space).clamp(0.0, 2.0)
}

/// The length of a compaction pause, as a multiple of the preceding work time. `is_read`: gets have read from the disk
/// meanwhile.
pub(super) fn rest(pressure: f64, is_read: bool) -> f64 {
    (FULL_SPEED - pressure).max(0.0) * if is_read { 3.0 } else { 1.0 }
}

/// How long a checkpoint of `bytes` bytes waits, if compaction takes `seconds_a_byte`.
pub(super) fn checkpoint_delay(pressure: f64, bytes: u64, seconds_a_byte: f64) -> Duration {
    let seconds = (pressure - FULL_SPEED).max(0.0) * MERGED_BYTES_EACH * bytes as f64 * seconds_a_byte;
    Duration::from_secs_f64(seconds.min(CHECKPOINT_DELAY_MAX.as_secs_f64()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_speeds_up_before_writers_slow_down_and_writers_never_stop() {
        let at = |depth| pressure(depth, Weight::default(), &RunLimits::default());
        assert_eq!([12, 18, 39, 60, 600].map(|depth| rest(at(depth), false)), [1.0, 1.0, 0.0, 0.0, 0.0]);
        let delays = [39, 40, 50, 60, 600].map(|depth| checkpoint_delay(at(depth), 25_000_000, 5e-9).as_millis());
        assert!(delays.is_sorted() && delays[0] == 0 && delays[1] < 50 && delays[4] <= 1000, "{delays:?}");
        let spent = Weight { live: 10 << 30, dead: 30 << 30 };
        assert!(FULL_SPEED < pressure(5, spent, &RunLimits::default()));
    }
}
