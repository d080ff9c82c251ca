//! One link (connection) to a peer's shard: its heartbeats, and the rule for which of two duplicate links is kept.

use core::time::Duration;

use super::super::phi::PhiAccrual;
use crate::limits::{LINK_ALIVE_INTERVAL, LINK_SILENCE_MAX};
use crate::node::PeerShard;
use crate::now::Instant;
use crate::wire::PeerVersion;

/// The state of one connection to a peer's shard. If there are several links to the same shard, all but one are being
/// drained.
#[derive(Clone, Copy, Debug)]
pub(super) struct Link {
    pub(super) peer: PeerShard,
    /// The protocol version that both sides use.
    pub(super) version: PeerVersion,
    pub(super) is_dialled_here: bool,
    /// When the peer initiated or accepted this connection, by the peer's own clock.
    pub(super) greeted: Instant,
    /// When data last arrived on the connection. Measured on the `Attention` clock, which stops while this shard is
    /// stalled.
    heard: Duration,
    /// When the last heartbeat arrived. Measured on the `Attention` clock, which stops while this shard is stalled.
    heard_alive: Duration,
    habits: PhiAccrual,
    alive_said: Instant,
    pub(super) is_draining: bool,
    /// True if the link was opened before the topology recorded the peer's TLS key. Such a link might be unencrypted,
    /// so it is replaced by a new one.
    pub(super) is_outdated: bool,
}

impl Link {
    /// Creates the state of a newly opened connection. `listened` is the current time on the failure detector's clock,
    /// which excludes this shard's stalls.
    pub(super) fn new(
        (peer, version): (PeerShard, PeerVersion),
        is_dialled_here: bool,
        greeted: Instant,
        now: Instant,
        listened: Duration,
    ) -> Link {
        Link {
            peer,
            version,
            is_dialled_here,
            greeted,
            heard: listened,
            heard_alive: listened,
            habits: PhiAccrual::new(),
            alive_said: now,
            is_draining: false,
            is_outdated: false,
        }
    }

    /// Chooses between two connections to the same peer. Returns true if this one is kept and `new` is closed
    /// gracefully. Both ends make the same choice.
    pub(super) fn outlives(&self, new: &Link, own: PeerShard) -> bool {
        // A shard connects only when it has no link. So a new connection shows that its initiator has lost the existing
        // link.
        let is_lost = if new.is_dialled_here { self.is_dialled_here } else { self.is_lost_to_peer(new) };
        // If the existing link is not lost, there are two cases. If both sides connected at the same time, keep the
        // link that the lower `PeerShard` initiated. If `new` is a late arrival from an abandoned attempt, keep the
        // existing link.
        let is_preferred = self.is_dialled_here == (own < self.peer) || self.is_dialled_here == new.is_dialled_here;
        !self.is_outdated && !is_lost && is_preferred
    }

    /// True if the peer has lost this connection, and perhaps messages on it. That is assumed if the peer initiated the
    /// connection `new` after this one was established.
    pub(super) fn is_lost_to_peer(&self, new: &Link) -> bool {
        !new.is_dialled_here && self.greeted < new.greeted
    }

    /// Records that data has arrived, which resets the link's silence timer. `has_alive` is true if the data include a
    /// heartbeat. Only the intervals between heartbeats feed the failure detector, because other messages are
    /// irregular.
    pub(super) fn on_traffic(&mut self, has_alive: bool, listened: Duration) {
        self.heard = listened;
        if has_alive {
            self.habits.record(listened.saturating_sub(self.heard_alive));
            self.heard_alive = listened;
        }
    }

    /// The failure detector's suspicion level (phi) for the link's current silence.
    pub(super) fn phi(&self, listened: Duration) -> f64 {
        self.habits.phi(listened.saturating_sub(self.heard))
    }

    /// True if the link has been silent for so long that it must be closed.
    pub(super) fn is_silent(&self, listened: Duration) -> bool {
        LINK_SILENCE_MAX <= listened.saturating_sub(self.heard)
    }

    /// Returns true if a heartbeat is due, and restarts the heartbeat timer. The caller must then send the heartbeat.
    pub(super) fn says_alive(&mut self, now: Instant) -> bool {
        let is_due = !self.is_draining && LINK_ALIVE_INTERVAL <= now - self.alive_said;
        if is_due {
            self.alive_said = now;
        }
        is_due
    }
}
