//! Passes repair's bulk operations between the protocol core and the store thread: exporting records, importing them,
//! and dropping token ranges.
//!
//! ```text
//! a step that places a piece ──► `held` ──the log is durable──► `unsent` ──flush──► store thread ──► end_change
//! any other request ──────────────────────────────────────────────╯
//! ```
//! A drop ends only after the checkpoint that precedes it; see [`ShardStore::dropped`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use rondo_protocol::Event;
use rondo_protocol::causality::Hlc;
use rondo_protocol::effect::{ExportAsk, ImportStep};
use rondo_protocol::event::{ExportedRecords, Imported};
use rondo_protocol::limits::CLOCK_SKEW_MAX;
use rondo_protocol::now::Now;
use rondo_protocol::planted::{Planted, is_planted};
use rondo_protocol::repair::{RecordCheck, RecordVerdict};
use rondo_protocol::ring::TokenRange;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::ClusterView;
use rondo_storage::bulk::{
    BulkChange, ExportedPage, Import, ImportOutcome, ImportReport, ImportedPage, Offered, RangeExport,
};
use rondo_storage::{Lsn, ShardStore, StoreRequest};

use super::overwrites::Floor;
use crate::output::{Output, Outputs};

/// The bulk requests of a shard to its store thread.
#[derive(Debug, Default)]
pub(crate) struct BulkRequests {
    /// The requests to send to the store thread at the end of the current event loop iteration.
    unsent: Vec<StoreRequest>,
    /// A step of a fill that waits until this record is durable. The log up to there has the clock bound for its objects.
    held: Option<(Lsn, BulkChange)>,
    /// The bulk change that the store thread has not completed yet.
    pending: Option<PendingChange>,
}

#[derive(Debug)]
enum PendingChange {
    Import {
        verdicts: Arc<Verdicts>,
        outcome: ImportReport,
        placed_at: Option<TokenRange>,
    },
    Drop {
        ranges: Vec<TokenRange>,
    },
    /// The store thread has ended this drop, but the checkpoint before it awaits the manifest.
    Dropped {
        ranges: Vec<TokenRange>,
        is_whole: bool,
    },
}

/// The sum of the verdicts on the records of a step. The flush thread updates it, and the shard reads it when the store
/// thread reports the end of the step.
#[derive(Debug, Default)]
struct Verdicts {
    accepted: AtomicU64,
    latest: AtomicU64,
    has_rejected: AtomicBool,
}

impl Verdicts {
    /// Counts `verdict`, and returns true if its record is imported.
    fn add(&self, verdict: RecordVerdict) -> bool {
        match verdict {
            RecordVerdict::Accepted(latest) => {
                self.accepted.fetch_add(1, Ordering::Relaxed);
                self.latest.fetch_max(latest.0, Ordering::Relaxed);
            }
            RecordVerdict::Purged => {}
            RecordVerdict::Rejected => self.has_rejected.store(true, Ordering::Relaxed),
        }
        matches!(verdict, RecordVerdict::Accepted(_))
    }
}

/// Converts the store thread's answer to [`BulkRequests::export`].
pub(crate) fn exported(page: ExportedPage) -> Event {
    let ExportedPage { tag, records, next, has_omitted, read_bytes, lsn_max, checkpoint } = page;
    let page = ExportedRecords { records, next, has_omitted, read_bytes, lsn_max, checkpoint };
    Event::Exported { ticket: Ticket::from_u64(tag), page: Box::new(page) }
}

impl BulkRequests {
    /// Asks the store thread to read a page of records.
    pub(crate) fn export(&mut self, ticket: Ticket, ask: &ExportAsk, store: &ShardStore) {
        let prefix = |name: &String| [&(name.len() as u16).to_le_bytes(), name.as_bytes()].concat();
        let range = store.exported_part(ask.tokens);
        self.push(StoreRequest::Export(RangeExport {
            tag: ticket.to_u64(),
            range,
            has_more: range != ask.tokens,
            bytes_max: ask.bytes_max,
            prefixes: ask.keyspaces.iter().map(prefix).collect(),
            replaced: store.tokens_in_memory(range),
            checkpoint: store.checkpointed_lsn(),
            keeps_compression: ask.keeps_compression,
        }));
    }

