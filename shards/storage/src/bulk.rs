//! Bulk operations on token ranges: export of stored records to another replica, their import there, and the removal of
//! ranges.
//!
//! ```text
//! source: RangeExport ──► store thread: one page of records ──► ExportedPage ──► peer
//! receiver: Import ──► flush thread: checks each record, appends it to the slot's piece ──► StoreAnswer::Ingested
//! ```
//! The records pass through the executors without being decoded.

use crate::keys::keyspace_of;
use crate::limits::EXPORT_SEARCHES_MAX;
use crate::panics::lock;
use crate::record::Lsn;
use crate::sorted_store::{FlushTask, SortedStore, SortedStoreError};
use bytes::Bytes;
use core::fmt;
use rondo_protocol::repair::messages::StoredRecords;
use rondo_protocol::ring::{Token, TokenRange};
use std::sync::{Arc, Mutex};

/// A request for one page of stored records, from the start of a token range.
#[derive(Clone, Debug)]
pub struct RangeExport {
    /// Identifies the request for the caller; returned unchanged with the page.
    pub tag: u64,
    pub range: TokenRange,
    /// True if another page follows, also if this one reaches the end of `range`.
    pub has_more: bool,
    /// The export stops after reading this many bytes.
    pub bytes_max: usize,
    /// The prefixes of the routed keys to export, that is, their keyspaces.
    pub prefixes: Vec<Vec<u8>>,
    /// The sorted tokens to leave out, because the memtable has newer entries for them. See
    /// [`crate::ShardStore::tokens_in_memory`].
    pub replaced: Vec<Token>,
    /// The last record before those of `replaced`; returned unchanged with the page.
    pub checkpoint: Lsn,
    /// False if the page must have plain records.
    pub keeps_compression: bool,
}

/// The answer to a [`RangeExport`].
#[derive(Clone, Debug, Default)]
pub struct ExportedPage {
    pub tag: u64,
    pub records: StoredRecords,
    /// The token at which the next page begins; `None` at the end of the range.
    pub next: Option<Token>,
    /// True if the page lacks a requested record because of damage.
    pub has_omitted: bool,
    /// The bytes of the records that were read, including those that the page leaves out.
    pub read_bytes: usize,
    /// The highest LSN of the page's records.
    pub lsn_max: Lsn,
    pub checkpoint: Lsn,
}

/// One step of a fill: appends pages to the piece of a slot, and may make that piece live. A *piece* is a run that
/// covers one token range. Each *slot* has one open piece at a time.
pub struct Import {
    /// The index of the open piece that the step continues.
    pub slot: u8,
    /// True if the step begins a new piece. An unfinished piece of the slot is then discarded.
    pub is_first: bool,
    /// The pages in ascending order, behind all earlier pages of the piece.
    pub pages: Vec<ImportedPage>,
    /// If set, the piece ends after these pages and becomes live. The range contains all its records.
    pub placed_at: Option<TokenRange>,
    pub accept: Accept,
    pub outcome: ImportReport,
}

#[derive(Clone, Debug)]
pub struct ImportedPage {
    pub records: StoredRecords,
    /// True if [`Accept`] must see the objects of compressed records too.
    pub is_examined: bool,
}

/// Decides whether a record is imported.
pub type Accept = Box<dyn FnMut(Offered<'_>) -> bool + Send>;

/// A record of an import whose checksum was verified.
#[derive(Clone, Copy, Debug)]
pub struct Offered<'a> {
    /// An index into [`Import::pages`].
    pub page: usize,
    pub token: Token,
    pub routed: &'a [u8],
    /// `None` if the record stays compressed.
    pub object: Option<&'a Bytes>,
    /// The time at which the object can be purged. 0 means never.
    pub purge_at: u64,
}

/// The result of an [`Import`] that has succeeded.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ImportOutcome {
    /// True if the slot's piece should end soon.
    pub is_full: bool,
    /// The tokens of the placed piece for which the store has another record. That record hides the imported one, so the
    /// caller must merge the two.
    pub hidden: Vec<Token>,
    /// True if `hidden` is incomplete, because of its limit or of damage.
    pub hides_more: bool,
}

