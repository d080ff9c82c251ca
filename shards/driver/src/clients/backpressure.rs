//! Bounds the memory that unread replies and incomplete frames use.
//!
//! Only the clients can free this memory, so one limit applies to all connections of a shard together. When it is
//! exceeded, the shard closes the connection that has buffered the most bytes for the longest time.

use rondo_protocol::now::Instant;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::{ErrorCode, ErrorReply};

use super::Connections;
use super::binary::Reply;
use super::connection::{Admission, Connection, ConnectionStage, Next};
use super::limits::{
    BUFFERED_BYTES_MAX, CONNECTION_BYTES_MAX, ENDING_LIMIT, ENDING_LIMIT_AT_STOP, PRESSURE_BYTES, SPARE_BUFFERS_MAX,
    STALL_LIMIT, STALL_LIMIT_SHORT,
};

impl Connections {
    /// The unsent bytes for `client`.
    pub(super) fn outgoing(&self, client: Ticket) -> &[u8] {
        self.all.get(client).map_or(&[], |connection| connection.outgoing.rest())
    }

    /// Records that the first `bytes` of [`Connections::outgoing`] were written to the socket.
    pub(super) fn sent(&mut self, client: Ticket, bytes: usize, now: Instant) {
        let Some(connection) = self.all.get_mut(client) else { return };
        connection.outgoing.take(bytes);
        if bytes != 0 {
            connection.sent_at = now;
        }
        let spare = connection.outgoing.take_spare();
        if self.spare.len() < SPARE_BUFFERS_MAX {
            self.spare.extend(spare);
        }
        self.count(client, now);
    }

    /// Pops a connection that has new bytes to send, or capacity for further requests. A connection is queued at most
    /// once at a time.
    pub(super) fn next_listed(&mut self) -> Option<Ticket> {
        self.unflushed = 0;
        let client = self.listed.pop()?;
        if let Some(connection) = self.all.get_mut(client) {
            connection.is_listed = false;
        }
        Some(client)
    }

    /// True if so many reply bytes are pending that the event loop should end this iteration and send them. A caller
    /// that processes many answers checks this before each one.
    pub(super) fn has_much_to_send(&self) -> bool {
        self.unflushed >= CONNECTION_BYTES_MAX
    }

    /// Returns the connections to close because of a timeout. Either the client has left a frame incomplete or replies
    /// unread for too long, or its time to read the connection's final message is up.
    pub(super) fn stalled(&mut self, now: Instant) -> Vec<Ticket> {
        let limit = if self.is_under_pressure() { STALL_LIMIT_SHORT } else { STALL_LIMIT };
        let mut overdue = Vec::new();
        for (client, connection) in self.all.iter_mut() {
            let is_slow = connection.is_stalled(now, limit);
            self.counters.slow += u64::from(is_slow);
            if is_slow || matches!(connection.stage, ConnectionStage::Ending { until } if until <= now) {
                overdue.push(client);
            }
        }
        overdue
    }

    /// If the buffers of all connections together exceed their limit, returns the connection to evict. That is the
    /// connection with the largest product of its buffered bytes and their age.
    pub(super) fn largest(&mut self, now: Instant) -> Option<Ticket> {
        if self.buffered <= BUFFERED_BYTES_MAX {
            return None;
        }
        let weight =
            |connection: &Connection| (now - connection.buffered_since).as_millis() * connection.buffered as u128;
        let can_free = |connection: &Connection| match connection.stage {
            ConnectionStage::Gone => !connection.incoming.is_empty(),
            _ => connection.buffered != 0,
        };
        let candidates = self.all.iter_mut().filter(|(_, connection)| can_free(connection));
        let (client, _) = candidates.max_by_key(|(_, connection)| (weight(connection), connection.buffered))?;
        self.counters.slow += 1;
        Some(client)
    }

    pub(super) fn is_under_pressure(&self) -> bool {
        self.buffered >= PRESSURE_BYTES
    }

    #[inline]
    pub(super) fn admission(&self) -> Admission {
        Admission { is_under_pressure: self.is_under_pressure(), shares: self.fair_share.shares() }
    }

    /// Sends the reply to a command.
    pub(super) fn reply(&mut self, client: Ticket, request_id: u32, reply: &Reply<'_>, now: Instant) {
        self.send(client, now, |out| reply.encode(request_id, out));
    }

