//! Gathers the gets of clients that send one request at a time, so that their keys are looked up as a batch, too.
//!
//! A lookup waits for memory four times in a row: for index, entry, key and object. The waits of a batch overlap. Only the processing of
//! a connection's bytes is postponed, within one turn; they then go the usual way.

use std::collections::VecDeque;

use rondo_protocol::now::Instant;
use rondo_protocol::ring::Token;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::GetFrame;
use rondo_storage::FETCHED_TOGETHER_MAX;

use super::{Connections, LocalReads};

/// The postponed connections, in the order of their reads.
#[derive(Debug, Default)]
pub(super) struct LoneGets {
    clients: VecDeque<Ticket>,
    /// The tokens of the keys that are not prefetched yet.
    tokens: Vec<Token>,
}

impl Connections {
    /// Postpones `client` and ends its turn if it has received exactly one get. If this returns true,
    /// [`Connections::next_postponed`] must be called before replies are sent.
    pub(super) fn postpone(&mut self, client: Ticket, now: Instant) -> bool {
        let Some(connection) = self.all.get_mut(client) else { return false };
        if connection.codec.is_redis() || connection.rest.is_some() {
            return false;
        }
        let get = GetFrame::read(&connection.incoming).filter(|get| get.bytes == connection.incoming.len());
        let Some(get) = get else { return false };
        self.lone_gets.tokens.push(get.key.token());
        self.lone_gets.clients.push_back(client);
        // The connection stays open for the reply, even if the client closes its sending side meanwhile.
        connection.in_flight += 1;
        self.end_turn(client, now);
        true
    }

    /// True if the postponed gets make a full batch.
    pub(super) fn has_many_postponed(&self) -> bool {
        FETCHED_TOGETHER_MAX <= self.lone_gets.clients.len()
    }

    /// Begins a turn of the next postponed connection, without fresh bytes.
    pub(super) fn next_postponed(&mut self, now: Instant, own: &impl LocalReads) -> Option<Ticket> {
        let client = self.lone_gets.clients.pop_front()?;
        if !self.lone_gets.tokens.is_empty() {
            own.prefetch(&self.lone_gets.tokens);
            self.lone_gets.tokens.clear();
        }
        if let Some(connection) = self.all.get_mut(client) {
            connection.in_flight -= 1;
            // Its task waits for input, and must learn if the connection has to wait for space, or has ended.
            self.list(client);
            self.room(client);
            self.take_received(client, now);
        }
        Some(client)
    }
}
