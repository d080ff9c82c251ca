//! Bulk operations on token ranges: export of stored records to another replica, their import there, and the removal of
//! ranges.
//!
//! ```text
//! source: RangeExport ──► store thread: one page of records ──► ExportedPage ──► peer
//! receiver: BulkChange::Import ──► flush thread: checks each record, writes runs ──► StoreAnswer::Ingested
//! ```
//! The records pass through the executors without being decoded.

use crate::memory::frozen::FrozenMemtable;
use crate::planted::{StorageBug, is_planted};
use crate::record::Lsn;
use crate::sorted_store::{Accept, FlushTask, SortedStore, SortedStoreError};
use bytes::Bytes;
use core::fmt;
use rondo_protocol::ring::TokenRange;
use std::sync::Arc;

/// A request to read stored records for a bulk transfer to another replica. It returns one page of records, from the
/// start of a token range.
#[derive(Clone, Debug)]
pub struct RangeExport {
    /// Identifies the request for the caller; returned unchanged with the page.
    pub tag: u64,
    /// The tokens to export.
    pub range: TokenRange,
    /// The page size limit: the export stops after reading this many bytes.
    pub bytes_max: usize,
    /// The key prefixes to export. They are matched against routed keys, that is, keys prefixed with their keyspace.
    pub prefixes: Vec<Vec<u8>>,
    /// The sorted tokens of the keys to leave out of the export, because the memtable has newer entries for them. See
    /// [`crate::ShardStore::tokens_in_memory`].
    pub replaced: Vec<u128>,
}

/// The answer to a [`RangeExport`].
#[derive(Clone, Debug)]
pub struct ExportedPage {
    pub tag: u64,
    pub records: Bytes,
    /// The token at which the next page begins; `None` at the end of the range.
    pub next: Option<u128>,
}

/// A change of the sorted store that bypasses the log.
pub enum BulkChange {
    /// Adds the objects of a frozen memtable. Existing objects are not overwritten.
    Ingest(Arc<FrozenMemtable>),
    /// Imports the records that another replica has exported. The pages in `chunks` must be in ascending order and must
    /// not overlap. Existing objects are not overwritten.
    Import { chunks: Vec<Bytes>, accept: Accept },
    /// Removes all keys in `ranges`. Fails if the store has a record with a log sequence number above `upto`, because
    /// that record may be the only copy of a write.
    Drop { ranges: Vec<TokenRange>, upto: Lsn },
}

impl RangeExport {
    /// Reads the requested page of records. A read error ends the export with an empty last page. This does not hide
    /// the damage: the replicas compare their data after every bulk transfer, and that comparison reports the range as
    /// lost.
    pub(crate) fn read(self, store: &dyn SortedStore) -> ExportedPage {
        let keep = |token: u128, routed: &[u8]| {
            let is_replaced =
                self.replaced.binary_search(&token).is_ok() && !is_planted(StorageBug::ReplacedIsExported);
            !is_replaced && self.prefixes.iter().any(|prefix| routed.starts_with(prefix))
        };
        let page = store.export(self.range, self.bytes_max, &keep);
        let page =
            page.inspect_err(|error| tracing::warn!(%error, "cannot read the records to be sent to another replica"));
        let (records, next) = page.unwrap_or_default();
        ExportedPage { tag: self.tag, records, next }
    }
}

impl BulkChange {
    /// Starts applying this change to the sorted store. The store must have no other write in progress, and must hold
    /// all log records up to the sequence number `durable`.
    pub(crate) fn begin(self, store: &mut dyn SortedStore, durable: Lsn) -> FlushTask {
        match self {
            BulkChange::Ingest(table) => store.ingest(&table),
            BulkChange::Import { chunks, accept } => store.import(chunks, accept),
            BulkChange::Drop { upto, .. } if upto < durable => Box::new(|| {
                Err(SortedStoreError::Failed(
                    "cannot delete a key range: newer writes have been flushed to disk and might be lost".to_owned(),
                ))
            }),
            BulkChange::Drop { ranges, .. } => store.drop_ranges(&ranges),
        }
    }
}

impl fmt::Debug for BulkChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BulkChange::Ingest(table) => f.debug_tuple("Ingest").field(table).finish(),
            BulkChange::Import { chunks, .. } => write!(f, "Import of {} chunks", chunks.len()),
            BulkChange::Drop { ranges, upto } => write!(f, "Drop of {} ranges up to {upto}", ranges.len()),
        }
    }
}
