//! Purge times, which determine when an object can be removed from the store.
//!
//! This crate treats objects as opaque bytes. The crate that can decode them installs a function that returns an
//! object's purge time ([`set_purge_rule`]). Once a store's purge *horizon* has reached that time, the object is
//! obsolete and compaction drops it.

use std::sync::OnceLock;

static KNOWN: OnceLock<fn(&[u8]) -> u64> = OnceLock::new();

/// Installs the function that returns an object's purge time, where 0 means never. Only the first call in a process has
/// an effect, and nothing is purged before it.
pub fn set_purge_rule(purge_at: fn(&[u8]) -> u64) {
    KNOWN.get_or_init(|| purge_at);
}

pub(crate) fn purge_at(object: &[u8]) -> u64 {
    KNOWN.get().map_or(0, |purge_at| purge_at(object))
}

/// The count, size and latest purge time of the objects that have a purge time (a time at which compaction can drop
/// them).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Purgeable {
    pub(crate) count: u32,
    pub(crate) bytes: u64,
    /// The latest purge time among the counted objects.
    pub(crate) latest: u64,
}

impl Purgeable {
    /// Counts an object if it has a purge time.
    pub(crate) fn add(&mut self, purge_at: u64, bytes: u32) {
        if purge_at != 0 {
            (self.count, self.bytes) = (self.count.saturating_add(1), self.bytes + u64::from(bytes));
            self.latest = self.latest.max(purge_at);
        }
    }

    /// Returns the number of counted objects that cannot be purged yet at the time `horizon`. Only the latest purge
    /// time is known, so the result is either all of the objects or none.
    pub(crate) fn waiting(&self, horizon: u64) -> u64 {
        if horizon < self.latest { self.count.into() } else { 0 }
    }
}
