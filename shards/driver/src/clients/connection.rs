//! The state of one client connection.
//!
//! ```text
//! serving ──malformed frame, or the node stops──► ending (last message sent, input discarded) ──► closed
//!    └────client closes its sending side────► finishing (requests in progress are answered) ──► closed
//! ```
//! A Redis connection that is closed with commands still pending is *gone*: it has no socket, but its state is kept
//! until those commands have run.

use core::time::Duration;
use std::sync::Arc;
use std::vec::IntoIter;

use bytes::BytesMut;
use rondo_protocol::access::Principal;
use rondo_protocol::limits::CONNECTION_IN_FLIGHT_MAX;
use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::HEADER_BYTES;
use rondo_protocol::wire::reply::Refusal;
use rondo_protocol::wire::request::DataRequest;

use super::accounts::AccountIndex;
use super::codec::{Codec, ConnectionNeed};
use super::fair_share::{ShareUse, Shares};
use super::label::ClientLabel;
use super::limits::{ANSWER_BYTES_FIRST, CONNECTION_BYTES_MAX, PIPELINE_DEPTH_MIN, PIPELINE_REMEMBERED_FOR};
use super::stats::usage::Meter;
use crate::admission::Claim;
use crate::buffers::outgoing::Outgoing;

/// The event that a client connection needs before it can make progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// The connection waits for bytes from the client.
    Read,
    /// The connection has unprocessed requests, and waits for the event loop to serve it again.
    Turn,
    /// The connection waits for capacity: earlier requests must be answered, or the client must read its replies.
    Room,
    /// The final message has been sent, and the connection waits for the client to close it. The caller can shut down
    /// the socket's sending side. Any input is discarded.
    Farewell,
    /// The connection is finished, and the caller must close it.
    Nothing,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) codec: Codec,
    /// The user on whose behalf the requests are made.
    pub(super) principal: Principal,
    pub(super) account: AccountIndex,
    pub(super) label: Arc<ClientLabel>,
    pub(super) meter: Meter,
    /// Received bytes that are not processed yet.
    pub(super) incoming: BytesMut,
    pub(super) outgoing: Outgoing,
    /// The items of the client's current batch request that have not been started yet.
    pub(super) rest: Option<Box<RestOfBatch>>,
    /// The number of this connection's requests in progress.
    pub(super) in_flight: usize,
    /// The number of gets in progress.
    pub(super) gets: usize,
    /// The number of writes in progress.
    pub(super) writes: usize,
    pub(super) share_use: ShareUse,
    /// Until when the connection counts as a pipeline, whose requests an overloaded shard delays and does not refuse.
    pub(super) pipelines_until: Instant,
    /// The bytes of replies that no request was charged for. Their size is unknown in advance, so the next request pays.
    pub(super) uncharged_bytes: usize,
    /// The bytes held by the connection's requests in progress, and by the answers already collected for its unfinished
    /// batches.
    pub(super) request_bytes: usize,
    /// Expected size of a get's reply, in bytes.
    answer_bytes: usize,
    /// Bytes in the connection's buffers, as included in the shard's total.
    pub(super) buffered: usize,
    /// The time since which the connection has buffered bytes without progress. It is reset when the buffers become
    /// non-empty, and when the connection starts a request.
    pub(super) buffered_since: Instant,
    /// When reply bytes were last written to the client's socket.
    pub(super) sent_at: Instant,
    /// True if the event loop last stopped serving this connection because of a limit, so that its input may hold more
    /// requests.
    pub(super) is_behind: bool,
    /// True if the connection is queued to have its replies sent or its reading resumed.
    /// [`Clients::next_listed`](super::Clients::next_listed) drains that queue.
    pub(super) is_listed: bool,
    /// True if the connection's replies are held back for batching until
    /// [`Clients::release_replies`](super::Clients::release_replies) is called.
    pub(super) is_held: bool,
    /// True if the connection starts no request, because it [rests](super::rests).
    pub(super) is_resting: bool,
    /// True if the client wants to be served only by a primary.
    pub(super) needs_primary: bool,
    pub(super) stage: ConnectionStage,
}

/// The limits of a connection that depend on the shard's other connections.
#[derive(Clone, Copy, Debug)]
pub(super) struct Admission {
    /// True if the buffers of all connections together are nearly full.
    pub(super) is_under_pressure: bool,
    pub(super) shares: Shares,
}

impl Admission {
    const FREE: Admission = Admission { is_under_pressure: false, shares: Shares::FREE };
}