/// Passes an [`ImportOutcome`] from the flush thread to the shard.
#[derive(Clone, Debug, Default)]
pub struct ImportReport(Arc<Mutex<ImportOutcome>>);

impl ImportReport {
    pub(crate) fn set(&self, outcome: ImportOutcome) {
        *lock(&self.0) = outcome;
    }

    pub fn take(&self) -> ImportOutcome {
        core::mem::take(&mut lock(&self.0))
    }
}

/// A change of the sorted store that bypasses the log.
pub enum BulkChange {
    Import(Import),
    /// Removes all keys in the ascending `ranges`. Fails if the store has a record with a log sequence number above `upto`, because
    /// that record may be the only copy of a write.
    Drop {
        ranges: Vec<TokenRange>,
        upto: Lsn,
    },
}

impl RangeExport {
    /// True if the request asks for this key.
    pub(crate) fn wants(&self, token: Token, routed: &[u8]) -> bool {
        let is_replaced = self.replaced.binary_search(&token).is_ok();
        !is_replaced && self.prefixes.iter().any(|prefix| routed.starts_with(prefix))
    }

    /// Reads the requested page. A read error ends the export with an empty page that reports the omission. The
    /// replicas then compare their data, which finds the damage.
    pub(crate) fn read(self, store: &dyn SortedStore) -> ExportedPage {
        let page = self.search(store).unwrap_or_else(|| store.export(&self)).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the records to be sent to another replica");
            ExportedPage { has_omitted: true, ..ExportedPage::default() }
        });
        // The store has read all of `range`, which may be only the first part of what the receiver has asked for.
        let next = page.next.or_else(|| self.has_more.then(|| Token(self.range.last.0 + 1)));
        ExportedPage { tag: self.tag, checkpoint: self.checkpoint, next, ..page }
    }

    /// Reads the page key by key, if the catalogue lists the requested keyspaces and they are small. The records are
    /// plain, so that they can be joined.
    fn search(&self, store: &dyn SortedStore) -> Option<Result<ExportedPage, SortedStoreError>> {
        let name = |prefix: &Vec<u8>| Bytes::copy_from_slice(keyspace_of(prefix).unwrap_or_default());
        let keyspaces: Vec<Bytes> = self.prefixes.iter().map(name).collect();
        let (tokens, next) = store.catalogue()?.list_if_few(&keyspaces, self.range, EXPORT_SEARCHES_MAX)?;
        let mut page = ExportedPage { next, ..ExportedPage::default() };
        let mut records = Vec::new();
        let mut single = RangeExport { keeps_compression: false, ..self.clone() };
        for token in tokens {
            if !records.is_empty() && self.bytes_max <= records.len() {
                page.next = Some(token);
                break;
            }
            single.range = TokenRange::single(token);
            let found = match store.export(&single) {
                Ok(found) => found,
                Err(error) => return Some(Err(error)),
            };
            records.extend_from_slice(&found.records.records);
            page.read_bytes += found.read_bytes;
            page.has_omitted |= found.has_omitted;
            page.lsn_max = page.lsn_max.max(found.lsn_max);
        }
        Some(Ok(ExportedPage { records: StoredRecords::plain(records.into()), ..page }))
    }
}

impl BulkChange {
    /// The ascending ranges whose keys the change alters. There are none for a step that only appends to an open piece.
    pub(crate) fn ranges(&self) -> &[TokenRange] {
        match self {
            BulkChange::Import(import) => import.placed_at.as_slice(),
            BulkChange::Drop { ranges, .. } => ranges,
        }
    }

    pub(crate) fn places_piece(&self) -> bool {
        matches!(self, BulkChange::Import(Import { placed_at: Some(_), .. }))
    }

    /// Starts applying this change to the sorted store. The store must have no other write in progress, and must hold
    /// all log records up to the sequence number `durable`.
    pub(crate) fn begin(self, store: &mut dyn SortedStore, durable: Lsn) -> FlushTask {
        match self {
            BulkChange::Import(import) => store.import(import),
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
            BulkChange::Import(Import { slot, pages, .. }) => write!(f, "Import of {} pages in {slot}", pages.len()),
            BulkChange::Drop { ranges, upto } => write!(f, "Drop of {} ranges up to {upto}", ranges.len()),
        }
    }
}
