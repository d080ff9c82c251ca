//! The in-memory state of one shard's store, and the records that still have to reach the disk. No I/O happens here.
//!
//! ```text
//! append ──► active ──freeze──► waiting ──committed──► writing ──written──► settling ──checkpointed──► cache
//!              └──► pending ──take_batch──► the log
//! ```
//! An appended record enters the active memtable, and is queued for the log. A frozen memtable waits until all of it is
//! durable in the log, so that the sorted store never gets ahead of the log. It is then written to the sorted store,
//! and finally its entries move into the cache.
//!
//! A read searches the active memtable, the frozen memtable, the cache and the sorted store, in this order. It skips
//! the sorted store if the filter excludes the key. The cache holds only keys that are in neither memtable.

mod bulk;
mod cache_check;
mod checkpoint;
mod damage;
mod deletes;
mod drop_marks;
mod prefetch;
mod reads;

use crate::catalogue::RecentKeys;
use crate::filter::KeyFilter;
use crate::limits::{BATCH_BYTES_WANTED, OBJECT_BYTES_MAX, ROUTED_BYTES_MAX, StoreLimits, TABLE_BYTES_EACH};
use crate::memory::cache::ObjectCache;
use crate::memory::frozen::FrozenMemtable;
use crate::memory::hashed_key::HashedKey;
use crate::memory::memtable::Memtable;
use crate::planted::{StorageBug, is_planted};
use crate::record::{LogRecord, Lsn};
use crate::stats::StoreStats;
use crate::wal::{Batch, PendingRecord};
use crate::wounds::Wounds;
use ahash::RandomState;
use bulk::WaitingChange;
use bytes::Bytes;
use cache_check::HitSample;
use checkpoint::Frozen;
use damage::{ReportedBlocks, WoundRecord};
pub use drop_marks::DropMarking;
pub use prefetch::{FETCHED_TOGETHER_MAX, Purpose};
pub use reads::{MemoryHit, ReadResult};
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::VecDeque;
use std::sync::Arc;

/// The in-memory state of one shard's store. All methods are synchronous, and the shard calls them from its event loop.
#[derive(Debug)]
pub struct ShardStore {
    limits: StoreLimits,
    seeds: RandomState,
    active: Memtable,
    frozen: Frozen,
    /// The frozen memtable while the runs have it, and the manifest does not say so yet.
    written: Option<Arc<FrozenMemtable>>,
    /// An emptied memtable, kept so that the next memtable can reuse its allocations.
    room: Option<Memtable>,
    cache: ObjectCache,
    hit_sample: HitSample,
    /// The filter of the keys that the sorted store may have. It does not cover keys that are only in the memtables.
    filter: KeyFilter,
    vnode_bits: u8,
    pending: VecDeque<PendingRecord>,
    pending_bytes: usize,
    last_lsn: Lsn,
    committed: Lsn,
    /// The last LSN in the most recently frozen memtable. After a restart, it starts as the LSN of the last checkpoint.
    frozen_upto: Lsn,
    /// The last record of the last checkpoint that has ended.
    checkpointed: Lsn,
    hlc_bound: u64,
    sorted_is_empty: bool,
    waiting_change: Option<WaitingChange>,
    /// The token ranges that a bulk change is altering. Only the store thread can tell which keys exist there.
    changing: Vec<TokenRange>,
    /// True if the last bulk change that has begun places the piece of a fill.
    is_filling: bool,
    wounds: Wounds,
    wound_record: WoundRecord,
    blocks: Option<ReportedBlocks>,
    /// Checks that an object is well-formed. See [`ShardStore::check_objects`].
    check: fn(&Bytes) -> bool,
    /// The bytes logged since a memtable was last frozen. After a restart, it starts at the size of the existing log
    /// files.
    log_bytes: u64,
    stats: StoreStats,
}

