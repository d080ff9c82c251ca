//! The window of one peer shard: the copies that it has not answered, and whether writers wait for it.
//!
//! ```text
//! open ◄──answers, or 20 ms after `Busy`──► closed ──too long, or too many copies──► left behind
//!   ▲                                                                                    │
//!   ╰───────────────────────────── 10 s without a withheld copy ◄────────────────────────╯
//! ```
//! Writers wait for a closed window, but not for a peer that is left behind. Such a peer gets no copies while its
//! window is closed, and catches up by repair.

use std::collections::VecDeque;

use crate::limits::{
    COPIES_IGNORED_AFTER, LEFT_BEHIND_FOR, PEER_SILENT_AFTER, PEER_WAIT_MAX, WINDOW_BUSY_PAUSE, WINDOW_BYTES,
    WINDOW_CLOSED_MAX, WINDOW_COPIES, WINDOW_COPIES_MAX,
};
use crate::now::Instant;
use crate::ticket::Ticket;

#[derive(Debug, Default)]
pub(super) struct Window {
    /// The copies without an answer, oldest first.
    copies: VecDeque<SentCopy>,
    bytes: usize,
    /// The end of the pause after the peer's last `Busy`.
    busy_until: Instant,
    /// When writers began to wait for this peer. Cleared when it has caught up to half of its window. A window that
    /// opens only for a moment must not restart the time.
    closed_since: Option<Instant>,
    /// Until when the peer is left behind.
    behind_until: Instant,
    /// When the first request after the peer's last message of any kind was sent.
    unheard_since: Option<Instant>,
    /// When the peer last answered a copy.
    answered_at: Instant,
    /// True if the peer lacks a copy, and has not been notified of that.
    pub(super) is_notice_owed: bool,
}

#[derive(Clone, Copy, Debug)]
struct SentCopy {
    ticket: Ticket,
    bytes: usize,
    sent: Instant,
}

impl Window {
    /// Records a request that the peer must answer.
    #[inline]
    pub(super) fn on_request(&mut self, now: Instant) {
        self.unheard_since.get_or_insert(now);
    }

    #[inline]
    pub(super) fn on_copy(&mut self, ticket: Ticket, bytes: usize, now: Instant) {
        if WINDOW_COPIES_MAX <= self.copies.len() {
            return self.leave_behind(now);
        }
        self.copies.push_back(SentCopy { ticket, bytes, sent: now });
        self.bytes += bytes;
    }

    /// Records the answer to the copy of `ticket`. `is_busy` is true if the peer had no capacity for it.
    #[inline]
    pub(super) fn on_answer(&mut self, ticket: Ticket, is_busy: bool, now: Instant) {
        // Answers come nearly in order, so the search is short.
        let answered = match self.copies.iter().position(|copy| copy.ticket == ticket) {
            Some(0) => self.copies.pop_front(),
            place => place.and_then(|place| self.copies.remove(place)),
        };
        self.bytes -= answered.map_or(0, |copy| copy.bytes);
        self.answered_at = now;
        if is_busy {
            self.busy_until = now + WINDOW_BUSY_PAUSE;
        } else if self.busy_until <= now && self.copies.len() <= WINDOW_COPIES / 2 && self.bytes <= WINDOW_BYTES / 2 {
            self.closed_since = None;
        }
    }

    /// Records any message of the peer. Returns true if the peer was silent until now.
    #[inline]
    pub(super) fn on_message(&mut self, now: Instant) -> bool {
        let was_silent = self.is_silent(now);
        self.unheard_since = None;
        was_silent
    }

    /// Forgets the requests that are so old that they or their answers must have been lost. Returns true if others are
    /// still unanswered.
    pub(super) fn forget_lost(&mut self, now: Instant) -> bool {
        self.unheard_since.take_if(|since| *since + PEER_WAIT_MAX < now);
        while let Some(lost) = self.copies.front().filter(|copy| copy.sent + PEER_WAIT_MAX < now) {
            self.bytes -= lost.bytes;
            self.copies.pop_front();
        }
        !self.copies.is_empty() || self.unheard_since.is_some()
    }

    /// True if a new write should wait for this peer. A peer that has kept writers waiting for too long is left behind.
    #[inline]
    pub(super) fn holds_writers(&mut self, now: Instant) -> bool {
        if !self.is_closed(now) || self.is_left_behind(now) {
            return false;
        }
        if WINDOW_CLOSED_MAX <= now - *self.closed_since.get_or_insert(now) {
            self.leave_behind(now);
        }
        !self.is_left_behind(now)
    }

    /// True if the peer gets no copy now, unless a quorum needs it. The peer then stays left behind for longer.
    #[inline]
    pub(super) fn withholds(&mut self, now: Instant) -> bool {
        let withholds = self.is_left_behind(now) && self.is_closed(now);
        if withholds {
            self.leave_behind(now);
        }
        withholds
    }

