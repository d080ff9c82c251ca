//! Computes the current size limit of a shard's object cache. The cache may use the memory that the filters leave
//! unused, and shrinks while the machine is short of memory.
//!
//! By default each node budgets half of the machine's memory, and knows nothing of other nodes or programs on that
//! machine. It sees only the *headroom*: the available memory beyond a reserve. Each node moves the size of its caches
//! towards a multiple of the headroom, the way network switches share buffers between ports (dynamic thresholds):
//!
//! 1. Caches grow only while there is headroom, so together they never use up the reserve.
//! 2. They shrink when other processes take memory.
//! 3. All nodes see the same headroom, so their caches converge to the same size. A rule that only stops growth would
//!    leave all memory to the first node.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use rondo_storage::StoreStats;

use crate::config::{CacheSizing, NodeConfig};
use crate::limits::MEMORY_PART_BYTES_SMALL;

/// The target size of a node's caches, as a multiple of the headroom (the available memory beyond a reserve). A node
/// that is alone on its machine never reaches this target. Its own budget, half of the machine's memory, limits the
/// caches first.
const HEADROOM_MULTIPLE: i64 = 8;
/// Damps the growth of the object cache. The surplus is the available memory beyond what the current cache size
/// requires to stay free. Each update grows the cache by `1 / GROWTH_PARTS` of that surplus. Growth is slow because
/// other nodes compete for the same memory, which is measured only at every fifth update.
const GROWTH_PARTS: i64 = 32;
/// Damps the shrinking of the object cache. The larger the cache, the more memory must stay free. If too little is
/// free, each update shrinks the cache by `1 / SHRINK_PARTS` of the shortfall.
const SHRINK_PARTS: i64 = 8;

#[derive(Clone, Debug)]
pub(crate) struct CacheLimit {
    own_bytes: usize,
    /// The memory budget of the Bloom filters, in bytes. The cache may borrow the part that the filters do not use. 0
    /// means that borrowing is disabled.
    borrowable_bytes: usize,
    shards: i64,
    headroom: Arc<AtomicI64>,
    bytes: usize,
    /// The cache's count of evictions at the last update.
    evictions: u64,
}

