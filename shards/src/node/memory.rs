//! Computes an upper bound on a node's memory: the sum of each component's maximum, regardless of what clients and
//! peers do.

use core::fmt;

use rondo_driver::clients::limits::{CLIENTS_BYTES_MAX, CONNECTION_BYTES_IDLE};
use rondo_protocol::limits::{
    FILL_QUEUED_BYTES, FILL_SLOTS, LINKS_WAITING_BYTES_MAX, OBJECT_BYTES_MAX, OBJECTS_ANSWER_BYTES,
    PEER_SCANS_BYTES_MAX, PULLS_MAX, RECORDS_BYTES_MAX, WATCH_MEMORY_BYTES, WRITE_BYTES_IN_FLIGHT_MAX,
};
use rondo_script::limits::INTERPRETER_BYTES_MAX;
use rondo_storage::StoreLimits;
use rondo_storage::limits::{BATCH_BYTES_MAX, BUCKET_PART_BYTES};

use crate::config::{CacheSizing, NodeConfig};
use crate::limits::OUTBOXES_BYTES_MAX;

/// Memory of a sorted store besides its caches and filters, in bytes: 96 MiB for a compaction, 16 MiB for scans and 8
/// MiB for reads from disk.
const ENGINE_BYTES_BESIDE_CACHE: u64 = 120 << 20;
/// The part of a sorted store's working memory that only the largest compactions use, in bytes.
const ENGINE_PEAK_BYTES: u64 = 56 << 20;
/// Memory of an executor with its io_uring rings, read buffers and counters, in bytes.
const SHARD_BYTES: u64 = 16 << 20;
/// Memory per shard for a backup to object storage, in bytes. It holds two parts of a multipart upload, plus a copy of
/// the part being sent.
const UPLOAD_BYTES: u64 = 3 * BUCKET_PART_BYTES as u64;
/// Maximum memory of REST and gRPC requests in progress, with bodies and answers, in bytes. The HTTP server enforces
/// the limit.
pub const HTTP_BYTES_MAX: usize = 88 << 20;
/// Memory of the program, its HTTP threads, the script interpreter and allocator overhead, in bytes.
const PROCESS_BYTES: u64 = (48 << 20) + (HTTP_BYTES_MAX + INTERPRETER_BYTES_MAX) as u64;

/// The memory budget for anti-entropy repair, in bytes. It covers the Merkle trees, the repair responses and the
/// received records. Each response may exceed its usual size by one object of the maximum size. Each fill slot may
/// get one more page when the queue is full, and keeps the summary of its piece.
const REPAIR_BYTES: usize = PEER_SCANS_BYTES_MAX
    + PULLS_MAX * (OBJECTS_ANSWER_BYTES + OBJECT_BYTES_MAX)
    + FILL_QUEUED_BYTES
    + FILL_SLOTS * RECORDS_BYTES_MAX
    + rondo_storage::limits::FILL_SUMMARY_BYTES_MAX
    + rondo_protocol::limits::COMPARISONS_BYTES_MAX;

/// Upper bounds on the memory of each component of a node, in bytes, summed over all shards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryBound {
    /// Memory for records waiting to be written to the log, and for the batch that is being written.
    pub log: u64,
    /// Two memtables per shard: one fills while the other is written to the sorted store.
    pub memtables: u64,
    /// Memory for the object caches. The caches can also borrow memory that the Bloom filters leave unused; that memory
    /// is counted in `filter`, not here.
    pub cache: u64,
    /// Memory for the in-memory metadata of the sorted files: Bloom filters, fences and directories.
    pub filter: u64,
    /// Memory of the storage engines: their caches, plus 30 % for untracked overhead, and their buffers.
    pub engine: u64,
    /// Memory for clients: partly received requests, requests in progress, watches on keys, and unsent replies.
    pub clients: u64,
    /// Memory for unsent messages to slow peers, and for forwarded writes.
    pub peers: u64,
    /// Memory for the data that replicas exchange while they compare and repair their contents.
    pub repair: u64,
    /// Memory that no size setting controls: the overhead of the process and of each shard, including backup upload
    /// buffers.
    pub fixed: u64,
}

impl MemoryBound {
    pub fn of(config: &NodeConfig) -> MemoryBound {
        let limits = config.store_limits();
        let shards = u64::from(config.shards.get());
        let has_peers = u64::from(!config.join.is_empty());
        let engine = config.store_cache_bytes as u64 * 13 / 10 + ENGINE_BYTES_BESIDE_CACHE;
        MemoryBound {
            log: shards * (limits.pending_bytes_max + BATCH_BYTES_MAX) as u64,
            memtables: shards * 2 * limits.memtable_bytes_max as u64,
            cache: shards * config.cache_bytes as u64,
            filter: shards * config.filter_bytes as u64,
            engine: shards * engine,
            clients: shards
                * (CLIENTS_BYTES_MAX + WATCH_MEMORY_BYTES + config.connections_max * CONNECTION_BYTES_IDLE) as u64,
            peers: shards
                * has_peers
                * (OUTBOXES_BYTES_MAX + LINKS_WAITING_BYTES_MAX + WRITE_BYTES_IN_FLIGHT_MAX) as u64,
            repair: shards * has_peers * REPAIR_BYTES as u64,
            fixed: shards * (SHARD_BYTES + UPLOAD_BYTES) + PROCESS_BYTES,
        }
    }

    pub fn total(&self) -> u64 {
        let MemoryBound { log, memtables, cache, filter, engine, clients, peers, repair, fixed } = *self;
        log + memtables + cache + filter + engine + clients + peers + repair + fixed
    }

    /// Returns the minimum memory that a node with `config` needs to start, in bytes.
    ///
    /// This is the worst-case memory use, minus the peaks from compaction, uploads, watches, repair, HTTP and scripts.
    /// These peaks are short and seldom coincide. Counting them could also keep an upgraded node from starting on a
    /// machine that was large enough before.
    pub fn required(config: &NodeConfig) -> u64 {
        let bound = MemoryBound::of(config);
        let peaks = u64::from(config.shards.get()) * (ENGINE_PEAK_BYTES + UPLOAD_BYTES + WATCH_MEMORY_BYTES as u64);
        bound.total() - peaks - bound.repair - (HTTP_BYTES_MAX + INTERPRETER_BYTES_MAX) as u64
    }
}

impl fmt::Display for MemoryBound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mib = |bytes: u64| bytes.div_ceil(1 << 20);
        let MemoryBound { log, memtables, cache, filter, engine, clients, peers, repair, fixed } = *self;
        write!(
            f,
            "{} MiB: log {}, memtables {}, cache {}, filter {}, engine {}, clients {}, peers {}, repair {}, \
             fixed {}",
            mib(self.total()),
            mib(log),
            mib(memtables),
            mib(cache),
            mib(filter),
            mib(engine),
            mib(clients),
            mib(peers),
            mib(repair),
            mib(fixed),
        )
    }
}

impl NodeConfig {
    pub(crate) fn store_limits(&self) -> StoreLimits {
        let defaults = StoreLimits::default();
        StoreLimits {
            memtable_bytes_max: self.memtable_bytes,
            cache_bytes_max: match self.cache_sizing {
                CacheSizing::Fixed => self.cache_bytes,
                CacheSizing::Borrowing | CacheSizing::Yielding => self.cache_bytes + self.filter_bytes,
            },
            // If the log stalls, let at most one memtable's worth of unwritten records pile up.
            pending_bytes_max: defaults.pending_bytes_max.min(self.memtable_bytes),
            ..defaults
        }
    }
}
