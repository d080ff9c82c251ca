//! The client connections of one shard, without sockets: received bytes become requests, answers become bytes to send.
//!
//! Clients may send requests without waiting for replies. Each connection has a limit on its requests in progress and on the bytes of their
//! replies, which count until the client has read them. At the limit the shard stops reading from the connection, so that TCP flow control
//! stops the client. A client that asks for a gigabyte gets it a megabyte at a time, and other connections have their turns in between.
//!
//! ```text
//! receive ─► next_request … next_request ─► next: read, continue later, or wait for room
//!                 │ request         ▲
//!                 ▼                 │ continues when there is room
//!               answer ─► outgoing ─► sent
//! ```
//! The caller has the sockets. It reads, sends and wakes tasks as [`Clients::next`] and [`Clients::next_listed`] say.

mod answers;
mod backpressure;
mod calls;
mod codec;
mod connection;
mod gets;
mod greeting;
mod held_replies;
pub mod limits;
mod lone_gets;
mod lookahead;
mod redis;
mod requests;
mod slow;
#[cfg(test)]
mod tests;

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::VecDeque;

use bytes::BytesMut;
use rondo_protocol::ClientRequest;
use rondo_protocol::access::{Access, LoginError, Principal};
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::Keyspace;
use rondo_protocol::wire::hello::PROTOCOL_VERSION_MIN;
use rondo_protocol::wire::{ErrorCode, ErrorReply, ServerHello, TopologyReply};
use rondo_redis::{Hello, Login};

pub use answers::{Answers, KeyspaceAnswers, KeyspacePlace, Outcome};
use calls::Call;
pub use calls::{Destination, RequestKind};
pub use codec::Codec;
use codec::Reply;
pub use connection::Next;
use connection::{Connection, ConnectionStage};
pub use gets::{OwnAnswer, OwnCopies};
pub use greeting::{ClientGreeting, greet};
use limits::TURN_REQUESTS_MAX;
use lone_gets::LoneGets;
use lookahead::Lookahead;
pub use redis::{RedisGreeting, RefusedLogin, ScriptCall};
use redis::{RedisProgress, Repeated, ScriptTurns};
pub use requests::busy;
pub use rondo_redis::{ClusterNodes, NodeFacts, RedisRules};
pub use slow::{SlowRequest, SlowRequests};

use crate::receive_buffer::ReceiveBuffer;

/// The connections that have completed the handshake, and their requests in progress.
#[derive(Debug)]
pub struct Clients {
    shard: ShardIndex,
    /// The virtual nodes of the ring, and the shards of this node that own them.
    layout: (VNodeBits, NonZeroU16),
    connections_max: usize,
    connections: Slab<Connection>,
    calls: Slab<Call>,
    received: ReceiveBuffer,
    lone_gets: LoneGets,
    /// Empty send buffers for reuse.
    spare: Vec<Vec<u8>>,
    /// The connections that [`Clients::next_listed`] returns next.
    listed: Vec<Ticket>,
    /// The connections that have had replies held since the last [`Clients::release_replies`], each once.
    held: Vec<Ticket>,
    /// The requests that [`Clients::next_request`] returns next: at most one batch of gets.
    begun: VecDeque<Asked>,
    /// Replies whose latency is not recorded yet.
    answered: Vec<Answered>,
    answers: Answers,
    /// Bytes of replies encoded since the last call of [`Clients::next_listed`].
    unflushed: usize,
    /// Bytes in the receive and send buffers of all connections.
    buffered: usize,
    /// Bytes of requests in progress and of incomplete batch replies.
    request_bytes: usize,
    turn: TurnProgress,
    /// Requests that take at least this long are kept in `slow`.
    slow_after: Duration,
    slow: SlowRequests,
    counters: ClientCounters,
    /// What Redis clients are told of the node.
    node: NodeFacts,
    /// The node drains, and begins no commands of cluster clients.
    is_leaving: bool,
    repeated: Vec<Repeated>,
    /// Redis clients whose next command waits until other requests have left it room.
    without_room: Vec<Ticket>,
    turns: ScriptTurns,
    /// Scripts that wait for their turns, and tasks that the interpreter has.
    scripts: usize,
    /// Commands of Redis clients so far.
    redis_commands: u64,
    /// Keyspaces that some shards of the node may not know yet.
    awaited: Vec<String>,
    /// Keys of the present read in routed form, for reuse of the memory.
    routed_keys: Vec<u8>,
    /// The present reply to a Redis client, for reuse of the memory.
    redis_reply: Vec<u8>,
}

