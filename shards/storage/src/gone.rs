//! Objects that may go.
//!
//! An object is bytes here. The crate that can decode them sets once from when on one of them may be removed ([`set_purge_rule`]): when the horizon
//! of a store has reached that number, nobody asks for the object any more, and merges leave it behind.

use std::sync::OnceLock;

static KNOWN: OnceLock<fn(&[u8]) -> u64> = OnceLock::new();

/// From now on, in the whole process, this tells from when on an object may be removed; 0: it stays. Until then all do.
pub fn set_purge_rule(gone: fn(&[u8]) -> u64) {
    KNOWN.get_or_init(|| gone);
}

pub(crate) fn gone(object: &[u8]) -> u64 {
    KNOWN.get().map_or(0, |gone| gone(object))
}

/// What of some objects may go.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Purgeable {
    pub(crate) count: u32,
    pub(crate) bytes: u64,
    /// From then on all of them.
    pub(crate) latest: u64,
}

impl Purgeable {
    /// Takes one in, if it is one.
    pub(crate) fn add(&mut self, gone: u64, bytes: u32) {
        if gone != 0 {
            (self.count, self.bytes) = (self.count.saturating_add(1), self.bytes + u64::from(bytes));
            self.latest = self.latest.max(gone);
        }
    }

    /// How many wait for a later horizon: all or none, for they are not told apart.
    pub(crate) fn waiting(&self, horizon: u64) -> u64 {
        if horizon < self.latest { self.count.into() } else { 0 }
    }
}
