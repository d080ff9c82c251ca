//! The event queue of the simulation, ordered by time and sequence number.
//!
//! Time does not advance while an event is handled and then jumps to the next event. Events with the same time run in the
//! order in which they were scheduled, so the order is deterministic.

use core::time::Duration;
use std::collections::BTreeMap;

use rondo_protocol::now::Instant;

/// The simulated time and the pending events.
#[derive(Debug)]
pub struct Schedule<T> {
    now: Instant,
    sequence: u64,
    /// The events are boxed because the map moves its entries.
    planned: BTreeMap<(Instant, u64), Box<T>>,
}

impl<T> Default for Schedule<T> {
    /// An empty schedule at time zero.
    fn default() -> Schedule<T> {
        Schedule { now: Instant(0), sequence: 0, planned: BTreeMap::new() }
    }
}

impl<T> Schedule<T> {
    pub fn now(&self) -> Instant {
        self.now
    }

    /// Schedules `what` at the time `at`, or now if that is in the past.
    pub fn at(&mut self, at: Instant, what: T) {
        self.sequence += 1;
        self.planned.insert((at.max(self.now), self.sequence), Box::new(what));
    }

    /// Schedules `what` after the delay `later`.
    pub fn after(&mut self, later: Duration, what: T) {
        self.at(self.now + later, what);
    }

    /// Advances to the next event and returns it. If none is due by `limit`, advances to `limit` and returns `None`.
    pub fn next_until(&mut self, limit: Instant) -> Option<T> {
        let Some(due) = self.planned.first_entry().filter(|planned| planned.key().0 <= limit) else {
            self.now = self.now.max(limit);
            return None;
        };
        let ((at, _), what) = due.remove_entry();
        self.now = at;
        Some(*what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOREVER: Instant = Instant(u64::MAX);

    #[test]
    fn things_happen_in_the_order_of_their_time() {
        let mut schedule = Schedule::default();
        schedule.at(Instant(20), "second");
        schedule.at(Instant(10), "first");
        assert_eq!(schedule.next_until(FOREVER), Some("first"));
        assert_eq!(schedule.now(), Instant(10));
        assert_eq!(schedule.next_until(FOREVER), Some("second"));
    }

    #[test]
    fn things_of_one_moment_happen_in_the_order_of_their_planning() {
        let mut schedule = Schedule::default();
        for name in ["first", "second", "third"] {
            schedule.at(Instant(5), name);
        }
        let happened: Vec<_> = std::iter::from_fn(|| schedule.next_until(FOREVER)).collect();
        assert_eq!(happened, ["first", "second", "third"]);
    }

    #[test]
    fn time_stops_at_the_limit_and_what_is_later_stays_planned() {
        let mut schedule = Schedule::default();
        schedule.at(Instant(20), "late");
        assert_eq!(schedule.next_until(Instant(15)), None);
        assert_eq!(schedule.now(), Instant(15));
        assert_eq!(schedule.planned.len(), 1);
    }

    #[test]
    fn what_is_planned_for_the_past_happens_now() {
        let mut schedule = Schedule::default();
        assert_eq!(schedule.next_until(Instant(15)), None);
        schedule.at(Instant(3), "overdue");
        assert_eq!(schedule.next_until(FOREVER), Some("overdue"));
        assert_eq!(schedule.now(), Instant(15));
    }
}