/// The progress of the present turn, which serves one connection.
#[derive(Clone, Copy, Debug, Default)]
struct TurnProgress {
    begun: usize,
    lookahead: Lookahead,
}

/// Replies to frames of one kind that arrived at the same time.
#[derive(Clone, Copy, Debug)]
struct Answered {
    keyspace: KeyspacePlace,
    kind: RequestKind,
    arrived: Instant,
    count: u32,
}

/// A request that the caller has to answer.
#[derive(Debug)]
pub enum Asked {
    /// For the core that owns the key. Answered with [`Clients::answer`].
    Request(ClientRequest),
    /// Answered with [`Clients::tell_topology`].
    Topology { request_id: u32 },
    /// Create this keyspace. The command that needs it waits until the cluster has it.
    Keyspace(Box<Keyspace>),
    /// Answered with [`Clients::log_in_redis`].
    RedisLogin(Box<RedisLogin>),
    /// For the interpreter. Answered with [`Clients::answer_script`].
    Script(Box<ScriptCall>),
}

/// The name and password of a Redis client, and the rest of its `HELLO`.
pub type RedisLogin = (Login, Option<Hello>);

/// Counts since the start of the shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClientCounters {
    pub opened: u64,
    /// Connections refused because the shard had its maximum.
    pub refused: u64,
    /// Connections closed because of malformed frames.
    pub malformed: u64,
    /// Connections closed because a frame stayed incomplete or replies unread for too long.
    pub slow: u64,
}

impl Clients {
    /// `shard` becomes part of the origin of each request, which routes the answer back.
    pub fn new(shard: ShardIndex, connections_max: usize) -> Clients {
        Clients {
            shard,
            layout: (VNodeBits::DEFAULT, NonZeroU16::MIN),
            connections_max,
            connections: Slab::default(),
            calls: Slab::default(),
            received: ReceiveBuffer::default(),
            lone_gets: LoneGets::default(),
            spare: Vec::new(),
            listed: Vec::new(),
            held: Vec::new(),
            begun: VecDeque::new(),
            answered: Vec::new(),
            answers: Answers::default(),
            unflushed: 0,
            buffered: 0,
            request_bytes: 0,
            turn: TurnProgress::default(),
            slow_after: Duration::MAX,
            slow: SlowRequests::default(),
            counters: ClientCounters::default(),
            node: NodeFacts::default(),
            is_leaving: false,
            repeated: Vec::new(),
            without_room: Vec::new(),
            turns: ScriptTurns::default(),
            scripts: 0,
            redis_commands: 0,
            awaited: Vec::new(),
            routed_keys: Vec::new(),
            redis_reply: Vec::new(),
        }
    }

    pub fn len(&self) -> usize {
        self.connections.len()
    }

