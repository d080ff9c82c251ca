//! Collects gets from clients that send one request at a time, so that their keys can also be looked up in a batch.
//!
//! A lookup stalls on memory four times in a row: for the index, entry, key and object. In a batch these stalls
//! overlap. A connection's input is only postponed within one turn of the event loop, and is then processed as usual.

use std::collections::VecDeque;

use rondo_protocol::now::Instant;
use rondo_protocol::ring::Token;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::wire::GetFrame;
use rondo_storage::FETCHED_TOGETHER_MAX;

use super::{Connections, LocalReads};

/// The connections whose single get is postponed for a batched lookup, in the order in which they were read.
#[derive(Debug, Default)]
pub(super) struct LoneGets {
    clients: VecDeque<Ticket>,
    /// The tokens of the keys that are not prefetched yet.
    tokens: Vec<Token>,
}

impl Connections {
    /// If the input of `client` is exactly one get, postpones it for a batched lookup, ends the connection's turn and
    /// returns true. In that case [`Connections::next_postponed`] must be called before replies are sent.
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

    /// Resumes the next connection whose get was postponed: starts a processing turn for it without reading new input.
    pub(super) fn next_postponed(&mut self, now: Instant, own: &impl LocalReads) -> Option<Ticket> {
        let client = self.lone_gets.clients.pop_front()?;
        if !self.lone_gets.tokens.is_empty() {
            own.prefetch(&self.lone_gets.tokens);
            self.lone_gets.tokens.clear();
        }
        if let Some(connection) = self.all.get_mut(client) {
            connection.in_flight -= 1;
            // The connection's task is waiting for input. Wake it, so that it notices if the connection has ended or
            // must wait for capacity.
            self.list(client);
            self.room(client);
            self.take_received(client, now);
        }
        Some(client)
    }
}
