//! Statistics of a store, as plain numbers for the metrics.

/// Gauges and counters (totals since startup) of one shard's store.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct StoreStats {
    /// Gauge: bytes of the active memtable, overhead included.
    pub memtable_active_bytes: u64,
    /// Gauge: bytes of the frozen memtable, overhead included; 0 while no checkpoint runs.
    pub memtable_frozen_bytes: u64,
    /// Gauge: bytes of the object cache, overhead included.
    pub cache_bytes: u64,
    /// Gauge: bytes of appended records that have not been taken into a log batch yet.
    pub pending_bytes: u64,
    /// Gauge: log bytes since the last checkpoint.
    pub log_bytes: u64,
    pub appended_total: u64,
    /// Counter: log bytes appended, without padding.
    pub appended_bytes_total: u64,
    /// Counter: lookups answered by the memtables.
    pub memtable_hits_total: u64,
    /// Counter: lookups answered by the object cache, known absences included.
    pub cache_hits_total: u64,
    /// Counter: lookups that must ask the sorted store.
    pub cold_total: u64,
    /// Counter: disk reads that the shard's own thread has issued for lookups in the sorted store.
    pub device_reads_total: u64,
    /// Counter: lookups that fell back on the slow path, in which the store thread searches the full key indexes on
    /// disk.
    pub slow_gets_total: u64,
    /// Counter: lookups that needed no disk read, because the Bloom filter ruled out the key.
    pub filter_denied_total: u64,
    /// Counter: lookups of absent keys that passed the filter. The false-positive rate is
    /// `false positives / (false positives + denied)`.
    pub filter_false_positives_total: u64,
    /// Gauge: the size of the sorted store's key filter, in bytes.
    pub filter_bytes: u64,
    /// Gauge: the number of keys in the sorted store's key filter.
    pub filter_keys: u64,
    /// Gauge: the number of virtual nodes without a usable Bloom filter, for which no key can be ruled out. This
    /// happens if memory is short, or if their keys are not known (yet).
    pub filter_vnodes_open: u64,
    /// Counter: entries evicted from the cache for lack of space.
    pub cache_evictions_total: u64,
    /// Counter: objects that the sorted store could not read.
    pub unreadable_total: u64,
    pub checkpoints_total: u64,
    /// Counter: failed checkpoint attempts; the memtable stays frozen after each.
    pub checkpoints_failed_total: u64,
}
