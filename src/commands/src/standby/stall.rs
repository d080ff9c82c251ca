//! Detects that a wait has stopped making progress, however long it has lasted.

use std::time::{Duration, Instant};

/// The furthest point that a wait has reached, and when it got there.
pub(super) struct StallTimer<T> {
    limit: Duration,
    furthest: Option<(T, Instant)>,
}

impl<T: Ord> StallTimer<T> {
    pub(super) fn new(limit: Duration) -> StallTimer<T> {
        StallTimer { limit, furthest: None }
    }

    /// Records the point that the wait has reached. True if it has not advanced for the limit, from the first call on.
    pub(super) fn is_stalled(&mut self, reached: T, now: Instant) -> bool {
        self.furthest.take_if(|(furthest, _)| *furthest < reached);
        self.furthest.get_or_insert((reached, now)).1 + self.limit <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_may_last_as_long_as_it_advances() {
        let (start, mut timer) = (Instant::now(), StallTimer::new(Duration::from_secs(60)));
        let mut is_stalled = |reached: u64, second| timer.is_stalled(reached, start + Duration::from_secs(second));
        assert!((2..100).all(|step| !is_stalled(step, 50 * step)));
        assert!(!is_stalled(99, 5009));
        assert!(is_stalled(98, 5010), "a step back is no progress");
    }
}
