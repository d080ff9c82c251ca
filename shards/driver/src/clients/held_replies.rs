//! Combines the replies to a client's gets into one socket write, even if another shard answers some of the gets.
//!
//! A client that is not token-aware sends the gets for all shards on one connection. This shard answers the gets for
//! its own keys immediately, and forwards the others. An extra socket write for the early replies would cost more than
//! the forwarding does. So they are held until the first forwarded get is answered, or until the next timer tick.

use rondo_protocol::ring::Token;
use rondo_protocol::ticket::Ticket;

use super::Connections;

impl Connections {
    /// True if another shard of this node owns the key.
    pub(super) fn is_elsewhere(&self, token: Token) -> bool {
        let (bits, shards) = self.layout;
        bits.shard_at(token, shards) != self.shard
    }

    /// Holds back the unsent replies of `client` until another reply is added, or until
    /// [`Connections::release_replies`].
    pub(super) fn hold_replies(&mut self, client: Ticket) {
        let Some(connection) = self.all.get_mut(client) else { return };
        if !core::mem::replace(&mut connection.is_held, true) {
            self.held.push(client);
        }
    }

    /// Releases all held replies for sending. Call it every few milliseconds, so that a slow shard does not delay the
    /// replies of this one.
    pub(super) fn release_replies(&mut self) {
        while let Some(client) = self.held.pop() {
            let Some(connection) = self.all.get_mut(client) else { continue };
            connection.is_held = false;
            if !connection.outgoing.is_empty() {
                self.list(client);
            }
        }
    }
}
