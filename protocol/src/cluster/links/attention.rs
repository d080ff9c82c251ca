//! Measures this shard's listening time: the elapsed time, excluding its own stalls.
//!
//! A shard that stalls receives nothing from its peers, and must not blame them for it. So this clock stops while the
//! shard stalls, and the silence of peers is measured by it.

use core::time::Duration;

use crate::limits::{LINK_ALIVE_INTERVAL, LINK_LOOK_INTERVAL_MAX};
use crate::now::Instant;

/// A clock that stops while this shard stalls. The silence of peers is measured with it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attention {
    looked: Instant,
    /// The time for which this shard has run without stalling, up to `looked`.
    listened: Duration,
    /// The end of the grace period after a stall of this shard, measured in run time that excludes stalls. Until then
    /// no peer is suspected, because the peers' messages may still be in the kernel or in transit.
    judges_from: Duration,
}

impl Attention {
    pub(super) fn new(now: Instant) -> Attention {
        Attention { looked: now, listened: Duration::ZERO, judges_from: Duration::ZERO }
    }

    /// Advances the clock. Must be called regularly: a late call shows that the shard has stalled.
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

    /// The time for which this shard has run without stalling, up to the last call of [`Attention::look`].
    pub(super) fn at_last_look(&self) -> Duration {
        self.listened
    }

    /// True if this shard has run long enough since its last stall to suspect silent peers.
    pub(super) fn may_judge(&self) -> bool {
        self.judges_from <= self.listened
    }
}
