//! Manages the sockets of links to other nodes. The driver decides when to dial, send or close, and this module
//! performs those actions.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use ahash::AHashMap;
use bytes::BytesMut;
use rondo_driver::{ExpectedKey, ReceiveBuffer, SendDelay};
use rondo_protocol::cluster::{LinkAction, LinkState};
use rondo_protocol::node::PeerShard;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::{PeerVersion, encode_envelope};

use super::Socket;
use super::reader::{Next, Source};
use super::socket::Traffic;
use crate::limits::PEER_UNSENT_BYTES_MAX;
use crate::runtime::Notify;
use crate::shard::reactor::Reactor;
use crate::status::LinkStatus;

/// The sockets between one shard and other nodes.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    pub(crate) traffic: Rc<Traffic>,
    send_delay: SendDelay,
    /// The sockets with unsent messages. `send_delay` decides at the end of which turn they are flushed.
    listed: Vec<Rc<Socket>>,
    sockets: AHashMap<Ticket, LinkSocket>,
    received: ReceiveBuffer,
    /// Pending requests to connect to shards of other nodes. `dial_notify` wakes the task that opens the connections.
    dials: Vec<Dial>,
    dial_notify: Rc<Notify>,
    /// The last connection error for each peer shard, keyed by the address that was dialled. The empty address is a
    /// special key: it holds the reason why an established link was closed.
    troubles: AHashMap<PeerShard, BTreeMap<Arc<str>, String>>,
    /// For each peer shard, how often authentication with a cluster key has failed. A node can have several cluster
    /// keys, and this count selects the one to try next.
    failed_proofs: AHashMap<PeerShard, usize>,
}

/// A request to connect to one shard of a peer. `at` is the timestamp to put in the handshake message.
#[derive(Debug)]
pub(super) struct Dial {
    pub(super) to: PeerShard,
    pub(super) address: Arc<str>,
    pub(super) at: Instant,
    pub(super) key: ExpectedKey,
}

/// The socket of one link.
#[derive(Debug)]
struct LinkSocket {
    socket: Rc<Socket>,
    peer: PeerShard,
    /// The driver forgets this when it closes the link, although its outputs may still hold messages for the link.
    version: PeerVersion,
    /// True if the peer is in another rack than this node.
    crosses_racks: bool,
    /// Bytes received so far of a message that has not fully arrived.
    received: BytesMut,
}

impl Peers {
    /// The signal that [`Peers::take_dials`] has something to return.
    pub(super) fn dial_signal(&self) -> Rc<Notify> {
        Rc::clone(&self.dial_notify)
    }

    pub(super) fn take_dials(&mut self) -> Vec<Dial> {
        core::mem::take(&mut self.dials)
    }

    pub(super) fn failed_proofs(&self, peer: PeerShard) -> usize {
        self.failed_proofs.get(&peer).copied().unwrap_or(0)
    }

    pub(super) fn count_failed_proof(&mut self, peer: PeerShard) {
        *self.failed_proofs.entry(peer).or_default() += 1;
    }

    /// Records why a dial has failed. Returns false if the last dial of this address has failed for the same reason.
    pub(super) fn note_dial_error(&mut self, to: PeerShard, address: &Arc<str>, trouble: &str) -> bool {
        let troubles = self.troubles.entry(to).or_default();
        let is_new = troubles.get(address).is_none_or(|last| last != trouble);
        if is_new {
            troubles.insert(Arc::clone(address), trouble.to_owned());
        }
        is_new
    }

    pub(super) fn socket(&self, link: Ticket) -> Option<Rc<Socket>> {
        self.sockets.get(&link).map(|link| Rc::clone(&link.socket))
    }

    /// Returns the read buffer of a peer link. After reading bytes into the buffer, call [`Reactor::on_link_bytes`] to
    /// process them.
    pub(super) fn room(&mut self, link: Ticket) -> &mut BytesMut {
        self.received.room(self.sockets.get(&link).map_or(&[], |link| &link.received))
    }

    /// Notes that `socket` has messages to flush.
    pub(super) fn list(&mut self, socket: &Rc<Socket>) {
        self.listed.push(Rc::clone(socket));
    }

    #[inline]
    pub(crate) fn has_much_to_send(&self) -> bool {
        self.listed.iter().any(|socket| PEER_UNSENT_BYTES_MAX <= socket.unsent())
    }

    /// Sends the unsent messages, unless [`SendDelay`] holds them back until the log begins its next batch.
    #[inline]
    pub(crate) fn flush_if_due(&mut self, has_pending_records: bool) {
        if self.send_delay.take_due(has_pending_records) {
            for socket in self.listed.drain(..) {
                socket.flush();
            }
        }
    }

    pub(crate) fn expire_send_delay(&mut self) {
        self.send_delay.expire();
    }

    pub(crate) fn note_load(&mut self, busy_percent: u8) {
        self.send_delay.note_load(busy_percent);
    }

    /// Finds the links to other racks again, after the view has changed.
    pub(crate) fn note_racks(&mut self, view: &ClusterView) {
        for link in self.sockets.values_mut() {
            link.crosses_racks = view.is_in_other_rack(link.peer.node);
        }
    }

