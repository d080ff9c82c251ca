//! The client connections of one shard, without socket I/O: turns received bytes into requests, and answers into bytes
//! to send.
//!
//! Clients may send requests without waiting for replies. Each connection has a limit on its requests in progress and
//! on the bytes of their replies, which count until the client has read them. At the limit the shard stops reading from
//! the connection, so that TCP flow control stops the client. A client that asks for a gigabyte gets it a megabyte at a
//! time, and other connections are served in between.
//!
//! ```text
//! receive ─► next_request … next_request ─► next: read, continue later, or wait for capacity
//!                 │ request         ▲
//!                 ▼                 │ continues when there is capacity
//!               answer ─► outgoing ─► sent
//! ```
//! The caller owns the sockets. It reads, sends and wakes tasks as directed by [`Clients::next`] and
//! [`Clients::next_listed`].
//!
//! [`Clients`] only dispatches. `Connections` holds the buffers, limits and calls of all connections, and serves the
//! binary protocol. `RedisFront` holds the state of Redis clients, and borrows the connections.

mod accounting;
mod accounts;
mod backpressure;
mod binary;
mod calls;
mod codec;
mod connection;
mod connections;
mod fair_share;
mod gets;
mod greeting;
mod held_replies;
mod label;
mod latencies;
mod limiter;
pub mod limits;
mod lone_gets;
mod lookahead;
mod primary_only;
mod redis;
mod reports;
mod requests;
mod rests;
mod retry;
mod settings;
mod standby;
mod stats;
#[cfg(test)]
mod tests;
mod watch;
mod work;

use bytes::BytesMut;
use rondo_protocol::ClientRequest;
use rondo_protocol::access::{Access, Principal};
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::standby::StandbyReply;
use rondo_protocol::ticket::{Origin, Ticket};
use rondo_protocol::watch::ChangesOutcome;
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::{ServerHello, ShardAliases, TopologyReply};

use binary::Reply;
pub use calls::{Destination, RequestKind};
use connection::ConnectionStage;
pub use connection::Next;
use connections::{Answered, Connections};
pub use gets::{LocalReads, OwnAnswer};
pub use greeting::{ClientGreeting, greet};
pub use label::{ClientLabel, ClientProtocol};
use redis::RedisFront;
pub(crate) use redis::database_keyspace;
pub use redis::{Inquiry, RedisGreeting, RefusedLogin, ScriptCall, ScriptQueue};
pub use requests::busy;
pub use rondo_redis::limits::UNSUPPORTED_LISTED_MAX;
pub use rondo_redis::{
    ClusterNodes, CommandStats, DatabaseKeys, NodeFacts, NodeSnapshot, RedisRules, UnsupportedCount, UnsupportedCounts,
    database_of,
};
pub use standby::decode_standby_reply;
pub use stats::activity::{ClientCensus, ClientSecond, ListedConnection, Setbacks};
pub use stats::answers::{AnswerOutcome, KeyspaceAnswers, KeyspacePlace, ReplyCounters};
pub use stats::counters::ClientCounters;
pub use stats::slow::{SlowRequest, SlowRequests};
pub use stats::usage::{Meter, Usage, UsageRate};
pub use work::{ClientWork, RedisLogin};

/// The connections that have completed the handshake, and their requests in progress.
#[derive(Debug)]
pub struct Clients {
    connections: Connections,
    redis: RedisFront,
    demand_taken_at: Instant,
}

/// Methods that open, serve and close a connection, in the order in which they are called.
impl Clients {
    /// Creates an empty set of connections for `shard`. Each request is tagged with this shard index, so that its
    /// answer can be routed back.
    pub fn new(shard: ShardIndex, connections_max: usize) -> Clients {
        let connections = Connections::new(shard, connections_max);
        Clients { connections, redis: RedisFront::default(), demand_taken_at: Instant::default() }
    }

    /// Registers a client that has sent a valid `HELLO`, and replies to it.
    pub fn open(&mut self, greeting: &ClientGreeting, hello: &ServerHello, now: Instant) -> Ticket {
        let Some(aliases) = ShardAliases::of(greeting.version, hello.topology.vnode_bits) else {
            return self.connections.open_binary(greeting, hello, now);
        };
        let mut hello = hello.clone();
        aliases.apply_to_hello(&mut hello, greeting.wanted_shard);
        self.connections.open_binary(greeting, &hello, now)
    }

