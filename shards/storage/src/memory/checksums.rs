//! The checksums that the memtables and the cache store beside an object.

use core::sync::atomic::{AtomicU32, AtomicU64};

/// A checksum and a digest that readers can cache alongside an object. Both start at 0, and are reset to 0 whenever the
/// object changes.
#[derive(Clone, Copy, Debug)]
pub struct CachedChecksums<'a> {
    pub sum: &'a AtomicU32,
    pub digest: &'a AtomicU64,
}
