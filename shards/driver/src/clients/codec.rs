//! The protocols of client connections, as far as limits and backpressure have to know them.

use rondo_protocol::ticket::Ticket;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Codec {
    /// See [`binary`](super::binary).
    Binary { version: u8 },
    /// The [`RedisFront`](super::redis::RedisFront) keeps the connection's `state`, and updates `demand` whenever that changes.
    Redis { state: Ticket, demand: Demand },
}

/// The resources and attention that the commands of a Redis client need from its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Demand {
    pub(super) wish: Wish,
    /// Bytes of input, commands and replies that are kept outside the buffers of the connection.
    pub(super) bytes: usize,
    /// Commands were received and are not answered.
    pub(super) has_work: bool,
    /// Input is read even while the client leaves its replies unread.
    pub(super) reads_ahead: bool,
    pub(super) needs_login: bool,
}

/// How a Redis connection would continue if it had no limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Wish {
    /// By reading bytes from the client.
    #[default]
    Input,
    Turn,
    /// With a turn for which no limit applies: the scripts of others wait for it, or it frees memory.
    UrgentTurn,
    /// By waiting for an answer, a keyspace or space for requests, any of which queues the connection again.
    Wait,
}

impl Codec {
    /// `None` for the binary protocol.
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