    /// Calls `encode` to append to the send buffer of `client`. The bytes are discarded if the connection's final
    /// message was already sent or the client has disconnected.
    pub(super) fn send(&mut self, client: Ticket, now: Instant, encode: impl FnOnce(&mut Vec<u8>)) {
        let Some(connection) = self.all.get_mut(client) else { return };
        if connection.is_detached() {
            return encode(&mut Vec::new());
        }
        if connection.outgoing.capacity() == 0 {
            *connection.outgoing.end() = self.spare.pop().unwrap_or_default();
        }
        let before = connection.outgoing.len();
        encode(connection.outgoing.end());
        self.unflushed += connection.outgoing.len() - before;
        self.list(client);
        self.count(client, now);
    }

    /// Adds `client` to the queue that [`Connections::next_listed`] drains. The event loop then sends the connection's
    /// replies and wakes the async task that owns its socket.
    pub(super) fn list(&mut self, client: Ticket) {
        let Some(connection) = self.all.get_mut(client) else { return };
        if connection.stage != ConnectionStage::Gone && !core::mem::replace(&mut connection.is_listed, true) {
            self.listed.push(client);
        }
    }

    /// True if `client` has commands ready to run although its connection is closed or closing. The caller must
    /// schedule such a connection itself, because no socket event will do so.
    pub(super) fn wants_detached_turn(&self, client: Ticket) -> bool {
        let wants_turn = |connection: &Connection| connection.next_work(self.admission()) == Next::Turn;
        self.all.get(client).is_some_and(|connection| connection.is_detached() && wants_turn(connection))
    }

    /// Sends the final message of a connection. The connection stays open for [`ENDING_LIMIT`], so that the client can
    /// read it.
    pub(super) fn send_last(&mut self, client: Ticket, now: Instant, encode: impl FnOnce(&mut Vec<u8>)) {
        self.send(client, now, encode);
        let Some(connection) = self.all.get_mut(client) else { return };
        if connection.stage != ConnectionStage::Gone {
            connection.stage = ConnectionStage::Ending { until: now + ENDING_LIMIT };
        }
        connection.incoming.clear();
    }

    /// Ends a connection with an error message that gives the reason. Redis clients get no message, because they would
    /// take it for the reply to a command.
    pub(super) fn end_with(&mut self, client: Ticket, error: &ErrorReply, now: Instant) {
        let is_redis = self.all.get(client).is_some_and(|connection| connection.codec.is_redis());
        self.send_last(client, now, |out| {
            if !is_redis {
                error.encode(0, out);
            }
        });
        self.list(client);
    }

    /// Sends a shutdown notice to the idle clients for which `is_meant` returns true.
    pub(super) fn end_all(&mut self, now: Instant, is_meant: impl Fn(&Connection) -> bool) {
        let is_idle = |connection: &Connection| {
            let is_busy = connection.in_flight != 0 || connection.rest.is_some() || connection.has_work();
            connection.stage == ConnectionStage::Serving && !is_busy
        };
        let idle = self.all.iter_mut().filter(|(_, connection)| is_idle(connection) && is_meant(connection));
        let idle: Vec<Ticket> = idle.map(|(client, _)| client).collect();
        let message = "the node is stopping; try another node".to_owned();
        let error = ErrorReply { code: ErrorCode::Stopping, ends_connection: true, message };
        for client in idle {
            self.end_with(client, &error, now);
            self.all.get_mut(client).into_iter().for_each(|connection| {
                connection.stage = ConnectionStage::Ending { until: now + ENDING_LIMIT_AT_STOP };
            });
        }
    }

    /// Recounts the buffered bytes of `client` and updates the shard's total.
    pub(super) fn count(&mut self, client: Ticket, now: Instant) {
        let Some(connection) = self.all.get_mut(client) else { return };
        let elsewhere = connection.codec.demand().map_or(0, |demand| demand.bytes);
        let buffered = connection.incoming.len() + elsewhere + connection.outgoing.capacity();
        if connection.buffered == 0 {
            connection.buffered_since = now;
        }
        self.buffered = self.buffered - connection.buffered + buffered;
        connection.buffered = buffered;
    }
}
