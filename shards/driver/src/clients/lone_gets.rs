//! Batches key lookups across connections, for clients that send only one get at a time.
//!
//! A lookup has four cache misses in a row: in the index, its entry, the key and the object. In a batch, the cache
//! misses of different keys overlap. To form a batch, a connection's get is postponed while other connections are read.
//! The get is then processed as usual, still in the same iteration of the event loop.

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
    /// The tokens of the postponed gets whose objects have not been prefetched into the CPU cache yet.
    tokens: Vec<Token>,
}

impl Connections {
    /// Postpones the input of `client` if it is exactly one get in the binary protocol, so that the key is looked up in
    /// a batch with other connections' keys. Returns true if the get was postponed. The caller must then stop serving
    /// this connection, and call [`Connections::next_postponed`] before it sends replies.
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

    /// True if enough gets have been postponed to look up their keys as one full batch.
    pub(super) fn has_many_postponed(&self) -> bool {
        FETCHED_TOGETHER_MAX <= self.lone_gets.clients.len()
    }

    /// Returns the next connection whose get was postponed for a batched lookup, and starts serving it again without
    /// reading new input.
    pub(super) fn next_postponed(&mut self, now: Instant, own: &impl LocalReads) -> Option<Ticket> {
        let client = self.lone_gets.clients.pop_front()?;
        if !self.lone_gets.tokens.is_empty() {
            own.prefetch(&self.lone_gets.tokens);
            self.lone_gets.tokens.clear();
        }
        if let Some(connection) = self.all.get_mut(client) {
            connection.in_flight -= 1;
            // Wake the connection's async task, which is blocked reading the socket. It must recheck whether the
            // connection has ended or has reached a limit.
            self.list(client);
            self.room(client);
            self.take_received(client, now);
        }
        Some(client)
    }
}