    /// Registers a connection on the Redis port.
    pub fn open_redis(&mut self, greeting: &RedisGreeting, now: Now) -> Ticket {
        self.redis.open(&mut self.connections, greeting, now)
    }

    /// Rejects a new connection: registers it only to send `message`, after which it is closed.
    pub fn refuse(&mut self, now: Instant, message: &[u8]) -> Ticket {
        self.connections.refuse(now, |out| out.extend_from_slice(message))
    }

    /// Returns what the connection `client` is waiting for, such as more input or free capacity.
    pub fn next(&self, client: Ticket) -> Next {
        let Connections { all, .. } = &self.connections;
        all.get(client).map_or(Next::Nothing, |connection| connection.next(self.connections.admission()))
    }

    /// Returns the buffer into which the next bytes from `client` should be read. Call [`Clients::take_received`]
    /// afterwards to process them.
    pub fn room(&mut self, client: Ticket) -> &mut BytesMut {
        self.connections.room(client)
    }

    /// Starts serving `client` with the newly received bytes `fresh`. `fresh` may be empty, to continue with input that
    /// was left unprocessed earlier.
    pub fn receive(&mut self, client: Ticket, fresh: &[u8], now: Instant) {
        self.room(client).extend_from_slice(fresh);
        self.take_received(client, now);
    }

    /// Starts serving `client` after a socket read. The caller must have read the bytes into the buffer that
    /// [`Clients::room`] returned.
    pub fn take_received(&mut self, client: Ticket, now: Instant) {
        let fresh = self.connections.take_received(client, now);
        if let Some(mut redis) = self.redis.client(&mut self.connections, client, now) {
            redis.take_input(fresh);
        }
    }

    /// Postpones a lone get, so that its key can be looked up in one batch with the keys of other connections. This
    /// applies only if the input of `client` is exactly one get in the binary protocol.
    ///
    /// Returns true if the get was postponed. The caller must then stop serving this connection, and call
    /// [`Clients::next_postponed`] before it sends replies.
    pub fn postpone(&mut self, client: Ticket, now: Instant) -> bool {
        self.connections.postpone(client, now)
    }

    /// True if enough gets have been postponed to look up their keys as one full batch.
    pub fn has_many_postponed(&self) -> bool {
        self.connections.has_many_postponed()
    }

    /// Returns the next connection whose get was postponed for a batched lookup, and starts serving it as
    /// [`Clients::receive`] does. Also returns connections whose client has disconnected with commands still pending.
    pub fn next_postponed(&mut self, now: Instant, own: &impl LocalReads) -> Option<Ticket> {
        self.connections.next_postponed(now, own).or_else(|| {
            let client = self.redis.next_detached(&self.connections)?;
            self.receive(client, &[], now);
            Some(client)
        })
    }

    /// Returns the next request of `client` for the caller to carry out. Gets are answered directly instead if `own`,
    /// the shard's in-memory data, can serve them.
    ///
    /// On `None`, the caller must stop serving this connection. [`Clients::next`] then returns what the connection is
    /// waiting for.
    pub fn next_request(&mut self, client: Ticket, now: Now, own: &mut impl LocalReads) -> Option<ClientWork> {
        loop {
            let work = self.next_work(client, now, own);
            let Some(ClientWork::Request(request)) = &work else { return work };
            let Err(refusal) = self.connections.admit_request(request, now.instant) else { return work };
            self.answer(request.origin, refusal.reply(), RequestTimings::at_once(now.instant), now.instant);
        }
    }

    #[inline]
    fn next_work(&mut self, client: Ticket, now: Now, own: &mut impl LocalReads) -> Option<ClientWork> {
        let Some(mut redis) = self.redis.client(&mut self.connections, client, now.instant) else {
            let asked = self.connections.next_binary(client, now, own);
            if asked.is_none() {
                self.connections.end_turn(client, now.instant);
            }
            return asked;
        };
        let asked = redis.next_request(now, own);
        if asked.is_none() {
            redis.end_turn();
        }
        asked
    }

