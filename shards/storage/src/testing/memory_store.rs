//! A sorted store in memory, for tests and the simulator.
//!
//! It has two maps: the data that readers see, and the data that would survive a power cut.

use crate::bulk::{ExportedPage, Import, Offered, RangeExport};
use crate::filter::KeyFilter;
use crate::keys::{split_stored_key, stored_key, token_at};
use crate::memory::frozen::FrozenMemtable;
use crate::purge::purge_at;
use crate::record::Lsn;
use crate::runs::PageReader;
use crate::sorted_store::{
    FlushTask, PageLimits, ScanEntry, ScanPage, SortedEntry, SortedStore, SortedStoreError, StoreSizes, Stored,
};
use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use xxhash_rust::xxh3::xxh3_64;

/// An entry of the in-memory test store: an object or a tombstone, with a flag that simulates damage.
#[derive(Clone, Debug)]
struct Kept {
    object: Option<Bytes>,
    lsn: Lsn,
    is_damaged: bool,
}

impl Kept {
    fn purge_at(&self) -> u64 {
        self.object.as_deref().map_or(0, purge_at)
    }
}

/// The simulated disk. It holds the durable entries, and the unflushed entries that a power cut may lose.
#[derive(Clone, Debug, Default)]
struct Platter {
    durable: BTreeMap<Vec<u8>, Kept>,
    /// The entries written since the last completed flush, which a crash may lose.
    changed: BTreeMap<Vec<u8>, Kept>,
    upto: Lsn,
}

/// An in-memory sorted store for tests that tracks which entries are durable. [`MemorySortedStore::crash`] discards
/// those that were not flushed.
#[derive(Debug, Default)]
pub struct MemorySortedStore {
    seen: BTreeMap<Vec<u8>, Kept>,
    /// The cached key filter over the entries that readers see. It is reset to `None` whenever they change.
    filter: Mutex<Option<KeyFilter>>,
    horizon: u64,
    platter: Arc<Mutex<Platter>>,
}

impl Clone for MemorySortedStore {
    /// A deep copy that shares nothing with the original.
    fn clone(&self) -> MemorySortedStore {
        MemorySortedStore {
            seen: self.seen.clone(),
            filter: Mutex::default(),
            horizon: self.horizon,
            platter: Arc::new(Mutex::new(self.platter().clone())),
        }
    }
}

fn lock(platter: &Mutex<Platter>) -> MutexGuard<'_, Platter> {
    platter.lock().unwrap_or_else(PoisonError::into_inner)
}

impl MemorySortedStore {
    pub fn new() -> MemorySortedStore {
        MemorySortedStore::default()
    }

    fn platter(&self) -> MutexGuard<'_, Platter> {
        lock(&self.platter)
    }

    /// Simulates a power cut. `keep` is called, in key order, for each stored key that has changed since the last
    /// flush. The change is lost unless `keep` returns true.
    pub fn crash(&mut self, mut keep: impl FnMut(&[u8]) -> bool) {
        let mut platter = self.platter();
        let mut changed = core::mem::take(&mut platter.changed);
        changed.retain(|key, _| keep(key));
        platter.durable.append(&mut changed);
        let left = platter.clone();
        drop(platter);
        self.seen = left.durable.clone();
        self.filter = Mutex::default();
        // Use a new `Arc`, so that a flush that began before the crash cannot change the state after it.
        self.platter = Arc::new(Mutex::new(left));
    }

    /// Makes a stored object unreadable. Returns false if the key is not stored.
    pub fn damage(&mut self, token: Token, routed: &[u8]) -> bool {
        let key = stored_key(token, routed);
        let mut platter = lock(&self.platter);
        let Platter { durable, changed, .. } = &mut *platter;
        let found = [&mut self.seen, durable, changed].map(|map| map.get_mut(&key).map(|kept| kept.is_damaged = true));
        found.iter().any(Option::is_some)
    }

    pub fn len(&self) -> usize {
        self.seen.values().filter(|kept| kept.object.is_some()).count()
    }

    /// True if the store has no object.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn apply(&mut self, entry: &SortedEntry<'_>) {
        let key = stored_key(entry.token, entry.routed);
        let kept = Kept { object: entry.object.cloned(), lsn: entry.lsn, is_damaged: false };
        self.platter().changed.insert(key.clone(), kept.clone());
        if self.seen.insert(key, kept).is_none() {
            self.filter = Mutex::default();
        }
    }

    fn flush_task(&mut self, upto: Lsn) -> FlushTask {
        let platter = self.platter.clone();
        Box::new(move || {
            let mut platter = lock(&platter);
            let mut changed = core::mem::take(&mut platter.changed);
            platter.durable.append(&mut changed);
            platter.upto = platter.upto.max(upto);
            Ok(())
        })
    }
}

impl SortedStore for MemorySortedStore {
    fn get(&self, token: Token, routed: &[u8]) -> Result<Option<Stored>, SortedStoreError> {
        let Some(kept) = self.seen.get(&stored_key(token, routed)) else { return Ok(None) };
        if kept.is_damaged {
            return Err(SortedStoreError::Unreadable { what: "damaged on purpose".to_owned() });
        }
        Ok(kept.object.clone().map(|object| Stored { object, lsn: kept.lsn }))
    }

