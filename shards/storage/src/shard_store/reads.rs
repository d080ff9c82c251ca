//! The read path of a shard: looks up objects in memory, and merges them with reads from the sorted store. If both have
//! a key, the object in memory wins, because writes reach memory before the sorted store.

use super::checkpoint::Frozen;
use super::{ShardStore, bulk};
use crate::limits::SCAN_MEMTABLE_ENTRIES_MAX;
use crate::memory::checksums::CachedChecksums;
use crate::memory::hashed_key::HashedKey;
use crate::memory::memtable::{Entry, Memtable, stripes_of};
use crate::reads::cold_get::{ColdFound, ColdGet, ColdRead, ColdStep};
use crate::reads::scan::{Scan, Scanned};
use crate::record::Lsn;
use crate::sorted_store::{SortedStoreError, Stored};
use crate::wounds::Wounds;
use bytes::Bytes;
use rondo_protocol::ring::Token;
use std::io;
use std::sync::Arc;

/// The result of a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadResult {
    /// The newest object. It may have been written after the read began.
    Object {
        /// The encoded object.
        object: Bytes,
        /// The LSN of the log record that wrote the object. It is `Lsn(0)` if the object was read from the sorted
        /// store, where it is already durable.
        lsn: Lsn,
        /// True if a newer version of the object may have been lost.
        is_doubtful: bool,
    },
    /// No object is stored.
    Absent {
        /// True if the key may have had an object that was lost.
        is_doubtful: bool,
    },
    /// The stored object is damaged.
    Lost,
    /// The store is currently unreadable.
    Unreadable,
}

/// The result of a lookup that was answered from memory.
#[derive(Debug)]
pub struct MemoryHit<'a> {
    pub found: ReadResult,
    /// The slots in which the object's checksum and digest are cached. `None` if the lookup was answered without a
    /// memtable or cache entry.
    pub checksums: Option<CachedChecksums<'a>>,
}

impl ReadResult {
    fn of(object: Option<Bytes>, lsn: Lsn, is_doubtful: bool) -> ReadResult {
        match object {
            Some(object) => ReadResult::Object { object, lsn, is_doubtful },
            None => ReadResult::Absent { is_doubtful },
        }
    }
}

/// Looks up `key` in the active memtable and then in the frozen one, and returns the first entry found.
fn newest<'a>(active: &'a Memtable, frozen: &'a Frozen, key: &HashedKey<'_>) -> Option<&'a Entry> {
    active.find(key).or_else(|| frozen.table()?.find(key))
}

fn deliver(entry: &Entry, check: fn(&Bytes) -> bool, wounds: &Wounds) -> ReadResult {
    if !entry.is_valid(check) {
        return ReadResult::Unreadable;
    }
    entry.mark_read();
    ReadResult::of(entry.object.clone(), entry.lsn, wounds.doubt(entry.token, entry.lsn))
}

impl ShardStore {
    /// Looks up the newest object of a key in memory, without blocking. `None` means that the sorted store must be
    /// read, which [`ShardStore::begin_get`] starts.
    pub fn lookup(&mut self, token: Token, routed: &[u8]) -> Option<ReadResult> {
        let found = self.in_memory(token, routed);
        self.stats.cold_total += u64::from(found.is_none());
        found
    }

    /// Looks up a key in memory like `lookup`, but does not count a miss in the statistics. Use it if a miss will not
    /// be followed by a disk read.
    #[inline]
    pub fn in_memory(&mut self, token: Token, routed: &[u8]) -> Option<ReadResult> {
        self.in_memory_with_checksums(token, routed).map(|hit| hit.found)
    }

