//! Tracks which replicas are late with their answers, so that a coordinator asks them last.
//!
//! [`crate::lateness`] has the rules. This module applies them to the shards of peers and to the shard's own disk.

use core::time::Duration;

use crate::lateness::{Awaited, HedgePolicy, Lateness};
use crate::limits::{LATENESS_RECOUNT_INTERVAL, OWN_DISK_AVOIDED_MAX, PEER_WAIT_MAX};
use crate::node::PeerShard;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::wire::peer::PeerMessage;

/// How late a replica is, in steps that double. The replica with the least rank is asked first. The steps are coarse,
/// so that equally loaded replicas keep their order, with the local copy first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct LateRank(u32);

#[derive(Debug)]
pub(crate) struct LateReplicas {
    pub(crate) hedging: HedgePolicy,
    /// The unanswered loads of the local store.
    own: Lateness,
    /// Sorted by peer.
    peers: Vec<Peer>,
}

#[derive(Debug)]
struct Peer {
    shard: PeerShard,
    lateness: Lateness,
    recounted_at: Instant,
}

impl Default for LateReplicas {
    fn default() -> LateReplicas {
        LateReplicas { hedging: HedgePolicy::for_coordinator(), own: Lateness::default(), peers: Vec::new() }
    }
}

impl LateReplicas {
    /// Records a message to a peer, if it is a request whose answer shows how late the peer is.
    #[inline]
    pub(crate) fn on_sent(&mut self, to: PeerShard, message: &PeerMessage, now: Instant) {
        let kind = match message {
            PeerMessage::Fetch { .. } => Awaited::Get,
            // A vote does not say which kind of request it answers, so all requests of a register count as writes.
            PeerMessage::Forward { .. }
            | PeerMessage::RegRead { .. }
            | PeerMessage::RegPrepare { .. }
            | PeerMessage::RegAccept { .. } => Awaited::Write,
            _ => return,
        };
        let index = self.find(to).unwrap_or_else(|index| {
            self.peers.insert(index, Peer { shard: to, lateness: Lateness::default(), recounted_at: now });
            index
        });
        self.peers[index].lateness.on_request(kind, now);
    }

    /// Records a message from a peer, if it answers a request that [`LateReplicas::on_sent`] has recorded.
    #[inline]
    pub(crate) fn on_received(&mut self, from: PeerShard, message: &PeerMessage, now: Instant) {
        let kind = match message {
            PeerMessage::Fetched { .. } => Awaited::Get,
            PeerMessage::Forwarded { .. } | PeerMessage::RegVote { .. } => Awaited::Write,
            _ => return,
        };
        let Ok(index) = self.find(from) else { return };
        let peer = &mut self.peers[index];
        peer.lateness.on_answer(kind);
        // A link drops messages when its buffer is full. Each lost one would stay in the count for ever.
        if LATENESS_RECOUNT_INTERVAL <= now - peer.recounted_at {
            peer.recounted_at = now;
            peer.lateness.clear();
        }
    }

    /// Forgets the requests to a peer whose link is down.
    pub(crate) fn on_link_down(&mut self, peer: PeerShard) {
        if !is_planted(Planted::OverdueOutlivesLink) {
            self.peers.retain(|known| known.shard != peer);
        }
    }

    #[inline]
    pub(crate) fn on_load(&mut self, now: Instant) {
        self.own.on_request(Awaited::Get, now);
    }

    #[inline]
    pub(crate) fn on_loaded(&mut self) {
        self.own.on_answer(Awaited::Get);
    }

    /// Forgets loads that are older than [`OWN_DISK_AVOIDED_MAX`]. The store does not answer a load that no operation
    /// waits for, so the local disk would otherwise stay overdue.
    #[inline]
    pub(crate) fn forget_old_loads(&mut self, now: Instant) {
        self.own.forget_before(Instant(now.0.saturating_sub(OWN_DISK_AVOIDED_MAX.as_nanos() as u64)));
    }

    #[inline]
    pub(crate) fn rank_of_own(&self, now: Instant) -> LateRank {
        LateRank::of(self.own.overdue_by(now, self.hedging.delay()))
    }

    #[inline]
    pub(crate) fn rank_of(&self, peer: PeerShard, now: Instant) -> LateRank {
        let Ok(index) = self.find(peer) else { return LateRank::IN_TIME };
        match self.peers[index].lateness.overdue_by(now, self.hedging.delay()) {
            // A peer answers each request within this time, so the request or its answer was lost.
            overdue if PEER_WAIT_MAX < overdue => LateRank::IN_TIME,
            overdue => LateRank::of(overdue),
        }
    }

    #[inline]
    fn find(&self, peer: PeerShard) -> Result<usize, usize> {
        self.peers.binary_search_by_key(&peer, |known| known.shard)
    }
}

impl LateRank {
    pub(crate) const IN_TIME: LateRank = LateRank(0);

    #[inline]
    fn of(overdue: Duration) -> LateRank {
        match overdue.is_zero() || is_planted(Planted::OverdueAskedFirst) {
            true => LateRank::IN_TIME,
            false => LateRank(1 + (overdue.as_millis() + 1).ilog2()),
        }
    }
}