    /// Returns the state of each connection to a peer, for this shard's status report.
    pub(crate) fn link_statuses(&self, driver: &rondo_driver::Shard) -> Vec<LinkStatus> {
        let Peers { sockets, troubles, .. } = self;
        let status = |LinkState { peer, link, is_up, opened, .. }| LinkStatus {
            node: peer.node,
            shard: peer.shard.0,
            is_up,
            is_open: link.is_some(),
            reconnects: opened.saturating_sub(1),
            outbox_bytes: link.and_then(|link| sockets.get(&link)).map_or(0, |link| link.socket.unsent()),
            trouble: troubles.get(&peer).filter(|_| !is_up).map(in_one_line),
        };
        driver.links().states().map(status).collect()
    }

    pub(crate) fn close_all(&mut self) {
        self.sockets.drain().for_each(|(_, link)| link.socket.shutdown());
    }
}

impl Reactor {
    /// Performs an action that the driver has requested on a peer link: dial, send, drain or close.
    pub(crate) fn perform_link(&mut self, action: LinkAction) {
        match action {
            LinkAction::Dial { to, address, at } => {
                let key = self.driver.expected_key(to);
                self.peers.dials.push(Dial { to, address, at, key });
                self.peers.dial_notify.notify();
            }
            LinkAction::Say { link, epoch, message } => self.send_message(link, epoch, &message),
            LinkAction::Drain { link } => {
                if let Some(link) = self.peers.sockets.get(&link) {
                    link.socket.shutdown_write_when_sent();
                }
            }
            LinkAction::Break { link } => {
                if let Some(LinkSocket { socket, peer, .. }) = self.peers.sockets.remove(&link) {
                    let trouble = "connection closed: the peer stopped responding or restarted".to_owned();
                    self.peers.troubles.insert(peer, [("".into(), trouble)].into());
                    socket.shutdown();
                }
            }
            // The driver has told the core.
            LinkAction::NotForwarded { .. } | LinkAction::Replaced { .. } | LinkAction::Changed { .. } => {}
        }
    }

    fn send_message(&mut self, link: Ticket, epoch: u64, message: &PeerMessage) {
        let Some(LinkSocket { socket, peer, version, crosses_racks, .. }) = self.peers.sockets.get(&link) else {
            return;
        };
        if !socket.has_room() {
            self.counters.outbox_drops += 1;
            return self.driver.message_lost(self.now, link, message);
        }
        let (stamp, clock) = (Stamp::new(epoch, self.now), self.driver.links().clock(peer.node));
        let mut bytes = 0;
        let is_first = socket.push_message(message.stays_behind_pages(), |out| {
            let before = out.len();
            encode_envelope(*version, stamp, &clock, message, out);
            bytes = out.len() - before;
        });
        if *crosses_racks {
            self.counters.cross_rack_bytes += bytes as u64;
        }
        if matches!(message, PeerMessage::Gossip { .. }) {
            self.counters.gossip_bytes += bytes as u64;
        }
        self.peers.send_delay.note_message(message, socket.unsent());
        if is_first {
            self.peers.listed.push(Rc::clone(socket));
        }
    }

    /// Registers the socket of a new peer link, and processes `received`, the bytes that followed the handshake. The
    /// caller must spawn the task that reads from the returned `Source`.
    pub(super) fn add_link(&mut self, link: Ticket, peer: PeerShard, socket: Rc<Socket>, received: &[u8]) -> Source {
        self.peers.troubles.remove(&peer);
        let crosses_racks = self.driver.view().is_in_other_rack(peer.node);
        let version = self.driver.links().version(link);
        self.peers.sockets.insert(link, LinkSocket { socket, peer, version, crosses_racks, received: BytesMut::new() });
        self.peers.room(link).extend_from_slice(received);
        self.on_link_bytes(link);
        Source::Link(link)
    }

    /// Handles the bytes that a peer has sent.
    pub(super) fn on_link_bytes(&mut self, link: Ticket) -> Next {
        let Some(LinkSocket { peer, received, .. }) = self.peers.sockets.get_mut(&link) else { return Next::End };
        let (from, mut received) = (*peer, core::mem::take(received));
        self.peers.received.lend(&mut received);
        let came = received.len();
        if let Err(error) = self.drive(|driver, now, out| driver.on_message(now, (link, from), &mut received, out)) {
            tracing::warn!(node = %from.node, shard = from.shard.0, %error, "a peer sent a malformed message; closing \
                the connection");
            self.close_link(link);
            return Next::End;
        }
        let has_taken = received.len() < came;
        self.peers.received.take_back(&mut received, has_taken);
        if let Some(state) = self.peers.sockets.get_mut(&link) {
            state.received = received;
        }
        Next::Read
    }

    /// Handles a half-close by the peer. Pending messages are still sent.
    pub(super) fn end_link(&mut self, link: Ticket) -> Next {
        let Some(socket) = self.peers.socket(link) else { return Next::End };
        self.driver.link_ended(self.now, link);
        Next::Finish(socket)
    }

    pub(super) fn close_link(&mut self, link: Ticket) {
        if let Some(LinkSocket { socket, .. }) = self.peers.sockets.remove(&link) {
            socket.shutdown();
        }
        self.driver.link_closed(self.now, link);
    }
}

/// Formats the connection errors of a peer shard as one line, each with its address.
fn in_one_line(troubles: &BTreeMap<Arc<str>, String>) -> String {
    let one = |(address, trouble): (&Arc<str>, &String)| match &**address {
        "" => trouble.clone(),
        address => format!("{address}: {trouble}"),
    };
    troubles.iter().map(one).collect::<Vec<_>>().join("; ")
}
