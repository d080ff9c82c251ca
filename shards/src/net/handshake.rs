//! Reads the first frame of each connection, which identifies the other side and names the shard that it wants.
//!
//! Shard 0 accepts the connections of both ports and reads their first frames. A connection for another shard is handed
//! over: a duplicate of its descriptor and the bytes read so far are sent through the mesh (the channels between
//! shards), and that shard replies. An unidentified connection has a few seconds to send one small frame, and is
//! evicted earlier if many others arrive.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use ahash::AHashMap;
use bytes::BytesMut;
use rondo_driver::ReceiveBuffer;
use rondo_driver::clients::greet;
use rondo_protocol::access::{Entrance, PeerCredentials, Principal, is_same_machine};
use rondo_protocol::cluster::{Admission, PendingConnections};
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::error_reply::{ErrorCode, ErrorReply};
use rondo_protocol::wire::hello::HELLO_BODY_BYTES_MAX;
use rondo_protocol::wire::peer_hello::PEER_HELLO_BODY_BYTES_MAX;
use rondo_protocol::wire::{Frame, Opcode, PeerFrame, PeerReject, PeerVersion, RejectReason, decode_peer, next_frame};

use super::greeting::encoded;
use super::listener::ListenerKind;
use super::reader::{Next, Source};
use super::{Channel, Socket};
use crate::limits::{AUDIT_REFUSALS_PER_SECOND, PENDING};
use crate::runtime::Stream;
use crate::security::cluster_proof::ClusterProof;
use crate::shard::mesh::{FirstMessage, HandedConnection};
use crate::shard::reactor::Reactor;

/// The accepted connections whose first frame, which identifies the client or peer, has not arrived yet.
#[derive(Debug)]
pub(crate) struct Arrivals {
    clients: PendingConnections,
    peers: PendingConnections,
    all: AHashMap<Arrival, PendingSocket>,
    received: ReceiveBuffer,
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
    kind: ListenerKind,
    pending: Ticket,
}

/// A connection that has not completed its handshake: its socket, and the part of its first frame received so far.
#[derive(Debug)]
struct PendingSocket {
    socket: Rc<Socket>,
    received: BytesMut,
    from: SocketAddr,
    /// True if the connection comes from this machine.
    is_local: bool,
    /// True if the connecting node has proved that it knows the cluster key.
    knows_cluster_key: bool,
}

