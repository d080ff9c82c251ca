//! Passes repair's bulk operations between the protocol core and the store thread: exporting records, importing them,
//! and dropping token ranges. The store decides when a change may begin.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use rondo_protocol::Event;
use rondo_protocol::causality::Hlc;
use rondo_protocol::effect::{ExportAsk, ImportStep, ObjectImport};
use rondo_protocol::event::{ExportedRecords, Imported};
use rondo_protocol::limits::{CLOCK_SKEW_MAX, FILL_SLOTS};
use rondo_protocol::now::Now;
use rondo_protocol::object::KeyedObject;
use rondo_protocol::repair::{RecordCheck, RecordChunk, RecordVerdict};
use rondo_protocol::ring::{ReplicaGroup, TokenRange};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::ClusterView;
use rondo_storage::bulk::{
    BulkChange, ExportedPage, Import, ImportOutcome, ImportReport, ImportedPage, Offered, RangeExport,
};
use rondo_storage::{Lsn, ShardStore, StoreRequest, page_of};

use super::overwrites::Floor;
use crate::output::{Output, Outputs};

/// The bulk requests of a shard to its store thread.
#[derive(Debug, Default)]
pub(crate) struct BulkRequests {
    /// The requests to send to the store thread at the end of the current event loop iteration.
    unsent: Vec<StoreRequest>,
    /// The bulk change that the store thread has not completed yet.
    pending: Option<PendingChange>,
}

#[derive(Debug)]
enum PendingChange {
    Import { verdicts: Arc<Verdicts>, outcome: ImportReport },
    Drop,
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

/// Encodes the objects of a standby's first copy as the pages of a fill. They use the slot after those of fills.
pub(crate) fn step_of(ObjectImport { pages, time_max }: ObjectImport) -> ImportStep {
    let chunk_of = |(group, objects): &(ReplicaGroup, Vec<KeyedObject>)| {
        let tokens = TokenRange { first: objects.first()?.key.token(), last: objects.last()?.key.token() };
        Some(RecordChunk { group: *group, tokens, records: page_of(objects), latest: None })
    };
    let chunks: Vec<RecordChunk> = pages.iter().filter_map(chunk_of).collect();
    let placed_at = chunks.iter().map(|chunk| chunk.tokens).reduce(|all, next| TokenRange { last: next.last, ..all });
    ImportStep { slot: FILL_SLOTS as u8, is_first: true, chunks, placed_at, time_max }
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
            keeps_compression: true,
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
        self.pending = Some(PendingChange::Import { verdicts: Arc::clone(&verdicts), outcome: outcome.clone() });
        let accept = Box::new(move |Offered { page, token, routed, object, purge_at }: Offered<'_>| {
            verdicts.add(check.check(page, token, routed, object, Hlc(purge_at)))
        });
        store.queue_change(BulkChange::Import(Import { slot, is_first, pages, placed_at, accept, outcome }));
        // No read sees an open piece, so only the step that places it raises the floor.
        if placed_at.is_some() {
            // The time that a source states for its compressed objects may be short of them by the allowed clock skew.
            floor.raise(time_max.max(now.wall.plus(CLOCK_SKEW_MAX)));
        }
    }

    pub(crate) fn drop_ranges(&mut self, ranges: Vec<TokenRange>, upto: Lsn, store: &mut ShardStore) {
        store.queue_change(BulkChange::Drop { ranges, upto });
        self.pending = Some(PendingChange::Drop);
    }

    /// Queues a request for the store thread. Also used to requeue a request that did not fit into that thread's queue.
    pub(crate) fn push(&mut self, request: StoreRequest) {
        self.unsent.push(request);
    }

    /// Sends the queued requests, and the changes that the store allows by now.
    #[inline]
    pub(crate) fn flush(&mut self, store: &mut ShardStore, out: &mut Outputs) {
        if let Some(change) = store.take_change() {
            self.unsent.push(StoreRequest::Ingest(change));
        }
        if let Some(removal) = store.take_removal() {
            self.unsent.push(removal);
        }
        if !self.unsent.is_empty() {
            out.extend(self.unsent.drain(..).map(Output::Store));
        }
    }

    /// Ends the pending bulk change, if there is one, and returns the event for the protocol core. `is_whole` is false if
    /// the change was not fully applied.
    pub(crate) fn end_change(&mut self, is_whole: bool, store: &mut ShardStore) -> Option<Event> {
        let (pending, hiding) = (self.pending.take()?, store.end_change());
        let imported = match pending {
            PendingChange::Import { verdicts, outcome } => {
                let ImportOutcome { is_full, mut hidden, hides_more } = outcome.take();
                // No checkpoint has ended since the store listed its hidden keys, so all others are in memory.
                hidden.extend(hiding);
                Imported {
                    records: verdicts.accepted.load(Ordering::Relaxed),
                    latest: Hlc(verdicts.latest.load(Ordering::Relaxed)),
                    has_rejected: verdicts.has_rejected.load(Ordering::Relaxed),
                    is_full,
                    hidden,
                    hides_more,
                }
            }
            PendingChange::Drop => Imported::default(),
        };
        Some(Event::Ingested { is_whole, imported: Box::new(imported) })
    }
}
