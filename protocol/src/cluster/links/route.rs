//! Routes: the connection state for each shard of a peer, whether or not a link is open. A route outlives its links, so
//! that failures are remembered and the next dial backs off.

use core::num::NonZeroU16;
use core::time::Duration;
use std::sync::Arc;

use super::closing::drain;
use super::waiting::{Waiting, is_notice};
use super::{LinkAction, Links, missed};
use crate::cluster::addresses::SearchStep;
use crate::cluster::counterparts::counterparts;
use crate::limits::{LINK_HEAD_START, LINK_IDLE_AFTER, LINK_PAUSE_MAX, LINK_PAUSE_MIN};
use crate::node::PeerShard;
use crate::now::Instant;
use crate::ticket::Ticket;
use crate::wire::peer::PeerMessage;

#[derive(Debug)]
pub(super) struct Route {
    /// True if the connection stays open even when idle. That is the case if both shards replicate a common virtual
    /// node.
    pub(super) is_kept: bool,
    /// The link on which messages to the peer are sent.
    pub(super) link: Option<Ticket>,
    pub(super) dialling: Option<PendingDial>,
    /// The number of consecutive failures to dial the peer or to keep a link to it. The peer is reachable only if this
    /// is 0.
    pub(super) failures: u32,
    /// True if the link has been silent for too long. The peer counts as unreachable, but the link stays open.
    pub(super) is_suspected: bool,
    /// The earliest time of the next dial (backoff).
    pub(super) rests_until: Instant,
    /// When a message was last sent or received.
    pub(super) used: Instant,
    /// Number of links opened to this peer so far.
    pub(super) opened: u64,
    pub(super) waiting: Waiting,
    /// When to warn the peer that it has missed messages. Set when a one-way message to the peer is lost.
    pub(super) owes_notice: Option<Instant>,
    /// The peer's reachability as last reported to the protocol state machine. `Some` means reachable, and holds the
    /// shard count of the peer's node. `None` means unreachable.
    told: Option<NonZeroU16>,
}

/// A dial whose outcome is not known yet.
#[derive(Debug)]
pub(super) struct PendingDial {
    pub(super) address: Arc<str>,
    pub(super) step: SearchStep,
    /// True if this attempt was made after the node refused a plaintext connection. It is a snapshot of
    /// [`Links::has_refused_plain`], because attempts to reach the node's other shards may change that flag in the
    /// meantime.
    pub(super) follows_refusal: bool,
}

impl Route {
    pub(super) fn new(now: Instant) -> Route {
        Route {
            is_kept: false,
            link: None,
            dialling: None,
            failures: 0,
            is_suspected: false,
            rests_until: now,
            used: now,
            opened: 0,
            waiting: Waiting::default(),
            owes_notice: None,
            told: None,
        }
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.failures == 0 && !self.is_suspected
    }

    /// True if there is a link, or a dial in progress.
    pub(super) fn has_way(&self) -> bool {
        self.link.is_some() || self.dialling.is_some()
    }

    /// True if the link has carried no message for `time`. Always false for a link that is kept open permanently.
    pub(super) fn is_idle_for(&self, time: Duration, now: Instant) -> bool {
        !self.is_kept && time <= now - self.used
    }

    /// Marks the peer as reachable again, by clearing its failure count and the failure detector's suspicion.
    pub(super) fn forgive(&mut self) {
        (self.failures, self.is_suspected) = (0, false);
    }

    /// Records a broken link or a failed dial. The pause before the next dial doubles each time.
    pub(super) fn fail(&mut self, now: Instant) {
        let pause = LINK_PAUSE_MIN * (1 << self.failures.min(8));
        self.failures += 1;
        self.rests_until = now + pause.min(LINK_PAUSE_MAX);
    }

