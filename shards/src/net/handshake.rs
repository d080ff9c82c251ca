//! Reads the first frame of each connection, which identifies the other side and names the shard that it wants.
//!
//! Shard 0 accepts the connections of both ports and reads their first frames. A connection for another shard is handed
//! over: a duplicate of its descriptor and the bytes read so far are sent through the mesh, and that shard replies. An
//! unidentified connection has a few seconds to send one small frame, and is evicted earlier if many others arrive.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use bytes::BytesMut;
use rondo_driver::clients::greet;
use rondo_protocol::access::{Entrance, PeerCredentials, Principal, is_same_machine};
use rondo_protocol::cluster::Admission;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::wire::error_reply::{ErrorCode, ErrorReply};
use rondo_protocol::wire::hello::HELLO_BODY_BYTES_MAX;
use rondo_protocol::wire::peer_hello::PEER_HELLO_BODY_BYTES_MAX;
use rondo_protocol::wire::{Frame, Opcode, PeerReject, RejectReason, next_frame};

use super::arrivals::{Arrival, PendingSocket};
use super::bind::canonical;
use super::greeting::encoded;
use super::reader::{Next, Source};
use super::{Channel, ListenerKind, Socket};
use crate::runtime::Stream;
use crate::shard::mesh::{FirstMessage, HandedConnection};
use crate::shard::reactor::Reactor;

impl Reactor {
    /// Registers a newly accepted connection, which has yet to perform its handshake. The caller must spawn the task
    /// that reads from the returned `Source`. Returns `None` if the connection is refused because too many are arriving
    /// at once.
    pub(super) fn arrive(&mut self, kind: ListenerKind, stream: Stream) -> Option<Source> {
        // If the socket's addresses cannot be read, the connection is already closed.
        let (from, own) = (canonical(stream.peer_addr().ok()?), canonical(stream.local_addr().ok()?).ip());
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
        if let Some(reply) = self.driver.answer_site_query(&frame) {
            return Err(reply);
        }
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
        let shard = self
            .arrivals
            .shard_for(greeting.shard(self.driver.view().ring.bits(), self.local.shards), self.local.shards.get());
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
