//! Tracks which replicas are late with their answers, so that a coordinator asks them last.
//!
//! [`crate::lateness`] has the rules. This module applies them to the shards of peers and to the shard's own disk. A peer
//! that is stopping counts as later than all others.

use core::time::Duration;

use crate::lateness::{Awaited, HedgePolicy, Lateness};
use crate::limits::{
    LATENESS_RECOUNT_INTERVAL, OWN_DISK_AVOIDED_MAX, PEER_WAIT_MAX, REQUEST_STUCK_AFTER, STOPPING_PEER_AVOIDED_FOR,
    STUCK_LATENCY_TIMES,
};
use crate::node::PeerShard;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::ticket::Ticket;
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
    /// The moving average of the latencies of the gets that have read the peers' disks instead of the local one.
    bypass_latency: Duration,
    /// Sorted by peer.
    peers: Vec<Peer>,
}

#[derive(Debug)]
struct Peer {
    shard: PeerShard,
    lateness: Lateness,
    recounted_at: Instant,
    /// Until when the peer counts as stopping.
    stopping_until: Instant,
    reads: ReadTimer,
}

/// Measures the latency of a peer's reads, one read at a time. [`Lateness`] cannot tell it: an overloaded peer is not
/// overdue while it has no request, or just after a recount.
#[derive(Debug, Default)]
struct ReadTimer {
    /// The read that is being timed, and when it was sent.
    timed: Option<(Ticket, Instant)>,
    latency: Duration,
    measured_at: Instant,
}

impl Default for LateReplicas {
    fn default() -> LateReplicas {
        let (hedging, own) = (HedgePolicy::for_coordinator(), Lateness::default());
        LateReplicas { hedging, own, bypass_latency: Duration::ZERO, peers: Vec::new() }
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
        let peer = self.peer_mut(to, now);
        peer.lateness.on_request(kind, now);
        if let PeerMessage::Fetch { ticket, .. } | PeerMessage::RegRead { ticket, .. } = message {
            peer.reads.timed.get_or_insert((*ticket, now));
        }
    }

    /// Records a message from a peer, if it answers a request that [`LateReplicas::on_sent`] has recorded.
    #[inline]
    pub(crate) fn on_received(&mut self, from: PeerShard, message: &PeerMessage, now: Instant) {
        let (kind, ticket) = match message {
            PeerMessage::Fetched { ticket, .. } => (Awaited::Get, *ticket),
            PeerMessage::Forwarded { ticket, .. } | PeerMessage::RegVote { ticket, .. } => (Awaited::Write, *ticket),
            _ => return,
        };
        let Ok(index) = self.find(from) else { return };
        let peer = &mut self.peers[index];
        peer.lateness.on_answer(kind);
        peer.reads.on_answer(ticket, now);
        // A link drops messages when its buffer is full. Each lost one would stay in the count for ever.
        if LATENESS_RECOUNT_INTERVAL <= now - peer.recounted_at {
            peer.recounted_at = now;
            peer.lateness.clear();
        }
    }

    /// Records that a peer has announced its stop, or has refused a request for that reason.
    pub(crate) fn on_stopping(&mut self, peer: PeerShard, now: Instant) {
        if !is_planted(Planted::StoppingPeerStillChosen) {
            self.peer_mut(peer, now).stopping_until = now + STOPPING_PEER_AVOIDED_FOR;
        }
    }

