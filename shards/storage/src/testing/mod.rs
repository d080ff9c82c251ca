//! Support for tests, the simulator and the fuzz targets (feature `testing`). It exposes internals of the crate, and is
//! not built into a node.

mod backups;
mod bucket;
mod disk_contents;
mod formats;
mod memory_store;

pub use backups::{BackupChain, locate, locate_block};
pub use bucket::MemoryBucket;
pub use disk_contents::{DiskContents, FileId, PowerCut};
pub use formats::{Format, segment_around};
pub use memory_store::MemorySortedStore;

use crate::bulk::ExportedPage;
use crate::bulk::{Import, ImportReport, ImportedPage, RangeExport};
pub use crate::disk::RawFile;
use crate::keys::stored_key;
use crate::memory::frozen::FrozenMemtable;
use crate::memory::hashed_key::HashedKey;
use crate::memory::memtable::Memtable;
pub use crate::node_dir::inheritance::{NewShard, OldShard};
use crate::planted::{StorageBug, is_planted};
use crate::reads::scan::{Scan, Scanned};
use crate::record::Lsn;
use crate::runs::{Kind, RunDisk, StoreDamage, write_record};
use crate::sorted_store::SortedEntry;
use crate::sorted_store::{SortedStore, SortedStoreError};
use crate::wounds::Wound;
use rondo_protocol::repair::messages::StoredRecords;
use rondo_protocol::ring::{Token, TokenRange};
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

/// Writes `deletes` ahead of their checkpoint, as versions up to 0.5.0 do on a full disk. Their run does not advance the
/// store's LSN.
pub fn write_deletes_ahead<'a>(
    store: &mut dyn SortedStore,
    deletes: impl IntoIterator<Item = SortedEntry<'a>>,
) -> Result<(), SortedStoreError> {
    let durable = if is_planted(StorageBug::OvertakenDeleteWritten) { Lsn(0) } else { store.durable_upto()? };
    let is_due = |delete: &SortedEntry<'_>| durable < delete.lsn;
    store.checkpoint(&table_of(deletes.into_iter().filter(is_due), Lsn(0)))()
}

/// Encodes the objects of `entries`, in their order, as a page of a fill.
pub fn records_of<'a>(entries: impl IntoIterator<Item = SortedEntry<'a>>) -> StoredRecords {
    let mut records = Vec::new();
    for SortedEntry { token, routed, object, lsn } in entries {
        if let Some(object) = object {
            write_record(&mut records, &stored_key(token, routed), lsn, Kind::Object, object);
        }
    }
    StoredRecords::plain(records.into())
}

/// Decodes a page of a fill into routed keys and objects.
pub fn objects_of(records: &StoredRecords) -> std::io::Result<Vec<(Vec<u8>, bytes::Bytes)>> {
    let reader = crate::runs::PageReader::new(records)?;
    let object_of = |record: std::io::Result<_>| {
        let record = record?;
        let object = reader.object(&record)?;
        Ok((record.key[size_of::<Token>()..].to_vec(), object))
    };
    reader.records().map(object_of).collect()
}

/// Reads the first page of `scan`, as the store thread does.
pub fn read_page(store: &dyn SortedStore, scan: &Scan) -> Result<Scanned, SortedStoreError> {
    crate::reads::scan::read_page(store, scan, store.durable_upto()?)
}

/// Reads a page of a fill, as the store thread does.
pub fn read_export(store: &dyn SortedStore, export: RangeExport) -> ExportedPage {
    export.read(store)
}

/// Finds the damage in the runs on `disk` without their store, as a scrub does. `upto` is the shard's last record.
pub fn scrub<D: RunDisk>(disk: &D, upto: Lsn) -> std::io::Result<Vec<Wound>> {
    let wound = |tokens| Wound::of_store(tokens, upto, None, "a scrub has found damage", 0);
    let damage = StoreDamage::find(disk, &vec![wound(TokenRange::ALL)].into())?;
    Ok(damage.lost_records().map(TokenRange::single).map(wound).chain(damage.lost_blocks().cloned()).collect())
}

/// A fill that accepts all of `records`, and places them as one piece for `tokens`.
pub fn import_at(records: StoredRecords, tokens: TokenRange) -> Import {
    Import {
        slot: 0,
        is_first: true,
        pages: vec![ImportedPage { records, is_examined: false }],
        placed_at: Some(tokens),
        accept: Box::new(|_| true),
        outcome: ImportReport::default(),
    }
}

/// A fill of the objects in `table`, as one piece for the range of their tokens.
pub fn import_of(table: &FrozenMemtable) -> Import {
    let tokens = || table.in_ring_order().map(|entry| entry.token);
    let tokens = TokenRange { first: tokens().min().unwrap_or(Token::MIN), last: tokens().max().unwrap_or(Token::MIN) };
    import_at(records_of(table.in_ring_order()), tokens)
}

/// A request for all stored records of `range`, in pages of `bytes_max` bytes.
pub fn export_of(range: TokenRange, bytes_max: usize) -> RangeExport {
    RangeExport {
        tag: 0,
        range,
        has_more: false,
        bytes_max,
        prefixes: vec![Vec::new()],
        replaced: Vec::new(),
        checkpoint: Lsn(0),
        keeps_compression: true,
    }
}

/// Returns the shortest encoded object that can be purged from `time` on. It has a version vector with one entry, and
/// no values.
pub const fn purged_at(time: u64) -> [u8; 24] {
    let [t0, t1, t2, t3, t4, t5, t6, t7] = time.to_le_bytes();
    [1, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, t0, t1, t2, t3, t4, t5, t6, t7]
}
