//! Deadlines of requests between nodes, expressed in the receiver's clock.
//!
//! A request may be delayed in the network for any length of time. With a relative timeout, the receiver could only
//! count from the arrival. It might then execute a write whose client has given up and written something newer. So a
//! request carries a deadline in the receiver's monotonic clock, which the sender estimates from the handshake and from
//! later messages. The estimate is never ahead of the real clock, because each message took some time to arrive.

use core::time::Duration;

use crate::now::Instant;

/// A deadline on a node's monotonic clock, in milliseconds. Only the low 32 bits are sent. 0 means no deadline.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Deadline(pub u32);

impl Deadline {
    /// No deadline.
    pub const UNSAID: Deadline = Deadline(0);

    /// Creates a deadline from `instant`, a time on the receiving node's clock.
    #[inline]
    pub fn at(instant: Instant) -> Deadline {
        // 0 means "no deadline", so a time that wraps to 0 (once in 49 days) is rounded up by one millisecond.
        Deadline((instant.millis() as u32).max(1))
    }

    /// Expands the 32-bit deadline to a full instant, given the current time `now` on the receiver's clock. Returns
    /// `None` if there is no deadline. The result is correct only if the deadline is within 24 days of `now`.
    #[inline]
    pub fn instant(self, now: Instant) -> Option<Instant> {
        if self == Deadline::UNSAID {
            return None;
        }
        let left_millis = self.0.wrapping_sub(now.millis() as u32).cast_signed();
        Some(Instant::from_millis(now.millis().saturating_add_signed(left_millis.into())))
    }
}

/// An estimate of another node's monotonic clock, which is never ahead of the real value.
///
/// Each message carries a reading of the sender's clock. The reading is outdated by the message's delay, so the least
/// delayed message gives the best estimate. The two nodes' clocks may run at different rates, so a reading loses
/// precision with age.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RemoteClock {
    /// The remote clock minus the local clock, in nanoseconds, and the local time of that reading.
    reading: Option<(i64, Instant)>,
}

/// The assumed maximum drift between two nodes' clocks, as a divisor: 1/1000, or 0.1 %. That is twice the largest rate
/// correction that the system's time service applies.
pub const RATE_ERROR_PART: u64 = 1000;

impl RemoteClock {
    /// Records a reading of the remote clock: a message sent at remote time `theirs` arrived at local time `now`.
    #[inline]
    pub fn on_clock(&mut self, theirs: Instant, now: Instant) {
        let ahead = theirs.0.wrapping_sub(now.0).cast_signed();
        if self.ahead(now).is_none_or(|known| known <= ahead) {
            self.reading = Some((ahead, now));
        }
    }

    /// Converts the local time `ours` to the remote node's clock. The result is a lower bound. Returns `None` if no
    /// message has arrived from that node.
    #[inline]
    pub fn when(&self, ours: Instant) -> Option<Instant> {
        self.ahead(ours).map(|ahead| Instant(ours.0.wrapping_add_signed(ahead)))
    }

    /// Converts the local deadline `end` to the remote clock. Returns `UNSAID` (no deadline) if no message has arrived
    /// from that node.
    #[inline]
    pub fn deadline(&self, end: Instant) -> Deadline {
        self.when(end).map_or(Deadline::UNSAID, Deadline::at)
    }

    /// Returns the time since the arrival of the message on which this clock estimate is based. Returns `None` if no
    /// message has arrived.
    #[inline]
    pub fn age(&self, now: Instant) -> Option<Duration> {
        self.reading.map(|(_, read)| now - read)
    }

    #[inline]
    fn ahead(&self, now: Instant) -> Option<i64> {
        let (ahead, read) = self.reading?;
        let doubt = now.0.saturating_sub(read.0) / RATE_ERROR_PART;
        Some(ahead.saturating_sub_unsigned(doubt))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_millis(millis)
    }

    #[test]
    fn a_deadline_is_the_same_across_the_turn_of_its_number() {
        let cx = 1 << 32;
        assert_eq!(Deadline::at(at(cx + 250)).instant(at(cx - 50)), Some(at(cx + 250)));
        assert_eq!(Deadline::at(at(cx - 50)).instant(at(cx + 250)), Some(at(cx - 50)));
        assert_ne!(Deadline::at(at(cx)), Deadline::UNSAID);
        assert_eq!(Deadline::UNSAID.instant(at(5)), None);
    }

    #[test]
    fn the_least_delayed_message_tells_best_and_never_too_much() {
        let mut clock = RemoteClock::default();
        assert_eq!(clock.when(at(0)), None);
        // Their clock is in fact 5000 ahead, and the messages took 40, 3 and 2000 ms.
        clock.on_clock(at(5000), at(40));
        assert_eq!(clock.when(at(40)), Some(at(5000)));
        clock.on_clock(at(5100), at(103));
        assert_eq!(clock.when(at(103)), Some(at(5100)));
        clock.on_clock(at(5200), at(2200));
        let shown = clock.when(at(2200)).expect("it was heard");
        assert!(at(7190) < shown && shown < at(7200), "{shown:?}");
    }

    #[test]
    fn an_old_reading_gives_way_to_a_new_one() {
        let mut clock = RemoteClock::default();
        clock.on_clock(at(1000), at(0));
        clock.on_clock(at(101_000 - 60), at(100_000));
        assert_eq!(clock.when(at(100_000)), Some(at(101_000 - 60)), "after 100 s the first one is 100 ms in doubt");
        assert_eq!(clock.age(at(100_001)), Some(Duration::from_millis(1)));
    }
}
