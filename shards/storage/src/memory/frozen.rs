//! A memtable that accepts no more writes and waits for its checkpoint.

use super::memtable::{Entry, Memtable};
use crate::record::Lsn;
use crate::sorted_store::SortedEntry;
use core::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// An immutable memtable, to be written by a checkpoint. Shared with the store thread, which sorts it.
#[derive(Debug)]
pub struct FrozenMemtable {
    pub(crate) table: Memtable,
    pub(crate) last_lsn: Lsn,
    pub(crate) hlc_bound: u64,
    /// The previous frozen memtable, if it still has entries that were never moved into the object cache. It is
    /// attached here so that the thread writing this checkpoint frees it. Freeing tens of thousands of objects would
    /// stall the shard's own thread.
    leftover: Mutex<Option<Arc<FrozenMemtable>>>,
    /// True once something waits for the checkpoint of this memtable, which then has no rate limit.
    is_awaited: AtomicBool,
}

impl FrozenMemtable {
    pub(crate) fn new(
        table: Memtable,
        last_lsn: Lsn,
        hlc_bound: u64,
        leftover: Option<Arc<FrozenMemtable>>,
    ) -> FrozenMemtable {
        FrozenMemtable {
            table,
            last_lsn,
            hlc_bound,
            leftover: Mutex::new(leftover),
            is_awaited: AtomicBool::new(false),
        }
    }

    pub(crate) fn set_awaited(&self) {
        self.is_awaited.store(true, Ordering::Relaxed);
    }

    /// True if the checkpoint of this memtable has no rate limit; see [`crate::ShardStore::hurry_checkpoint`].
    pub fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::Relaxed)
    }

    /// Creates an empty frozen memtable. Checkpointing it writes no keys, but advances the sorted store's durable LSN
    /// to `upto`.
    pub(crate) fn of_nothing(upto: Lsn) -> Arc<FrozenMemtable> {
        Arc::new(FrozenMemtable::new(Memtable::default(), upto, 0, None))
    }

    /// Returns the entries in token order, for writing to the sorted store. As a side effect, frees any remains of the
    /// previous frozen memtable, to keep that work off the shard's thread.
    pub(crate) fn in_ring_order(&self) -> impl Iterator<Item = SortedEntry<'_>> {
        drop(self.leftover.lock().unwrap_or_else(PoisonError::into_inner).take());
        self.table.sorted().into_iter().map(|place| {
            let Entry { token, routed, object, lsn, .. } = self.table.entry(place);
            SortedEntry { token: *token, routed, object: object.as_ref(), lsn: *lsn }
        })
    }

    /// The last LSN that the checkpoint covers. All records up to it are durable in the log.
    pub fn last_lsn(&self) -> Lsn {
        self.last_lsn
    }

    /// Returns an upper bound on the timestamps that the hybrid logical clock has issued, as of `last_lsn`. It is the
    /// largest such bound written to the log up to that point.
    pub fn hlc_bound(&self) -> u64 {
        self.hlc_bound
    }

    /// The memory used by the table's keys, objects and overhead, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.table.bytes() as u64
    }

    pub fn len(&self) -> usize {
        self.table.len()
    }

    /// True if the memtable has no keys. Even then, its `hlc_bound` (a bound on issued timestamps) may have to be
    /// saved.
    pub fn is_empty(&self) -> bool {
        self.table.len() == 0
    }
}
