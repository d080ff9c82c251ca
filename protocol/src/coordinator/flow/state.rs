//! A shard's state for flow control: the windows of its peers, the queues of held writes, and the free rate.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use super::windows::Windows;
use crate::limits::{FREE_WRITE_BYTES, FREE_WRITES_A_SECOND, FREE_WRITES_BURST, HELD_WRITES_POLL};
use crate::now::Instant;
use crate::ring::Token;
use crate::ticket::Ticket;

#[derive(Debug, Default)]
pub(crate) struct Flow {
    pub(crate) windows: Windows,
    /// The writes that wait for a window, or behind one that does, in the order of their arrival.
    pub(super) queued: VecDeque<Ticket>,
    /// The writes that wait for a silent peer, or behind such a write of their key, in the order of their arrival.
    pub(super) parked: VecDeque<Ticket>,
    pub(super) parked_tokens: BTreeSet<Token>,
    /// The time up to which the free rate is used up.
    free_from: Instant,
    /// When the first queued write was last examined.
    pub(super) polled_at: Instant,
}

impl Flow {
    /// When [`super::finish_event`] or [`super::on_deadline`] must be called next. Time alone can open a window, and it
    /// refills the free rate.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let poll = (!self.queued.is_empty()).then_some(self.polled_at + HELD_WRITES_POLL);
        poll.into_iter().chain(self.windows.next_deadline()).min()
    }

    /// Puts the parked writes back at the front of the queue, to be examined again.
    pub(crate) fn unpark(&mut self) {
        self.parked_tokens.clear();
        self.parked.append(&mut self.queued);
        core::mem::swap(&mut self.parked, &mut self.queued);
    }

    /// Charges a write of `bytes` to the free rate. Returns false if the rate is used up.
    pub(super) fn take_free(&mut self, bytes: usize, now: Instant) -> bool {
        const GAP: Duration = Duration::from_nanos(1_000_000_000 / FREE_WRITES_A_SECOND as u64);
        let is_free = self.free_from <= now + GAP * FREE_WRITES_BURST;
        if is_free {
            self.free_from = self.free_from.max(now) + GAP * (1 + bytes / FREE_WRITE_BYTES) as u32;
        }
        is_free
    }
}
