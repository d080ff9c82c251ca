//! A common interface to the protocol state of a connection, for both the rondo protocol and the Redis protocol.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use rondo_client::routing::Target;
use rondo_client::session::{Completed, Session};
use rondo_client::{Login, Routing, limits::IN_FLIGHT_MAX};
use rondo_command_line::look_up;
use rondo_wire::message::FoundValue;
use rondo_wire::message::request::{DataRequest, RequestOptions};
use rondo_wire::now::Instant;

use crate::limits::CONNECT_TIMEOUT;
use crate::transport::redis::RedisSession;

/// The protocol state of one connection. `T` is a tag that is returned with each reply.
#[derive(Debug)]
pub(crate) enum Dialogue<T> {
    Rondo(Session<T>),
    Redis(RedisSession<T>),
}

/// A get result with one value, borrowed from the receive buffer.
#[derive(Debug)]
pub(crate) enum Found<'a> {
    /// A reply in the rondo protocol. Its frame checksum has not been verified yet.
    Rondo(FoundValue<'a>),
    Redis(&'a [u8]),
}

impl<'a> Found<'a> {
    pub(crate) fn value(&self) -> &'a [u8] {
        match self {
            Found::Rondo(found) => found.value,
            Found::Redis(value) => value,
        }
    }

    /// The causal context for a put that replaces the value.
    pub(crate) fn context(&self) -> &'a [u8] {
        match self {
            Found::Rondo(found) => found.context,
            Found::Redis(_) => &[],
        }
    }

    /// Verifies the checksum of the whole reply, if there is one.
    pub(crate) fn verify(&self) -> io::Result<()> {
        match self {
            Found::Rondo(found) => found.verify().map_err(io::Error::other),
            Found::Redis(_) => Ok(()),
        }
    }
}

impl<T> Dialogue<T> {
    /// Creates the session and appends its handshake to `out`. Without a `login`, it uses the Redis protocol.
    pub(crate) fn open(target: &Target, login: Option<&Login>, out: &mut Vec<u8>) -> Dialogue<T> {
        match login {
            None => Dialogue::Redis(RedisSession::open(out)),
            Some(login) => Dialogue::Rondo(Session::open_as(login, IN_FLIGHT_MAX, target.shard, "rondo-loadgen", out)),
        }
    }

    /// True once the handshake is complete.
    pub(crate) fn is_welcome(&self) -> bool {
        match self {
            Dialogue::Rondo(session) => session.welcome().is_some(),
            Dialogue::Redis(session) => session.is_welcome(),
        }
    }

    /// The topology from the handshake; `None` for Redis.
    pub(crate) fn routing(&self) -> Option<&Routing> {
        match self {
            Dialogue::Rondo(session) => session.welcome(),
            Dialogue::Redis(_) => None,
        }
    }

    /// Appends a request to `out`. Returns false if the session does not accept it.
    pub(crate) fn request(&mut self, request: &DataRequest, until: Instant, tag: T, out: &mut Vec<u8>) -> bool {
        match self {
            Dialogue::Rondo(session) => session.request(request, until, tag, out).is_ok(),
            Dialogue::Redis(session) => {
                session.request(request, tag, out);
                true
            }
        }
    }

    /// Appends a get to `out`. `routed` is the key prefixed with its keyspace. Returns false if the session does not
    /// accept the request.
    pub(crate) fn get(
        &mut self,
        routed: &[u8],
        options: &RequestOptions,
        until: Instant,
        tag: T,
        out: &mut Vec<u8>,
    ) -> bool {
        match self {
            Dialogue::Rondo(session) => session.get(routed, options, until, tag, out).is_ok(),
            Dialogue::Redis(session) => {
                session.get(routed, tag, out);
                true
            }
        }
    }

    /// Fast path: decodes the next reply in `input` if it is a get result with exactly one value. On `None`, continue
    /// with [`Dialogue::next_completed`].
    ///
    /// # Errors
    /// The input violates the protocol; the connection must be closed.
    pub(crate) fn next_found<'a>(&mut self, input: &mut &'a [u8]) -> io::Result<Option<(T, Found<'a>)>> {
        match self {
            Dialogue::Rondo(session) => {
                let found = session.next_found(input).map_err(io::Error::other)?;
                Ok(found.map(|(tag, found)| (tag, Found::Rondo(found))))
            }
            Dialogue::Redis(session) => session.next_found(input),
        }
    }

    /// Decodes the next reply of any kind. Returns `None` once all of `input` is consumed.
    ///
    /// # Errors
    /// As [`Dialogue::next_found`].
    pub(crate) fn next_completed(&mut self, input: &mut &[u8], now: Instant) -> io::Result<Option<Completed<T>>> {
        match self {
            Dialogue::Rondo(session) => session.next_completed_in(input, now).map_err(io::Error::other),
            Dialogue::Redis(session) => session.next_completed(input),
        }
    }

    /// Abandons the requests for which `is_overdue` returns true, and returns their tags. Replies that still arrive for
    /// them are counted in `late_answers`.
    pub(crate) fn give_up_where(&mut self, is_overdue: impl Fn(&T) -> bool) -> Vec<T> {
        match self {
            Dialogue::Rondo(session) => session.give_up_where(is_overdue),
            Dialogue::Redis(session) => session.give_up_where(is_overdue),
        }
    }

    /// The number of requests in flight, including abandoned ones.
    pub(crate) fn in_flight(&self) -> usize {
        match self {
            Dialogue::Rondo(session) => session.in_flight(),
            Dialogue::Redis(session) => session.in_flight(),
        }
    }

    /// The number of replies that arrived for abandoned requests.
    pub(crate) fn late_answers(&self) -> u64 {
        match self {
            Dialogue::Rondo(session) => session.late_answers(),
            Dialogue::Redis(session) => session.late_answers(),
        }
    }

    /// Refreshes the estimate of the server's clock, which is used to convert request deadlines to server time. Does
    /// nothing for Redis.
    pub(crate) fn read_clock(&mut self, now: Instant, out: &mut Vec<u8>) {
        if let Dialogue::Rondo(session) = self {
            session.read_clock(now, out);
        }
    }

    /// Closes the session, and returns the tags of all unanswered requests.
    pub(crate) fn close(&mut self) -> Vec<T> {
        match self {
            Dialogue::Rondo(session) => session.close(),
            Dialogue::Redis(session) => session.close(),
        }
    }
}

/// Checks with `PING` that a Redis server is at `address`, so that a wrong address is reported before the run.
pub(crate) fn try_redis(address: &str) -> io::Result<()> {
    let resolved = look_up(address)?[0];
    let mut stream = TcpStream::connect_timeout(&resolved, CONNECT_TIMEOUT)?;
    stream.set_read_timeout(Some(CONNECT_TIMEOUT))?;
    let mut hello = Vec::new();
    let mut session: RedisSession<()> = RedisSession::open(&mut hello);
    stream.write_all(&hello)?;
    let mut input = [0; 512];
    while !session.is_welcome() {
        match stream.read(&mut input)? {
            0 => return Err(io::Error::other("the server closed the connection")),
            bytes => session.next_completed(&mut &input[..bytes])?,
        };
    }
    Ok(())
}