    pub(super) fn leave_behind(&mut self, now: Instant) {
        (self.behind_until, self.closed_since) = (now + LEFT_BEHIND_FOR, None);
    }

    #[inline]
    pub(super) fn is_left_behind(&self, now: Instant) -> bool {
        now < self.behind_until
    }

    /// True if the peer has sent nothing at all for [`PEER_SILENT_AFTER`] since it was sent a request, or has
    /// answered none of its copies for [`COPIES_IGNORED_AFTER`]. A peer that does not receive still sends its own messages.
    #[inline]
    pub(super) fn is_silent(&self, now: Instant) -> bool {
        self.unheard_since.is_some_and(|since| since + PEER_SILENT_AFTER <= now)
            || self.copies.front().is_some_and(|oldest| oldest.sent.max(self.answered_at) + COPIES_IGNORED_AFTER <= now)
    }

    pub(super) fn copies(&self) -> usize {
        self.copies.len()
    }

    /// A window closes when it is full, so one copy of any size always fits.
    #[inline]
    fn is_closed(&self, now: Instant) -> bool {
        let is_full = WINDOW_COPIES <= self.copies.len() || WINDOW_BYTES <= self.bytes;
        is_full || now < self.busy_until
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;

    const START: Instant = Instant(1_000_000_000);
    const MILLI: Duration = Duration::from_millis(1);

    fn ticket(number: usize) -> Ticket {
        Ticket::from_u64(number as u64)
    }

    fn full() -> Window {
        let mut window = Window::default();
        for copy in 0..WINDOW_COPIES {
            assert!(!window.holds_writers(START));
            window.on_copy(ticket(copy), 100, START);
        }
        window
    }

    #[test]
    fn a_window_closes_by_count_or_bytes_and_opens_with_an_answer_in_any_order() {
        let mut window = full();
        assert!(window.holds_writers(START));
        window.on_answer(ticket(WINDOW_COPIES), false, START);
        assert!(window.holds_writers(START), "that answer belongs to no copy");
        window.on_answer(ticket(7), false, START);
        assert!(!window.holds_writers(START));

        let mut window = Window::default();
        window.on_copy(ticket(0), 2 * WINDOW_BYTES, START);
        assert!(window.holds_writers(START));
        window.on_answer(ticket(0), false, START);
        assert_eq!((window.copies(), window.bytes), (0, 0));
    }

    #[test]
    fn busy_closes_an_empty_window_for_a_moment() {
        let mut window = Window::default();
        window.on_copy(ticket(0), 100, START);
        window.on_answer(ticket(0), true, START);
        assert!(window.holds_writers(START + (WINDOW_BUSY_PAUSE - MILLI)));
        assert!(!window.holds_writers(START + WINDOW_BUSY_PAUSE));
    }

    #[test]
    fn a_peer_is_left_behind_although_its_window_opens_for_moments() {
        let (mut window, mut now) = (full(), START);
        for copy in 0.. {
            if !window.holds_writers(now) {
                break;
            }
            window.on_answer(ticket(copy), false, now);
            assert!(!window.holds_writers(now));
            window.on_copy(ticket(WINDOW_COPIES + copy), 100, now);
            now = now + MILLI;
        }
        assert_eq!(now - START, WINDOW_CLOSED_MAX);
        assert!(window.withholds(now));
    }

    #[test]
    fn writers_wait_again_for_a_peer_that_has_kept_up_for_a_while() {
        let mut window = full();
        window.leave_behind(START);
        let later = START + LEFT_BEHIND_FOR / 2;
        assert!(window.withholds(later) && !window.holds_writers(later));
        assert!(window.is_left_behind(START + LEFT_BEHIND_FOR));
        assert!(window.holds_writers(later + LEFT_BEHIND_FOR));
    }

    #[test]
    fn lost_requests_leave_a_window_neither_closed_nor_silent() {
        let mut window = full();
        window.on_request(START);
        let later = START + PEER_WAIT_MAX + MILLI;
        assert!(window.forget_lost(START + PEER_WAIT_MAX) && !window.forget_lost(later) && !window.is_silent(later));
        assert_eq!((window.copies(), window.bytes), (0, 0));
    }

    #[test]
    fn a_peer_is_silent_only_if_it_sends_nothing_after_a_request() {
        let mut window = Window::default();
        assert!(!window.is_silent(START));
        window.on_request(START);
        let later = START + PEER_SILENT_AFTER;
        assert!(!window.is_silent(START + (PEER_SILENT_AFTER - MILLI)) && window.on_message(later));
        assert!(!window.is_silent(later + PEER_SILENT_AFTER), "it was heard, so only its disk can be slow");
    }
}
