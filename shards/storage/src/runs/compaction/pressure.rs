//! Measures how far compaction is behind, and derives the backpressure on writers from that.
//!
//! ```text
//! pressure   0 ───────────────── 1 ───────────────── 2
//! runs      18                  39                  60       that may hold one key
//!           compaction is rate-limited ─► has no limit ─► log batches are delayed
//! ```
//! The *pressure* rises with the number of runs that may hold the same key. Above 1, the shard delays each log batch in
//! proportion to its size and to the time that compaction takes per byte. Writers thus slow down smoothly and never
//! stop. Even a store of version 0.1.0 with hundreds of runs accepts writes while it is converted.

use super::usage::Weight;
use crate::limits::{RunLimits, WRITE_DELAY_PER_MIB_MAX};
use core::time::Duration;

/// The backlog level at which compaction has no rate limit any more. The backlog (*pressure*) is measured on
/// a scale from 0 to 2.
pub(in crate::runs) const FULL_SPEED: f64 = 1.0;
/// The backpressure factor. At the highest backlog, logging `n` bytes takes as long as compaction needs to write `n`
/// times this many bytes. That is more time than compaction needs to keep up.
const MERGED_BYTES_EACH: f64 = 8.0;

/// Measures how far compaction is behind, on a scale from 0 to 2. `depth` is the largest number of runs that may hold
/// one key. `weight` gives the live and dead bytes of the whole store.
pub(in crate::runs) fn pressure(depth: usize, weight: Weight, limits: &RunLimits) -> f64 {
    let by_runs = (depth as f64 / limits.runs_merged as f64 - 1.5) / 1.75;
    // In a large store, this is 1 (full compaction speed) when half of the bytes are garbage. It is 2 (the maximum)
    // when two thirds are garbage.
    let by_space = weight.dead as f64 / (weight.live + 8 * limits.piece_bytes) as f64;
    by_runs.max(by_space).clamp(0.0, 2.0)
}

/// Returns the least time that logging one MiB must take so that compaction can catch up. `seconds_a_byte` is the time
/// that compaction takes per byte.
pub(in crate::runs) fn write_delay_per_mib(pressure: f64, seconds_a_byte: f64) -> Duration {
    let seconds = (pressure - FULL_SPEED).max(0.0) * MERGED_BYTES_EACH * f64::from(1 << 20) * seconds_a_byte;
    Duration::from_secs_f64(seconds.min(WRITE_DELAY_PER_MIB_MAX.as_secs_f64()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_speeds_up_before_writers_slow_down_and_writers_never_stop() {
        let at = |depth| pressure(depth, Weight::default(), &RunLimits::default());
        assert_eq!([12, 18, 39, 60, 600].map(at), [0.0, 0.0, FULL_SPEED, 2.0, 2.0]);
        let delays = [39, 40, 50, 60, 600].map(|depth| write_delay_per_mib(at(depth), 5e-9).as_millis());
        assert!(delays.is_sorted() && delays[0] == 0 && delays[1] < 3 && delays[4] == 41, "{delays:?}");
        let spent = Weight { live: 10 << 30, dead: 30 << 30 };
        assert!(FULL_SPEED < pressure(5, spent, &RunLimits::default()));
    }
}
