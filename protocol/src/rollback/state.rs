//! The clock bounds that a shard has exchanged with each peer.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::announced::AnnouncedBounds;
use crate::causality::Hlc;
use crate::cluster::links::Partner;
use crate::encoding::{Field, read_body};
use crate::limits::{AGREE_WITHIN, FIRST_CONTACT_AWAITED_FOR, LINK_SILENCE_MAX, UNSHARED_WRITES_MAX};
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::ring::ObjectKey;
use crate::wire::peer::PeerMessage;

#[derive(Debug, Default)]
pub(crate) struct RollbackCheck {
    /// The bound that a peer may have received before this life.
    at_start: Hlc,
    peers: BTreeMap<PeerShard, Exchange>,
    /// The peers that have been rolled back and may not know it yet, each with the end of that suspicion.
    suspects: Vec<(PeerShard, Instant)>,
    pub(super) actor: ActorCheck,
    /// The partners that have not checked this shard since its start. Empty once `actor` has passed.
    unchecked: Vec<Partner>,
    /// The keys with siblings that this shard has written and no peer has taken.
    unshared: VecDeque<ObjectKey>,
    /// When a rollback was found, until it is repaired.
    found_at: Option<Instant>,
}

/// Whether the actor with which a shard has started is safe to use.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum ActorCheck {
    Awaited {
        until: Instant,
    },
    /// Some partner has not answered.
    Incomplete,
    #[default]
    Passed,
}

#[derive(Debug)]
struct Exchange {
    announced: AnnouncedBounds,
    received: Hlc,
    /// True once the peer has checked this shard on its latest link.
    has_checked: bool,
    /// True if this shard has announced nothing since that check.
    awaits_bound: bool,
}

impl RollbackCheck {
    /// `bound` is the recovered one, or `None` if the shard knows that it has lost data. `saved` comes from
    /// [`RollbackCheck::save`]; other bytes count as no knowledge.
    pub(crate) fn begin(bound: Option<Hlc>, saved: Bytes, partners: &[Partner], now: Instant) -> RollbackCheck {
        let saved: Vec<(PeerShard, Hlc)> = read_body(saved, "bounds").unwrap_or_default();
        let mut check = RollbackCheck {
            at_start: bound.unwrap_or(AnnouncedBounds::AFTER_LOSS),
            actor: ActorCheck::Awaited { until: now + FIRST_CONTACT_AWAITED_FOR },
            ..RollbackCheck::default()
        };
        for (peer, received) in saved {
            check.on_bound(peer, received);
        }
        check.set_partners(partners);
        check.end_wait(now);
        check
    }

    /// The bounds that the peers have announced. Empty if there is none.
    pub(crate) fn save(&self) -> Vec<u8> {
        let received = self.peers.iter().map(|(peer, exchange)| (*peer, exchange.received));
        let received: Vec<(PeerShard, Hlc)> = received.filter(|(_, bound)| *bound != Hlc(0)).collect();
        let mut bytes = Vec::new();
        if !received.is_empty() {
            received.append(&mut bytes);
        }
        bytes
    }

    /// Returns the first message of a new link to `peer`.
    pub(crate) fn open_link(&mut self, peer: PeerShard) -> PeerMessage {
        let exchange = self.exchange(peer);
        exchange.has_checked = false;
        PeerMessage::KnownBounds { announced: exchange.announced.clone(), received: exchange.received }
    }

    /// Suspects `peer` if it does not remember its last announcement.
    pub(super) fn check_peer(&mut self, peer: PeerShard, announced: &AnnouncedBounds, now: Instant) {
        self.suspects.retain(|(suspect, until)| *suspect != peer && now < *until);
        if !announced.includes(self.received_from(peer)) {
            self.suspects.push((peer, now + LINK_SILENCE_MAX));
        }
    }

    /// Returns false if `peer` has `received` a bound that this shard does not remember. `was_down` is true if the data
    /// directory was not in use at that time.
    pub(super) fn check_own(&mut self, peer: PeerShard, (received, was_down): (Hlc, bool), now: Instant) -> bool {
        let is_foreign = was_down && self.at_start != AnnouncedBounds::AFTER_LOSS;
        let exchange = self.exchange(peer);
        exchange.has_checked = true;
        exchange.awaits_bound = true;
        let is_remembered = exchange.announced.includes(received) && !is_foreign;
        self.unchecked.retain(|partner| partner.peer != peer);
        if !is_remembered {
            self.found_at = Some(now);
            self.at_start = AnnouncedBounds::AFTER_LOSS;
            for exchange in self.peers.values_mut() {
                exchange.announced = AnnouncedBounds::upto(self.at_start);
            }
        }
        self.exchange(peer).announced.adopt_after_loss(received);
        is_remembered
    }

