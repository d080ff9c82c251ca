//! Dials the shards of peers and activates new links. Both sides may dial, so there can be two links to the same shard.
//! One of the two is then drained.

use core::num::NonZeroU16;
use std::sync::Arc;

use super::closing::drain;
use super::link::Link;
use super::route::{PendingDial, Route};
use super::{Caller, DialFailure, LinkAction, Links, missed};
use crate::deadline::RemoteClock;
use crate::limits::{LINK_PAUSE_MAX, LINK_PAUSE_MIN};
use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::now::Instant;
use crate::ticket::Ticket;
use crate::wire::PeerGreeting;
use crate::wire::peer::{PeerMessage, Stamp};

impl Links {
    /// Registers an incoming connection from a peer, and returns its handle. The actions that this call appends to
    /// `actions` already use that handle.
    pub fn accept(&mut self, (greeting, version): Caller, now: Instant, actions: &mut Vec<LinkAction>) -> Ticket {
        self.open((greeting, version), false, now, actions)
    }

    /// Registers a successful outgoing connection to the shard `to`. It may have reached a different shard of the same
    /// node, if that node has fewer shards than assumed.
    pub fn dial_succeeded(
        &mut self,
        to: PeerShard,
        (greeting, version): Caller,
        now: Instant,
        actions: &mut Vec<LinkAction>,
    ) -> Ticket {
        if let Some(dial) = self.routes.get_mut(&to).and_then(|route| route.dialling.take()) {
            self.addresses.found(to.node, dial.address);
        }
        self.open((greeting, version), true, now, actions)
    }

    /// Handles a failed dial to the shard `to`.
    pub fn dial_failed(&mut self, to: PeerShard, failure: DialFailure, now: Instant, actions: &mut Vec<LinkAction>) {
        let dial = self.routes.get_mut(&to).and_then(|route| route.dialling.take());
        let has_moved = dial.is_some_and(|dial| self.note_failure(to.node, dial, failure, now));
        let Some(route) = self.routes.get_mut(&to) else { return };
        if route.link.is_none() && route.is_reachable() && has_moved {
            // The node has probably moved to the address recorded in the topology. Keep the queued messages, and try
            // that address before marking the shard unreachable.
            self.dial(to, now, actions);
        } else if route.link.is_none() {
            self.lose(to, now, actions);
            let (_, is_searching) = self.address_of(to.node, now);
            if let Some(route) = self.routes.get_mut(&to).filter(|_| is_searching) {
                route.rests_until = now + LINK_PAUSE_MIN;
            }
        } else {
            // The failed dial was meant to replace an outdated link. Keep using that link, and retry later.
            route.rests_until = now + LINK_PAUSE_MAX;
        }
    }

    /// Records a failed attempt to connect to `node`. The kind of failure determines which address is tried next, and
    /// whether with TLS. Returns true if the node has probably moved to the address recorded in the topology.
    fn note_failure(&mut self, node: NodeId, dial: PendingDial, failure: DialFailure, now: Instant) -> bool {
        if failure == DialFailure::Refused {
            self.nodes.get_mut(&node).into_iter().for_each(|node| node.has_refused = !dial.follows_refusal);
            if !dial.follows_refusal {
                // The node is probably at this address but requires TLS. Retry it right away, because the address
                // search would otherwise try all other addresses first.
                self.addresses.repeat(node, dial.address);
                return false;
            }
        }
        self.addresses.failed(node, (&dial.address, dial.step), failure != DialFailure::Unanswered, now)
    }

    /// Returns the next address to dial for `node`, and whether a search for its address is in progress.
    fn address_of(&self, node: NodeId, now: Instant) -> (Arc<str>, bool) {
        let is_linked = |node| self.states_of(node).any(|state| state.link.is_some());
        self.addresses.choose(node, is_linked, now)
    }

    /// Starts a dial to the shard `to`, which must have an entry in `routes`.
    pub(super) fn dial(&mut self, to: PeerShard, now: Instant, actions: &mut Vec<LinkAction>) {
        if self.routes.get(&to).is_some_and(Route::is_reachable) {
            // No attempt to connect to this shard has failed, so assume that the node's address is unchanged. Cancel
            // any search for a new address that a failure with another of its shards has started.
            self.addresses.end_search(to.node);
        }
        let (address, _) = self.address_of(to.node, now);
        let (follows_refusal, step) = (self.has_refused_plain(to.node), self.addresses.step(to.node));
        if let Some(route) = self.routes.get_mut(&to) {
            route.dialling = Some(PendingDial { address: Arc::clone(&address), step, follows_refusal });
            actions.push(LinkAction::Dial { to, address, at: now });
        }
    }

