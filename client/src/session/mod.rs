//! The protocol of one connection, without input, output or clock.
//!
//! Each request gets a ticket, which its answer repeats, so answers may arrive in any order. A caller that gives up returns its ticket, and
//! the late answer is recognised.
//!
//! The driver moves bytes: what is appended to `out` goes to the socket, what the socket gives goes to
//! [`Session::receive`]. Time is the driver's too: it decides when to [`Session::give_up`], and says in its own clock until when a
//! request is worth an answer. The node is told so in the node's clock, which the session has heard from it.
//!
//! ```
//! use rondo_client::session::Session;
//! use rondo_protocol::now::Instant;
//! use rondo_protocol::ring::ObjectKey;
//! use rondo_protocol::wire::request::{DataRequest, RequestOptions};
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
use rondo_protocol::deadline::RemoteClock;
use rondo_protocol::key_list::KeyQuery;
use rondo_protocol::limits::FRAME_BODY_BYTES_MAX;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Instant;
use rondo_protocol::wire::client_message::{encode_ping, encode_topology_request};
use rondo_protocol::wire::request::{DataRequest, RequestOptions};
use rondo_protocol::wire::{
    AdminPort, BatchKind, ClientHello, ClientReply, EncodeError, Frame, ServerHello, decode_reply, encode_batch,
    encode_data, encode_get, encode_keys, hello, next_frame,
};

use crate::limits::{CLOCK_AGE_MAX, IN_FLIGHT_MAX};
use crate::login::Login;
use crate::routing::Routing;
pub use answer::{Answer, Completed, NotEncoded, SessionError};
use unanswered::{Asked, Expected, Unanswered};

/// One connection's state; `T` is what the driver wants back with each answer (who waits, since when).
#[derive(Debug)]
pub struct Session<T> {
    stage: SessionStage,
    in_flight_max: usize,
    unanswered: Unanswered<T>,
    buffer: BytesMut,
    /// The node's clock.
    clock: RemoteClock,
    is_reading_clock: bool,
    late_answers: u64,
    admin: Option<AdminPort>,
}

/// The number of a request on its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct RequestId(pub u32);

#[derive(Debug)]
enum SessionStage {
    /// The hello is sent, the welcome has not come.
    Greeting,
    Open(Box<Routing>),
    Failed,
}

/// The request id of what the session asks for itself: the hello, and later what time it is.
const OWN_ID: u32 = 0;

impl<T> Session<T> {
    /// A session with at most `in_flight_max` unanswered requests (at least 1, and no more than the server allows); says hello
    /// into `out` as `client_name`, asking for `shard` (`None`: any).
    pub fn open(in_flight_max: usize, shard: Option<ShardIndex>, client_name: &str, out: &mut Vec<u8>) -> Session<T> {
        Session::open_as(&Login::anonymous(), in_flight_max, shard, client_name, out)
    }

