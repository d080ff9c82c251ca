//! Identifiers of operations, requests and log records.

use core::fmt;

use crate::encoding::{DecodeError, Field, Reader, newtypes, optional};

/// The handle of an operation in progress on one shard: a slab slot and the slot's generation. The generation keeps a
/// late answer from reaching the next operation in the same slot.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Ticket {
    pub index: u32,
    /// The generation of the slot, which changes with each reuse.
    pub generation: u32,
}

/// An opaque tag that identifies a client's request. The caller passes it to the protocol state machine with the
/// request, and gets it back with the reply.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Origin(pub u64, pub u64);

/// A shard's log sequence number: the position of a record, counted from the start of the log. 0 is the position before
/// the first record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Lsn(pub u64);

impl Ticket {
    /// The ticket as a number, for the wire.
    #[inline]
    pub fn to_u64(self) -> u64 {
        (u64::from(self.index) << 32) | u64::from(self.generation)
    }

    /// The inverse of [`Ticket::to_u64`].
    #[inline]
    pub fn from_u64(number: u64) -> Ticket {
        Ticket { index: (number >> 32) as u32, generation: number as u32 }
    }
}

impl Field for Ticket {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        self.to_u64().append(out);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<Ticket, DecodeError> {
        reader.read(what).map(Ticket::from_u64)
    }
}

newtypes!(Lsn);
optional!(Lsn);

impl Lsn {
    /// The LSN of the following record.
    #[inline]
    pub fn next(self) -> Lsn {
        Lsn(self.0 + 1)
    }
}

impl fmt::Display for Lsn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lsn {}", self.0)
    }
}
