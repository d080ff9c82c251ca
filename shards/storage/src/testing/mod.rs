//! Support for tests, the simulator and the fuzz targets (feature `testing`). It exposes internals of the crate, and is
//! not built into a node.

mod backups;
mod bucket;
mod formats;
mod memory_store;

pub use backups::{BackupChain, locate};
pub use bucket::MemoryBucket;
pub use formats::{Format, segment_around};
pub use memory_store::MemorySortedStore;

pub use crate::disk::RawFile;
use crate::memory::frozen::FrozenMemtable;
use crate::memory::hashed_key::HashedKey;
use crate::memory::memtable::Memtable;
use crate::record::Lsn;
use crate::sorted_store::SortedEntry;
use std::sync::Arc;

/// Builds a frozen memtable from `entries`, for a checkpoint up to the LSN `upto`. If a key occurs twice, the later
/// entry wins.
pub fn table_of<'a>(entries: impl IntoIterator<Item = SortedEntry<'a>>, upto: Lsn) -> Arc<FrozenMemtable> {
    let (mut table, seeds) = (Memtable::default(), ahash::RandomState::new());
    for SortedEntry { token, routed, object, lsn } in entries {
        table.put(&HashedKey::new(&seeds, token, routed), object.map(|object| &object[..]), lsn);
    }
    Arc::new(FrozenMemtable::new(table, upto, 0, None))
}

/// Returns the shortest encoded object that can be purged from `time` on. It has a version vector with one entry, and
/// no values.
pub const fn purged_at(time: u64) -> [u8; 24] {
    let [t0, t1, t2, t3, t4, t5, t6, t7] = time.to_le_bytes();
    [1, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, t0, t1, t2, t3, t4, t5, t6, t7]
}
