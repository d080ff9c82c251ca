//! The client protocol of one connection, as a state machine without I/O or clock.
//!
//! Each request has an id, which its reply repeats, so replies may arrive in any order. If a caller gives up, the late
//! reply is recognised and dropped.
//!
//! The driver does the I/O: it writes the bytes appended to `out` to the socket, and passes received bytes to
//! [`Session::receive`]. It also owns the timers: it decides when to [`Session::give_up`], and gives each deadline in
//! its own clock. The session converts the deadline to the node's clock, which it estimates from the node's replies.
//!
//! ```
//! use rondo_client::session::Session;
//! use rondo_wire::now::Instant;
//! use rondo_wire::ring::ObjectKey;
//! use rondo_wire::message::request::{DataRequest, RequestOptions};
//!
//! let mut out = Vec::new();
//! let mut session: Session<&str> = Session::open(16, None, "example", &mut out);
//! assert!(!out.is_empty(), "the hello is to be sent first");
//!
//! // Until the welcome has come, requests are not taken.
//! let key = ObjectKey::new(b"default", b"greeting").expect("a short key");
//! let get = DataRequest::Get { key, options: RequestOptions::default() };
//! assert!(session.request(&get, Instant::from_millis(500), "who waits", &mut out).is_err());
//! ```

mod answer;
mod in_place;
#[cfg(test)]
mod tests;
mod unanswered;

use bytes::BytesMut;
use rondo_wire::deadline::RemoteClock;
use rondo_wire::key_list::KeyQuery;
use rondo_wire::limits::FRAME_BODY_BYTES_MAX;
use rondo_wire::message::client_message::{encode_ping, encode_topology_request};
use rondo_wire::message::request::{DataRequest, RequestOptions};
use rondo_wire::message::{
    AdminPort, BatchKind, ClientHello, ClientReply, DataAnswer, EncodeError, ErrorCode, Frame, ServerHello,
    decode_reply, encode_batch, encode_data, encode_get, encode_keys, hello, next_frame,
};
use rondo_wire::node::ShardIndex;
use rondo_wire::now::Instant;
use rondo_wire::watch::FollowerQuery;

use crate::limits::{CLOCK_AGE_MAX, IN_FLIGHT_MAX};
use crate::login::Login;
use crate::routing::Routing;
pub use answer::{Answer, Completed, NotEncoded, SessionError};
pub(crate) use answer::{AnyAnswer, WatchReply, outcome_of};
use unanswered::{Asked, Expected, Unanswered};

/// The protocol state of one connection. `T` is a caller-defined tag, such as a handle to the waiting task. The caller
/// passes a tag with each request, and gets it back with the reply.
#[derive(Debug)]
pub struct Session<T> {
    stage: SessionStage,
    in_flight_max: usize,
    unanswered: Unanswered<T>,
    buffer: BytesMut,
    /// An estimate of the connected node's clock, used to convert request deadlines to that clock.
    clock: RemoteClock,
    is_reading_clock: bool,
    late_answers: u64,
    admin: Option<AdminPort>,
}

/// The id of a request, unique among those in flight on its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct RequestId(pub u32);

#[derive(Debug)]
enum SessionStage {
    /// `HELLO` is sent; its reply has not arrived.
    Greeting,
    Open(Box<Routing>),
    Failed,
}

/// The request id reserved for internal requests: the `HELLO` handshake, and the pings that read the node's clock.
const OWN_ID: u32 = 0;

const TOO_OLD: &str = "the cluster has a node that is too old for this client: upgrade the cluster to 0.6.0 first";

impl<T> Session<T> {
    /// Creates a session and appends its handshake request (`HELLO`) to `out`. The handshake sends `client_name` and
    /// asks for `shard`; `None` means any shard. `in_flight_max` limits the requests in flight. It is clamped between 1
    /// and the server's limit.
    pub fn open(in_flight_max: usize, shard: Option<ShardIndex>, client_name: &str, out: &mut Vec<u8>) -> Session<T> {
        Session::open_as(&Login::anonymous(), in_flight_max, shard, client_name, out)
    }

    /// Like `open`, but logs in as the user of `login`. The handshake contains the password, so first check with
    /// [`Login::may_be_sent`] that the connection is safe for it.
    pub fn open_as(
        login: &Login,
        in_flight_max: usize,
        shard: Option<ShardIndex>,
        client_name: &str,
        out: &mut Vec<u8>,
    ) -> Session<T> {
        let needs_primary = login.needs_primary;
        let login =
            login.user().map(|(user, password)| hello::HelloLogin { user: user.into(), password: password.into() });
        ClientHello { login, needs_primary, ..ClientHello::new(client_name, shard) }.encode(OWN_ID, out);
        let in_flight_max = in_flight_max.clamp(1, IN_FLIGHT_MAX);
        Session {
            stage: SessionStage::Greeting,
            in_flight_max,
            unanswered: Unanswered::default(),
            buffer: BytesMut::new(),
            clock: RemoteClock::default(),
            is_reading_clock: false,
            late_answers: 0,
            admin: None,
        }
    }

