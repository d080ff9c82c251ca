//! Test fixtures: stores with each engine, and shared helpers.
use crate::keyring;
use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::sorted_store::ScanEntry;
use rondo_storage::testing::purged_at;
use rondo_storage::testing::table_of;
use rondo_storage::{
    ColdFound, ColdRead, ColdStep, Engine, FrozenMemtable, Lsn, PageLimits, RunStore, STORE_DIR, ShardStore,
    SortedEntry, SortedStore, StoreConfig, StoreLimits, open_store, write_checkpoint,
};
use std::path::PathBuf;
use std::sync::Arc;
use tempfile::TempDir;

/// Small, so that most reads of a test go to the files.
pub const CACHE_BYTES: u64 = 1 << 20;

/// Memory for all filters that a test needs.
pub const FILTER_BYTES: usize = 1 << 20;

/// Objects whose purge times are 70 and `u64::MAX`.
pub const GONE_AT_70: &[u8] = &purged_at(70);
pub const GONE_LAST: &[u8] = &purged_at(u64::MAX);

/// A directory with a store in it.
pub struct Home {
    pub engine: Engine,
    /// Memory for filters and fences; without any, gets search the summaries.
    pub filter_bytes: usize,
    pub dir: TempDir,
}

impl Home {
    /// A store without memory for filters, whose catalogue is in `engine`.
    pub fn new(engine: Engine) -> Home {
        Home { engine, filter_bytes: 0, dir: TempDir::new().expect("a directory") }
    }

    /// A store with this much memory for filters and fences.
    pub fn with_filters(filter_bytes: usize) -> Home {
        Home { filter_bytes, ..Home::new(Engine::Sled) }
    }

    /// A store of each kind.
    pub fn all() -> impl Iterator<Item = Home> {
        Engine::ALL.map(Home::new).into_iter().chain([Home::with_filters(FILTER_BYTES)])
    }

    pub fn path(&self) -> PathBuf {
        self.dir.path().join(STORE_DIR)
    }

    pub fn open(&self) -> Box<dyn SortedStore> {
        open_store(self.dir.path(), &self.config()).expect("opened")
    }

    fn config(&self) -> StoreConfig {
        StoreConfig {
            engine: self.engine,
            cache_bytes: CACHE_BYTES,
            filter_bytes: self.filter_bytes,
            keyring: keyring(),
        }
    }

    pub fn open_runs(&self) -> RunStore {
        RunStore::open(&self.path(), &self.config()).expect("opened")
    }
}

pub fn put(store: &mut dyn SortedStore, lsn: u64, token: Token, routed: &str, object: &[u8]) {
    let object = Bytes::copy_from_slice(object);
    let entry = SortedEntry { token, routed: routed.as_bytes(), object: Some(&object), lsn: Lsn(lsn) };
    write_checkpoint(store, &table_of([entry], Lsn(lsn))).expect("written");
}

/// A table with one object for each of the first `keys` tokens, numbered from `upto + 1`.
pub fn checkpoint(upto: u64, keys: u64, object: impl Fn(u64) -> Vec<u8>) -> Arc<FrozenMemtable> {
    let objects: Vec<Bytes> = (0..keys).map(|key| object(key).into()).collect();
    let entries = objects.iter().zip(1..).map(|(object, n)| SortedEntry {
        token: Token(u128::from(n - 1)),
        routed: b"key",
        object: Some(object),
        lsn: Lsn(upto + n),
    });
    table_of(entries, Lsn(upto + keys))
}

pub fn get(store: &dyn SortedStore, token: Token, routed: &str) -> Option<Vec<u8>> {
    store.get(token, routed.as_bytes()).expect("readable").map(|stored| stored.object.to_vec())
}

/// Incompressible bytes, determined by `seed`.
pub fn large(seed: u8, bytes: usize) -> Vec<u8> {
    let mut state = u64::from(seed) + 1;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as u8
    };
    (0..bytes).map(|_| next()).collect()
}

/// Scans the whole store page by page. Panics if anything is unreadable.
pub fn all_entries(store: &dyn SortedStore) -> Vec<ScanEntry> {
    let (mut from, mut entries) = (Token::MIN, Vec::new());
    loop {
        let limits = PageLimits { entries_max: 100, bytes_max: 1 << 20 };
        let page = store.scan(TokenRange { first: from, last: Token::MAX }, limits, true).expect("scanned");
        assert!(page.unreadable.is_empty() && page.gaps.is_empty(), "{:?} {:?}", page.unreadable, page.gaps);
        entries.extend(page.entries);
        let Some(next) = page.next else { return entries };
        from = next;
    }
}

/// Gets a key as a shard does: by the fences, falling back on the summaries. Also returns the number of reads by the
/// fences, or `None` after a fallback.
pub fn cold_get(store: &dyn SortedStore, token: Token, routed: &[u8]) -> (ColdFound, Option<usize>) {
    let limits = StoreLimits { memtable_bytes_max: 0, cache_bytes_max: 0, ..StoreLimits::default() };
    let (mut memory, mut reads) = (ShardStore::new(limits, 1, Lsn(0), 0, false), 0);
    memory.take_filter(store.filter());
    let (mut get, mut step) = memory.begin_get(ColdRead { tag: 0, token, routed: Bytes::copy_from_slice(routed) });
    loop {
        step = match step {
            ColdStep::Read(pages) => match pages.perform() {
                Ok(mut bytes) => memory.continue_get(&mut get, Ok(&mut bytes)),
                Err(error) => memory.continue_get(&mut get, Err(error)),
            },
            ColdStep::Done(stored) => return (Ok(stored), Some(reads)),
            ColdStep::Slow => return (store.get(token, routed), None),
        };
        reads += 1;
    }
}
