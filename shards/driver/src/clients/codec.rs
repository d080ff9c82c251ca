//! The protocol of a client connection, with the protocol state that limits and backpressure depend on.

use rondo_protocol::ticket::Ticket;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Codec {
    /// Rondo's native protocol; see [`binary`](super::binary).
    Binary { version: u8 },
    /// The Redis protocol. `state` is a handle to the connection's Redis state, which
    /// [`RedisFront`](super::redis::RedisFront) owns. `demand` is a summary of that state for scheduling, updated
    /// whenever the state changes.
    Redis { state: Ticket, demand: Demand },
}

/// A summary of a Redis connection's state, for scheduling and backpressure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Demand {
    pub(super) need: ConnectionNeed,
    /// The bytes of input, commands and replies that the Redis layer holds for this connection, in addition to the
    /// connection's receive and send buffers.
    pub(super) bytes: usize,
    /// True if received commands are still unanswered.
    pub(super) has_work: bool,
    /// True if input is read even while the client leaves its replies unread.
    pub(super) reads_ahead: bool,
    pub(super) needs_login: bool,
}

/// The action that a Redis connection would like to take next. Its limits on requests and memory may still make it
/// wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum ConnectionNeed {
    /// Read more bytes from the client.
    #[default]
    Input,
    Turn,
    /// The connection must be served even if it is over its limits. Either scripts of other clients are waiting for it,
    /// or running its commands frees memory.
    UrgentTurn,
    /// The connection is blocked until an answer arrives, a keyspace is created, or there is capacity for another
    /// request. Each of these events schedules the connection again.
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