    /// The topology from the handshake; `None` before the handshake completes or after a failure. Requests are accepted
    /// only while this is `Some`.
    pub fn welcome(&self) -> Option<&Routing> {
        match &self.stage {
            SessionStage::Open(routing) => Some(routing),
            SessionStage::Greeting | SessionStage::Failed => None,
        }
    }

    /// The server's admin port. `None` before the handshake completes, or if the node does not disclose it.
    pub fn admin_port(&self) -> Option<&AdminPort> {
        self.admin.as_ref()
    }

    /// Appends a single-key request to `out`. The cluster starts no work on it after the deadline `until`.
    ///
    /// # Errors
    /// See [`NotEncoded`]; `out` is unchanged.
    pub fn request(
        &mut self,
        request: &DataRequest,
        until: Instant,
        tag: T,
        out: &mut Vec<u8>,
    ) -> Result<RequestId, NotEncoded<T>> {
        let options = RequestOptions { deadline: self.clock.deadline(until), ..*request.options() };
        self.ask(Expected::Data, tag, |id| encode_data(id, &options, request, out))
    }

    /// Appends a batch of requests of one kind to `out`, with the deadline `until`. `options` override those of the
    /// items.
    ///
    /// # Errors
    /// See [`NotEncoded`]; `out` is unchanged.
    pub fn batch(
        &mut self,
        kind: BatchKind,
        options: &RequestOptions,
        items: &[DataRequest],
        until: Instant,
        tag: T,
        out: &mut Vec<u8>,
    ) -> Result<RequestId, NotEncoded<T>> {
        let options = RequestOptions { deadline: self.clock.deadline(until), ..*options };
        let expected = Expected::Batch { items: items.len() };
        self.ask(expected, tag, |id| encode_batch(id, kind, &options, items, out))
    }

    /// Appends a request that lists keys to `out`, with the deadline `until`. The reply is delivered as a get result:
    /// `values` holds the keys, and `context` holds the next page's cursor. A new `Answer` variant would break programs
    /// that match that enum exhaustively.
    pub(crate) fn keys(
        &mut self,
        query: &KeyQuery,
        until: Instant,
        tag: T,
        out: &mut Vec<u8>,
    ) -> Result<RequestId, NotEncoded<T>> {
        let options = RequestOptions { deadline: self.clock.deadline(until), ..query.options };
        self.ask(Expected::Keys, tag, |id| {
            encode_keys(id, &options, query, out);
            Ok(())
        })
    }

    /// Appends a watch request to `out`: either a long poll for changes or a read of one key. The deadline `until`
    /// applies only to a read. Only [`Session::next_answer`] returns the reply.
    pub(crate) fn watch(
        &mut self,
        query: &FollowerQuery,
        until: Instant,
        tag: T,
        out: &mut Vec<u8>,
    ) -> Result<RequestId, NotEncoded<T>> {
        let options = RequestOptions { deadline: self.clock.deadline(until), ..RequestOptions::default() };
        match query {
            FollowerQuery::Changes(query) => self.ask(Expected::Changes, tag, |id| {
                query.encode(id, out);
                Ok(())
            }),
            FollowerQuery::Read(key) => {
                let request = DataRequest::WatchGet { key: key.clone(), options };
                self.ask(Expected::WatchGet, tag, |id| encode_data(id, &options, &request, out))
            }
        }
    }

    /// Appends a ping to `out`.
    ///
    /// # Errors
    /// See [`NotEncoded`]; `out` is unchanged.
    pub fn ping(&mut self, tag: T, out: &mut Vec<u8>) -> Result<RequestId, NotEncoded<T>> {
        self.ask(Expected::Pong, tag, |id| {
            encode_ping(id, b"", out);
            Ok(())
        })
    }

    /// Keeps the estimate of the node's clock fresh: appends a ping to `out` if the estimate is too old. Call this
    /// about once a second. The estimate is used to convert request deadlines. The older it is, the earlier the
    /// deadlines are set, to allow for clock drift.
    pub fn read_clock(&mut self, now: Instant, out: &mut Vec<u8>) {
        let is_old = self.clock.age(now).is_some_and(|age| CLOCK_AGE_MAX <= age);
        if is_old && !self.is_reading_clock && matches!(self.stage, SessionStage::Open(_)) {
            self.is_reading_clock = true;
            encode_ping(OWN_ID, b"", out);
        }
    }

