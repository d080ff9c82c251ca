//! The buffers, limits and unanswered requests of all client connections of a shard, for both protocols.

use core::net::SocketAddr;
use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::BytesMut;
use rondo_protocol::ClientRequest;
use rondo_protocol::hot_keys::HotKeys;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ring::VNodeBits;
use rondo_protocol::slab::Slab;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::Keyspaces;
use rondo_protocol::wire::hello::PROTOCOL_VERSION_MIN;
use rondo_protocol::wire::{ErrorCode, ErrorReply, GetFrame, ServerHello};

use super::accounts::{AccountIndex, Accounts};
use super::binary::{BinaryGets, next_command};
use super::calls::{Call, RequestKind};
use super::codec::Codec;
use super::connection::{Connection, ConnectionStage};
use super::fair_share::FairShare;
use super::label::{ClientLabel, ClientProtocol};
use super::limits::{CLOSED_LABELS_KEPT, TURN_REQUESTS_MAX};
use super::lone_gets::LoneGets;
use super::lookahead::Lookahead;
use super::retry::Repeated;
use super::standby::ReadOnly;
use super::stats::activity::Activity;
use super::stats::answers::{KeyspacePlace, ReplyCounters};
use super::stats::slow::SlowRequests;
use super::{ClientCounters, ClientGreeting, ClientWork, LocalReads};
use crate::buffers::receive_buffer::ReceiveBuffer;

#[derive(Debug)]
pub(super) struct Connections {
    pub(super) shard: ShardIndex,
    /// The ring's virtual node bits and this node's shard count, which together map a token to its shard.
    pub(super) layout: (VNodeBits, NonZeroU16),
    pub(super) connections_max: usize,
    pub(super) all: Slab<Connection>,
    pub(super) calls: Slab<Call>,
    pub(super) repeated: Vec<Repeated>,
    /// The connections that [rest](super::rests), each with the end of its rest.
    pub(super) resting: Vec<(Instant, Ticket)>,
    received: ReceiveBuffer,
    pub(super) lone_gets: LoneGets,
    /// Reusable buffer in which the keys of the current batch of gets are joined with their keyspace name.
    pub(super) routed_keys: Vec<u8>,
    /// Empty send buffers for reuse.
    pub(super) spare: Vec<Vec<u8>>,
    /// The connections that have new bytes to send or capacity for further requests. [`Connections::next_listed`] pops
    /// them.
    pub(super) listed: Vec<Ticket>,
    /// The connections whose replies have been held back since the last [`Connections::release_replies`], without
    /// duplicates.
    pub(super) held: Vec<Ticket>,
    /// Gets that the fast path has decoded but could not answer from memory. They are run as regular requests, which
    /// [`Connections::next_binary`] returns one at a time. The queue never holds more than one batch of decoded gets.
    pub(super) begun: VecDeque<ClientRequest>,
    /// The buffer that holds the keys of these gets, which spares each of them two allocations.
    pub(super) key_arena: BytesMut,
    /// Replies whose latency is not recorded yet.
    pub(super) answered: Vec<Answered>,
    pub(super) answers: ReplyCounters,
    /// Bytes of replies encoded since the event loop last collected replies for sending, with
    /// [`Connections::next_listed`].
    pub(super) unflushed: usize,
    /// Bytes in the receive and send buffers of all connections.
    pub(super) buffered: usize,
    /// The bytes held by all requests in progress, and by the answers already collected for unfinished batches.
    pub(super) request_bytes: usize,
    pub(super) turn: TurnProgress,
    pub(super) fair_share: FairShare,
    pub(super) accounts: Accounts,
    pub(super) read_only: Option<ReadOnly>,
    /// Replaces `read_only` for the clients that want only a primary. It is set whenever that is.
    pub(super) not_primary: Option<ReadOnly>,
    /// The keyspaces of the view that has the users of `accounts`.
    pub(super) keyspaces: Keyspaces,
    /// Bytes of requests and replies, by key.
    pub(super) hot_bytes: HotKeys,
    /// The Redis commands that were joined into another one's request, which the core counts once.
    pub(super) hot_joined: HotKeys,
    pub(super) activity: Activity,
    /// The time from which a request counts as over the threshold for the log.
    pub(super) slow_after: Duration,
    /// The slowest requests of the current second.
    pub(super) slow: SlowRequests,
    /// The latest connections that were closed with requests in progress.
    pub(super) closed: VecDeque<(Ticket, Arc<ClientLabel>, AccountIndex)>,
    pub(super) counters: ClientCounters,
}

