//! The links (connections) from one shard to shards of other nodes: which to dial, which to keep, and which to close.
//!
//! There is one link between two shards that communicate, and either side may dial it. If both dial at the same time,
//! the link that the lower [`PeerShard`] has dialled is kept, and the other one is drained. Links between shards that
//! share virtual nodes stay open. Other links open when there is a message, and close after some seconds without use.
//!
//! ```text
//! no link ──shared vnodes, or a message──► dialling ──opened by either side──► link ──unused for 10 s──► no link
//!    ▲                                        │ failed                          │ broken, silent for 3 s
//!    └───────── or no longer needed ──────────┴──► unreachable: dialled again after 50 ms … 1 s ◄──┘
//! ```
//! A shard counts as reachable until a failure is known. It then counts as unreachable until a link to it is open
//! again. Each shard is tracked separately: if one core of a node stalls, its other shards stay reachable.
//!
//! Both sides of a link send a heartbeat twice a second. A shard that is silent for improbably long is *suspected*. It
//! counts as unreachable immediately, but its link stays open, and its next message ends the suspicion. A shard that
//! was unreachable is notified that it may have missed messages.
//!
//! This module is pure: the caller owns addresses, sockets and greetings, and executes the [`LinkAction`]s in their
//! order.

use core::num::NonZeroU16;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::addresses::{Addresses, KnownAddresses};
use crate::deadline::RemoteClock;
use crate::limits::{LINK_NOTICE_AFTER, LINKS_WAITING_BYTES_MAX, PHI_SUSPECTED};
use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::now::Instant;
use crate::slab::Slab;
use crate::ticket::Ticket;
use crate::view::ClusterView;
use crate::wire::peer::{PeerMessage, Stamp};
use crate::wire::{NamedFeatures, PeerGreeting, PeerVersion};
use attention::Attention;
pub use dial_failure::DialFailure;
use link::Link;
use route::Route;
pub use status::{LinkState, Partner};
use waiting::is_notice;

mod attention;
mod closing;
mod dial_failure;
mod link;
mod opening;
mod route;
mod status;
#[cfg(test)]
pub(super) mod tests;
mod waiting;

/// A network action that the link state machine asks its caller to perform.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LinkAction {
    /// Connect to this shard and greet it; then call [`Links::dial_succeeded`] or [`Links::dial_failed`].
    Dial {
        to: PeerShard,
        address: Arc<str>,
        /// The timestamp to put in the handshake message: the time at which the connection attempt began. It must not
        /// be updated, however long connecting takes.
        at: Instant,
    },
    Say {
        link: Ticket,
        /// The topology epoch that was current when the message was created.
        epoch: u64,
        message: PeerMessage,
    },
    /// Flush the queued messages, shut down the sending side of the link, and read until the peer closes.
    Drain { link: Ticket },
    /// Close the link immediately, without flushing. The state machine has already forgotten the link.
    Break { link: Ticket },
    /// The forwarded write of `ticket` has waited for a link that was never opened, so it has had no effect.
    NotForwarded { ticket: Ticket, peer: PeerShard },
    /// A new link has replaced one that the peer had lost, perhaps with messages. The peer has stayed reachable.
    Replaced { peer: PeerShard },
    Changed {
        peer: PeerShard,
        /// The last known number of shards of the peer's node.
        shards: NonZeroU16,
        is_up: bool,
    },
}

/// The result of a handshake on a new connection: the peer's description of itself, and the negotiated protocol
/// version.
pub type Caller = (PeerGreeting, PeerVersion);

/// A summary of one batch of messages received on a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Words {
    /// The peer's clock when it sent the last message of the batch.
    pub clock: Option<Instant>,
    /// True if the batch contains a heartbeat.
    pub has_alive: bool,
    pub has_message: bool,
}

impl Words {
    pub fn add(&mut self, stamp: Stamp, message: &PeerMessage) {
        let is_alive = matches!(message, PeerMessage::Alive { .. });
        self.clock = Some(stamp.clock);
        self.has_alive |= is_alive;
        self.has_message |= !is_alive;
    }
}