impl PendingSocket {
    /// Verifies a peer's proof of the cluster key. If it is valid, replies with this node's proof and returns true.
    fn answer_proof(&self, frame: &Frame, own: &ClusterProof) -> bool {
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
    /// buffer, call [`Reactor::take_first`] to process them.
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

    fn close(&mut self, arrival: Arrival) {
        if let Some(socket) = self.remove(arrival) {
            socket.shutdown();
        }
    }

    fn pending_connections(&mut self, kind: ListenerKind) -> &mut PendingConnections {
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

impl Reactor {
    /// Registers a newly accepted connection, which has yet to perform its handshake. The caller must spawn the task
    /// that reads from the returned `Source`. Returns `None` if the connection is refused because too many are arriving
    /// at once.
    pub(super) fn arrive(&mut self, kind: ListenerKind, stream: Stream) -> Option<Source> {
        // If the socket's addresses cannot be read, the connection is already closed.
        let (from, own) = (stream.peer_addr().ok()?, stream.local_addr().ok()?.ip());
        let address = from.ip();
        let Admission::Admitted { pending, evicted } =
            self.arrivals.pending_connections(kind).arrive(address, self.now.instant)
        else {
            self.counters.connections_refused += 1;
            return None;
        };
        if let Some(pending) = evicted {
            self.counters.arrivals_evicted[kind as usize] += 1;
            self.arrivals.close(Arrival { kind, pending });
        }
        let traffic = match kind {
            ListenerKind::Clients => &self.client_sockets.traffic,
            ListenerKind::Peers => &self.peers.traffic,
        };
        let channel = match kind {
            ListenerKind::Clients => Channel::Undecided(self.local.certificate.config_at(own)),
            ListenerKind::Peers => Channel::Undecided(Arc::clone(&self.local.tls.server)),
        };
        let is_local = is_same_machine(own, address);
        let arrival = Arrival { kind, pending };
        let pending = PendingSocket {
            socket: Socket::new(stream, channel, traffic),
            received: BytesMut::new(),
            from,
            is_local,
            knows_cluster_key: false,
        };
        self.arrivals.all.insert(arrival, pending);
        Some(Source::Arrival(arrival))
    }

    /// Processes newly received bytes on a connection whose first frame, the handshake message, is still outstanding.
    pub(super) fn take_first(&mut self, arrival: Arrival) -> Next {
        let Some(pending) = self.arrivals.all.get_mut(&arrival) else { return Next::End };
        self.arrivals.received.lend(&mut pending.received);
        let mut first = next_frame(&mut pending.received, arrival.kind.first_body_bytes_max());
        if let Ok(Some(frame)) = &first
            && arrival.kind == ListenerKind::Peers
            && frame.header.opcode == Opcode::PeerProof as u8
            && !pending.knows_cluster_key
        {
            pending.knows_cluster_key = pending.answer_proof(frame, &self.local.proof);
            first = next_frame(&mut pending.received, arrival.kind.first_body_bytes_max());
        }
        let identified = match first {
            Ok(None) => {
                self.arrivals.received.take_back(&mut pending.received, false);
                return Next::Read;
            }
            Ok(Some(frame)) => {
                let rest = core::mem::take(&mut pending.received);
                let (is_local, is_encrypted) = (pending.is_local, pending.socket.is_encrypted());
                let (from, entrance) = (pending.from, Entrance { is_local, is_encrypted, is_open: self.local.is_open });
                let identified = match arrival.kind {
                    ListenerKind::Clients => self.identify_client(frame, from, entrance),
                    ListenerKind::Peers => {
                        let (key, knows_cluster_key) = (pending.socket.peer_key(), pending.knows_cluster_key);
                        let credentials = PeerCredentials { key, knows_cluster_key, entrance };
                        let identified = self.identify_peer(frame, &credentials);
                        identified.map(|(shard, caller)| (shard, FirstMessage::Peer(caller)))
                    }
                };
                identified.map(|(shard, first)| (shard, first, rest))
            }
            Err(error) => {
                self.counters.connections_malformed += 1;
                Err(arrival.kind.refusal(ErrorReply::of_decode(&error)))
            }
        };
        let Some(socket) = self.arrivals.remove(arrival) else { return Next::End };
        match identified {
            Ok((shard, first, rest)) if shard == self.index => Next::Become(self.accept(socket, first, &rest)),
            Ok((shard, first, rest)) => self.hand_over(shard, &socket, first, rest),
            Err(reply) => {
                let client = self.clients.refuse(self.now.instant, &reply);
                Next::Become(self.add_client(client, socket, &[]))
            }
        }
    }

    /// Checks the first frame on a client connection. Returns the shard that should serve the client. An `Err` holds an
    /// encoded reply, which the caller sends before closing the connection.
    fn identify_client(
        &mut self,
        frame: Frame,
        from: SocketAddr,
        entrance: Entrance,
    ) -> Result<(ShardIndex, FirstMessage), Vec<u8>> {
        let mut greeting = greet(frame, &self.driver.view().access, entrance).map_err(|(request_id, error)| {
            match error.code {
                ErrorCode::Authentication => {
                    self.arrivals.log_refused_login(from, &error.message, self.now.instant);
                }
                _ => self.counters.connections_malformed += 1,
            }
            encoded(|out| error.encode(request_id, out))
        })?;
        greeting.from = Some(from);
        let shard = self.arrivals.shard_for(greeting.wanted_shard, self.local.shards.get());
        let is_anonymous = greeting.principal == Principal::Anonymous;
        let connected = is_anonymous.then(|| self.local.anonymous_clients.connect(from.ip(), &greeting.client_name));
        Ok((shard, FirstMessage::Client(greeting, connected.flatten())))
    }

    pub(super) fn hand_over(
        &mut self,
        shard: ShardIndex,
        socket: &Socket,
        first: FirstMessage,
        rest: BytesMut,
    ) -> Next {
        match socket.hand_over() {
            Ok((descriptor, channel)) => {
                match self.mesh.hand_over(shard, HandedConnection { descriptor, channel, first, rest }) {
                    Ok(()) => self.counters.connections_handed_over += 1,
                    // The requested shard's inbox is full, so the connection is closed without a reply. Serving it on
                    // another shard instead would add a hop to every request.
                    Err(_closed) => self.counters.connections_refused += 1,
                }
            }
            Err(error) => {
                self.counters.accept_failures += 1;
                tracing::warn!(%error, "cannot hand a new connection over to its shard; closing the connection");
            }
        }
        Next::End
    }

    /// Starts serving a client or peer whose handshake message `first` has been checked. Also processes `rest`, the
    /// bytes that followed that message. The caller must spawn the task that reads from the returned `Source`.
    pub(super) fn accept(&mut self, socket: Rc<Socket>, first: FirstMessage, rest: &[u8]) -> Source {
        match first {
            FirstMessage::Client(greeting, connected) => {
                socket.keep(connected);
                let hello = self.driver.server_hello(self.now, greeting.version);
                let client = self.clients.open(&greeting, &hello, self.now.instant);
                self.add_client(client, socket, rest)
            }
            FirstMessage::Redis(greeting, connected) => {
                socket.keep(connected);
                let client = self.clients.open_redis(&greeting, self.now);
                self.add_client(client, socket, rest)
            }
            FirstMessage::Peer(caller) => self.accept_link(socket, *caller, rest),
        }
    }

    /// Starts serving a connection that another shard has handed over. The caller must spawn the task that reads from
    /// the returned `Source`. If the socket cannot be registered with epoll, closes the connection and returns `None`.
    pub(crate) fn accept_handed(&mut self, connection: HandedConnection) -> Option<Source> {
        let HandedConnection { descriptor, channel, first, rest } = connection;
        let traffic = match &first {
            FirstMessage::Client(..) | FirstMessage::Redis(..) => &self.client_sockets.traffic,
            FirstMessage::Peer(_) => &self.peers.traffic,
        };
        match Stream::from_descriptor(descriptor) {
            Ok(stream) => Some(self.accept(Socket::new(stream, channel, traffic), first, &rest)),
            Err(error) => {
                self.counters.accept_failures += 1;
                tracing::warn!(%error, "cannot take over a new connection from another shard; closing the connection");
                None
            }
        }
    }
}

impl ListenerKind {
    /// Maximum body length, in bytes, of the handshake message that opens a connection on this kind of port.
    fn first_body_bytes_max(self) -> usize {
        match self {
            ListenerKind::Clients => HELLO_BODY_BYTES_MAX,
            ListenerKind::Peers => PEER_HELLO_BODY_BYTES_MAX,
        }
    }

    /// The encoded reply to a malformed first frame.
    fn refusal(self, error: ErrorReply) -> Vec<u8> {
        let reject = |message| PeerReject { reason: RejectReason::Malformed, message };
        encoded(|out| match self {
            ListenerKind::Clients => error.encode(0, out),
            ListenerKind::Peers => reject(error.message).encode(out),
        })
    }
}