    pub fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }

    /// The number of frames without a reply.
    pub fn calls(&self) -> usize {
        self.calls.len() + self.scripts
    }

    pub fn counters(&self) -> &ClientCounters {
        &self.counters
    }

    /// Registers a client that has sent a valid `HELLO`, and replies to it.
    pub fn open(&mut self, greeting: &ClientGreeting, hello: &ServerHello, now: Instant) -> Ticket {
        let ClientGreeting { request_id, version, codec, principal, .. } = *greeting;
        if self.connections.len() >= self.connections_max {
            self.counters.refused += 1;
            let message = format!("shard {} has its maximum of {} connections", self.shard.0, self.connections_max);
            let error = ErrorReply { code: ErrorCode::TooManyConnections, ends_connection: true, message };
            return self.refuse(now, |codec, out| codec.encode(request_id, &Reply::Error(&error), out));
        }
        self.counters.opened += 1;
        let client = self.connections.insert(Connection::new(codec, version, principal, now));
        self.send(client, now, |_, out| hello.encode(request_id, out));
        client
    }

    /// Registers a connection that gets one last message and is then closed.
    pub fn refuse(&mut self, now: Instant, encode: impl FnOnce(Codec, &mut Vec<u8>)) -> Ticket {
        let client =
            self.connections.insert(Connection::new(Codec::Binary, PROTOCOL_VERSION_MIN, Principal::Anonymous, now));
        self.send_last(client, now, encode);
        client
    }

    /// The buffer to which the next bytes of `client` are to be appended. [`Clients::take_received`] takes them.
    pub fn room(&mut self, client: Ticket) -> &mut BytesMut {
        self.received.room(self.connections.get(client).map_or(&[], |connection| &connection.incoming))
    }

    /// Begins a turn of `client` with the received bytes, or with none if earlier ones are left.
    pub fn receive(&mut self, client: Ticket, fresh: &[u8], now: Instant) {
        self.room(client).extend_from_slice(fresh);
        self.take_received(client, now);
    }

    /// The same for the bytes that were appended to [`Clients::room`].
    pub fn take_received(&mut self, client: Ticket, now: Instant) {
        self.turn = TurnProgress::default();
        let Some(connection) = self.connections.get_mut(client) else { return };
        if matches!(connection.stage, ConnectionStage::Ending { .. }) {
            return; // Input is read and discarded, because closing a socket with unread input can destroy the last message.
        }
        self.received.lend(&mut connection.incoming);
        self.count(client, now);
    }

    /// Returns the next request of the turn that `own` cannot answer at once. `None` ends the turn; [`Clients::next`] says how the connection
    /// continues.
    pub fn next_request(&mut self, client: Ticket, now: Now, own: &mut impl OwnCopies) -> Option<Asked> {
        loop {
            if let Some(asked) = self.begun.pop_front() {
                return Some(asked);
            }
            let is_under_pressure = self.is_under_pressure();
            let connection = self.connections.get_mut(client)?;
            connection.is_behind = self.turn.begun >= TURN_REQUESTS_MAX || !connection.has_room(is_under_pressure);
            if connection.is_behind {
                break;
            }
            let asked = if connection.rest.is_some() && !connection.has_script_step() {
                self.next_item(client, now.instant)
            } else if connection.redis.is_some() {
                match self.next_redis(client, now, own) {
                    RedisProgress::Begun(asked) => asked,
                    RedisProgress::Incomplete | RedisProgress::Waits => break,
                }
            } else {
                let gets = self.take_gets(client, now, own);
                if gets != 0 {
                    self.turn.begun += gets;
                    continue;
                }
                let connection = self.connections.get_mut(client)?;
                match connection.codec.next_command(&mut connection.incoming) {
                    Ok(Some(received)) => self.handle(client, received, now.instant),
                    Ok(None) => break,
                    Err(error) => {
                        self.end_malformed(client, &error, now.instant);
                        break;
                    }
                }
            };
            self.turn.begun += 1;
            if asked.is_some() {
                return asked;
            }
        }
        self.end_turn(client, now.instant);
        None
    }

    /// Replies to [`Asked::Topology`].
    pub fn tell_topology(&mut self, client: Ticket, request_id: u32, topology: &TopologyReply, now: Instant) {
        self.reply(client, request_id, &Reply::Topology(topology), now);
    }

    /// What `client` waits for.
    pub fn next(&self, client: Ticket) -> Next {
        self.connections.get(client).map_or(Next::Nothing, |connection| connection.next(self.is_under_pressure()))
    }

    /// Notes how the node divides the ring between its shards, so that all of them are asked for keys.
    pub fn know_layout(&mut self, bits: VNodeBits, shards: NonZeroU16) {
        self.layout = (bits, shards);
    }

    /// Has the commands of Redis clients wait that name keyspaces which are not among the `former`, because other shards may not know them.
    pub fn await_keyspaces(&mut self, keyspaces: &[Keyspace], former: &[Keyspace]) {
        let is_new = |keyspace: &&Keyspace| former.iter().all(|known| known.name != keyspace.name);
        self.awaited.extend(keyspaces.iter().filter(is_new).map(|keyspace| keyspace.name.clone()));
    }

    /// All shards of the node know these keyspaces before a request can reach them. The requests for each are counted separately.
    pub fn know_keyspaces(&mut self, keyspaces: &[Keyspace]) {
        self.awaited.clear();
        self.answers.know(keyspaces.iter().map(|keyspace| keyspace.name.as_str()));
        self.wake_redis();
    }

    /// Ends the connections of users that are gone.
    pub fn know_users(&mut self, access: &Access, now: Instant) {
        let is_gone = |connection: &Connection| {
            let is_waiting = connection.redis.as_ref().is_some_and(|redis| redis.needs_login());
            !is_waiting && !access.knows(connection.principal)
        };
        let gone = self.connections.iter_mut().filter(|(_, connection)| is_gone(connection));
        let gone: Vec<Ticket> = gone.map(|(client, _)| client).collect();
        for client in gone {
            let message = LoginError::Needed.to_string();
            let error = ErrorReply { code: ErrorCode::Authentication, ends_connection: true, message };
            self.end_with(client, &error, now);
        }
    }

    /// Counters of the replies.
    pub fn answers(&self) -> &Answers {
        &self.answers
    }

    /// Records the latency of the replies since the last call. Call it when they have been sent.
    pub fn measure(&mut self, now: Instant) {
        for Answered { keyspace, kind, arrived, count } in self.answered.drain(..) {
            self.answers.record(keyspace, kind, now - arrived, count);
        }
    }

    /// Keeps requests that take at least `after` for [`Clients::take_slow`]. By default none are kept.
    pub fn note_slow(&mut self, after: Duration) {
        self.slow_after = after;
    }

    /// Returns the slow requests since the last call.
    pub fn take_slow(&mut self) -> SlowRequests {
        core::mem::take(&mut self.slow)
    }

    /// The client has closed its sending side. It still gets the replies to its requests.
    pub fn end_of_stream(&mut self, client: Ticket) {
        let Some(connection) = self.connections.get_mut(client) else { return };
        match connection.stage {
            ConnectionStage::Serving => connection.stage = ConnectionStage::Finishing,
            ConnectionStage::Finishing | ConnectionStage::Ending { .. } => self.close(client),
        }
    }

    /// Forgets a connection. Answers that still come for it are dropped.
    pub fn close(&mut self, client: Ticket) {
        let Some(mut connection) = self.connections.remove(client) else { return };
        self.buffered -= connection.buffered;
        if let Some(redis) = &mut connection.redis {
            self.abandon_script(client, redis);
        }
        // The rest of a batch is never begun, so its call would never be complete.
        let unfinished = connection.rest.and_then(|rest| self.calls.remove(rest.call));
        self.request_bytes -= unfinished.map_or(0, |call| call.bytes);
    }

    /// Ends a turn. Unprocessed bytes stay with the connection.
    fn end_turn(&mut self, client: Ticket, now: Instant) {
        let Some(connection) = self.connections.get_mut(client) else { return };
        if self.turn.begun != 0 {
            connection.buffered_since = now;
        }
        self.received.take_back(&mut connection.incoming, self.turn.begun != 0);
        self.count(client, now);
    }
}