/// The connections from one shard to the shards of other nodes, and the known state of those peers.
#[derive(Debug)]
pub struct Links {
    own: PeerShard,
    shards: NonZeroU16,
    view: Arc<ClusterView>,
    nodes: BTreeMap<NodeId, Node>,
    addresses: Addresses,
    routes: BTreeMap<PeerShard, Route>,
    open: Slab<Link>,
    attention: Attention,
    dropped: u64,
    suspicions: u64,
    losses: u64,
}

#[derive(Debug)]
struct Node {
    /// The peer's number of shards. Assumed to equal this node's until the peer reports it.
    shards: NonZeroU16,
    life: Option<u64>,
    clock: RemoteClock,
    client_addr: Option<Arc<str>>,
    /// The protocol version of the latest link to the node, and the features that the node has named on it.
    abilities: Option<(PeerVersion, NamedFeatures)>,
    /// True if the node has refused a dial without TLS; see [`Links::has_refused_plain`].
    has_refused: bool,
}

impl Links {
    /// Creates the link state of a shard. No peer is dialled until [`Links::look`] is called.
    pub fn new(
        index: ShardIndex,
        shards: NonZeroU16,
        view: Arc<ClusterView>,
        addresses: KnownAddresses,
        now: Instant,
        actions: &mut Vec<LinkAction>,
    ) -> Links {
        let mut links = Links {
            own: PeerShard { node: view.me, shard: index },
            shards,
            view: Arc::clone(&view),
            nodes: BTreeMap::new(),
            addresses: Addresses::new(addresses),
            routes: BTreeMap::new(),
            open: Slab::default(),
            attention: Attention::new(now),
            dropped: 0,
            suspicions: 0,
            losses: 0,
        };
        links.adopt(view, now, actions);
        links
    }

    pub fn adopt(&mut self, view: Arc<ClusterView>, now: Instant, actions: &mut Vec<LinkAction>) {
        self.nodes.retain(|node, _| view.ring.node(*node).is_some());
        for node in view.ring.nodes().iter().filter(|node| node.id != view.me) {
            let unknown = Node {
                shards: self.shards,
                life: None,
                clock: RemoteClock::default(),
                client_addr: None,
                abilities: None,
                has_refused: false,
            };
            self.nodes.entry(node.id).or_insert(unknown);
        }
        let has_key = |view: &ClusterView, node| view.ring.node(node).is_some_and(|node| node.key.is_some());
        for (_, link) in self.open.iter_mut() {
            link.is_outdated |= has_key(&view, link.peer.node) && !has_key(&self.view, link.peer.node);
        }
        self.addresses.adopt(&view);
        self.view = view;
        self.lay_routes(now, actions);
    }

    /// Does the periodic work: sends heartbeats, starts the dials that are due, and closes silent links. Call it a few
    /// times a second.
    pub fn look(&mut self, now: Instant, actions: &mut Vec<LinkAction>) {
        self.attention.look(now);
        let epoch = self.view.epoch;
        for (link, state) in self.open.iter_mut() {
            if state.says_alive(now) {
                let echo = self.nodes.get(&state.peer.node).and_then(|node| node.clock.when(now));
                actions.push(LinkAction::Say { link, epoch, message: PeerMessage::Alive { echo } });
            }
        }
        let listened = self.attention.at_last_look();
        self.break_off_where(|link| link.is_silent(listened), now, actions);
        if self.attention.may_judge() {
            self.suspect_the_silent(actions);
        }
        self.look_at_routes(now, actions);
    }

    /// True if no link has to be dialled.
    pub fn are_all_open(&self) -> bool {
        self.routes.values().all(|route| route.link.is_some())
    }

    /// Sends a message to a shard of a peer, or queues it until a link is open. The message may be dropped, as any
    /// message may be lost on its way.
    pub fn send(
        &mut self,
        to: PeerShard,
        epoch: u64,
        message: PeerMessage,
        now: Instant,
        actions: &mut Vec<LinkAction>,
    ) {
        if let Some(route) = self.routes.get_mut(&to)
            && let Some(link) = route.link
        {
            route.used = now;
            return self.say(link, epoch, message, actions);
        }
        let waiting_bytes: usize = self.routes.values().map(|route| route.waiting.bytes()).sum();
        match self.route(to, now) {
            Some(route) if route.is_reachable() && waiting_bytes < LINKS_WAITING_BYTES_MAX => {
                route.waiting.push(epoch, message);
                if route.dialling.is_none() {
                    self.dial(to, now, actions);
                }
            }
            Some(_) | None => {
                self.dropped += 1;
                self.note_loss(to, &message, now);
            }
        }
    }