    /// Prefetches into the CPU cache the state that [`Clients::answer`] needs for the request that `origin` identifies.
    #[inline]
    pub fn prefetch_call(&self, origin: Origin) {
        self.connections.calls.prefetch(Destination::from_origin(origin).call);
    }

    /// Prefetches into the CPU cache the data needed to process an answer from another shard. This covers the request's
    /// state, and the returned object, which is still in the other core's cache.
    #[inline]
    pub fn prefetch_remote_call(&self, origin: Origin, reply: &DataReply) {
        self.prefetch_call(origin);
        if let DataReply::Found { object, .. } = reply {
            rondo_prefetch::for_read(&object.bytes()[..]);
        }
    }

    /// Handles the answer to the client request that `origin` identifies. `timings` holds the timestamps of the
    /// request's processing stages.
    pub fn answer(&mut self, origin: Origin, reply: DataReply, timings: RequestTimings, now: Instant) {
        if let Some(finished) = self.connections.answer(origin, reply, timings, now) {
            self.redis.wake(&mut self.connections, finished.client, now, |redis| redis.answer(&finished));
        }
    }

    /// Replies to [`ClientWork::Changes`].
    pub fn answer_changes(&mut self, origin: Origin, outcome: &ChangesOutcome, now: Instant) {
        self.connections.answer_changes(origin, outcome, now);
    }

    /// Replies to [`ClientWork::Standby`].
    pub fn answer_standby(&mut self, origin: Origin, reply: StandbyReply, now: Instant) {
        self.connections.answer_standby(origin, reply, now);
    }

    /// Handles the script interpreter's reply. `reply` is `None` if the interpreter had no capacity for the script.
    pub fn answer_script(&mut self, call: ScriptCall, reply: Option<Vec<u8>>, now: Instant) {
        self.redis.answer_script(&mut self.connections, call, reply, now);
    }

    /// Adds this shard's part to an inquiry. Each shard of the node must do so once.
    pub fn inform(&mut self, inquiry: &mut Inquiry, now: Now) {
        self.redis.inform(&self.connections, inquiry, now);
    }

    /// Replies to [`ClientWork::Inquiry`].
    pub fn answer_inquiry(&mut self, inquiry: &Inquiry, now: Now) {
        self.redis.answer_inquiry(&mut self.connections, inquiry, now);
    }

    /// Replies to [`ClientWork::Topology`].
    pub fn send_topology(&mut self, client: Ticket, request_id: u32, topology: &TopologyReply, now: Instant) {
        let mut topology = topology.clone();
        if let Some(aliases) = self.connections.aliases(client, topology.vnode_bits) {
            aliases.apply_to_topology(&mut topology);
        }
        self.connections.reply(client, request_id, &Reply::Topology(&topology), now);
    }

    /// Answers a Redis client's login, and returns the connection's new principal. `is_encrypted` is true if the
    /// connection uses TLS.
    ///
    /// # Errors
    /// The login is refused.
    pub fn log_in_redis(
        &mut self,
        client: Ticket,
        login: RedisLogin,
        is_encrypted: bool,
        access: &Access,
        now: Instant,
    ) -> Result<Principal, RefusedLogin> {
        let mut redis = self.redis.client(&mut self.connections, client, now).ok_or(RefusedLogin::GONE)?;
        redis.log_in(login, is_encrypted, access)
    }

    /// True if enough replies are encoded that the event loop should end its turn and send them. Callers with many
    /// answers to process check this before each one.
    pub fn has_much_to_send(&self) -> bool {
        self.connections.has_much_to_send()
    }

    /// Pops a connection that has new bytes to send, or capacity for further requests. A connection is queued at most
    /// once at a time.
    pub fn next_listed(&mut self, now: Instant) -> Option<Ticket> {
        self.redis.give_turns(&mut self.connections, now);
        self.connections.next_listed()
    }

    /// The unsent bytes for `client`.
    pub fn outgoing(&self, client: Ticket) -> &[u8] {
        self.connections.outgoing(client)
    }

    /// Records that the first `bytes` of [`Clients::outgoing`] were written to the socket.
    pub fn sent(&mut self, client: Ticket, bytes: usize, now: Instant) {
        self.connections.sent(client, bytes, now);
    }