    /// Appends a request for the topology to `out`.
    ///
    /// # Errors
    /// See [`NotEncoded`]; `out` is unchanged.
    pub fn topology(&mut self, tag: T, out: &mut Vec<u8>) -> Result<RequestId, NotEncoded<T>> {
        self.ask(Expected::Topology, tag, |id| {
            encode_topology_request(id, out);
            Ok(())
        })
    }

    fn ask(
        &mut self,
        expected: Expected,
        tag: T,
        encode: impl FnOnce(u32) -> Result<(), EncodeError>,
    ) -> Result<RequestId, NotEncoded<T>> {
        if !matches!(self.stage, SessionStage::Open(_)) {
            return Err(NotEncoded::NotOpen(tag));
        }
        if !self.has_room() {
            return Err(NotEncoded::Full(tag));
        }
        let id = self.unanswered.insert(tag, expected);
        let Err(error) = encode(id.0) else { return Ok(id) };
        let asked = self.unanswered.remove(id).and_then(|asked| asked.requester);
        Err(NotEncoded::TooLong(asked.expect("it was put there a moment ago"), error))
    }

    /// True if the session can accept another request.
    pub fn has_room(&self) -> bool {
        matches!(self.stage, SessionStage::Open(_)) && self.unanswered.len() < self.in_flight_max
    }

    /// Appends a get to `out`, like [`Session::request`] but with a borrowed key. `routed` is the key prefixed with its
    /// keyspace, in the encoding of [`rondo_wire::ring::ObjectKey`]. The caller must ensure that both lengths are
    /// valid. `until` is the deadline.
    ///
    /// # Errors
    /// See [`NotEncoded`]; `out` is unchanged.
    pub fn get(
        &mut self,
        routed: &[u8],
        options: &RequestOptions,
        until: Instant,
        tag: T,
        out: &mut Vec<u8>,
    ) -> Result<RequestId, NotEncoded<T>> {
        let options = RequestOptions { deadline: self.clock.deadline(until), ..*options };
        self.ask(Expected::Data, tag, |id| {
            encode_get(id, &options, routed, out);
            Ok(())
        })
    }

    /// Appends bytes from the socket to the receive buffer.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the receive buffer with at least `bytes` of spare capacity, for reading from the socket directly.
    pub fn receive_buffer(&mut self, bytes: usize) -> &mut BytesMut {
        self.buffer.reserve(bytes);
        &mut self.buffer
    }

    /// Returns the next completed request, or `Ok(None)` if more bytes are needed. `now` must be taken after the bytes
    /// arrived.
    ///
    /// # Errors
    /// The session has failed: close the connection. [`Session::close`] returns the tags of the requests in flight.
    pub fn next_completed(&mut self, now: Instant) -> Result<Option<Completed<T>>, SessionError> {
        Ok(self.next_answer(now)?.map(|(tag, answer)| match answer {
            AnyAnswer::Public(answer) => Completed { tag, answer },
            AnyAnswer::Watch(_) => unreachable!("only the connection task sends the requests of a watch"),
        }))
    }

    /// Like [`Session::next_completed`], but also returns the replies to watch requests.
    #[inline]
    pub(crate) fn next_answer(&mut self, now: Instant) -> Result<Option<(T, AnyAnswer)>, SessionError> {
        self.advance(now).map_err(|error| self.fail(error))
    }

    fn fail(&mut self, error: SessionError) -> SessionError {
        self.stage = SessionStage::Failed;
        error
    }

    fn advance(&mut self, now: Instant) -> Result<Option<(T, AnyAnswer)>, SessionError> {
        while let Some(Frame { header, body }) = next_frame(&mut self.buffer, FRAME_BODY_BYTES_MAX)? {
            let id = header.request_id;
            match decode_reply(header, body)? {
                ClientReply::Hello(hello) => {
                    self.clock.on_clock(hello.clock, now);
                    self.take_welcome(*hello, id)?;
                }
                ClientReply::Pong { clock, .. } if id == OWN_ID && self.is_reading_clock => {
                    self.clock.on_clock(clock, now);
                    self.is_reading_clock = false;
                }
                ClientReply::Error(error) if error.ends_connection || id == OWN_ID => {
                    return Err(SessionError::Rejected { code: error.code, reason: error.message });
                }
                reply => {
                    let completed = self.match_reply(RequestId(id), reply)?;
                    if completed.is_some() {
                        return Ok(completed);
                    }
                }
            }
        }
        Ok(None)
    }

