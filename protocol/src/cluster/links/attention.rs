//! A clock for failure detection that excludes the time during which this shard itself was stalled.
//!
//! A stalled shard receives nothing from its peers, and must not suspect them for that. So the silence of peers is
//! measured on this clock, which stops during a stall.

use core::time::Duration;

use crate::limits::{LINK_ALIVE_INTERVAL, LINK_LOOK_INTERVAL_MAX};
use crate::now::Instant;

/// A clock that stops while this shard stalls. The silence of peers is measured with it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attention {
    looked: Instant,
    /// This shard's total running time, excluding stalls, as of the instant `looked`.
    listened: Duration,
    /// The end of the grace period that follows a stall of this shard, on the clock that excludes stalls. No peer is
    /// suspected before then, because its messages may still be in kernel buffers or in transit.
    judges_from: Duration,
}

impl Attention {
    pub(super) fn new(now: Instant) -> Attention {
        Attention { looked: now, listened: Duration::ZERO, judges_from: Duration::ZERO }
    }

    /// Advances this clock to `now`. Must be called regularly, because a late call is taken to mean that the shard has
    /// stalled.
    pub(super) fn look(&mut self, now: Instant) {
        let stood_still = LINK_LOOK_INTERVAL_MAX < now - self.looked;
        self.listened = self.until(now);
        self.looked = now;
        if stood_still {
            self.judges_from = self.listened + LINK_ALIVE_INTERVAL * 2;
        }
    }

    /// The time for which this shard has run without stalling, up to `now`.
    pub(super) fn until(&self, now: Instant) -> Duration {
        self.listened + (now - self.looked).min(LINK_LOOK_INTERVAL_MAX)
    }

    /// Returns this shard's total running time, excluding stalls, as of the last call of [`Attention::look`].
    pub(super) fn at_last_look(&self) -> Duration {
        self.listened
    }

    /// True if this shard has run long enough since its last stall to suspect silent peers.
    pub(super) fn may_judge(&self) -> bool {
        self.judges_from <= self.listened
    }
}
