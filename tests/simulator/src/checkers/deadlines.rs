//! Checks that no write takes effect after its client's deadline.
//!
//! A version is created before the deadline, by the client's clock, or never, however long the network delayed the
//! request. Otherwise a write could undo a later write of the same client. Once created, a version may be replicated at
//! any time.

use rondo_protocol::now::Instant;

use super::Violation;
use crate::history::{OpId, Operation};

/// Checks a version of the write `id` that was created at `made`.
pub fn check(id: OpId, write: &Operation, made: Instant) -> Result<(), Violation> {
    if made <= write.until {
        return Ok(());
    }
    let (key, late) = (write.key, made - write.until);
    Err(Violation::new("deadlines", format!("{id} on {key} took effect {late:?} after its client had given up")))
}
