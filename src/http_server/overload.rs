//! Decides when the REST port refuses requests, from the time that they wait for their start. It has no clock.
//!
//! ```text
//! normal ──every request has waited 100 ms, for 100 ms──► overloaded: refuses while the queue stands and is full
//!    ▲                                                        │
//!    ╰──────────── 1 s without a refusal, or after 60 s ◄─────╯
//! ```
//! As in CoDel, only the least wait of a window counts, so a burst is no overload. There are two thresholds, because a
//! long queue has two causes. A fixed number of clients that each wait for their answer keep it at a constant length,
//! and refusals would only make them ask faster. Clients that send at their own rate make it grow without end. So the
//! port tolerates a long queue until it has grown too far, and then keeps it short.
//!
//! Clients of the first kind that retry at once look like those of the second. So an overload is tested again from time
//! to time.

use std::time::Instant;

use crate::limits::{
    HTTP_OVERLOAD_ENDS_AFTER, HTTP_OVERLOAD_TESTED_AFTER, HTTP_OVERLOAD_WAIT, HTTP_OVERLOAD_WINDOW,
    HTTP_QUEUE_STANDS_AFTER,
};

#[derive(Debug, Default)]
pub(super) struct PortOverload {
    /// Since when every request has had to wait.
    standing_since: Option<Instant>,
    /// Since when every request has waited for [`HTTP_OVERLOAD_WAIT`].
    late_since: Option<Instant>,
    /// The first and the last refusal of the latest overload.
    refusals: Option<(Instant, Instant)>,
}

impl PortOverload {
    /// Records the start of a request that has waited since `queued`.
    pub(super) fn on_start(&mut self, queued: Instant, now: Instant) {
        self.standing_since.get_or_insert(queued);
        if now < queued + HTTP_OVERLOAD_WAIT {
            self.late_since = None;
        } else {
            self.late_since.get_or_insert(now);
        }
    }

    /// Records that a turn could have started more requests than were waiting.
    pub(super) fn on_drained(&mut self) {
        self.standing_since = None;
        self.late_since = None;
    }

    /// True if a request that finds the queue full is refused.
    pub(super) fn refuses(&mut self, now: Instant) -> bool {
        let ongoing = self.refusals.filter(|(first, last)| {
            now < *last + HTTP_OVERLOAD_ENDS_AFTER && now < *first + HTTP_OVERLOAD_TESTED_AFTER
        });
        let refuses = match ongoing {
            Some(_) => self.standing_since.is_some_and(|since| since + HTTP_QUEUE_STANDS_AFTER <= now),
            None => self.late_since.is_some_and(|since| since + HTTP_OVERLOAD_WINDOW <= now),
        };
        if refuses {
            self.refusals = Some((ongoing.map_or(now, |(first, _)| first), now));
        }
        refuses
    }
}
