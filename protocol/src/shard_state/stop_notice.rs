//! Makes the peers of a stopping shard forward their writes elsewhere, before its links close.
//!
//! A forwarded write that has no reply when its link closes ends as unknown. So a stopping shard sends `Stopping` to each
//! peer, which then asks it last, and confirms that with `StoppingNoted`. Messages on a link keep their order, so the
//! shard has received all of a peer's writes when the confirmation arrives. A lost notice costs only availability.

use crate::limits::STOP_NOTICE_WITHIN;
use crate::node::PeerShard;
use crate::now::Instant;

#[derive(Debug, Default)]
pub(crate) struct StopNotice {
    /// `None` until the notice is sent.
    sent_at: Option<Instant>,
    /// The peers that have not confirmed it.
    awaited: Vec<PeerShard>,
}

impl StopNotice {
    pub(crate) fn is_sent(&self) -> bool {
        self.sent_at.is_some()
    }

    pub(crate) fn on_sent(&mut self, peers: Vec<PeerShard>, now: Instant) {
        self.sent_at = Some(now);
        self.awaited = peers;
    }

    /// Stops waiting for a peer that has confirmed the notice, or whose link is down.
    pub(crate) fn forget(&mut self, peer: PeerShard) {
        self.awaited.retain(|awaited| *awaited != peer);
    }

    /// True once all peers have confirmed the notice, or have had their time.
    pub(crate) fn is_over(&self, now: Instant) -> bool {
        self.sent_at.is_some_and(|sent_at| self.awaited.is_empty() || sent_at + STOP_NOTICE_WITHIN <= now)
    }
}
