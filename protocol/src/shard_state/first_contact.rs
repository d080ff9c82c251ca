//! Delays the reads with R = 1 of a shard whose topology may be outdated: after its start until a peer has confirmed it,
//! and whenever a peer has a later one.
//!
//! The shard's keys may have moved while it was away. Any other read asks a peer, which notices an old epoch. A read of
//! the local copy alone would miss even the writes with W = `ALL`.
//!
//! No read waits for more than half of its time. It is then refused if the peer with the later topology is reachable. A
//! node without peers must still answer such reads, so it trusts the topology that it has from then on (ADR 20).

use crate::event::ClientRequest;
use crate::limits::FIRST_CONTACT_AWAITED_FOR;
use crate::node::PeerShard;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};

#[derive(Debug, Default)]
pub(crate) struct FirstContact {
    is_awaited: bool,
    /// The latest epoch that a peer has shown during the wait, and that peer.
    ahead: Option<(u64, PeerShard)>,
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

    /// Begins or prolongs the wait, because `peer` is in the later `epoch`.
    #[cold]
    pub(crate) fn on_later_epoch(&mut self, peer: PeerShard, epoch: u64) {
        if is_planted(Planted::FirstContactSkipped) {
            return;
        }
        self.is_awaited = true;
        self.ahead = self.ahead.max(Some((epoch, peer)));
    }

    /// The peer that is known to be in a later epoch than `epoch`.
    pub(crate) fn peer_ahead_of(&self, epoch: u64) -> Option<PeerShard> {
        let (latest, peer) = self.ahead?;
        (epoch < latest).then_some(peer)
    }

    /// Holds a read that must be answered by `deadline`.
    pub(crate) fn hold(&mut self, read: ClientRequest, deadline: Instant, now: Instant) {
        let latest = now + FIRST_CONTACT_AWAITED_FOR.min((deadline - now) / 2);
        self.gives_up_at = Some(self.gives_up_at.map_or(latest, |earlier| earlier.min(latest)));
        self.held.push(read);
    }

    /// Returns the reads that were held. The wait continues.
    pub(crate) fn take_held(&mut self) -> Vec<ClientRequest> {
        self.gives_up_at = None;
        core::mem::take(&mut self.held)
    }

    /// Ends the wait, and returns the reads that were held.
    pub(crate) fn end(&mut self) -> Vec<ClientRequest> {
        core::mem::take(self).held
    }
}