/// The items of a batch that have not been started yet.
#[derive(Debug)]
pub(super) struct RestOfBatch {
    pub(super) call: Ticket,
    /// The index, within the client's batch request, of the next item to start.
    pub(super) item: u16,
    pub(super) requests: IntoIter<Result<DataRequest, Refusal>>,
    /// The batch to start after this one: the next round of a key listing.
    pub(super) next: Option<Box<RestOfBatch>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ConnectionStage {
    Serving,
    Finishing,
    Ending { until: Instant },
    Gone,
}

impl Connection {
    /// Creates a connection without a login.
    pub(super) fn new(codec: Codec, label: ClientLabel) -> Connection {
        let now = label.since;
        Connection {
            codec,
            principal: Principal::Anonymous,
            account: AccountIndex::default(),
            label: Arc::new(label),
            meter: Meter::default(),
            incoming: BytesMut::new(),
            outgoing: Outgoing::default(),
            rest: None,
            in_flight: 0,
            gets: 0,
            writes: 0,
            share_use: ShareUse::default(),
            pipelines_until: Instant::default(),
            uncharged_bytes: 0,
            request_bytes: 0,
            answer_bytes: ANSWER_BYTES_FIRST,
            buffered: 0,
            buffered_since: now,
            sent_at: now,
            is_behind: false,
            is_listed: false,
            is_held: false,
            is_resting: false,
            needs_primary: false,
            stage: ConnectionStage::Serving,
        }
    }

    /// True if the connection's limits on requests and bytes allow it to start another request.
    #[inline]
    pub(super) fn has_room(&self, admission: Admission) -> bool {
        // A partly started batch must be able to finish, however much memory it already holds.
        let request_bytes = if self.rest.is_some() { 0 } else { self.request_bytes };
        self.in_flight < CONNECTION_IN_FLIGHT_MAX
            && !self.is_resting
            && self.outgoing.len() + self.gets * self.answer_bytes + request_bytes < CONNECTION_BYTES_MAX
            && self.share_use.has_room(admission.shares, self.gets, self.writes)
            && (!admission.is_under_pressure || self.outgoing.is_empty())
    }

    /// The claim of the request that this connection starts `now`, whose own keys and values have `bytes`.
    #[inline]
    pub(super) fn claim(&mut self, client: Ticket, bytes: usize, is_batch: bool, now: Instant) -> Claim {
        if PIPELINE_DEPTH_MIN <= self.in_flight {
            self.pipelines_until = now + PIPELINE_REMEMBERED_FOR;
        }
        let cost = Claim::cost_of(bytes + core::mem::take(&mut self.uncharged_bytes));
        Claim { connection: client.index, cost, is_interactive: !is_batch && self.pipelines_until <= now }
    }

    /// True if replies can no longer reach the client, because the connection is ending or its socket is closed.
    #[inline]
    pub(super) fn is_detached(&self) -> bool {
        matches!(self.stage, ConnectionStage::Ending { .. } | ConnectionStage::Gone)
    }

    /// True if operators see this connection: it is open, and was not refused.
    pub(super) fn is_client(&self) -> bool {
        !self.is_detached()
    }

    /// True if this is a Redis connection with commands that are received but not yet answered.
    pub(super) fn has_work(&self) -> bool {
        self.codec.demand().is_some_and(|demand| demand.has_work)
    }

    pub(super) fn next(&self, admission: Admission) -> Next {
        let is_done = || self.in_flight == 0 && self.rest.is_none() && self.outgoing.is_empty() && !self.has_work();
        let reads_ahead = || !self.outgoing.is_empty() && self.codec.demand().is_some_and(|demand| demand.reads_ahead);
        match (self.stage, self.next_work(admission)) {
            (ConnectionStage::Gone, _) => Next::Nothing,
            (ConnectionStage::Ending { .. }, _) if self.outgoing.is_empty() => Next::Farewell,
            (ConnectionStage::Ending { .. }, _) => Next::Read,
            (ConnectionStage::Finishing, _) if is_done() => Next::Nothing,
            (ConnectionStage::Finishing, Next::Read) => Next::Room,
            (ConnectionStage::Serving, Next::Room) if reads_ahead() => Next::Read,
            (ConnectionStage::Finishing | ConnectionStage::Serving, next) => next,
        }
    }

    /// Returns the event that the connection needs before it can process more requests. Ignores whether the connection
    /// is being closed.
    pub(super) fn next_work(&self, admission: Admission) -> Next {
        let need = match self.codec.demand() {
            Some(demand) if self.rest.is_none() || demand.need == ConnectionNeed::UrgentTurn => demand.need,
            Some(_) => ConnectionNeed::Turn,
            None if self.is_behind => ConnectionNeed::Turn,
            None => ConnectionNeed::Input,
        };
        match need {
            ConnectionNeed::UrgentTurn => Next::Turn,
            ConnectionNeed::Turn if self.has_room(admission) => Next::Turn,
            ConnectionNeed::Input if self.has_room(admission) => Next::Read,
            ConnectionNeed::Turn | ConnectionNeed::Input | ConnectionNeed::Wait => Next::Room,
        }
    }

    /// True if the client has left replies unread or a frame incomplete for longer than `limit`.
    pub(super) fn is_stalled(&self, now: Instant, limit: Duration) -> bool {
        let waits_for_client =
            !self.outgoing.is_empty() || (!self.incoming.is_empty() && self.next(Admission::FREE) == Next::Read);
        waits_for_client && now - self.buffered_since > limit
    }

    /// Updates the connection's estimate of a get's reply size after a get has returned `found` bytes. The estimate
    /// rises immediately after a large reply, and decays slowly after small ones.
    pub(super) fn note_found(&mut self, found: usize) {
        self.gets -= 1;
        self.answer_bytes = (found + HEADER_BYTES).max(self.answer_bytes - self.answer_bytes / 8);
    }
}