    fn scan(&self, tokens: TokenRange, limits: PageLimits, whole: bool) -> Result<ScanPage, SortedStoreError> {
        let (mut page, mut bytes, mut reached) = (ScanPage::default(), 0, None);
        for (key, kept) in self.seen.range(stored_key(tokens.first, b"")..) {
            let Some((token, routed)) = split_stored_key(key).filter(|(token, _)| *token <= tokens.last) else {
                break;
            };
            let is_full = limits.entries_max <= page.entries.len() + page.unreadable.len() || limits.bytes_max <= bytes;
            if reached.replace(token) != Some(token) && is_full {
                page.next = Some(token);
                break;
            }
            if kept.is_damaged {
                page.unreadable.push(key.clone());
            } else {
                let (routed, digest) = (Bytes::copy_from_slice(routed), kept.object.as_deref().map(xxh3_64));
                let (object, purge_at) = (kept.object.clone().filter(|_| whole), kept.purge_at());
                let object_bytes = kept.object.as_ref().map_or(0, |object| object.len() as u32);
                page.entries.push(ScanEntry { token, routed, digest, object, object_bytes, lsn: kept.lsn, purge_at });
                bytes += page.entries.last().map_or(0, ScanEntry::bytes);
            }
        }
        Ok(page)
    }

    fn scan_since(
        &self,
        tokens: TokenRange,
        limits: PageLimits,
        whole: bool,
        since: Lsn,
    ) -> Result<ScanPage, SortedStoreError> {
        let mut page = self.scan(tokens, limits, whole)?;
        page.entries.retain(|entry| since < entry.lsn);
        Ok(page)
    }

    fn export(&self, export: &RangeExport) -> Result<ExportedPage, SortedStoreError> {
        let limits = PageLimits { entries_max: usize::MAX, bytes_max: export.bytes_max.max(1) };
        let page = self.scan(export.range, limits, true)?;
        let wanted = || page.entries.iter().filter(|entry| export.wants(entry.token, &entry.routed));
        let entries = wanted().map(|ScanEntry { token, routed, object, lsn, .. }| SortedEntry {
            token: *token,
            routed,
            object: object.as_ref(),
            lsn: *lsn,
        });
        Ok(ExportedPage {
            records: super::records_of(entries),
            next: page.next,
            has_omitted: !page.unreadable.is_empty(),
            lsn_max: wanted().map(|entry| entry.lsn).max().unwrap_or_default(),
            ..ExportedPage::default()
        })
    }

    /// Unlike a store of runs, it shows the records of a piece before that has ended.
    fn import(&mut self, mut import: Import) -> FlushTask {
        let added = import.pages.iter().enumerate().try_for_each(|(page, sent)| {
            let reader = PageReader::new(&sent.records)?;
            for record in reader.records() {
                let record = record?;
                let object = reader.object(&record)?;
                let Some((token, routed)) = split_stored_key(record.key) else { continue };
                let offered = Offered { page, token, routed, object: Some(&object), purge_at: purge_at(&object) };
                if (import.accept)(offered) && self.get(token, routed) == Ok(None) {
                    self.apply(&SortedEntry { token, routed, object: Some(&object), lsn: Lsn(0) });
                }
            }
            std::io::Result::Ok(())
        });
        let upto = self.platter().upto;
        match added {
            Ok(()) => self.flush_task(upto),
            Err(error) => Box::new(move || Err(SortedStoreError::Failed(error.to_string()))),
        }
    }

    fn drop_ranges(&mut self, ranges: &[TokenRange]) -> FlushTask {
        let stays = |key: &Vec<u8>, _: &mut Kept| !ranges.iter().any(|range| range.contains(token_at(key)));
        self.seen.retain(stays);
        let mut platter = lock(&self.platter);
        platter.durable.retain(stays);
        platter.changed.retain(stays);
        Box::new(|| Ok(()))
    }

    fn checkpoint(&mut self, table: &Arc<FrozenMemtable>) -> FlushTask {
        table.in_ring_order().for_each(|entry| self.apply(&entry));
        self.flush_task(table.last_lsn())
    }

    fn filter(&self) -> KeyFilter {
        let mut filter = self.filter.lock().unwrap_or_else(PoisonError::into_inner);
        let tokens = self.seen.keys().map(|key| token_at(key));
        filter.get_or_insert_with(|| KeyFilter::of_tokens(tokens)).clone()
    }

    fn durable_upto(&self) -> Result<Lsn, SortedStoreError> {
        Ok(self.platter().upto)
    }

    /// Immediately purges the deleted and expired objects that compaction could drop at the time `horizon`.
    fn set_horizon(&mut self, horizon: u64) {
        let stays = |_: &Vec<u8>, kept: &mut Kept| !(1..=horizon).contains(&kept.purge_at());
        self.horizon = horizon;
        self.seen.retain(stays);
        let mut platter = lock(&self.platter);
        platter.durable.retain(stays);
        platter.changed.retain(stays);
    }

    fn sizes(&self) -> StoreSizes {
        let dead_objects = self.seen.values().filter(|kept| self.horizon < kept.purge_at()).count() as u64;
        let bytes =
            self.seen.iter().map(|(key, kept)| (key.len() + kept.object.as_ref().map_or(0, Bytes::len)) as u64).sum();
        StoreSizes { live_bytes: bytes, dead_objects, is_indexed: true, ..StoreSizes::default() }
    }
}
