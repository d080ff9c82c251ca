//! Tracks the accepted connections that are still in their handshake. [`super::handshake`] reads their first frames.

use std::net::SocketAddr;
use std::rc::Rc;

use ahash::AHashMap;
use bytes::BytesMut;
use rondo_driver::ReceiveBuffer;
use rondo_protocol::cluster::PendingConnections;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::{Frame, PeerFrame, PeerVersion, decode_peer};

use super::{ListenerKind, Socket};
use crate::limits::{AUDIT_REFUSALS_PER_SECOND, PENDING};
use crate::security::cluster_proof::ClusterProof;

/// The accepted connections whose first frame, which identifies the client or peer, has not arrived yet.
#[derive(Debug)]
pub(crate) struct Arrivals {
    clients: PendingConnections,
    peers: PendingConnections,
    pub(super) all: AHashMap<Arrival, PendingSocket>,
    pub(super) received: ReceiveBuffer,
    /// The shard last assigned, in round-robin order, to a client that did not ask for a specific shard.
    last_shard: u16,
    refused_logins: RefusedLogins,
}

/// Rate limiter for the log lines about refused logins. It counts the refusals in the current second.
#[derive(Clone, Copy, Debug, Default)]
struct RefusedLogins {
    second: u64,
    count: u32,
}

impl RefusedLogins {
    /// Logs a refused login, up to [`AUDIT_REFUSALS_PER_SECOND`] times a second. The number of suppressed lines is
    /// logged with the first refusal of a later second.
    fn log(&mut self, from: SocketAddr, why: &str, now: Instant) {
        let second = now.millis() / 1000;
        if second != self.second {
            if let Some(count @ 1..) = self.count.checked_sub(AUDIT_REFUSALS_PER_SECOND) {
                tracing::info!(target: "audit", count, "further refused logins were not logged individually");
            }
            *self = RefusedLogins { second, count: 0 };
        }
        self.count += 1;
        if self.count <= AUDIT_REFUSALS_PER_SECOND {
            tracing::info!(target: "audit", %from, why, "login refused");
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Arrival {
    pub(super) kind: ListenerKind,
    pub(super) pending: Ticket,
}

/// A connection that has not completed its handshake: its socket, and the part of its first frame received so far.
#[derive(Debug)]
pub(super) struct PendingSocket {
    pub(super) socket: Rc<Socket>,
    pub(super) received: BytesMut,
    pub(super) from: SocketAddr,
    /// True if the connection comes from this machine.
    pub(super) is_local: bool,
    /// True if the connecting node has proved that it knows the cluster key.
    pub(super) knows_cluster_key: bool,
}

impl PendingSocket {
    /// Verifies a peer's proof of the cluster key. If it is valid, replies with this node's proof and returns true.
    pub(super) fn answer_proof(&self, frame: &Frame, own: &ClusterProof) -> bool {
        let proof = match decode_peer(PeerVersion::LOWEST, frame.header, frame.body.clone()) {
            Ok(PeerFrame::Proof(proof)) => proof,
            Ok(_) | Err(_) => return false,
        };
        let Some(answer) = self.socket.binding().and_then(|binding| own.answer(&binding, &proof)) else { return false };
        self.socket.push(|out| answer.encode(out));
        self.socket.flush();
        true
    }
}

impl Default for Arrivals {
    fn default() -> Arrivals {
        let (clients, peers) = (PendingConnections::new(PENDING), PendingConnections::new(PENDING));
        Arrivals {
            clients,
            peers,
            all: AHashMap::new(),
            received: ReceiveBuffer::default(),
            last_shard: 0,
            refused_logins: RefusedLogins::default(),
        }
    }
}

impl Arrivals {
    pub(super) fn socket(&self, arrival: Arrival) -> Option<Rc<Socket>> {
        self.all.get(&arrival).map(|pending| Rc::clone(&pending.socket))
    }

    /// Returns the read buffer of a connection that has not completed its handshake. After reading bytes into the
    /// buffer, call `Reactor::take_first` to process them.
    pub(super) fn room(&mut self, arrival: Arrival) -> &mut BytesMut {
        self.received.room(self.all.get(&arrival).map_or(&[], |pending| &pending.received))
    }

    /// Logs a refused login, subject to a rate limit.
    pub(super) fn log_refused_login(&mut self, from: SocketAddr, why: &str, now: Instant) {
        self.refused_logins.log(from, why, now);
    }

    /// Stops tracking a new connection, because it has completed its handshake or was closed. Returns its socket.
    pub(super) fn remove(&mut self, arrival: Arrival) -> Option<Rc<Socket>> {
        self.pending_connections(arrival.kind).leave(arrival.pending);
        self.all.remove(&arrival).map(|pending| pending.socket)
    }

    /// Closes the connections that have not completed their handshake in time. Returns how many were closed.
    pub(crate) fn sweep(&mut self, now: Instant) -> u64 {
        let mut late = 0;
        for kind in [ListenerKind::Clients, ListenerKind::Peers] {
            for pending in self.pending_connections(kind).take_late(now) {
                late += 1;
                self.close(Arrival { kind, pending });
            }
        }
        late
    }

    pub(crate) fn close_all(&mut self) {
        self.all.drain().for_each(|(_, pending)| pending.socket.shutdown());
    }

    pub(super) fn close(&mut self, arrival: Arrival) {
        if let Some(socket) = self.remove(arrival) {
            socket.shutdown();
        }
    }

    pub(super) fn pending_connections(&mut self, kind: ListenerKind) -> &mut PendingConnections {
        match kind {
            ListenerKind::Clients => &mut self.clients,
            ListenerKind::Peers => &mut self.peers,
        }
    }

    /// Chooses the shard that serves a new client connection: `wanted` if the client has asked for a shard, and
    /// otherwise the next shard in round-robin order.
    pub(super) fn shard_for(&mut self, wanted: Option<ShardIndex>, shards: u16) -> ShardIndex {
        let Some(wanted) = wanted else {
            self.last_shard = (self.last_shard + 1) % shards;
            return ShardIndex(self.last_shard);
        };
        ShardIndex(wanted.0 % shards)
    }
}
