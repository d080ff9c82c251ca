//! Tells from the last seconds of admission control whether a shard has the trouble `overloaded`.
//!
//! Requests also queue behind a failing disk or an unreachable replica. Those have troubles of their own, so a second
//! counts only if the shard has also lacked CPU in it.
//!
//! rondo's clients refuse their own excess, and the shard then sees only a full load. So a second also counts if the
//! shard had no headroom, and many slow requests for most of it.

use core::time::Duration;

use super::AdmissionCounters;
use super::limits::{
    OVERLOAD_DELAY_MIN, OVERLOAD_HEADROOM_MAX, OVERLOAD_RUNNABLE_PERCENT, OVERLOAD_SATURATED_MIN, OVERLOAD_SECONDS,
    OVERLOAD_SECONDS_MIN,
};

#[derive(Debug, Default)]
pub(super) struct Strain {
    /// The counters at the end of the last second.
    before: AdmissionCounters,
    /// One bit for each of the last seconds, which is set if the shard could not keep up in it.
    seconds: u8,
    /// The time in the current second with many requests in progress, all of them slow.
    saturated: Duration,
}

impl Strain {
    pub(super) fn on_tick(&mut self, passed: Duration, is_saturated: bool) {
        if is_saturated {
            self.saturated += passed;
        }
    }

    /// Ends a second, in which the shard has run or waited for its core for `runnable_percent` of the time.
    pub(super) fn end_second(&mut self, counters: AdmissionCounters, runnable_percent: u8, headroom: f64) {
        let before = core::mem::replace(&mut self.before, counters);
        let shed = counters.shed() - before.shed();
        let delay_micros = (counters.delay_micros - before.delay_micros).checked_div(counters.delayed - before.delayed);
        let has_long_queue = OVERLOAD_DELAY_MIN <= Duration::from_micros(delay_micros.unwrap_or(0));
        let is_crowded = before.crowded_turns < counters.crowded_turns;
        let is_full =
            OVERLOAD_SATURATED_MIN <= core::mem::take(&mut self.saturated) && headroom <= OVERLOAD_HEADROOM_MAX;
        let is_strained =
            (1 < shed || has_long_queue || is_crowded || is_full) && OVERLOAD_RUNNABLE_PERCENT <= runnable_percent;
        self.seconds = self.seconds << 1 | u8::from(is_strained);
    }

    pub(super) fn is_overloaded(&self) -> bool {
        OVERLOAD_SECONDS_MIN <= (self.seconds % (1 << OVERLOAD_SECONDS)).count_ones()
    }
}