    fn take_welcome(&mut self, hello: ServerHello, id: u32) -> Result<(), SessionError> {
        if !matches!(self.stage, SessionStage::Greeting) || id != OWN_ID {
            return Err(SessionError::Handshake);
        }
        if hello.is_too_old() {
            return Err(SessionError::Rejected { code: ErrorCode::Version, reason: TOO_OLD.to_owned() });
        }
        let routing = Routing::new(hello.cluster_id, hello.topology)?.with_health(hello.troubles, hello.extras);
        self.in_flight_max = self.in_flight_max.min(hello.limits.in_flight_max.max(1) as usize);
        self.admin = hello.admin;
        self.stage = SessionStage::Open(Box::new(routing));
        Ok(())
    }

    /// Matches a reply to its request. Returns `None` if the caller has given up.
    fn match_reply(&mut self, id: RequestId, reply: ClientReply) -> Result<Option<(T, AnyAnswer)>, SessionError> {
        let SessionStage::Open(routing) = &self.stage else { return Err(SessionError::Handshake) };
        let Asked { requester, expected } = self.unanswered.remove(id).ok_or(SessionError::Unasked { id: id.0 })?;
        let Some(tag) = requester else {
            self.late_answers += 1;
            return Ok(None);
        };
        match answer_of(id, expected, reply, routing.cluster_id()) {
            Ok(answer) => Ok(Some((tag, answer))),
            Err(error) => {
                // The request counts as unanswered, so that `close` returns its tag and the caller learns the error.
                self.unanswered.insert(tag, expected);
                Err(error)
            }
        }
    }

    /// Abandons the request `id` and returns its tag; `None` if it was already answered or abandoned. It counts as in
    /// flight until its late reply arrives, because the server is still working on it.
    pub fn give_up(&mut self, id: RequestId) -> Option<T> {
        self.unanswered.give_up(id)
    }

    /// Abandons all requests whose tag satisfies `is_overdue` and returns their tags, like [`Session::give_up`].
    pub fn give_up_where(&mut self, is_overdue: impl Fn(&T) -> bool) -> Vec<T> {
        self.unanswered.give_up_where(is_overdue)
    }

    /// The number of requests in flight, including abandoned ones.
    pub fn in_flight(&self) -> usize {
        self.unanswered.len()
    }

    /// The number of replies that arrived for abandoned requests.
    pub fn late_answers(&self) -> u64 {
        self.late_answers
    }

    /// Closes the session and returns the tags of all unanswered requests. No further requests are accepted.
    pub fn close(&mut self) -> Vec<T> {
        self.stage = SessionStage::Failed;
        self.unanswered.drain()
    }
}

/// Converts the reply to the request `id`, or fails if it is not of the `expected` kind.
fn answer_of(
    id: RequestId,
    expected: Expected,
    reply: ClientReply,
    cluster_id: u64,
) -> Result<AnyAnswer, SessionError> {
    let answer = match (expected, reply) {
        (Expected::Data, ClientReply::Data(answer)) => Answer::Data(outcome_of(answer)),
        (Expected::Batch { items }, ClientReply::Batch(answers)) if answers.len() == items => {
            Answer::Batch(answers.into_iter().map(outcome_of).collect())
        }
        // The whole batch was refused: each item gets that refusal.
        (Expected::Batch { items }, ClientReply::Data(answer @ DataAnswer::Refused { .. })) => {
            Answer::Batch(vec![outcome_of(answer); items])
        }
        (Expected::Keys, ClientReply::Keys(keys)) => Answer::Data(Ok(answer::outcome_of_keys(keys))),
        (Expected::Keys | Expected::Changes | Expected::WatchGet, ClientReply::Data(answer)) => {
            Answer::Data(outcome_of(answer))
        }
        (Expected::Changes, ClientReply::Changes(reply)) => return Ok(AnyAnswer::Watch(WatchReply::Changes(reply))),
        (Expected::WatchGet, ClientReply::Watched(read)) => return Ok(AnyAnswer::Watch(WatchReply::Read(read))),
        (Expected::Pong, ClientReply::Pong { .. }) => Answer::Pong,
        (Expected::Topology, ClientReply::Topology(topology)) => {
            Answer::Topology(Box::new(Routing::new(cluster_id, *topology)?))
        }
        (_, ClientReply::Error(error)) => Answer::NotUnderstood(error),
        _ => return Err(SessionError::OtherKind { id: id.0 }),
    };
    Ok(AnyAnswer::Public(answer))
}
