//! Computes an object's *purge time*: the time from which compaction may drop it, for example because it is a
//! tombstone.
//!
//! Compaction drops an object once the store's purge *horizon*, an advancing cutoff time, reaches the object's purge
//! time. Purge times are stored in the checksummed key index of each run. Every program that writes or rebuilds such an
//! index must therefore compute the same purge time for an object.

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
    /// The time from which compaction may drop all of the counted objects: the latest of their purge times.
    pub(crate) latest: u64,
}

impl Purgeable {
    /// Adds an object of `bytes` bytes to the totals, unless `purge_at` is 0, which means that it is never purged.
    pub(crate) fn add(&mut self, purge_at: u64, bytes: u32) {
        if purge_at != 0 {
            self.count = self.count.saturating_add(1);
            self.bytes += u64::from(bytes);
            self.latest = self.latest.max(purge_at);
        }
    }

    /// Returns how many of these objects compaction cannot drop yet at the cutoff time `horizon`. Only the latest purge
    /// time is tracked, so the result is either all of the objects or none.
    pub(crate) fn waiting(&self, horizon: u64) -> u64 {
        if horizon < self.latest { self.count.into() } else { 0 }
    }
}
