//! The state of one client connection.
//!
//! ```text
//! serving ──malformed frame, or the node stops──► ending (last message sent, input discarded) ──► closed
//!    └────client closes its sending side────► finishing (requests in progress are answered) ──► closed
//! ```

use core::time::Duration;
use std::vec::IntoIter;

use bytes::BytesMut;
use rondo_protocol::access::Principal;
use rondo_protocol::limits::CONNECTION_IN_FLIGHT_MAX;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::HEADER_BYTES;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::DataRequest;

use super::codec::Codec;
use super::limits::{ANSWER_BYTES_FIRST, CONNECTION_BYTES_MAX};
use super::redis::RedisConnection;
use crate::outgoing::Outgoing;

/// What a connection waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// Bytes from the client.
    Read,
    /// Its next turn: received requests are left.
    Turn,
    /// Room for further requests: earlier ones must be answered, or replies read by the client.
    Room,
    /// The client to close the connection. Nothing more is sent, so the caller can shut down the sending side. Input is discarded.
    Farewell,
    /// Nothing: the caller must close it.
    Nothing,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) codec: Codec,
    /// The version of the client protocol.
    pub(super) version: u8,
    /// Its state, if the client speaks the Redis protocol.
    pub(super) redis: Option<Box<RedisConnection>>,
    /// The user on whose behalf the requests are made.
    pub(super) principal: Principal,
    /// Received bytes that are not processed yet.
    pub(super) incoming: BytesMut,
    pub(super) outgoing: Outgoing,
    /// The batch of which some items are not begun.
    pub(super) rest: Option<Box<RestOfBatch>>,
    /// Requests in progress.
    pub(super) in_flight: usize,
    /// Gets among them.
    pub(super) gets: usize,
    /// Bytes of its requests in progress and of incomplete batch replies.
    pub(super) request_bytes: usize,
    /// Expected size of a get's reply, in bytes.
    answer_bytes: usize,
    /// Bytes of the command of a Redis client that waits.
    pub(super) held_bytes: usize,
    /// Bytes in its buffers, as included in the total of the shard.
    pub(super) buffered: usize,
    /// Since when they are not empty, or when a request was last begun.
    pub(super) buffered_since: Instant,
    /// The last turn ended with requests left.
    pub(super) is_behind: bool,
    /// [`Clients::next_listed`](super::Clients::next_listed) will return it.
    pub(super) is_listed: bool,
    /// [`Clients::release_replies`](super::Clients::release_replies) will look at it.
    pub(super) is_held: bool,
    pub(super) stage: ConnectionStage,
}

/// The items of a batch that are not begun.
#[derive(Debug)]
pub(super) struct RestOfBatch {
    pub(super) call: Ticket,
    /// The index of the next item.
    pub(super) item: u16,
    pub(super) requests: IntoIter<Result<DataRequest, Refusal>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ConnectionStage {
    Serving,
    Finishing,
    Ending { until: Instant },
}

impl Connection {
    pub(super) fn new(codec: Codec, version: u8, principal: Principal, now: Instant) -> Connection {
        Connection {
            codec,
            version,
            redis: None,
            principal,
            incoming: BytesMut::new(),
            outgoing: Outgoing::default(),
            rest: None,
            in_flight: 0,
            gets: 0,
            request_bytes: 0,
            answer_bytes: ANSWER_BYTES_FIRST,
            held_bytes: 0,
            buffered: 0,
            buffered_since: now,
            is_behind: false,
            is_listed: false,
            is_held: false,
            stage: ConnectionStage::Serving,
        }
    }

    /// True if another request can be begun.
    pub(super) fn has_room(&self, is_under_pressure: bool) -> bool {
        if self.has_script_step() {
            return true; // A client that reads no replies must not delay the scripts of others.
        }
        // A batch that has begun must be able to end, whatever it holds already.
        let is_begun = self.rest.is_some() || self.redis.as_ref().is_some_and(|redis| redis.has_follow_up());
        let waiting_bytes = self.redis.as_ref().map_or(0, |redis| redis.waiting_bytes());
        let request_bytes = if is_begun { 0 } else { self.request_bytes + waiting_bytes };
        self.in_flight < CONNECTION_IN_FLIGHT_MAX
            && self.outgoing.len() + self.gets * self.answer_bytes + request_bytes < CONNECTION_BYTES_MAX
            && (!is_under_pressure || self.outgoing.is_empty())
    }

    /// True if the script of a Redis client is to go on.
    pub(super) fn has_script_step(&self) -> bool {
        self.redis.as_ref().is_some_and(|redis| redis.has_script_step())
    }

    pub(super) fn next(&self, is_under_pressure: bool) -> Next {
        let more = self.redis.as_ref().and_then(|redis| redis.next());
        match self.stage {
            ConnectionStage::Ending { .. } if self.outgoing.is_empty() => Next::Farewell,
            ConnectionStage::Ending { .. } => Next::Read,
            ConnectionStage::Finishing if more.is_none() && self.in_flight == 0 && self.outgoing.is_empty() => {
                Next::Nothing
            }
            ConnectionStage::Finishing if more.is_none() => Next::Room,
            ConnectionStage::Finishing | ConnectionStage::Serving if !self.has_room(is_under_pressure) => Next::Room,
            ConnectionStage::Finishing | ConnectionStage::Serving => match more {
                Some(next) => next,
                None if self.is_behind => Next::Turn,
                None => Next::Read,
            },
        }
    }

    /// True if the client has left replies unread or a frame incomplete for longer than `limit`.
    pub(super) fn is_stalled(&self, now: Instant, limit: Duration) -> bool {
        let waits_for_client = !self.outgoing.is_empty() || (self.buffered != 0 && self.next(false) == Next::Read);
        waits_for_client && now - self.buffered_since > limit
    }

    /// A get has found `found` bytes. The expected size rises at once and falls slowly.
    pub(super) fn note_found(&mut self, found: usize) {
        self.gets -= 1;
        self.answer_bytes = (found + HEADER_BYTES).max(self.answer_bytes - self.answer_bytes / 8);
    }
}
