//! Tells from the latencies of one kind of request whether those requests wait in queues.
//!
//! A long latency alone does not show that: the disk may be slow, or the peers far away. The fastest recent request
//! shows what the latency is without a queue.

use core::time::Duration;

use rondo_protocol::effect::RequestTimings;
use rondo_protocol::now::Instant;

use super::limits::{FASTEST_KEPT_FOR, QUEUED_AFTER};

#[derive(Debug)]
pub(super) struct Latencies {
    /// The sum of the latencies in the current interval, and their number.
    nanos: u64,
    count: u64,
    /// The least latency since `fastest_since`, and that of the period before.
    fastest_nanos: [u64; 2],
    fastest_since: Instant,
}

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies { nanos: 0, count: 0, fastest_nanos: [u64::MAX; 2], fastest_since: Instant::default() }
    }
}

impl Latencies {
    /// Records an answered request, and returns its latency in nanoseconds.
    #[inline]
    pub(super) fn add(&mut self, timings: RequestTimings) -> u64 {
        let nanos = timings.answered.0.saturating_sub(timings.begun.0);
        (self.nanos, self.count) = (self.nanos + nanos, self.count + 1);
        // A request that is answered in the turn in which it began has asked neither disk nor peer.
        if nanos != 0 {
            self.fastest_nanos[0] = self.fastest_nanos[0].min(nanos);
        }
        nanos
    }

    pub(super) fn sum(&self) -> Duration {
        Duration::from_nanos(self.nanos)
    }

    /// The mean latency of the current interval, unless it has no request.
    pub(super) fn mean(&self) -> Option<Duration> {
        self.nanos.checked_div(self.count).map(Duration::from_nanos)
    }

    /// True if the requests of the current interval have spent much of their time in queues. Twice the fastest latency
    /// is usual without any: a write also waits for the sync that is in progress.
    pub(super) fn are_queued(&self) -> bool {
        let fastest = Duration::from_nanos(self.fastest_nanos[0].min(self.fastest_nanos[1]));
        self.mean().is_some_and(|mean| 2 * fastest + QUEUED_AFTER <= mean)
    }

    pub(super) fn end_interval(&mut self, now: Instant) {
        (self.nanos, self.count) = (0, 0);
        if FASTEST_KEPT_FOR <= now - self.fastest_since {
            (self.fastest_nanos, self.fastest_since) = ([u64::MAX, self.fastest_nanos[0]], now);
        }
    }
}
