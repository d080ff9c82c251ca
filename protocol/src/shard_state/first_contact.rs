//! Delays the reads with R = 1 of a restarted shard, until a peer has confirmed or replaced its topology.
//!
//! The shard's keys may have moved while it was down. Any other read asks a peer, which notices an old epoch. A read of
//! the local copy alone would miss even the writes with W = `ALL`.
//!
//! A node without peers must still answer such reads. So the shard waits only once after its start, and never for more
//! than half the time of a read. After that it trusts the topology that it has (ADR 20).

use crate::event::ClientRequest;
use crate::limits::FIRST_CONTACT_AWAITED_FOR;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};

#[derive(Debug, Default)]
pub(crate) struct FirstContact {
    is_awaited: bool,
    /// `None` while no read is held.
    gives_up_at: Option<Instant>,
    /// These reads count as in flight, which bounds their number.
    held: Vec<ClientRequest>,
}

impl FirstContact {
    pub(crate) fn awaited() -> FirstContact {
        if is_planted(Planted::FirstContactSkipped) {
            return FirstContact::default();
        }
        FirstContact { is_awaited: true, ..FirstContact::default() }
    }

    #[inline]
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    #[inline]
    pub(crate) fn gives_up_at(&self) -> Option<Instant> {
        self.gives_up_at
    }

    pub(crate) fn reads_held(&self) -> usize {
        self.held.len()
    }

    /// Holds a read that must be answered by `deadline`.
    pub(crate) fn hold(&mut self, read: ClientRequest, deadline: Instant, now: Instant) {
        let latest = now + FIRST_CONTACT_AWAITED_FOR.min((deadline - now) / 2);
        self.gives_up_at = Some(self.gives_up_at.map_or(latest, |earlier| earlier.min(latest)));
        self.held.push(read);
    }

    /// Ends the wait for good, and returns the reads that were held.
    pub(crate) fn end(&mut self) -> Vec<ClientRequest> {
        core::mem::take(self).held
    }
}
