//! The protocol of a client connection, with the protocol state that limits and backpressure depend on.

use rondo_protocol::ticket::Ticket;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Codec {
    /// Rondo's native protocol; see [`binary`](super::binary).
    Binary { version: u8 },
    /// The Redis protocol. The [`RedisFront`](super::redis::RedisFront) keeps the connection's `state`, and updates
    /// `demand` whenever the state changes.
    Redis { state: Ticket, demand: Demand },
}

/// A summary of a Redis connection's state, for scheduling and backpressure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Demand {
    pub(super) wish: Wish,
    /// The bytes of input, commands and replies that the Redis layer holds for this connection, in addition to the
    /// connection's receive and send buffers.
    pub(super) bytes: usize,
    /// True if received commands are still unanswered.
    pub(super) has_work: bool,
    /// True if input is read even while the client leaves its replies unread.
    pub(super) reads_ahead: bool,
    pub(super) needs_login: bool,
}

/// The next action of a Redis connection. The connection's limits on requests and memory may still make it wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Wish {
    /// Read more bytes from the client.
    #[default]
    Input,
    Turn,
    /// The connection's commands must be processed even if it is over its limits. Either other clients' scripts wait
    /// for this connection, or processing the commands frees memory.
    UrgentTurn,
    /// The connection waits for an answer, for a keyspace to be created, or for request capacity. Each of these events
    /// schedules the connection again.
    Wait,
}

impl Codec {
    /// The scheduling needs of a Redis connection; `None` for the binary protocol.
    #[inline]
    pub(super) fn demand(&self) -> Option<&Demand> {
        match self {
            Codec::Binary { .. } => None,
            Codec::Redis { demand, .. } => Some(demand),
        }
    }

    #[inline]
    pub(super) fn is_redis(&self) -> bool {
        matches!(self, Codec::Redis { .. })
    }
}
