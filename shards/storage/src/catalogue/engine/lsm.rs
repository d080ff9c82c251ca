//! A catalogue engine based on the `lsm-tree` crate.

use super::{CatalogueEngine, EnginePairs, damaged};
use core::sync::atomic::{AtomicU64, Ordering};
use lsm_tree::compaction::Leveled;
use lsm_tree::{AbstractTree, AnyTree, Cache, Config, Guard, SeqNo, SequenceNumberCounter};
use std::io;
use std::path::Path;
use std::sync::Arc;

const NEWEST: SeqNo = SeqNo::MAX;

struct LsmEngine {
    tree: AnyTree,
    /// Sequence number of the last change. Of several entries for a key, the highest number wins.
    changes: AtomicU64,
    /// The memtable size, in bytes, above which the memtable is flushed to a table file.
    memtable_bytes: u64,
}

pub(super) fn open(path: &Path, cache_bytes: u64) -> io::Result<Arc<dyn CatalogueEngine>> {
    let tree = Config::new(path, SequenceNumberCounter::default(), SequenceNumberCounter::default())
        .use_cache(Arc::new(Cache::with_capacity_bytes(cache_bytes / 2)))
        .open()
        .map_err(failed)?;
    let changes = AtomicU64::new(tree.get_highest_seqno().unwrap_or(0));
    Ok(Arc::new(LsmEngine { tree, changes, memtable_bytes: cache_bytes / 4 }))
}

fn failed(error: lsm_tree::Error) -> io::Error {
    match error {
        lsm_tree::Error::Io(error) => error,
        other => damaged(other.to_string()),
    }
}

impl LsmEngine {
    /// Performs one write by calling `change` with the next sequence number, and flushes the memtable if it has grown
    /// too large. `change` returns the sizes of the written entry and of the memtable, in bytes.
    fn change(&self, change: impl FnOnce(SeqNo) -> (u64, u64)) -> io::Result<()> {
        let (_, bytes) = change(self.changes.fetch_add(1, Ordering::Relaxed) + 1);
        if self.memtable_bytes < bytes { self.sync() } else { Ok(()) }
    }
}

impl CatalogueEngine for LsmEngine {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.tree.get(key, NEWEST).map_err(failed)?.map(|value| value.to_vec()))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.change(|number| self.tree.insert(key, value, number))
    }

    fn remove(&self, key: &[u8]) -> io::Result<()> {
        self.change(|number| self.tree.remove(key, number))
    }

    fn range(&self, first: &[u8], last: &[u8]) -> EnginePairs<'_> {
        let pairs = self.tree.range(first..=last, NEWEST, None).map(Guard::into_inner);
        Box::new(pairs.map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())).map_err(failed)))
    }

    fn sync(&self) -> io::Result<()> {
        self.tree.flush_active_memtable(NEWEST).map_err(failed)?;
        self.tree.compact(Arc::new(Leveled::default()), NEWEST).map_err(failed)
    }

    fn disk_bytes(&self) -> u64 {
        self.tree.disk_space()
    }
}
