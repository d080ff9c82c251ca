//! Tracks whether a turn is in progress, and how much input it has handled.

use std::rc::Rc;

use crate::limits::{TURN_BYTES_MAX, TURN_REQUESTS_MAX};
use crate::runtime::Notify;

#[derive(Debug, Default)]
pub(crate) struct Turn {
    is_open: bool,
    begun: Rc<Notify>,
    received_bytes: usize,
    requests: usize,
}

impl Turn {
    /// The signal that a turn has begun, for the task that ends turns.
    pub(super) fn signal(&self) -> Rc<Notify> {
        Rc::clone(&self.begun)
    }

    #[inline]
    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    #[inline]
    pub(super) fn open(&mut self) {
        self.is_open = true;
        self.begun.notify();
    }

    #[inline]
    pub(crate) fn has_received(&self) -> bool {
        self.received_bytes != 0
    }

    #[inline]
    pub(crate) fn count_received(&mut self, bytes: usize) {
        self.received_bytes += bytes;
    }

    #[inline]
    pub(crate) fn count_request(&mut self) {
        self.requests += 1;
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        TURN_BYTES_MAX <= self.received_bytes || TURN_REQUESTS_MAX <= self.requests
    }

    #[inline]
    pub(super) fn close(&mut self) {
        self.is_open = false;
    }

    /// Resets the counts, and returns the received bytes.
    #[inline]
    pub(super) fn reset_counts(&mut self) -> usize {
        self.requests = 0;
        core::mem::take(&mut self.received_bytes)
    }
}
