//! Slows a batch or a stream down while the node is busy, instead of failing a part of it.

use std::time::Duration;

use rondo_client::{Error, Refusal};
use tokio::time::Instant;

use crate::limits::{API_BUSY_PAUSE_MAX, API_BUSY_PAUSE_MIN};

/// The pauses between the attempts of one step. They double.
pub(super) struct BulkPauses {
    next: Duration,
    until: Instant,
}

impl BulkPauses {
    /// `until` is the deadline of the request.
    pub(super) fn new(until: Instant) -> BulkPauses {
        BulkPauses { next: API_BUSY_PAUSE_MIN, until }
    }

    /// Returns the pause before the next attempt, or `None` if too little time is left for one.
    pub(super) fn take(&mut self, now: Instant) -> Option<Duration> {
        let pause = self.next;
        self.next = API_BUSY_PAUSE_MAX.min(2 * pause);
        (now + pause + API_BUSY_PAUSE_MAX <= self.until).then_some(pause)
    }
}

/// True if the node has refused for lack of capacity. A refusal by a quota is passed on to the client.
pub(super) fn is_busy<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(error @ Error::Refused { refusal: Refusal::Busy, .. }) if error.quota().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_and_leave_the_last_attempt_time_to_end() {
        let mut now = Instant::now();
        let mut pauses = BulkPauses::new(now + Duration::from_millis(1500));
        let taken = std::iter::from_fn(|| pauses.take(now).inspect(|pause| now += *pause));
        assert_eq!(taken.map(|pause| pause.as_millis()).collect::<Vec<_>>(), [20, 40, 80, 160, 320, 320]);
    }

    #[test]
    fn only_an_overload_is_waited_out() {
        let refused = |refusal, millis| {
            Err::<(), _>(Error::Refused { refusal, retry_after: Some(Duration::from_millis(millis)) })
        };
        assert!(is_busy(&refused(Refusal::Busy, 20)));
        assert!(!is_busy(&refused(Refusal::Busy, 500)) && !is_busy(&refused(Refusal::DiskFull, 20)));
    }
}