/// Counters for the connection that the event loop is currently serving. They hold the number of requests started so
/// far, and the number of gets to decode in the next batch.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TurnProgress {
    pub(super) begun: usize,
    pub(super) lookahead: Lookahead,
}

/// A group of answered frames with the same keyspace, kind and arrival time, for latency recording.
#[derive(Clone, Copy, Debug)]
pub(super) struct Answered {
    pub(super) keyspace: KeyspacePlace,
    pub(super) kind: RequestKind,
    pub(super) arrived: Instant,
    pub(super) count: u32,
}

impl Connections {
    pub(super) fn new(shard: ShardIndex, connections_max: usize) -> Connections {
        Connections {
            shard,
            layout: (VNodeBits::DEFAULT, NonZeroU16::MIN),
            connections_max,
            all: Slab::default(),
            calls: Slab::default(),
            repeated: Vec::new(),
            resting: Vec::new(),
            received: ReceiveBuffer::default(),
            lone_gets: LoneGets::default(),
            routed_keys: Vec::new(),
            spare: Vec::new(),
            listed: Vec::new(),
            held: Vec::new(),
            begun: VecDeque::new(),
            key_arena: BytesMut::new(),
            answered: Vec::new(),
            answers: ReplyCounters::default(),
            unflushed: 0,
            buffered: 0,
            request_bytes: 0,
            turn: TurnProgress::default(),
            fair_share: FairShare::default(),
            slow_after: Duration::MAX,
            slow: SlowRequests::default(),
            closed: VecDeque::new(),
            accounts: Accounts::default(),
            read_only: None,
            not_primary: None,
            keyspaces: Vec::new().into(),
            hot_bytes: HotKeys::of_bytes(0x9e37_79b9_7f4a_7c15 ^ u64::from(shard.0) << 1),
            hot_joined: HotKeys::new(0x7f4a_7c15_9e37_79b9 ^ u64::from(shard.0) << 1),
            activity: Activity::default(),
            counters: ClientCounters::default(),
        }
    }

    /// Returns true if the shard is below its connection limit and can accept a new connection. Counts the connection
    /// as opened or refused accordingly.
    pub(super) fn admit(&mut self) -> bool {
        let is_admitted = self.all.len() < self.connections_max;
        *if is_admitted { &mut self.counters.opened } else { &mut self.counters.refused } += 1;
        is_admitted
    }

    /// The label of the connection that was admitted last.
    pub(super) fn label(
        &self,
        protocol: ClientProtocol,
        from: Option<SocketAddr>,
        name: &str,
        now: Instant,
    ) -> ClientLabel {
        let id = self.counters.opened << 16 | u64::from(self.shard.0);
        ClientLabel { id, protocol, from, name: name.into(), since: now }
    }

    pub(super) fn open_binary(&mut self, greeting: &ClientGreeting, hello: &ServerHello, now: Instant) -> Ticket {
        let ClientGreeting { request_id, version, principal, needs_primary, .. } = *greeting;
        if !self.admit() {
            let message = format!(
                "shard {} has reached its limit of {} connections: close some, or try another node",
                self.shard.0, self.connections_max
            );
            let error = ErrorReply { code: ErrorCode::TooManyConnections, ends_connection: true, message };
            return self.refuse(now, |out| error.encode(request_id, out));
        }
        let label = self.label(greeting.protocol, greeting.from, &greeting.client_name, now);
        let client = self.all.insert(Connection::new(Codec::Binary { version }, label));
        self.all.get_mut(client).expect("it was just inserted").needs_primary = needs_primary;
        self.set_principal(client, principal);
        self.send(client, now, |out| hello.encode(request_id, out));
        client
    }

