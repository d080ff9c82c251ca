//! The digests and times by which a watching client recognises a state of a key.

use core::time::Duration;

use crate::causality::Hlc;

/// The extra fields that a `WATCH_GET` returns compared with a normal get. They identify the key's state.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StateIdentity {
    /// The digest of the stored state; 0 if nothing is stored.
    pub digest: u64,
    /// The digest of the live values and their versions; 0 if there are none.
    pub live_digest: u64,
    /// If the node left expired values out of its answer, the latest of their expiry times. Otherwise 0.
    pub expired_until: Hlc,
    /// The time until the first live value expires, by the node's clock; zero if none expires.
    pub expires_in: Duration,
}