    /// Like `in_memory`, but also returns the object's cached checksum and digest.
    #[inline]
    pub fn in_memory_with_checksums(&mut self, token: Token, routed: &[u8]) -> Option<MemoryHit<'_>> {
        self.look_up(token, routed, true)
    }

    /// Like `in_memory_with_checksums`, but looks only in the memtables and the cache, and not in the filters.
    #[inline]
    pub fn held(&mut self, token: Token, routed: &[u8]) -> Option<MemoryHit<'_>> {
        self.look_up(token, routed, false)
    }

    /// The result for a key that is not [`held`](ShardStore::held), if the filters show that no run has it either.
    pub fn absent_from_runs(&mut self, token: Token) -> Option<MemoryHit<'static>> {
        let absent = self.absence(token)?;
        self.stats.filter_denied_total += u64::from(!self.sorted_is_empty);
        Some(absent)
    }

    #[inline]
    fn look_up(&mut self, token: Token, routed: &[u8], asks_filters: bool) -> Option<MemoryHit<'_>> {
        let key = HashedKey::new(&self.seeds, token, routed);
        if let Some(entry) = newest(&self.active, &self.frozen, &key) {
            self.stats.memtable_hits_total += 1;
            return Some(MemoryHit {
                found: deliver(entry, self.check, &self.wounds),
                checksums: Some(entry.checksums()),
            });
        }
        if let Some(known) = self.cache.get(&key) {
            self.stats.cache_hits_total += 1;
            self.hit_sample.on_hit(token, routed);
            // Pass `false` for `is_doubtful`: an object is never cached if a newer version of it may have been lost.
            return Some(MemoryHit {
                found: ReadResult::of(known.object.clone(), Lsn(0), false),
                checksums: Some(CachedChecksums { sum: &known.sum, digest: &known.digest }),
            });
        }
        let absent = asks_filters.then(|| self.absence(token))??;
        self.stats.filter_denied_total += u64::from(!self.sorted_is_empty);
        Some(absent)
    }

    fn absence(&self, token: Token) -> Option<MemoryHit<'static>> {
        let is_denied = || !self.filter.contains(token) && !bulk::covers(&self.changing, token);
        (self.sorted_is_empty || is_denied()).then(|| MemoryHit {
            found: ReadResult::of(None, Lsn(0), self.wounds.doubt(token, Lsn(0))),
            checksums: None,
        })
    }

    /// True if a key that is not in memory certainly has no record after `since`, and none was lost. Reads no file.
    pub fn has_nothing_after(&self, token: Token, since: Lsn) -> bool {
        let is_certain = !bulk::covers(&self.changing, token) && !self.wounds.doubt(token, Lsn(0));
        is_certain && !self.filter.may_have_after(token, since)
    }

    /// Looks up a key in the cache only, for use by tests. `None` means that the key is not cached, and `Some(None)`
    /// that it is cached as absent.
    #[cfg(any(test, feature = "testing"))]
    pub fn cached(&self, token: Token, routed: &[u8]) -> Option<Option<Bytes>> {
        self.cache.peek(&HashedKey::new(&self.seeds, token, routed)).map(|known| known.object.clone())
    }

    /// The records of the memtables in `tokens`, oldest table first, for use by tests. A removal has no object.
    #[cfg(any(test, feature = "testing"))]
    pub fn unflushed(&self, tokens: rondo_protocol::ring::TokenRange) -> Vec<(Token, Arc<[u8]>, Option<Stored>)> {
        let record = |entry: &Entry| {
            let stored = entry.object.clone().map(|object| Stored { object, lsn: entry.lsn });
            (entry.token, Arc::clone(&entry.routed), stored)
        };
        self.tables().flat_map(Memtable::entries).filter(|entry| tokens.contains(entry.token)).map(record).collect()
    }

    /// Starts a get that reads from the runs on disk, and returns its state and first step. The get ends either with
    /// [`ColdStep::Done`], which holds the result, or with [`ColdStep::Slow`], after which the store thread must read
    /// the key. In both cases the caller must pass the result to [`ShardStore::loaded`].
    pub fn begin_get(&mut self, read: ColdRead) -> (ColdGet, ColdStep) {
        let mut get = ColdGet::new(read, self.filter.clone());
        let step = get.next_run();
        let step = self.checked(&mut get, step);
        (get, step)
    }

    /// Continues a get with the result of the disk read that it requested.
    pub fn continue_get(&mut self, get: &mut ColdGet, pages: io::Result<&mut [u8]>) -> ColdStep {
        let step = get.on_pages(pages);
        self.checked(get, step)
    }

    /// Validates the next `step` of a lookup on disk, and counts it in the statistics. Normally returns `step`
    /// unchanged. Restarts the lookup if the data on disk has changed since it began, and hands it to the store thread
    /// if a bulk change concerns its key.
    fn checked(&mut self, get: &mut ColdGet, step: ColdStep) -> ColdStep {
        let is_stale = get.view.generation() != self.filter.generation();
        let step = if bulk::covers(&self.changing, get.read.token) {
            ColdStep::Slow
        } else if is_stale {
            get.restart(self.filter.clone())
        } else {
            step
        };
        match step {
            ColdStep::Read(_) => self.stats.device_reads_total += 1,
            ColdStep::Slow => self.stats.slow_gets_total += 1,
            ColdStep::Done(_) => {}
        }
        step
    }

    /// Caches the result of a read from the sorted store, and returns the answer for the reader.
    ///
    /// The caller must handle read results and checkpoint completions in the order in which the store thread sent them.
    /// If the key was written after the disk read, that write is then still in a memtable, where this function finds
    /// it. An outdated object therefore cannot enter the cache.
    pub fn loaded(&mut self, token: Token, routed: &[u8], found: ColdFound) -> ReadResult {
        let key = HashedKey::new(&self.seeds, token, routed);
        if let Some(newer) = newest(&self.active, &self.frozen, &key) {
            return deliver(newer, self.check, &self.wounds);
        }
        let (object, lsn) = match found {
            Ok(Some(Stored { object, .. })) if !(self.check)(&object) => {
                self.stats.unreadable_total += 1;
                return ReadResult::Unreadable;
            }
            Ok(Some(Stored { object, lsn })) => (Some(object), lsn),
            Ok(None) => {
                self.stats.filter_false_positives_total += u64::from(!self.filter.is_open(token));
                (None, Lsn(0))
            }
            Err(error) => {
                self.stats.unreadable_total += 1;
                let is_lost = matches!(error, SortedStoreError::Unreadable { .. });
                return if is_lost { ReadResult::Lost } else { ReadResult::Unreadable };
            }
        };
        let is_doubtful = self.wounds.doubt(token, lsn);
        if !is_doubtful {
            self.cache.insert(&key, Arc::from(routed), object.clone());
        }
        ReadResult::of(object, Lsn(0), is_doubtful)
    }

    /// Merges the memtables into a scan page from the sorted store. Newer objects replace older ones, and keys that
    /// exist only in the memtables are added. As with [`ShardStore::loaded`], results must be handled in the order in
    /// which the store thread sent them.
    ///
    /// The page may end earlier than it did in the sorted store, so that its cost does not grow with the memtables.
    pub fn scanned(&self, mut page: Scanned) -> Scanned {
        let (covered, keyspaces) = (page.covered(), page.scan.keyspace_mask());
        let (mut newer, mut wanted, mut reached) = (Vec::<&Entry>::new(), 0, None);
        for stripe in covered.into_iter().flat_map(stripes_of) {
            let is_full = page.scan.limits().entries_max <= wanted || SCAN_MEMTABLE_ENTRIES_MAX <= newer.len();
            if let Some(last) = reached.replace(stripe.last)
                && is_full
            {
                page.end_at(last);
                break;
            }
            let known = newer.len();
            newer.extend(self.active.entries_of_stripe(stripe, keyspaces));
            if let Some(frozen) = self.frozen.table() {
                let entries = frozen.entries_of_stripe(stripe, keyspaces);
                newer.extend(entries.filter(|entry| self.active.find(&entry.key()).is_none()));
            }
            let is_wanted = |entry: &&&Entry| page.scan.wants(entry.lsn) && page.scan.wants_key(&entry.routed);
            wanted += newer[known..].iter().filter(is_wanted).count();
        }
        page.with_newer(newer)
    }

    /// Answers a scan from the memtables if the sorted store is known to be empty; otherwise returns the scan as `Err`.
    pub fn scan_in_memory(&self, scan: Scan) -> Result<Scanned, Scan> {
        if self.sorted_is_empty { Ok(self.scanned(Scanned::of_nothing(scan))) } else { Err(scan) }
    }
}
