//! A shard's sorted store, without files: it loses in a power cut what it had not flushed.
//!
//! The worker that reads and writes it is the shipped one.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use rondo_storage::sorted_store::{FlushTask, ScanPage, StoreSizes};
use rondo_storage::{
    FrozenTable, KeyFilter, Lsn, MemorySortedStore, PageLimits, SortedStore, SortedStoreError, Stored,
};

use crate::random::{Permille, Random};

/// A sorted store that outlives the lives of its node.
#[derive(Clone, Debug, Default)]
pub struct SharedStore(Arc<Mutex<MemorySortedStore>>);

impl SharedStore {
    /// A power cut: each change that was not flushed is kept or lost on its own.
    pub fn crash(&self, kept: Permille, random: &mut Random) {
        self.store().crash(|_| random.happens(kept));
    }

    /// Another one with the same in it.
    pub fn copy(&self) -> SharedStore {
        SharedStore(Arc::new(Mutex::new(self.store().clone())))
    }

    /// The object of a key is no longer what was written. False if there is none.
    pub fn rot(&self, token: u128, routed: &[u8]) -> bool {
        self.store().damage(token, routed)
    }

    /// The object stored under a key.
    pub fn find(&self, token: u128, routed: &[u8]) -> Option<Bytes> {
        self.get(token, routed).ok().flatten().map(|stored| stored.object)
    }

    fn store(&self) -> MutexGuard<'_, MemorySortedStore> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SortedStore for SharedStore {
    fn get(&self, token: u128, routed: &[u8]) -> Result<Option<Stored>, SortedStoreError> {
        self.store().get(token, routed)
    }
    fn scan(&self, first: u128, last: u128, limits: PageLimits, whole: bool) -> Result<ScanPage, SortedStoreError> {
        self.store().scan(first, last, limits, whole)
    }
    fn checkpoint(&mut self, table: &Arc<FrozenTable>) -> FlushTask {
        self.store().checkpoint(table)
    }
    fn ingest(&mut self, table: &Arc<FrozenTable>) -> FlushTask {
        self.store().ingest(table)
    }
    fn scan_since(
        &self,
        first: u128,
        last: u128,
        limits: PageLimits,
        whole: bool,
        since: Lsn,
    ) -> Result<ScanPage, SortedStoreError> {
        self.store().scan_since(first, last, limits, whole, since)
    }
    fn export(
        &self,
        first: u128,
        last: u128,
        bytes_max: usize,
        keep: &dyn Fn(u128, &[u8]) -> bool,
    ) -> Result<(Bytes, Option<u128>), SortedStoreError> {
        self.store().export(first, last, bytes_max, keep)
    }
    fn import(&mut self, chunks: Vec<Bytes>, accept: rondo_storage::Accept) -> FlushTask {
        self.store().import(chunks, accept)
    }
    fn drop_ranges(&mut self, ranges: &[(u128, u128)]) -> FlushTask {
        self.store().drop_ranges(ranges)
    }
    fn write_deletes(&mut self, deletes: &Arc<FrozenTable>) -> Result<(), SortedStoreError> {
        self.store().write_deletes(deletes)
    }
    fn filter(&self) -> KeyFilter {
        self.store().filter()
    }
    fn durable_upto(&self) -> Result<Lsn, SortedStoreError> {
        self.store().durable_upto()
    }
    fn set_horizon(&mut self, horizon: u64) {
        self.store().set_horizon(horizon);
    }
    fn sizes(&self) -> StoreSizes {
        self.store().sizes()
    }
}