    /// Returns the open link on which `message` can be sent to a shard now, and marks it as used. The caller then needs
    /// no [`Links::send`], provided that it has executed all earlier actions.
    #[inline]
    pub fn use_link(&mut self, to: PeerShard, message: &PeerMessage, now: Instant) -> Option<Ticket> {
        let route = self.routes.get_mut(&to)?;
        let link =
            route.link.filter(|link| self.open.get(*link).is_some_and(|link| message.since() <= link.version))?;
        route.used = now;
        Some(link)
    }

    /// Records that `message` was dropped because the send queue of `link` was full.
    pub fn lost(&mut self, link: Ticket, message: &PeerMessage, now: Instant) {
        if let Some(peer) = self.open.get(link).map(|link| link.peer) {
            self.note_loss(peer, message, now);
        }
    }

    /// Records that `message` to `peer` was lost. If it was a one-way message, schedules a warning to tell the peer. A
    /// lost request needs no warning, because its sender notices the missing answer.
    fn note_loss(&mut self, peer: PeerShard, message: &PeerMessage, now: Instant) {
        if is_notice(message)
            && let Some(route) = self.routes.get_mut(&peer)
        {
            route.owes_notice.get_or_insert(now + LINK_NOTICE_AFTER);
        }
    }

    /// Sends a message on a link, or drops it if the peer's protocol version does not support it.
    fn say(&mut self, link: Ticket, epoch: u64, message: PeerMessage, actions: &mut Vec<LinkAction>) {
        if message.since() <= self.version(link) {
            actions.push(LinkAction::Say { link, epoch, message });
        } else {
            self.dropped += 1;
        }
    }

    /// The protocol version of a link, or the lowest supported version if the link is closed.
    pub fn version(&self, link: Ticket) -> PeerVersion {
        self.open.get(link).map_or(PeerVersion::LOWEST, |link| link.version)
    }

    /// True if `node` has refused a plaintext connection, so that the next attempt uses TLS. If the node refuses TLS
    /// too, the flag is cleared, because the refusals may have another cause.
    pub fn has_refused_plain(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.has_refused)
    }

    /// Records that bytes have arrived on the connection `link`. `words` summarizes the complete messages received, if
    /// any.
    pub fn heard(&mut self, link: Ticket, words: Words, now: Instant, actions: &mut Vec<LinkAction>) {
        let Some(state) = self.open.get_mut(link) else { return };
        state.on_traffic(words.has_alive, self.attention.until(now));
        let peer = state.peer;
        let (Some(node), Some(route)) = (self.nodes.get_mut(&peer.node), self.routes.get_mut(&peer)) else { return };
        words.clock.into_iter().for_each(|clock| node.clock.on_clock(clock, now));
        if words.has_message {
            route.used = now;
        }
        if route.is_suspected && route.link == Some(link) {
            route.forgive();
            self.dropped += route.notify(peer, Some(node.shards), actions);
            actions.push(missed(link, self.view.epoch));
        }
    }

    /// Marks shards that have been silent for too long as suspected. They count as unreachable, but their links stay
    /// open.
    fn suspect_the_silent(&mut self, actions: &mut Vec<LinkAction>) {
        let listened = self.attention.at_last_look();
        for (peer, route) in self.routes.iter_mut().filter(|(_, route)| !route.is_suspected) {
            let link = route.link.and_then(|link| self.open.get(link));
            if link.is_some_and(|link| PHI_SUSPECTED <= link.phi(listened)) {
                route.is_suspected = true;
                self.suspicions += 1;
                self.dropped += route.notify(*peer, None, actions);
            }
        }
    }
}

/// Builds the action that warns a peer that it may have missed messages while it was unreachable.
///
/// The peer may not have noticed the outage itself. If the peer only stalled, or only one direction was cut, then from
/// its side the link was open the whole time.
fn missed(link: Ticket, epoch: u64) -> LinkAction {
    LinkAction::Say { link, epoch, message: PeerMessage::Missed }
}