    fn open(
        &mut self,
        (greeting, version): Caller,
        is_dialled_here: bool,
        now: Instant,
        actions: &mut Vec<LinkAction>,
    ) -> Ticket {
        let PeerGreeting { from: peer, shards, features, stamp: Stamp { clock: greeted, .. }, .. } = greeting;
        let waiting = self.meet(greeting, now, actions);
        self.nodes.entry(peer.node).and_modify(|node| node.abilities = Some((version, features)));
        self.addresses.end_search(peer.node);
        let new = Link::new((peer, version), is_dialled_here, greeted, now, self.attention.until(now));
        let link = self.open.insert(new);
        let Some(before) = self.route(peer, now).map(|route| route.link) else {
            self.break_off(link, now, actions); // The node is no member.
            return link;
        };
        let before = before.and_then(|before| Some((before, *self.open.get(before)?)));
        match before {
            Some((_, before)) if before.outlives(&new, self.own) => drain(&mut self.open, link, actions),
            _ => {
                let has_missed = before.is_some_and(|(_, before)| before.is_lost_to_peer(&new));
                before.into_iter().for_each(|(before, _)| drain(&mut self.open, before, actions));
                self.take_into_use(link, (peer, shards), has_missed, actions);
            }
        }
        self.send_again(waiting, peer.node, shards, now, actions);
        link
    }

    /// Makes `link` the active connection to a peer's shard. If the peer was unreachable or `has_missed` is true, warns
    /// the peer that it may have missed messages. `has_missed` means that the peer lost an earlier connection without
    /// this shard noticing.
    fn take_into_use(
        &mut self,
        link: Ticket,
        (peer, shards): (PeerShard, NonZeroU16),
        has_missed: bool,
        actions: &mut Vec<LinkAction>,
    ) {
        let Some(route) = self.routes.get_mut(&peer) else { return };
        let was_away = has_missed || !route.is_reachable();
        let is_replaced = has_missed && route.is_reachable();
        route.link = Some(link);
        route.forgive();
        route.opened += 1;
        let waiting = route.waiting.take();
        waiting.into_iter().for_each(|(epoch, message)| self.say(link, epoch, message, actions));
        let Some(route) = self.routes.get_mut(&peer) else { return };
        route.notify(peer, Some(shards), actions);
        actions.extend(was_away.then(|| missed(link, self.view.epoch)));
        actions.extend(is_replaced.then_some(LinkAction::Replaced { peer }));
    }

    /// Updates the stored details of a node from its handshake. If the node has restarted, its old links are closed.
    ///
    /// If the node's shard count differs from the assumed one, the messages queued for the node may be addressed to the
    /// wrong shards. These messages are removed from the queues and returned.
    fn meet(&mut self, greeting: PeerGreeting, now: Instant, actions: &mut Vec<LinkAction>) -> Vec<(u64, PeerMessage)> {
        let id = greeting.from.node;
        let Some(node) = self.nodes.get_mut(&id) else { return Vec::new() };
        if node.life.replace(greeting.life).is_some_and(|life| life != greeting.life) {
            node.clock = RemoteClock::default();
            self.break_off_where(|link| link.peer.node == id, now, actions);
        }
        let Some(node) = self.nodes.get_mut(&id) else { return Vec::new() };
        node.clock.on_clock(greeting.stamp.clock, now);
        node.client_addr = greeting.client_addr;
        if core::mem::replace(&mut node.shards, greeting.shards) != greeting.shards {
            let is_owed = self.routes.iter().any(|(peer, route)| peer.node == id && route.owes_notice.is_some());
            let waiting = self.take_waiting(id);
            self.lay_routes(now, actions);
            if is_owed {
                // One of the node's shards has missed a message. The shard count has changed, so it is unknown which
                // one. Warn all of them.
                for shard in (0..greeting.shards.get()).map(ShardIndex) {
                    let route = self.route(PeerShard { node: id, shard }, now);
                    route.into_iter().for_each(|route| route.owes_notice = Some(now));
                }
            }
            return waiting;
        }
        Vec::new()
    }

    /// Removes and returns the messages that are queued for any shard of `node`.
    fn take_waiting(&mut self, node: NodeId) -> Vec<(u64, PeerMessage)> {
        let routes = self.routes.iter_mut().filter(|(peer, _)| peer.node == node);
        routes.flat_map(|(_, route)| route.waiting.take()).collect()
    }

    /// Re-routes queued messages to the shards that own their keys, after a node's shard count turned out to differ
    /// from the assumed one.
    fn send_again(
        &mut self,
        waiting: Vec<(u64, PeerMessage)>,
        node: NodeId,
        shards: NonZeroU16,
        now: Instant,
        actions: &mut Vec<LinkAction>,
    ) {
        for (epoch, message) in waiting {
            match message.vnode(&self.view.ring).map(|vnode| self.view.ring.bits().shard_of(vnode, shards)) {
                Some(shard) => self.send(PeerShard { node, shard }, epoch, message, now, actions),
                // The message is a reply for a shard that does not exist, so drop it.
                None => self.dropped += 1,
            }
        }
    }
}