    /// Reports a change in the reachability of `peer` to the protocol state machine. `shards` is the shard count of the
    /// peer's node, or `None` if the peer is unreachable.
    ///
    /// The messages queued for the peer are dropped, because they were created for its previous state. Returns the
    /// number of dropped messages.
    pub(super) fn notify(&mut self, peer: PeerShard, shards: Option<NonZeroU16>, actions: &mut Vec<LinkAction>) -> u64 {
        let before = core::mem::replace(&mut self.told, shards);
        if before == shards && shards.is_some() {
            return 0;
        }
        let waiting = self.waiting.take();
        // These come before the change of the link, which would end the writes as unknown.
        for (_, message) in &waiting {
            if let PeerMessage::Forward { ticket, .. } = message {
                actions.push(LinkAction::NotForwarded { ticket: *ticket, peer });
            }
        }
        // If only the shard count has changed, report the new count without first reporting the peer as down.
        let change = |is_up| move |shards| LinkAction::Changed { peer, shards, is_up };
        actions.extend(shards.map(change(true)).or(before.map(change(false))));
        if waiting.iter().any(|(_, message)| is_notice(message)) {
            self.owes_notice.get_or_insert(self.used);
        }
        waiting.len() as u64
    }
}

impl Links {
    /// Recomputes which remote shards this shard tracks, and which of the connections to them stay open permanently.
    pub(super) fn lay_routes(&mut self, now: Instant, actions: &mut Vec<LinkAction>) {
        let nodes = &self.nodes;
        let shards_of = |node| nodes.get(&node).map_or(self.shards, |node| node.shards);
        let counterparts = counterparts(&self.view, self.own.shard, self.shards, shards_of);
        let is_gone = |peer: &PeerShard| nodes.get(&peer.node).is_none_or(|node| node.shards.get() <= peer.shard.0);
        let gone: Vec<(PeerShard, Route)> = self.routes.extract_if(.., |peer, _| is_gone(peer)).collect();
        for peer in counterparts.keys() {
            self.routes.entry(*peer).or_insert_with(|| Route::new(now));
        }
        for (peer, route) in &mut self.routes {
            route.is_kept = counterparts.get(peer) == Some(&true);
            self.dropped += route.notify(*peer, route.is_reachable().then(|| shards_of(peer.node)), actions);
        }
        for (peer, mut route) in gone {
            self.dropped += route.notify(peer, None, actions);
            route.link.into_iter().for_each(|link| drain(&mut self.open, link, actions));
        }
    }

    pub(super) fn look_at_routes(&mut self, now: Instant, actions: &mut Vec<LinkAction>) {
        let epoch = self.view.epoch;
        let mut due = Vec::new();
        for (peer, route) in &mut self.routes {
            if let Some(link) = route.link
                && route.owes_notice.take_if(|due| *due <= now).is_some()
            {
                actions.push(missed(link, epoch));
            }
            // Give the lower `PeerShard` a head start, so that the two sides rarely dial at the same time.
            let head_start = if self.own < *peer { Duration::ZERO } else { LINK_HEAD_START };
            let link = route.link.and_then(|link| self.open.get(link));
            let is_outdated = link.is_some_and(|link| link.is_outdated) && route.dialling.is_none();
            let is_wanted = route.is_kept || !route.is_reachable() || route.owes_notice.is_some();
            if route.owes_notice.is_none() && route.is_idle_for(LINK_IDLE_AFTER, now) {
                route.link.take().into_iter().for_each(|link| drain(&mut self.open, link, actions));
                // The peer is not needed at the moment, so forget its failures. The next message to it will show
                // whether it is still unreachable.
                route.forgive();
                self.dropped += route.notify(*peer, self.nodes.get(&peer.node).map(|node| node.shards), actions);
            } else if (is_outdated || is_wanted && !route.has_way()) && route.rests_until + head_start <= now {
                due.push(*peer);
            }
        }
        due.into_iter().for_each(|to| self.dial(to, now, actions));
    }

    /// Returns the connection state for `peer`, creating it if needed, and marks it as recently used. Returns `None` if
    /// there is no such shard.
    pub(super) fn route(&mut self, peer: PeerShard, now: Instant) -> Option<&mut Route> {
        let is_there = self.nodes.get(&peer.node).is_some_and(|node| peer.shard.0 < node.shards.get());
        let route = is_there.then(|| self.routes.entry(peer).or_insert_with(|| Route::new(now)))?;
        route.used = now;
        Some(route)
    }
}
