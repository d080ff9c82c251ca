//! Decides how long a move rests between two steps.

use rondo_protocol::now::Instant;

use crate::limits::{MOVE_LONG_REST_MAX, MOVE_REST_MAX, MOVE_REST_MIN, MOVE_REST_PART};

#[derive(Debug, Default)]
pub(super) struct RestTimer {
    /// The number of steps that were left in the last step, and when this node first saw it.
    step: Option<(usize, Instant)>,
    resting_since: Option<Instant>,
}

impl RestTimer {
    pub(super) fn observe(&mut self, steps_left: usize, is_resting: bool, now: Instant) {
        self.resting_since = is_resting.then(|| self.resting_since.unwrap_or(now));
        if !is_resting && self.step.is_none_or(|(known, _)| known != steps_left) {
            self.step = (0 < steps_left).then_some((steps_left, now));
        }
    }

    /// True if the move rests, and should go on resting. `is_awaited` tells whether other work needs the rest.
    pub(super) fn lasts(&self, now: Instant, is_awaited: impl FnOnce() -> bool) -> bool {
        let Some(since) = self.resting_since else { return false };
        let step_time = since - self.step.map_or(since, |(_, began)| began);
        let longest = (step_time / MOVE_REST_PART).clamp(MOVE_REST_MAX, MOVE_LONG_REST_MAX);
        now - since < if is_awaited() { longest } else { MOVE_REST_MIN }
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    #[test]
    fn an_awaited_rest_grows_with_its_step_up_to_a_limit() {
        let (mut timer, mut now) = (RestTimer::default(), Instant(0));
        for (steps_left, step_seconds, expected) in [(9, 1200, 300), (8, 30, 30), (7, 86_400, 600)] {
            timer.observe(steps_left, false, now);
            assert!(!timer.lasts(now, || true));
            now = now + Duration::from_secs(step_seconds);
            timer.observe(steps_left - 1, true, now);
            let end =
                |is_awaited| (0..1000).find(|seconds| !timer.lasts(now + Duration::from_secs(*seconds), || is_awaited));
            assert_eq!([end(false), end(true)], [Some(2), Some(expected)]);
        }
    }
}
