//! Log records and their sequence numbers.

use bytes::Bytes;
use core::fmt;
use serde::{Deserialize, Serialize};

/// A log sequence number (LSN) within one shard. The n-th record ever appended has LSN n; LSN 0 precedes the first
/// record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Lsn(pub u64);

impl Lsn {
    /// The next LSN.
    pub fn next(self) -> Lsn {
        Lsn(self.0 + 1)
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lsn {}", self.0)
    }
}

#[derive(Clone, Debug)]
pub enum LogRecord<'a> {
    /// Stores the whole object of a key, replacing any previous one.
    Object {
        /// The key's position on the ring.
        token: u128,
        /// The routed key: `u16 keyspace length | keyspace | key`.
        routed: &'a [u8],
        /// The encoded object. The buffer is held until the record is in the log. The memtable takes a copy, because a
        /// slice would keep the whole buffer alive.
        object: Bytes,
    },
    /// Removes the object of a key.
    Removed {
        /// The key's position on the ring.
        token: u128,
        routed: &'a [u8],
    },
    /// Records an upper bound on the timestamps that the hybrid logical clock can issue. After a restart, the clock
    /// starts at or above this bound.
    HlcBound(u64),
}
