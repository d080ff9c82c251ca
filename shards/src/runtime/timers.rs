//! The timers of an executor's sleeping tasks.

use std::collections::BTreeMap;
use std::task::Waker;
use std::time::Instant;

/// Timers in the order in which they expire.
#[derive(Debug, Default)]
pub(super) struct Timers {
    waiting: BTreeMap<Timer, Waker>,
    /// The number of timers created, which distinguishes timers with the same deadline.
    count: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Timer {
    at: Instant,
    number: u64,
}

impl Timers {
    /// Adds a timer that expires at `at`. Once it has expired, [`Timers::take_expired`] returns `waker`.
    pub(super) fn insert(&mut self, at: Instant, waker: Waker) -> Timer {
        self.count += 1;
        let timer = Timer { at, number: self.count };
        self.waiting.insert(timer, waker);
        timer
    }

    /// Cancels a timer. Does nothing if it has already fired.
    pub(super) fn remove(&mut self, timer: Timer) {
        self.waiting.remove(&timer);
    }

    /// When the next timer expires.
    pub(super) fn next(&self) -> Option<Instant> {
        self.waiting.first_key_value().map(|(timer, _)| timer.at)
    }

    /// Removes the timers that have expired, and returns their wakers.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<Waker> {
        let expired =
            core::iter::from_fn(|| self.waiting.first_entry().filter(|next| next.key().at <= now)?.remove().into());
        expired.collect()
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;
    use std::sync::Arc;
    use std::task::Wake;

    use super::*;

    struct Sleeper;

    impl Wake for Sleeper {
        fn wake(self: Arc<Self>) {}
    }

    #[test]
    fn timers_expire_in_their_order_and_removed_ones_do_not() {
        let (mut timers, start) = (Timers::default(), Instant::now());
        let at = |millis| start + Duration::from_millis(millis);
        let wakers = [30, 10, 20, 10].map(|millis| (millis, Waker::from(Arc::new(Sleeper))));
        let [_, _, removed, _] = wakers.each_ref().map(|(millis, waker)| timers.insert(at(*millis), waker.clone()));
        timers.remove(removed);
        assert_eq!(timers.next(), Some(at(10)));
        assert!(timers.take_expired(at(9)).is_empty());
        let expired = timers.take_expired(at(20));
        assert!(expired.len() == 2 && expired[0].will_wake(&wakers[1].1) && expired[1].will_wake(&wakers[3].1));
        timers.remove(removed);
        assert_eq!(timers.next(), Some(at(30)));
        assert!(timers.take_expired(at(30))[0].will_wake(&wakers[0].1));
        assert_eq!(timers.next(), None);
    }
}
