//! Stores the counter of the fencing tokens of locks for a restore or an import, without setting it back.
//!
//! The saved value is below the tokens that were drawn after it was saved. So the counter is raised to the cluster's
//! time, which is above all of them.

use std::time::Duration;

use bytes::Bytes;
use rondo_client::blocking::Client;
use rondo_client::lock::FENCE_KEY;
use rondo_client::{Error, Options, Refusal};
use rondo_protocol::view::{ConflictPolicy, Keyspace};

use crate::limits::FENCE_RAISE_LEASE;

pub(crate) fn is_counter(keyspace: &Keyspace, key: &[u8]) -> bool {
    keyspace.policy == ConflictPolicy::Register && key == FENCE_KEY.as_bytes()
}

/// Raises the counter to at least `saved` and the cluster's time.
pub(crate) fn raise(client: &Client, keyspace: &Keyspace, options: &Options, saved: i64) -> Result<(), Error> {
    let higher = |values: &[Bytes]| Some(values.iter().filter_map(number_of).fold(saved, i64::max).to_string());
    client.update(FENCE_KEY, &options.clone().ttl(keyspace.ttl_max.unwrap_or(Duration::MAX)), higher)?;
    // A keyspace with a maximum TTL has no locks.
    if keyspace.ttl_max.is_some() {
        return Ok(());
    }
    // Any lock of the keyspace draws its token from the cluster's time.
    let lock = client.lock_within("rondo:restore", FENCE_RAISE_LEASE, 2 * FENCE_RAISE_LEASE, options)?;
    lock.ok_or(Error::Refused { refusal: Refusal::Busy, retry_after: None })?.release().map(drop)
}

pub(crate) fn number_of(digits: &Bytes) -> Option<i64> {
    str::from_utf8(digits).ok()?.parse().ok()
}
