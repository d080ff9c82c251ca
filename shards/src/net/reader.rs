//! The task that serves one socket. It reads the input, and sends any output that the socket did not accept at the end
//! of a turn.
//!
//! The bytes of a read are processed before another task runs, so that connections can share buffers.
//!
//! A panic while processing a client's bytes closes only that connection, and is counted. A panic inside the protocol
//! state machine or the store terminates the shard, because their state is unknown afterwards. Messages from peers are
//! processed inside the state machine and the store, so a panic there also terminates the shard.

use core::future::poll_fn;
use core::task::{Context, Poll, ready};
use std::rc::Rc;

use rondo_protocol::ticket::Ticket;

use super::Socket;
use super::arrivals::Arrival;
use crate::runtime::yield_if_needed;
use crate::shard::reactor::{Reactor, SharedReactor};
use crate::shard::turn_meter::TurnWork;

/// The connection that a task reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    /// A connection that has not completed its handshake.
    Arrival(Arrival),
    Client(Ticket),
    /// A connection to a shard of another node, either incoming or outgoing.
    Link(Ticket),
}

/// What the task that reads a connection does next.
#[derive(Debug)]
pub(crate) enum Next {
    Read,
    /// The handshake is complete. Keep reading the connection as the given `Source`, a client or a peer.
    Become(Source),
    /// The other side has closed its sending side: send the remaining output, then close the socket.
    Finish(Rc<Socket>),
    /// The read task ends, because the socket is closed or another task has taken over the connection.
    End,
}

/// The task that serves one connection: it reads input and sends pending output until the connection is closed.
pub(crate) async fn read_loop(reactor: SharedReactor, mut source: Source) {
    loop {
        match poll_fn(|cx| poll_guarded(&reactor, source, cx)).await {
            Next::Read => {}
            Next::Become(other) => source = other,
            Next::Finish(socket) => {
                poll_fn(|cx| socket.poll_flush(cx)).await;
                reactor.turn(TurnWork::Connections, |reactor| reactor.close(source));
                break;
            }
            Next::End => break,
        }
        yield_if_needed().await;
    }
}

fn poll_guarded(reactor: &SharedReactor, source: Source, cx: &mut Context<'_>) -> Poll<Next> {
    reactor.guarded(|reactor| reactor.poll_source(source, cx)).unwrap_or_else(|| {
        reactor.turn(TurnWork::Connections, |reactor| reactor.close(source));
        Poll::Ready(Next::End)
    })
}

impl Reactor {
    fn poll_source(&mut self, source: Source, cx: &mut Context<'_>) -> Poll<Next> {
        let socket = match source {
            Source::Client(client) => return self.poll_client(client, cx),
            Source::Arrival(arrival) => self.arrivals.socket(arrival),
            Source::Link(link) => {
                self.end_turn_if_old();
                self.peers.socket(link)
            }
        };
        let Some(socket) = socket else { return Poll::Ready(Next::End) };
        socket.listen(cx);
        if socket.has_to_flush() {
            let _ = socket.poll_flush(cx); // If something is left, this task is woken again.
        }
        let room = match source {
            Source::Link(link) => self.peers.room(link),
            Source::Arrival(arrival) => self.arrivals.room(arrival),
            Source::Client(client) => self.clients.room(client),
        };
        let read = ready!(socket.poll_read(cx, room));
        self.begin_turn(if matches!(source, Source::Link(_)) { TurnWork::Peers } else { TurnWork::Connections });
        let next = match read {
            Ok(0) => self.end_of_stream(source),
            Err(_) => self.close(source),
            Ok(count) => {
                self.turn.count_received(count);
                self.take_received(source)
            }
        };
        self.end_turn_if_full();
        Poll::Ready(next)
    }

    fn take_received(&mut self, source: Source) -> Next {
        match source {
            Source::Arrival(arrival) => self.take_first(arrival),
            Source::Link(link) => self.on_link_bytes(link),
            Source::Client(client) => {
                self.clients.take_received(client, self.now.instant);
                self.process_client(client);
                Next::Read
            }
        }
    }

    fn end_of_stream(&mut self, source: Source) -> Next {
        match source {
            Source::Link(link) => self.end_link(link),
            Source::Arrival(_) | Source::Client(_) => self.close(source),
        }
    }

    /// Closes the connection of `source` and forgets it.
    pub(super) fn close(&mut self, source: Source) -> Next {
        match source {
            Source::Arrival(arrival) => drop(self.arrivals.remove(arrival)),
            Source::Client(client) => {
                self.clients.close(client, self.now.instant);
                self.client_sockets.close(client);
            }
            Source::Link(link) => self.close_link(link),
        }
        Next::End
    }
}