    /// Has the flush thread validate and write one step of a fill.
    pub(crate) fn import(
        &mut self,
        now: Now,
        ImportStep { slot, is_first, chunks, placed_at, time_max }: ImportStep,
        view: &Arc<ClusterView>,
        store: &mut ShardStore,
        floor: &mut Floor,
    ) {
        let check = RecordCheck::new(&chunks, Arc::clone(view), now, time_max);
        let pages = chunks.into_iter().enumerate();
        let pages =
            pages.map(|(page, chunk)| ImportedPage { records: chunk.records, is_examined: check.needs_objects(page) });
        let pages = pages.collect();
        let verdicts = Arc::new(Verdicts::default());
        let outcome = ImportReport::default();
        self.pending =
            Some(PendingChange::Import { verdicts: Arc::clone(&verdicts), outcome: outcome.clone(), placed_at });
        let accept = Box::new(move |Offered { page, token, routed, object, purge_at }: Offered<'_>| {
            verdicts.add(check.check(page, token, routed, object, Hlc(purge_at)))
        });
        let change = BulkChange::Import(Import { slot, is_first, pages, placed_at, accept, outcome });
        // No read sees an open piece, so only the step that places it needs what follows.
        let Some(tokens) = placed_at else { return self.push(StoreRequest::Ingest(change)) };
        if !is_planted(Planted::FloorForgetsFill) {
            // The time that a source states for its compressed objects may be short of them by the allowed clock skew.
            floor.raise(time_max.max(now.wall.plus(CLOCK_SKEW_MAX)));
        }
        store.begin_import(vec![tokens]);
        self.held = Some((store.last_lsn(), change));
    }

    pub(crate) fn drop_ranges(&mut self, ranges: Vec<TokenRange>, upto: Lsn) {
        self.push(StoreRequest::Ingest(BulkChange::Drop { ranges: ranges.clone(), upto }));
        self.pending = Some(PendingChange::Drop { ranges });
    }

    /// Queues a request for the store thread. Also used to requeue a request that did not fit into that thread's queue.
    pub(crate) fn push(&mut self, request: StoreRequest) {
        self.unsent.push(request);
    }

    /// Sends the queued requests. `committed` is the last durable record.
    #[inline]
    pub(crate) fn flush(&mut self, committed: Lsn, out: &mut Outputs) {
        if let Some((_, change)) = self.held.take_if(|(needed, _)| *needed <= committed) {
            self.unsent.push(StoreRequest::Ingest(change));
        }
        if !self.unsent.is_empty() {
            out.extend(self.unsent.drain(..).map(Output::Store));
        }
    }

    /// Ends the pending bulk change, if there is one, and returns the event for the protocol core. `is_whole` is false if
    /// the change was not fully applied. A drop may end later, in [`BulkRequests::checkpointed`].
    pub(crate) fn end_change(&mut self, is_whole: bool, store: &mut ShardStore) -> Option<Event> {
        self.held = None;
        let imported = match self.pending.take()? {
            PendingChange::Import { verdicts, outcome, placed_at } => {
                let ImportOutcome { is_full, mut hidden, hides_more } = outcome.take();
                if let Some(tokens) = placed_at {
                    store.imported();
                    // No checkpoint has ended since the store listed its hidden keys, so all others are in memory.
                    if !is_planted(Planted::MemtableHidesFill) {
                        hidden.extend(store.tokens_hiding_runs(tokens));
                    }
                }
                Imported {
                    records: verdicts.accepted.load(Ordering::Relaxed),
                    latest: Hlc(verdicts.latest.load(Ordering::Relaxed)),
                    has_rejected: verdicts.has_rejected.load(Ordering::Relaxed),
                    is_full,
                    hidden,
                    hides_more,
                }
            }
            PendingChange::Drop { ranges } | PendingChange::Dropped { ranges, .. } => {
                if store.awaits_manifest() {
                    self.pending = Some(PendingChange::Dropped { ranges, is_whole });
                    return None;
                }
                store.dropped(&ranges);
                Imported::default()
            }
        };
        Some(Event::Ingested { is_whole, imported: Box::new(imported) })
    }

    /// Ends a drop that has waited for the checkpoint that has just ended.
    pub(crate) fn checkpointed(&mut self, store: &mut ShardStore) -> Option<Event> {
        let Some(PendingChange::Dropped { is_whole, .. }) = self.pending else { return None };
        self.end_change(is_whole, store)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use rondo_protocol::ring::Token;
    use rondo_storage::{LogRecord, StoreLimits};

    use super::*;

    /// A store with one key, whose checkpoint has begun.
    fn store_in_checkpoint() -> ShardStore {
        let mut store = ShardStore::new(StoreLimits::default(), 8, Lsn(0), 0, false);
        store
            .append(Lsn(1), LogRecord::Object { token: Token(1), routed: b"k", object: Bytes::from_static(b"object") });
        let batch = store.take_batch().expect("a record is queued");
        store.committed(batch.last_lsn());
        store.freeze().expect("it is durable");
        store
    }

    #[test]
    fn a_drop_ends_after_the_checkpoint_before_it_and_leaves_none_of_its_keys_in_memory() {
        let (mut bulk, mut store) = (BulkRequests::default(), store_in_checkpoint());
        store.checkpoint_written();
        bulk.drop_ranges(vec![TokenRange::ALL], Lsn(1));
        assert!(bulk.end_change(true, &mut store).is_none(), "a start would still replay the key");
        store.checkpointed(Lsn(1));
        assert!(matches!(bulk.checkpointed(&mut store), Some(Event::Ingested { is_whole: true, .. })));
        assert_eq!(store.lookup(Token(1), b"k"), None);
    }

    #[test]
    fn a_drop_does_not_wait_for_the_checkpoint_after_it() {
        let (mut bulk, mut store) = (BulkRequests::default(), store_in_checkpoint());
        bulk.drop_ranges(vec![TokenRange::ALL], Lsn(1));
        assert!(bulk.checkpointed(&mut store).is_none(), "the store thread has not answered");
        assert!(matches!(bulk.end_change(true, &mut store), Some(Event::Ingested { is_whole: true, .. })));
        assert!(store.lookup(Token(1), b"k").is_some(), "that checkpoint writes the key");
    }
}