impl CacheLimit {
    pub(crate) fn new(config: &NodeConfig, headroom: Arc<AtomicI64>) -> CacheLimit {
        let borrowable_bytes = match config.cache_sizing {
            CacheSizing::Fixed => 0,
            CacheSizing::Borrowing | CacheSizing::Yielding => config.filter_bytes,
        };
        let (own_bytes, shards) = (config.cache_bytes, config.shards.get().into());
        CacheLimit { own_bytes, borrowable_bytes, shards, headroom, bytes: own_bytes, evictions: 0 }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Recomputes the object cache's size limit from the store's memory use and the machine's available memory. Call it
    /// about ten times a second.
    pub(crate) fn update(&mut self, store: &StoreStats) {
        let budget = self.own_bytes + self.borrowable_bytes.saturating_sub(store.filter_bytes as usize);
        let cached = store.cache_bytes as i64;
        let excess = self.headroom.load(Ordering::Relaxed) / self.shards - cached / HEADROOM_MULTIPLE;
        let is_full = self.evictions != store.cache_evictions_total;
        let allowed = if excess < 0 { cached + excess / SHRINK_PARTS } else { self.grown(cached, excess, is_full) };
        self.bytes = usize::try_from(allowed).unwrap_or(0).max(MEMORY_PART_BYTES_SMALL).min(budget);
        self.evictions = store.cache_evictions_total;
    }

    /// Returns the next limit of a cache that holds `cached` bytes while `surplus` bytes are available to it.
    ///
    /// A full cache stays below its limit by up to one object for each of its segments. That gap can exceed a step of
    /// growth, so a full cache grows from its limit, not from its content.
    fn grown(&self, cached: i64, surplus: i64, is_full: bool) -> i64 {
        let step = surplus / GROWTH_PARTS;
        let from_limit = self.bytes as i64 + if is_full { step } else { 0 };
        from_limit.clamp(cached + step, cached.saturating_add(surplus))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn limit(own_mib: usize, borrowable_mib: usize, headroom: &Arc<AtomicI64>) -> CacheLimit {
        let (own_bytes, borrowable_bytes) = (own_mib << 20, borrowable_mib << 20);
        CacheLimit { own_bytes, borrowable_bytes, shards: 1, headroom: Arc::clone(headroom), bytes: 0, evictions: 0 }
    }

    #[test]
    fn the_cache_gets_what_the_filters_leave() {
        let headroom = Arc::new(AtomicI64::new(i64::MAX));
        for (borrowable, filters, expected) in [(700, 0, 800), (700, 300, 500), (700, 900, 100), (0, 300, 100)] {
            let mut limit = limit(100, borrowable, &headroom);
            limit.update(&StoreStats { filter_bytes: filters * MIB, ..StoreStats::default() });
            assert_eq!(limit.bytes() as u64, expected * MIB);
        }
    }

    /// Returns the size that an empty cache reaches in a minute of reads. Each of its 64 segments holds whole objects.
    fn size_after_reads(object_bytes: u64, headroom_bytes: u64) -> u64 {
        let mut limit = limit(100, 400, &Arc::new(AtomicI64::new(headroom_bytes as i64)));
        let mut store = StoreStats::default();
        for _ in 0..600 {
            limit.update(&store);
            let row_bytes = 64 * object_bytes;
            store.cache_bytes = limit.bytes() as u64 / row_bytes * row_bytes;
            store.cache_evictions_total += 1;
        }
        store.cache_bytes
    }

    #[test]
    fn a_cache_grows_although_its_objects_are_larger_than_a_step_of_growth() {
        for (object_bytes, headroom) in [(1_000, 48 * MIB), (66_000, 48 * MIB), (MIB, 200 * MIB)] {
            let size = size_after_reads(object_bytes, headroom);
            assert!((300 * MIB..=8 * headroom).contains(&size), "{} MiB of objects of {object_bytes}", size / MIB);
        }
    }

    #[test]
    fn the_limit_of_an_idle_cache_stays_and_never_promises_more_than_the_headroom() {
        let headroom = Arc::new(AtomicI64::new(3200 << 20));
        let mut limit = limit(1000, 7000, &headroom);
        let mut limit_at = |cache_bytes| {
            (0..100).for_each(|_| limit.update(&StoreStats { cache_bytes, ..StoreStats::default() }));
            limit.bytes() as u64
        };
        assert_eq!(limit_at(0), 100 * MIB);
        let grown = limit_at(2000 * MIB);
        assert_eq!(limit_at(1900 * MIB), grown, "unevenly filled segments need the room");
        headroom.store(200 << 20, Ordering::Relaxed);
        assert_eq!(limit_at(0), 200 * MIB);
    }

    /// A machine of 16 GiB whose nodes fill their caches at 200 MiB a second.
    struct Machine {
        headroom: Arc<AtomicI64>,
        nodes: Vec<(CacheLimit, u64)>,
        /// Memory of other programs.
        foreign: u64,
    }

    impl Machine {
        const BYTES: u64 = 16 << 30;

        fn add_node(&mut self) {
            self.nodes.push((limit(1000, 7000, &self.headroom), 0));
        }

        /// Runs for a minute. Returns the caches in MiB, and the most memory that was in use.
        fn run(&mut self) -> (Vec<u64>, u64) {
            let mut peak = 0;
            for update in 0..600 {
                let used = self.foreign + self.nodes.iter().map(|(_, cached)| cached + 200 * MIB).sum::<u64>();
                peak = peak.max(used);
                if update % 5 == 0 {
                    self.headroom.store((Machine::BYTES / 4 * 3) as i64 - used as i64, Ordering::Relaxed);
                }
                for (limit, cached) in &mut self.nodes {
                    // Every cache is read all the time, and evicts as soon as it has reached its limit.
                    let cache_evictions_total = limit.evictions + u64::from(limit.bytes() as u64 <= *cached);
                    limit.update(&StoreStats { cache_bytes: *cached, cache_evictions_total, ..StoreStats::default() });
                    *cached = (limit.bytes() as u64).clamp(cached.saturating_sub(40 * MIB), *cached + 20 * MIB);
                }
            }
            (self.nodes.iter().map(|(_, cached)| cached / MIB).collect(), peak)
        }
    }

    #[test]
    fn nodes_share_a_machine_equally_and_yield_to_other_programs() {
        let mut machine = Machine { headroom: Arc::default(), nodes: Vec::new(), foreign: 0 };
        machine.add_node();
        assert_eq!(machine.run().0, [8000], "a lone node gets its budget");

        (0..7).for_each(|_| machine.add_node());
        let (_, peak) = machine.run();
        assert!(peak < Machine::BYTES / 5 * 4, "{} MiB in use", peak / MIB);
        machine.run();
        let (caches, _) = machine.run();
        assert!(caches.iter().all(|cache| (1150..1450).contains(cache)), "{caches:?}");

        machine.foreign = 13 << 30;
        assert_eq!(machine.run().0, [64; 8]);
        machine.foreign = 0;
        assert!(machine.run().0.iter().all(|cache| 1150 < *cache));
    }
}
