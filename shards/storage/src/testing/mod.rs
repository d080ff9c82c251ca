//! Parts of the crate that only tests, the simulator and the fuzz targets are built with (feature `testing`): they see what
//! the crate keeps to itself, and no node carries them.

mod backups;
mod formats;
mod memory_store;

pub use backups::{BackupChain, locate};
pub use formats::{Format, segment_around};
pub use memory_store::MemorySortedStore;

pub use crate::disk::RawFile;
use crate::record::Lsn;
use crate::sorted_store::SortedEntry;
use crate::table::{FrozenTable, HashedKey, Table};
use std::sync::Arc;

/// What a checkpoint up to `upto` writes if these are the entries. Of two for one key the later counts.
pub fn table_of<'a>(entries: impl IntoIterator<Item = SortedEntry<'a>>, upto: Lsn) -> Arc<FrozenTable> {
    let (mut table, seeds) = (Table::default(), ahash::RandomState::new());
    for SortedEntry { token, routed, object, lsn } in entries {
        table.put(&HashedKey::new(&seeds, token, routed), object.map(|object| &object[..]), lsn);
    }
    Arc::new(FrozenTable::new(table, upto, 0, None))
}
