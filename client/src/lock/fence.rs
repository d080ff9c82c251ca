//! Draws fencing tokens from the counter of a keyspace.
//!
//! A token is greater than the counter, and at least the cluster's time in microseconds. The counter orders the tokens
//! whatever the clocks do. The time keeps them rising when a restore sets the counter back or a new cluster has none.

use core::time::Duration;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use rondo_wire::message::request::{Action, Condition};

use super::{FENCE_KEY, Lease};
use crate::error::Error;

/// The change of the counter that draws the next token.
#[derive(PartialEq, Eq, Debug)]
enum Draw {
    /// Adds 1. It cannot conflict with other locks of the keyspace.
    Increment,
    /// Sets the counter to the floor, unless it has changed. Two additions of the difference would overshoot.
    Raise,
}

/// Draws a token for a lease that has just written the lock's key. Returns `None` if the key has another value.
pub(super) async fn draw(lease: &Lease) -> Result<Option<u64>, Error> {
    let (client, reads) = (&lease.client, lease.options.clone().ttl(None));
    let (lock, counter) = tokio::try_join!(client.get(&lease.key, &reads), client.get(FENCE_KEY, &reads))?;
    let Some(expires_at) = lock.expires_at.filter(|_| lock.value() == Some(&lease.holder)) else { return Ok(None) };
    // The expiry time comes from a node's clock, which the cluster checks. The client's clock may be far off.
    let written_at = expires_at.duration_since(UNIX_EPOCH).unwrap_or_default().saturating_sub(lease.duration);
    let (floor, mut counter) = (written_at.as_micros() as i64, counter.value().cloned());
    let writes = reads.ttl(Duration::MAX);
    let not_a_number = || {
        let reason = "cannot take the lock: the fencing token counter (key `rondo:fence`) is not a number";
        Error::unsuitable_keyspace(&writes.keyspace, reason)
    };
    // Each conflict means that another client has raised the counter to its own, later floor, or to an earlier floor
    // of a draw that is in progress. So the rounds are bounded by the number of concurrent draws.
    loop {
        let draw = Draw::next(counter.as_ref(), floor).ok_or_else(not_a_number)?;
        let (condition, action) = match draw {
            Draw::Increment => (Condition::Always, Action::Add(1)),
            Draw::Raise => (counter.map_or(Condition::Absent, Condition::Value), Action::Put(floor.to_string().into())),
        };
        let change = client.change(FENCE_KEY, condition, action, &writes).await?;
        counter = change.value;
        let token = match (draw, change.is_made) {
            (Draw::Raise, true) => Some(floor),
            (Draw::Raise, false) => None,
            (Draw::Increment, true) => counter.as_ref().and_then(number_of),
            (Draw::Increment, false) => return Err(not_a_number()),
        };
        // A sum is below the floor if a restore has replaced the counter since it was read.
        if let Some(token) = token.filter(|token| floor <= *token) {
            return Ok(Some(token as u64));
        }
    }
}

impl Draw {
    /// Returns `None` if the counter is not a number.
    fn next(counter: Option<&Bytes>, floor: i64) -> Option<Draw> {
        let count = counter.map_or(Some(0), number_of)?;
        Some(if count < floor { Draw::Raise } else { Draw::Increment })
    }
}

fn number_of(digits: &Bytes) -> Option<i64> {
    str::from_utf8(digits).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_is_raised_only_from_below_the_floor() {
        let next = |counter: Option<&'static str>| Draw::next(counter.map(Bytes::from).as_ref(), 1000);
        assert_eq!([None, Some("-5"), Some("999")].map(next), [const { Some(Draw::Raise) }; 3]);
        assert_eq!([Some("1000"), Some("5000")].map(next), [const { Some(Draw::Increment) }; 2]);
        assert_eq!(next(Some("many")), None);
    }
}