    /// Evicts and returns one connection if the shard's buffers exceed their limit. It picks the one for which buffered
    /// bytes times their age is largest.
    ///
    /// Call it after sending, at the end of each event-loop iteration, until it returns `None`. The caller must close
    /// each returned connection's socket.
    pub fn take_largest(&mut self, now: Instant) -> Option<Ticket> {
        let client = self.connections.largest(now)?;
        self.evict(client, now);
        Some(client)
    }

    /// Records the latencies of the replies produced since this function was last called, and returns their number.
    /// Call it after sending them.
    pub fn measure(&mut self, now: Instant) -> u64 {
        self.connections.measure(now)
    }

    /// Handles a half-close by the client, which still gets the replies to its requests.
    pub fn end_of_stream(&mut self, client: Ticket, now: Instant) {
        let Some(connection) = self.connections.all.get_mut(client) else { return };
        match connection.stage {
            ConnectionStage::Serving => connection.stage = ConnectionStage::Finishing,
            ConnectionStage::Finishing | ConnectionStage::Ending { .. } | ConnectionStage::Gone => {
                self.close(client, now)
            }
        }
    }

    /// Handles the closing of the socket of `client`. The commands that a Redis client has sent are still carried out.
    pub fn close(&mut self, client: Ticket, now: Instant) {
        if !self.redis.wake(&mut self.connections, client, now, |redis| redis.detach()) {
            self.connections.remove(client);
        }
    }

    /// Closes a connection to free its memory. For a Redis client, the commands and the transaction that have already
    /// started still finish, and all other commands are dropped.
    fn evict(&mut self, client: Ticket, now: Instant) {
        self.redis.wake(&mut self.connections, client, now, |redis| redis.drop_input());
        self.close(client, now);
    }
}

/// Methods that the caller runs periodically, to release held replies, retry requests and close connections.
impl Clients {
    /// Releases all held replies for sending. Call it every few milliseconds, so that a slow shard does not delay the
    /// replies of this one.
    pub fn release_replies(&mut self) {
        self.connections.release_replies();
    }

    /// Sets the result of [`Shard::is_congested`](crate::Shard::is_congested). Call it every few milliseconds.
    pub fn set_congested(&mut self, is_congested: bool) {
        self.connections.fair_share.set_congested(is_congested);
    }

    /// True if the caller needs to keep calling [`Clients::take_repeated`]. That is the case while requests await a
    /// retry or connections rest, or while Redis connections depend on its periodic wake-ups.
    pub fn has_repeated(&self) -> bool {
        !self.connections.repeated.is_empty() || !self.connections.resting.is_empty() || self.redis.needs_ticks()
    }

    /// Returns the requests that are due for a retry, to be passed to the shards that own their keys. Call it every few
    /// milliseconds.
    pub fn take_repeated(&mut self, now: Instant) -> Vec<ClientRequest> {
        self.connections.end_rests(now);
        self.redis.tick(&mut self.connections, now);
        self.connections.take_repeated(now)
    }

    /// Evicts and returns the connections that have timed out. Their client is either stalled, or has not closed the
    /// connection in time after the final message. Also checks the timeouts of waiting Redis commands.
    ///
    /// Call it a few times a second, and close the sockets of the returned connections.
    pub fn take_stalled(&mut self, now: Instant) -> Vec<Ticket> {
        self.redis.sweep(&mut self.connections, now);
        let stalled = self.connections.stalled(now);
        stalled.iter().for_each(|client| self.evict(*client, now));
        stalled
    }

    /// Stops starting commands of Redis Cluster clients, and closes their idle connections. Call it while the node
    /// drains.
    ///
    /// An error reply would not move such a client to another node, because the client treats it as the result of its
    /// command. A closed connection looks like a failed node, so the client retries the command on another one.
    pub fn send_cluster_clients_away(&mut self, now: Instant) {
        if self.redis.begin_leaving() {
            self.connections.end_all(now, |connection| connection.codec.is_redis());
        }
    }

    /// Sends a shutdown notice to the clients without requests in progress. Any later requests from them are not
    /// started, so they can retry on another node.
    pub fn end_idle(&mut self, now: Instant) {
        self.connections.end_all(now, |_| true);
    }
}