    /// Forgets the requests to a peer whose link is down.
    pub(crate) fn on_link_down(&mut self, peer: PeerShard) {
        self.peers.retain(|known| known.shard != peer);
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

    /// True if a get may read the disks of two peers instead of the overdue local one. The additional read pays if the
    /// local disk takes more than twice as long as such gets. Otherwise it costs a hedge, and updates their latency.
    pub(crate) fn may_bypass_own_disk(&mut self, now: Instant) -> bool {
        2 * self.bypass_latency < self.own.overdue_by(now, Duration::ZERO) || self.hedging.spend()
    }

    /// Records that a get has ended while a replica from before its hedge had not answered. The hedge is refunded unless it
    /// took far longer than the get had waited for it: among equally slow replicas, any may win.
    pub(crate) fn on_hedge_won(&mut self, begun: Instant, hedged_at: Instant, now: Instant) {
        if now - hedged_at <= (hedged_at - begun) * STUCK_LATENCY_TIMES {
            self.hedging.refund();
        }
    }

    pub(crate) fn on_own_disk_bypassed(&mut self, latency: Duration) {
        self.bypass_latency = (3 * self.bypass_latency + latency) / 4;
    }

    #[inline]
    pub(crate) fn rank_of_own(&self, now: Instant) -> LateRank {
        LateRank::of(self.own.overdue_by(now, self.hedging.delay()))
    }

    #[inline]
    pub(crate) fn rank_of(&self, peer: PeerShard, now: Instant) -> LateRank {
        let Ok(index) = self.find(peer) else { return LateRank::IN_TIME };
        let peer = &self.peers[index];
        match peer.lateness.overdue_by(now, self.hedging.delay()) {
            _ if now < peer.stopping_until => LateRank::STOPPING,
            // A peer answers each request within this time, so the request or its answer was lost.
            overdue if PEER_WAIT_MAX < overdue => LateRank::IN_TIME,
            overdue => LateRank::of(overdue),
        }
    }

    /// How long a recent read of `peer` has taken, or has waited so far. Zero if there was none.
    pub(crate) fn read_latency(&self, peer: PeerShard, now: Instant) -> Duration {
        self.find(peer).map_or(Duration::ZERO, |index| self.peers[index].reads.latency(now))
    }

    #[inline]
    fn peer_mut(&mut self, shard: PeerShard, now: Instant) -> &mut Peer {
        let index = self.find(shard).unwrap_or_else(|index| {
            let peer = Peer {
                shard,
                lateness: Lateness::default(),
                recounted_at: now,
                stopping_until: Instant(0),
                reads: ReadTimer::default(),
            };
            self.peers.insert(index, peer);
            index
        });
        &mut self.peers[index]
    }

    #[inline]
    fn find(&self, peer: PeerShard) -> Result<usize, usize> {
        self.peers.binary_search_by_key(&peer, |known| known.shard)
    }
}

impl ReadTimer {
    /// Records any answer of the peer. The timed read may be lost, so the answers of others end a long wait for it.
    #[inline]
    fn on_answer(&mut self, ticket: Ticket, now: Instant) {
        let has_ended =
            |(timed, sent): &mut (Ticket, Instant)| *timed == ticket || *sent + LATENESS_RECOUNT_INTERVAL <= now;
        if let Some((_, sent)) = self.timed.take_if(has_ended) {
            self.latency = now - sent;
            self.measured_at = now;
        }
    }

    fn latency(&self, now: Instant) -> Duration {
        let measured = if now < self.measured_at + LATENESS_RECOUNT_INTERVAL { self.latency } else { Duration::ZERO };
        match self.timed {
            Some((_, sent)) if now <= sent + PEER_WAIT_MAX => measured.max(now - sent),
            Some(_) | None => measured,
        }
    }
}

impl LateRank {
    pub(crate) const IN_TIME: LateRank = LateRank(0);
    pub(crate) const STOPPING: LateRank = LateRank(u32::MAX);

    /// True if a replica of this rank is overdue by about `time` or more.
    pub(crate) fn is_overdue_by(self, time: Duration) -> bool {
        LateRank::of(time) <= self
    }

    /// True if a replica of this rank is far less late than a request that has waited for `waited`. In an overloaded
    /// cluster none is, so requests that go elsewhere for this reason add no load there.
    pub(crate) fn is_far_below(self, waited: Duration) -> bool {
        self < LateRank::of(waited / STUCK_LATENCY_TIMES)
    }

    #[inline]
    fn of(overdue: Duration) -> LateRank {
        match overdue.is_zero() {
            true => LateRank::IN_TIME,
            false => LateRank(1 + (overdue.as_millis() + 1).ilog2()),
        }
    }
}

/// When a request that began at `begun` counts as stuck. It then has at least half of its time left.
pub(crate) fn stuck_at(begun: Instant, deadline: Instant) -> Instant {
    begun + REQUEST_STUCK_AFTER.min((deadline - begun) / 2)
}
