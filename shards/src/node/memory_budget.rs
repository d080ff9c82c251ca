//! Divides a node's memory between the Bloom filters and the object caches of its shards.
//!
//! Filters and caches share the memory that is left after the [worst-case needs](MemoryBound) of all other components.
//! Filters have priority, because a byte of filter saves more disk reads than a byte of cached objects. The filters may
//! take up to seven eighths of the shared memory, and the caches get whatever the filters do not use.

use core::num::NonZeroU16;

use super::memory::MemoryBound;
use crate::config::{CacheSizing, NodeConfig};
use crate::limits::{MEMORY_PART_BYTES_SMALL, MEMORY_SHARED_BYTES_MIN};

/// The object cache gets at least `1 / CACHE_PARTS` of the memory that it shares with the filters.
const CACHE_PARTS: usize = 8;

/// The memory limits that an operator has configured, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct MemorySettings {
    /// The memory budget of the whole node.
    pub total: Option<usize>,
    /// The object cache size per shard.
    pub cache: Option<usize>,
    /// The filter memory per shard.
    pub filter: Option<usize>,
}

impl NodeConfig {
    /// Reduces the shard count, down to one, until the node's worst-case memory use fits into `machine` bytes. The
    /// estimate assumes small caches and Bloom filters.
    ///
    /// `existing` is the data directory's current shard count, and changing it would move all data. That count is
    /// therefore accepted as long as the machine has the minimum memory needed to start.
    pub fn fit_shards(&mut self, machine: u64, existing: Option<u16>) {
        (self.cache_bytes, self.filter_bytes) = (MEMORY_PART_BYTES_SMALL, MEMORY_PART_BYTES_SMALL);
        while let Some(fewer) = NonZeroU16::new(self.shards.get() - 1) {
            let is_existing = existing == Some(self.shards.get());
            if machine >= if is_existing { MemoryBound::required(self) } else { MemoryBound::of(self).total() } {
                break;
            }
            self.shards = fewer;
        }
        self.cores.truncate(self.shards.get().into());
    }

    /// Sets the sizes of the object cache and the Bloom filters from the operator's `settings` and from `machine`.
    /// `machine` is the memory of the machine or cgroup in bytes, if known. The node's resulting worst-case memory use
    /// can exceed both the configured total and `machine`, so the caller must check it.
    pub fn divide_memory(&mut self, settings: MemorySettings, machine: Option<u64>) {
        (self.cache_bytes, self.filter_bytes) = (0, 0);
        let (others, shards) = (MemoryBound::of(self).total(), u64::from(self.shards.get()));
        let left_by = |bytes: u64| usize::try_from(bytes.saturating_sub(others) / shards).unwrap_or(usize::MAX);
        let small = 2 * MEMORY_PART_BYTES_SMALL;
        let shared = match (settings.total, machine) {
            (Some(total), _) => left_by(total as u64),
            (None, Some(machine)) => left_by(machine / 2).max(small.min(left_by(machine))),
            (None, None) => small,
        };
        let shared = shared.max(MEMORY_SHARED_BYTES_MIN);
        // If only one of the cache size and the filter size is configured, the other gets the remaining memory. It gets
        // a minimum share even if the configured one is very large.
        let beside = |set: usize| shared.saturating_sub(set).max((shared / 2).min(MEMORY_PART_BYTES_SMALL));
        (self.cache_bytes, self.filter_bytes) = match (settings.cache, settings.filter) {
            (Some(cache), Some(filter)) => (cache, filter),
            (Some(cache), None) => (cache, beside(cache)),
            (None, Some(filter)) => (beside(filter), filter),
            (None, None) => (shared / CACHE_PARTS, shared - shared / CACHE_PARTS),
        };
        self.cache_sizing = match (settings.cache, settings.total) {
            (Some(_), _) => CacheSizing::Fixed,
            (None, Some(_)) => CacheSizing::Borrowing,
            (None, None) => CacheSizing::Yielding,
        };
    }
}