impl ShardStore {
    /// Creates an empty in-memory state that continues after `last_lsn`. All records up to that LSN must be durable in
    /// the sorted store. If `sorted_is_empty` is true, the sorted store is known to be empty, so any key that is not in
    /// memory is absent. The ring has `2^vnode_bits` virtual nodes.
    pub fn new(
        limits: StoreLimits,
        vnode_bits: u8,
        last_lsn: Lsn,
        hlc_bound: u64,
        sorted_is_empty: bool,
    ) -> ShardStore {
        let seeds = RandomState::new();
        ShardStore {
            limits,
            active: Memtable::with_room_for(limits.memtable_keys()),
            frozen: Frozen::None,
            written: None,
            room: None,
            cache: ObjectCache::new(limits.cache_bytes_max, &seeds),
            hit_sample: HitSample::default(),
            seeds,
            filter: KeyFilter::unknown(),
            vnode_bits,
            pending: VecDeque::new(),
            pending_bytes: 0,
            last_lsn,
            committed: last_lsn,
            frozen_upto: last_lsn,
            checkpointed: last_lsn,
            hlc_bound,
            sorted_is_empty,
            waiting_change: None,
            changing: Vec::new(),
            is_filling: false,
            wounds: Wounds::default(),
            wound_record: WoundRecord::default(),
            blocks: None,
            check: |_| true,
            log_bytes: 0,
            stats: StoreStats::default(),
        }
    }

    /// Sets the function that validates each object on its first read. Reads return only valid objects.
    pub fn check_objects(&mut self, is_valid: fn(&Bytes) -> bool) {
        self.check = is_valid;
    }

    /// Installs a new key filter, which tells which keys the sorted store may have. After a write to the sorted store,
    /// a filter that includes the written keys must be installed before [`ShardStore::checkpointed`] or
    /// [`ShardStore::end_change`] is called. The store thread therefore sends the filter before it reports the write.
    pub fn take_filter(&mut self, filter: KeyFilter) {
        self.filter = filter;
    }

    /// True if the sorted store has a newer key filter than this shard uses. The old filter keeps compacted files open,
    /// so their disk space cannot be freed. The caller should then request the new filter with
    /// [`crate::StoreRequest::Filter`].
    pub fn is_filter_outdated(&self) -> bool {
        self.filter.is_outdated()
    }

    /// Puts `record` into the memtable and queues it for the log.
    ///
    /// # Panics
    /// If `lsn` does not follow the last record, or a length exceeds its limit: the caller checks both.
    pub fn append(&mut self, lsn: Lsn, record: LogRecord<'_>) {
        let pending = self.remember(lsn, record);
        let bytes = pending.encoded_bytes();
        self.pending_bytes += bytes;
        self.stats.appended_total += 1;
        self.stats.appended_bytes_total += bytes as u64;
        self.pending.push_back(pending);
        self.settle();
    }

    /// Adds a record that the log already holds, during recovery.
    pub(crate) fn replay(&mut self, lsn: Lsn, record: LogRecord<'_>) {
        self.remember(lsn, record);
        self.committed = lsn;
    }

    /// Advances the last LSN to `lsn` during recovery, past log records that were lost. Their LSNs are not reused.
    pub(crate) fn skip_lost(&mut self, lsn: Lsn) {
        assert!(self.last_lsn <= lsn, "{lsn} is lost, but {} is there", self.last_lsn);
        self.last_lsn = lsn;
        self.committed = lsn;
    }

    fn remember(&mut self, lsn: Lsn, record: LogRecord<'_>) -> PendingRecord {
        assert_eq!(lsn, self.last_lsn.next(), "records are appended in order");
        self.last_lsn = lsn;
        let pending = match record {
            LogRecord::Object { token, routed, object } => {
                assert!(routed.len() <= ROUTED_BYTES_MAX, "a routed key of {} bytes", routed.len());
                assert!(object.len() <= OBJECT_BYTES_MAX, "an object of {} bytes", object.len());
                let routed = self.put(token, routed, Some(&object), lsn);
                PendingRecord::Object { token, routed, object }
            }
            LogRecord::Removed { token, routed } => {
                assert!(routed.len() <= ROUTED_BYTES_MAX, "a routed key of {} bytes", routed.len());
                PendingRecord::Removed { token, routed: self.put(token, routed, None, lsn) }
            }
            LogRecord::HlcBound(bound) => {
                self.hlc_bound = self.hlc_bound.max(bound);
                PendingRecord::HlcBound(bound)
            }
        };
        self.log_bytes += pending.encoded_bytes() as u64;
        pending
    }