    /// The same as the user of `login`. The hello has the password: see [`Login::may_be_sent`].
    pub fn open_as(
        login: &Login,
        in_flight_max: usize,
        shard: Option<ShardIndex>,
        client_name: &str,
        out: &mut Vec<u8>,
    ) -> Session<T> {
        let login = login.user().map(|(user, password)| hello::Login { user: user.into(), password: password.into() });
        ClientHello { login, ..ClientHello::new(client_name, shard) }.encode(OWN_ID, out);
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

    /// The topology that the server welcomed us with; `None` until then. Requests may only be made after it.
    pub fn welcome(&self) -> Option<&Routing> {
        match &self.stage {
            SessionStage::Open(routing) => Some(routing),
            SessionStage::Greeting | SessionStage::Failed => None,
        }
    }

    /// Where operators reach the server. `None` until the welcome has come, and if the server speaks version 1 of the protocol.
    pub fn admin_port(&self) -> Option<&AdminPort> {
        self.admin.as_ref()
    }

    /// Appends a request on one key to `out`: nobody works for it after `until`.
    ///
    /// # Errors
    /// See [`NotEncoded`]; `out` is as it was.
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

    /// Appends a batch of requests of one kind to `out`: nobody works for them after `until`. `options` hold for all of them,
    /// whatever theirs are.
    ///
    /// # Errors
    /// See [`NotEncoded`]; `out` is as it was.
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

    /// Appends a query for keys to `out`: nobody works for it after `until`. Programs match all kinds of answers, so it has none of its
    /// own: it comes as a get that has found the keys as values, with the next cursor as its context.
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

    /// Appends a ping to `out`.
    ///
    /// # Errors
    /// See [`NotEncoded`]; `out` is as it was.
    pub fn ping(&mut self, tag: T, out: &mut Vec<u8>) -> Result<RequestId, NotEncoded<T>> {
        self.ask(Expected::Pong, tag, |id| {
            encode_ping(id, b"", out);
            Ok(())
        })
    }

    /// Appends a question for the node's clock to `out`, if it was not read lately. To be called about once a second, for what
    /// was read long ago is trusted less: deadlines are told the earlier, the older it is.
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
    /// See [`NotEncoded`]; `out` is as it was.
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

    /// True if one more request would be taken.
    pub fn has_room(&self) -> bool {
        matches!(self.stage, SessionStage::Open(_)) && self.unanswered.len() < self.in_flight_max
    }

    /// Appends a get of the key `routed` to `out`, as [`Session::request`] does for a key that is kept: nobody works for it after `until`.
    /// The key is in routed form (see [`rondo_protocol::ring::ObjectKey`]) and of valid lengths.
    ///
    /// # Errors
    /// See [`NotEncoded`]; `out` is as it was.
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

    /// Takes in what the socket gave.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Where the socket may put bytes directly; at least `bytes` of them are reserved.
    pub fn receive_buffer(&mut self, bytes: usize) -> &mut BytesMut {
        self.buffer.reserve(bytes);
        &mut self.buffer
    }

    /// The next completed request, until `Ok(None)`: then feed more bytes. `now` was read after the bytes had come.
    ///
    /// # Errors
    /// The connection makes no sense any more: close it. What was in flight is in [`Session::close`].
    pub fn next_completed(&mut self, now: Instant) -> Result<Option<Completed<T>>, SessionError> {
        self.advance(now).map_err(|error| self.fail(error))
    }

    fn fail(&mut self, error: SessionError) -> SessionError {
        self.stage = SessionStage::Failed;
        error
    }

    fn advance(&mut self, now: Instant) -> Result<Option<Completed<T>>, SessionError> {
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
        let routing = Routing::new(hello.cluster_id, hello.topology)?.with_troubles(hello.troubles);
        self.in_flight_max = self.in_flight_max.min(hello.limits.in_flight_max.max(1) as usize);
        self.admin = hello.admin;
        self.stage = SessionStage::Open(Box::new(routing));
        Ok(())
    }

    /// The requester of a reply, or `None` if there is none any more.
    fn match_reply(&mut self, id: RequestId, reply: ClientReply) -> Result<Option<Completed<T>>, SessionError> {
        let SessionStage::Open(routing) = &self.stage else { return Err(SessionError::Handshake) };
        let Asked { requester, expected } = self.unanswered.remove(id).ok_or(SessionError::Unasked { id: id.0 })?;
        let Some(tag) = requester else {
            self.late_answers += 1;
            return Ok(None);
        };
        let answer = match (expected, reply) {
            (Expected::Data, ClientReply::Data(answer)) => Answer::Data(answer::outcome_of(answer)),
            (Expected::Batch { items }, ClientReply::Batch(answers)) if answers.len() == items => {
                Answer::Batch(answers.into_iter().map(answer::outcome_of).collect())
            }
            // A batch that is refused as a whole: each of its items is.
            (Expected::Batch { items }, ClientReply::Data(answer)) => {
                Answer::Batch(vec![answer::outcome_of(answer); items])
            }
            (Expected::Keys, ClientReply::Keys(keys)) => Answer::Data(Ok(answer::outcome_of_keys(keys))),
            (Expected::Keys, ClientReply::Data(answer)) => Answer::Data(answer::outcome_of(answer)),
            (Expected::Pong, ClientReply::Pong { .. }) => Answer::Pong,
            (Expected::Topology, ClientReply::Topology(topology)) => {
                Answer::Topology(Box::new(Routing::new(routing.cluster_id(), *topology)?))
            }
            (_, ClientReply::Error(error)) => Answer::NotUnderstood(error),
            _ => return Err(SessionError::OtherKind { id: id.0 }),
        };
        Ok(Some(Completed { tag, answer }))
    }

    /// The driver waits no longer for `id`: its tag comes back (`None` if it was answered or given up already). Its place
    /// stays taken until the late answer comes, for the server is still busy with it.
    pub fn give_up(&mut self, id: RequestId) -> Option<T> {
        self.unanswered.give_up(id)
    }

    /// The driver waits no longer for any request whose tag `is_overdue`: their tags come back, as from [`Session::give_up`].
    pub fn give_up_where(&mut self, is_overdue: impl Fn(&T) -> bool) -> Vec<T> {
        self.unanswered.give_up_where(is_overdue)
    }

    /// Unanswered requests, given up ones counted.
    pub fn in_flight(&self) -> usize {
        self.unanswered.len()
    }

    /// Answers that came after their requester had given up.
    pub fn late_answers(&self) -> u64 {
        self.late_answers
    }

    /// The connection is gone: the tags of all requests that will never be answered. The session takes no further requests.
    pub fn close(&mut self) -> Vec<T> {
        self.stage = SessionStage::Failed;
        self.unanswered.drain()
    }
}
