//! Decides which votes a replica with a full disk stores: those of changes that do not make the value larger.
//!
//! A promise is stored in the register's record, so a delete writes the value once more before it writes the tombstone.
//! Two rules keep these copies from using up the space that remains for deletes:
//!
//! 1. A change that may add gets no promise. So it is refused before any replica has accepted it, and its outcome is known.
//! 2. The copies have a rate limit, below the rate at which checkpoints free the deleted values and the log.

use core::time::Duration;

use super::RegisterRecord;
use super::voting::Ask;
use crate::limits::{FULL_DISK_ACCEPT_BURST, FULL_DISK_COPY_BYTES_A_SECOND, FULL_DISK_PROMISE_BURST};
use crate::shard_state::context::Context;
use crate::wire::reply::Refusal;

/// Checks that the disk takes the record that `ask` makes of the `stored` one.
#[inline]
pub(super) fn check_append(ask: &Ask, stored: &RegisterRecord, cx: &mut Context<'_>) -> Result<(), Refusal> {
    match cx.state.durability.check_append(false) {
        Err(Refusal::DiskFull) => check_on_full_disk(ask, stored, cx),
        checked => checked,
    }
}

#[cold]
fn check_on_full_disk(ask: &Ask, stored: &RegisterRecord, cx: &mut Context<'_>) -> Result<(), Refusal> {
    let value_bytes = |record: &RegisterRecord| record.value.as_ref().map(|value| value.len());
    let (bytes, burst) = match ask {
        Ask::Read { .. } | Ask::Prepare { adds_nothing: false, .. } => return Err(Refusal::DiskFull),
        Ask::Prepare { adds_nothing: true, .. } => (value_bytes(stored), FULL_DISK_PROMISE_BURST),
        Ask::Accept(offered) => (RegisterRecord::of(offered).as_ref().and_then(value_bytes), FULL_DISK_ACCEPT_BURST),
    };
    if value_bytes(stored) < bytes {
        return Err(Refusal::DiskFull);
    }
    let Some(bytes) = bytes else { return Ok(()) };
    let copied_until = &mut cx.state.registers.copied_until;
    if cx.now.instant + burst < *copied_until {
        return Err(Refusal::Busy);
    }
    let cost = Duration::from_secs(bytes as u64) / FULL_DISK_COPY_BYTES_A_SECOND;
    *copied_until = cx.now.instant.max(*copied_until) + cost;
    Ok(())
}