    /// Returns true, and records the announcement, if `peer` should get `bound`.
    pub(super) fn take_announcement(&mut self, peer: PeerShard, bound: Hlc) -> bool {
        let Some(exchange) = self.peers.get_mut(&peer) else { return false };
        let is_due = exchange.has_checked && (exchange.awaits_bound || exchange.announced.latest() < bound);
        if is_due {
            exchange.announced.add(bound);
            exchange.awaits_bound = false;
        }
        is_due
    }

    pub(crate) fn on_bound(&mut self, peer: PeerShard, bound: Hlc) {
        self.exchange(peer).received = bound;
        self.suspects.retain(|(suspect, _)| *suspect != peer);
    }

    /// The last bound that `peer` has announced, or 0.
    pub(crate) fn received_from(&self, peer: PeerShard) -> Hlc {
        self.peers.get(&peer).map_or(Hlc(0), |exchange| exchange.received)
    }

    /// True if `peer` has been rolled back, and may have sent a message before it knew that.
    #[inline]
    pub(crate) fn suspects(&self, peer: PeerShard, now: Instant) -> bool {
        self.suspects.iter().any(|(suspect, until)| *suspect == peer && now < *until)
    }

    /// Forgets the nodes that have left the cluster.
    pub(crate) fn keep(&mut self, is_member: impl Fn(NodeId) -> bool) {
        for (_, exchange) in self.peers.iter_mut().filter(|(peer, _)| !is_member(peer.node)) {
            exchange.received = Hlc(0);
        }
    }

    pub(super) fn set_partners(&mut self, partners: &[Partner]) {
        self.unchecked.clear();
        if self.actor != ActorCheck::Passed {
            let has_checked = |peer| self.peers.get(&peer).is_some_and(|exchange| exchange.has_checked);
            self.unchecked.extend(partners.iter().filter(|partner| !partner.is_older && !has_checked(partner.peer)));
        }
    }

    /// Judges the actor by the checks so far. Returns true if writes have waited for that.
    pub(super) fn end_wait(&mut self, now: Instant) -> bool {
        let may_answer = self.unchecked.iter().any(|partner| partner.is_reachable);
        let before = self.actor;
        self.actor = match before {
            _ if self.unchecked.is_empty() => ActorCheck::Passed,
            ActorCheck::Awaited { until } if until <= now || !may_answer => ActorCheck::Incomplete,
            unchanged => unchanged,
        };
        self.actor != before && matches!(before, ActorCheck::Awaited { .. })
    }

    /// True from the start until the reachable partners have checked this shard.
    pub(crate) fn awaits_checks(&self) -> bool {
        matches!(self.actor, ActorCheck::Awaited { .. })
    }

    /// Records that no peer has taken a sibling of `key`.
    #[cold]
    pub(crate) fn note_unshared(&mut self, key: &ObjectKey) {
        if UNSHARED_WRITES_MAX <= self.unshared.len() {
            self.unshared.pop_front();
        }
        self.unshared.push_back(key.copied());
    }

    pub(super) fn take_unshared(&mut self) -> VecDeque<ObjectKey> {
        core::mem::take(&mut self.unshared)
    }

    /// True from a rollback until [`RollbackCheck::end_repair`].
    #[inline]
    pub(crate) fn is_rolled_back(&self) -> bool {
        self.found_at.is_some()
    }

    /// Ends a rollback whose data is repaired, once no proposer can rely on a forgotten vote on the topology.
    pub(crate) fn end_repair(&mut self, now: Instant) {
        self.found_at.take_if(|found_at| *found_at + AGREE_WITHIN <= now);
    }

    fn exchange(&mut self, peer: PeerShard) -> &mut Exchange {
        let announced = AnnouncedBounds::upto(self.at_start);
        let fresh = Exchange { announced, received: Hlc(0), has_checked: false, awaits_bound: false };
        self.peers.entry(peer).or_insert(fresh)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::ShardIndex;

    #[test]
    fn the_bound_of_a_lost_disk_is_no_rollback_if_the_first_announcement_is_lost() {
        let (peer, now) = (PeerShard { node: NodeId(2), shard: ShardIndex(0) }, Instant(0));
        let mut check = RollbackCheck::begin(None, Bytes::new(), &[], now);
        let of_lost_disk = (Hlc(900), false);
        assert!(check.check_own(peer, of_lost_disk, now));
        assert!(check.take_announcement(peer, Hlc(0)));
        check.open_link(peer);
        assert!(check.check_own(peer, of_lost_disk, now));
        assert!(!check.is_rolled_back());
        assert!(!check.check_own(peer, (Hlc(901), false), now), "no life of this shard has announced it");
    }
}