    fn put(&mut self, token: Token, routed: &[u8], object: Option<&[u8]>, lsn: Lsn) -> Arc<[u8]> {
        let key = HashedKey::new(&self.seeds, token, routed);
        let (routed, mut is_new) = self.active.put(&key, object, lsn);
        if is_planted(StorageBug::WriteKeepsCacheEntry) {
            is_new = false;
        }
        if is_new {
            self.cache.remove(&key);
        }
        routed
    }

    /// Resizes the object cache by one bounded step towards `bytes_max`, capped at the limit that the store was created
    /// with. A step frees a part of a retired memtable instead, if there is one. Returns true if further steps are needed.
    pub fn resize_cache(&mut self, bytes_max: usize) -> bool {
        self.cache.set_limit(bytes_max.min(self.limits.cache_bytes_max));
        self.free_retired_entries() || self.cache.trim()
    }

    /// Takes the next batch of pending records; `None` if there are none.
    pub fn take_batch(&mut self) -> Option<Batch> {
        self.take_batch_of(BATCH_BYTES_WANTED)
    }

    /// Like [`ShardStore::take_batch`], but ends the batch with the record that reaches `bytes_wanted` bytes.
    pub fn take_batch_of(&mut self, bytes_wanted: usize) -> Option<Batch> {
        let bytes_wanted = bytes_wanted.clamp(1, BATCH_BYTES_WANTED);
        let behind = self.pending.len() as u64;
        let first_lsn = Lsn(self.last_lsn.0 + 1 - behind);
        let mut batch = Batch::new(first_lsn);
        batch.reserve(self.pending.len().min(BATCH_BYTES_WANTED / TABLE_BYTES_EACH));
        while batch.records() == 0 || batch.payload_bytes() < bytes_wanted {
            let Some(record) = self.pending.pop_front() else { break };
            self.pending_bytes -= record.encoded_bytes();
            batch.push(record);
        }
        (batch.records() != 0).then_some(batch)
    }

    /// True if some appended records have not been taken into a log batch yet.
    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// The size in bytes of the records that have not been taken into a log batch yet.
    pub fn pending_bytes(&self) -> usize {
        self.pending_bytes
    }

    /// Records that the log is durable up to `lsn`.
    pub fn committed(&mut self, lsn: Lsn) {
        assert!(lsn <= self.last_lsn, "{lsn} is durable but the last record is {}", self.last_lsn);
        self.committed = self.committed.max(lsn);
    }

    pub fn last_lsn(&self) -> Lsn {
        self.last_lsn
    }

    pub fn committed_lsn(&self) -> Lsn {
        self.committed
    }

    pub fn hlc_bound(&self) -> u64 {
        self.hlc_bound
    }

    /// Estimates how many deleted or expiring objects in the memtables cannot be purged yet at the time `horizon`.
    pub fn dead_objects(&self, horizon: u64) -> u64 {
        self.tables().map(|table| table.purgeable.waiting(horizon)).sum()
    }

    /// Samples the active memtable's keys into `recent`, one chunk per call. Returns true once the whole memtable has
    /// been visited.
    pub fn sample_recent(&self, recent: &mut RecentKeys) -> bool {
        recent.visit(&self.active, self.frozen_upto)
    }

    pub fn stats(&self) -> StoreStats {
        StoreStats {
            memtable_active_bytes: self.active.bytes() as u64,
            memtable_frozen_bytes: self.frozen.bytes(),
            cache_bytes: self.cache.bytes() as u64,
            pending_bytes: self.pending_bytes as u64,
            log_bytes: self.log_bytes,
            cache_evictions_total: self.cache.evictions(),
            filter_bytes: self.filter.bytes() as u64,
            filter_keys: self.filter.keys(),
            filter_vnodes_open: self.filter.vnodes_open(self.vnode_bits).into(),
            ..self.stats
        }
    }
}
