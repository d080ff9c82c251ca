//! The counters that a shard keeps about its log and store.

/// Counters of a shard's log and store since its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreCounters {
    /// Batches made durable.
    pub wal_syncs: u64,
    /// Bytes appended to the log.
    pub wal_bytes: u64,
    /// The number of failed log batch writes. A failed batch is kept and retried.
    pub wal_refusals: u64,
    /// The time for which backpressure has delayed log batches, in microseconds.
    pub writes_delayed_micros: u64,
    /// The number of times that the disk's health state has changed, for example to full or stalled.
    pub disk_changes: u64,
    /// Failures of the sorted store, each followed by an attempt to reopen it.
    pub store_failures: u64,
    /// Reads that the sorted store could not answer.
    pub lookup_failures: u64,
    /// Copies from peers that were taken as later than the object on the disk, without reading it.
    pub blind_overwrites: u64,
    /// Device reads for gets, and the sum of their latencies in microseconds.
    pub timed_reads: u64,
    pub read_micros: u64,
}
