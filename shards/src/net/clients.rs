//! The sockets of client connections. Performs the I/O that [`rondo_driver::clients`] decides on.

use core::task::{Context, Poll, ready};
use std::io;
use std::rc::Rc;

use ahash::AHashMap;
use rondo_driver::clients::{self, ClientWork};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::{ClientRequest, Event};

use super::Socket;
use super::reader::{Next, Source};
use super::socket::Traffic;
use crate::shard::reactor::Reactor;
use crate::shard::turn_meter::TurnWork;

/// The sockets of a shard's clients.
#[derive(Debug, Default)]
pub(crate) struct ClientSockets {
    pub(crate) traffic: Rc<Traffic>,
    all: AHashMap<Ticket, Rc<Socket>>,
}

impl ClientSockets {
    pub(super) fn get(&self, client: Ticket) -> Option<Rc<Socket>> {
        self.all.get(&client).cloned()
    }

    /// Closes the socket of `client`. Does nothing if the socket was already removed.
    pub(super) fn close(&mut self, client: Ticket) {
        if let Some(socket) = self.all.remove(&client) {
            socket.shutdown();
        }
    }

    pub(crate) fn close_all(&mut self) {
        self.all.drain().for_each(|(_, socket)| socket.shutdown());
    }
}

impl Reactor {
    /// Registers the socket of a new client connection, and processes `received`, the bytes that followed the client's
    /// handshake message. The caller must spawn the task that reads from the returned `Source`.
    pub(super) fn add_client(&mut self, client: Ticket, socket: Rc<Socket>, received: &[u8]) -> Source {
        socket.set_of_client();
        self.client_sockets.all.insert(client, socket);
        self.clients.receive(client, received, self.now.instant);
        self.process_client(client);
        Source::Client(client)
    }

    /// Polls one client connection. First sends any output that the socket did not accept earlier. Then reads and
    /// processes the client's input, unless backpressure has paused the connection.
    pub(super) fn poll_client(&mut self, client: Ticket, cx: &mut Context<'_>) -> Poll<Next> {
        let Some(socket) = self.client_sockets.all.get(&client).cloned() else { return Poll::Ready(Next::End) };
        socket.listen(cx);
        if socket.is_congested() {
            self.send_rest(client, &socket, cx);
        }
        let next = self.clients.next(client);
        socket.set_paused(next == clients::Next::Room);
        let read = match next {
            clients::Next::Read if socket.has_departed() => Some(Err(io::ErrorKind::TimedOut.into())),
            clients::Next::Read => Some(ready!(socket.poll_read(cx, self.clients.room(client)))),
            clients::Next::Farewell => {
                socket.shutdown_write();
                Some(ready!(socket.poll_read(cx, self.clients.room(client))))
            }
            clients::Next::Turn => None,
            clients::Next::Room => return Poll::Pending,
            clients::Next::Nothing => return Poll::Ready(self.close(Source::Client(client))),
        };
        self.begin_turn(TurnWork::Clients);
        match read {
            Some(Ok(0)) => self.clients.end_of_stream(client, self.now.instant),
            Some(Ok(count)) => {
                let is_first = !self.turn.has_received();
                self.turn.count_received(count);
                self.clients.take_received(client, self.now.instant);
                // Process the first input of a turn at once. Holding it back for batching would be wasted if no other
                // input follows.
                if is_first || !self.clients.postpone(client, self.now.instant) {
                    self.process_client(client);
                } else if self.clients.has_many_postponed() {
                    self.process_postponed();
                }
            }
            Some(Err(_)) => self.clients.close(client, self.now.instant),
            None => {
                self.clients.receive(client, &[], self.now.instant);
                self.process_client(client);
            }
        }
        self.end_turn_if_full();
        Poll::Ready(Next::Read)
    }

    fn send_rest(&mut self, client: Ticket, socket: &Socket, cx: &mut Context<'_>) {
        while !self.clients.outgoing(client).is_empty() {
            match socket.poll_send(cx, self.clients.outgoing(client)) {
                Poll::Ready(Ok(sent)) => self.clients.sent(client, sent, self.local.clock.instant()),
                Poll::Ready(Err(_)) => self.clients.close(client, self.now.instant),
                Poll::Pending => return,
            }
        }
        let _ = socket.poll_sent(cx); // If something is left, the task is woken again.
    }

    /// Starts the requests that have been received from `client`. Stops when none is left, or when a limit on the
    /// connection's requests is reached.
    pub(super) fn process_client(&mut self, client: Ticket) {
        let now = self.now.instant;
        while let Some(asked) = self.clients.next_request(client, self.now, &mut self.driver) {
            self.turn.count_request();
            match asked {
                ClientWork::Request(request) => self.route(request),
                ClientWork::Changes(request) => self.deliver(Event::Changes(request)),
                ClientWork::Standby(origin, request) => {
                    self.local.link_requests.note(&request, self.driver.view(), || self.clients.sender(client));
                    self.serve_standby(origin, *request);
                }
                ClientWork::Topology { request_id } => {
                    let topology = self.driver.topology();
                    self.clients.send_topology(client, request_id, &topology, now);
                }
                ClientWork::Keyspace(keyspace) => self.create_keyspace(client, *keyspace),
                ClientWork::RedisLogin(login) => self.log_in_redis(client, *login),
                ClientWork::Script(call) => self.interpret(call),
                ClientWork::Inquiry(inquiry) => self.pass_inquiry(0, inquiry),
            }
        }
        self.admit_gathered();
    }

    /// Processes the client requests that were held back during this turn. They were held back so that their keys can
    /// be looked up as one batch.
    pub(crate) fn process_postponed(&mut self) {
        while let Some(client) = self.clients.next_postponed(self.now.instant, &self.driver) {
            self.process_client(client);
            if self.clients.has_much_to_send() {
                self.flush_clients();
            }
        }
    }

    /// Passes a client's request to the shard that owns its key.
    #[inline]
    pub(crate) fn route(&mut self, request: ClientRequest) {
        let owner = self.owner_of(request.request.key());
        if owner == self.index {
            self.gather(request);
        } else {
            self.counters.mesh_forwards += 1;
            self.mesh.forward(owner, request);
        }
    }

    /// Sends the new replies with one write per client, and wakes the read tasks that can continue. Called at the end
    /// of each turn.
    pub(crate) fn flush_clients(&mut self) {
        let now = self.now.instant;
        while let Some(client) = self.clients.next_listed(now) {
            let Some(socket) = self.client_sockets.all.get(&client) else { continue };
            match socket.try_send(self.clients.outgoing(client)) {
                Ok(sent) => self.clients.sent(client, sent, now),
                Err(_) => self.clients.close(client, self.now.instant),
            }
            let continues = match self.clients.next(client) {
                clients::Next::Read => socket.is_paused(),
                clients::Next::Room => false,
                clients::Next::Turn | clients::Next::Farewell | clients::Next::Nothing => true,
            };
            if continues {
                socket.wake();
            }
        }
        while let Some(client) = self.clients.take_largest(now) {
            self.client_sockets.close(client);
        }
    }

    /// Closes the connection with this id on an operator's command. Returns false if there is none.
    pub(crate) fn expel_client(&mut self, id: u64) -> bool {
        self.clients.expel(id, self.now.instant).map(|client| self.client_sockets.close(client)).is_some()
    }

    /// Closes the connections of stalled clients. Called a few times a second.
    pub(crate) fn sweep_clients(&mut self) {
        let stalled = self.clients.take_stalled(self.now.instant);
        stalled.into_iter().for_each(|client| self.client_sockets.close(client));
    }
}
