//! Purge times, which determine when an object can be removed from the store.
//!
//! A store's purge *horizon* is the time up to which purging is allowed. Once the horizon reaches an object's purge
//! time, the object is obsolete and compaction drops it. Purge times are stored in the summary (key index) of a run,
//! which has a checksum. Every program that writes or rebuilds a summary must therefore compute the same purge time for
//! an object.

/// The purge time of an encoded object; 0 means never.
pub(crate) fn purge_at(object: &[u8]) -> u64 {
    rondo_protocol::object::purge_at(object).unwrap_or_default().0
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