    /// Rejects a new connection: registers it only to send one final message, after which it is closed.
    pub(super) fn refuse(&mut self, now: Instant, encode: impl FnOnce(&mut Vec<u8>)) -> Ticket {
        let codec = Codec::Binary { version: PROTOCOL_VERSION_MIN };
        let client = self.all.insert(Connection::new(codec, self.label(ClientProtocol::Binary, None, "", now)));
        self.send_last(client, now, encode);
        client
    }

    /// Returns the buffer into which the next bytes from the socket of `client` should be read.
    pub(super) fn room(&mut self, client: Ticket) -> &mut BytesMut {
        self.received.room(self.all.get(client).map_or(&[], |connection| &connection.incoming))
    }

    /// Starts serving `client` with the bytes that were read into the buffer from [`Connections::room`]. Returns the
    /// number of new bytes.
    pub(super) fn take_received(&mut self, client: Ticket, now: Instant) -> usize {
        self.turn = TurnProgress::default();
        let Some(connection) = self.all.get_mut(client) else { return 0 };
        if matches!(connection.stage, ConnectionStage::Ending { .. }) {
            return 0; // Input is read and discarded, because closing a socket with unread input can destroy the last message.
        }
        let before = connection.incoming.len();
        self.received.lend(&mut connection.incoming);
        let fresh = connection.incoming.len() - before;
        self.count(client, now);
        fresh
    }

    /// Returns the next request of a client of the binary protocol. Gets that can be answered from this shard's
    /// in-memory objects (`own`) are answered directly and not returned.
    #[inline]
    pub(super) fn next_binary(&mut self, client: Ticket, now: Now, own: &mut impl LocalReads) -> Option<ClientWork> {
        loop {
            if let Some(request) = self.begun.pop_front() {
                return Some(ClientWork::Request(request));
            }
            let admission = self.admission();
            let connection = self.all.get_mut(client)?;
            connection.is_behind = self.turn.begun >= TURN_REQUESTS_MAX || !connection.has_room(admission);
            if connection.is_behind {
                return None;
            }
            let asked = if connection.rest.is_some() {
                self.next_item(client, now.instant)
            } else {
                if GetFrame::may_begin(&connection.incoming)
                    && self.read_only_for(client).is_none_or(|read_only| !read_only.refuses_reads)
                    && self.take_gets(client, &mut BinaryGets, now, own) != 0
                {
                    continue;
                }
                match next_command(&mut self.all.get_mut(client)?.incoming) {
                    Ok(received) => self.handle(client, received?, now.instant),
                    Err(error) => {
                        self.end_malformed(client, &error, now.instant);
                        return None;
                    }
                }
            };
            self.turn.begun += 1;
            if asked.is_some() {
                return asked;
            }
        }
    }

    /// Stops serving `client` for now. Its unprocessed input stays in its buffer until the event loop serves it again.
    pub(super) fn end_turn(&mut self, client: Ticket, now: Instant) {
        let Some(connection) = self.all.get_mut(client) else { return };
        if self.turn.begun != 0 {
            connection.buffered_since = now;
        }
        self.received.take_back(&mut connection.incoming, self.turn.begun != 0);
        self.count(client, now);
    }

    /// Removes a connection. Answers that arrive for it later are dropped.
    pub(super) fn remove(&mut self, client: Ticket) {
        let Some(connection) = self.all.remove(client) else { return };
        self.buffered -= connection.buffered;
        if connection.in_flight != 0 {
            self.closed.truncate(CLOSED_LABELS_KEPT - 1);
            self.closed.push_front((client, connection.label, connection.account));
        }
        // If a batch was only partly started, its remaining items will never run. Remove its entry in `calls`, which
        // could never complete.
        let mut unfinished = connection.rest;
        while let Some(rest) = unfinished {
            self.request_bytes -= self.calls.remove(rest.call).map_or(0, |call| call.bytes);
            unfinished = rest.next;
        }
    }

    /// Records the latencies of the replies produced since this function was last called, and returns their number.
    pub(super) fn measure(&mut self, now: Instant) -> u64 {
        let mut replies = 0;
        for Answered { keyspace, kind, arrived, count } in self.answered.drain(..) {
            self.answers.record(keyspace, kind, now - arrived, count);
            replies += u64::from(count);
        }
        replies
    }
}
