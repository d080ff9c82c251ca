//! Log records and their sequence numbers.

use bytes::Bytes;
use rondo_protocol::ring::Token;
pub use rondo_protocol::ticket::Lsn;
use serde::{Deserialize, Serialize};

/// Serializes an [`Lsn`] as a plain number: `#[serde(with = "LsnNumber")]`.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Lsn")]
pub(crate) struct LsnNumber(pub(crate) u64);

/// Serializes a [`Token`] as a plain number: `#[serde(with = "TokenNumber")]`.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Token")]
pub(crate) struct TokenNumber(pub(crate) u128);

#[derive(Clone, Debug)]
pub enum LogRecord<'a> {
    /// Stores the whole object of a key, replacing any previous one.
    Object {
        token: Token,
        /// The routed key: `u16 keyspace length | keyspace | key`.
        routed: &'a [u8],
        /// The encoded object. Its buffer is kept only until the record is written to the log. The memtable stores a
        /// copy, because a slice would keep the whole buffer alive.
        object: Bytes,
    },
    /// Removes the object of a key.
    Removed { token: Token, routed: &'a [u8] },
    /// Records an upper bound on the timestamps that the hybrid logical clock can issue. After a restart, the clock
    /// starts at or above this bound.
    HlcBound(u64),
}
