//! Passes repair's bulk operations between the protocol core and the store thread: exporting records, importing them,
//! and dropping token ranges.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rondo_protocol::Event;
use rondo_protocol::causality::Hlc;
use rondo_protocol::now::Now;
use rondo_protocol::object::KeyedObject;
use rondo_protocol::planted::{Planted, is_planted};
use rondo_protocol::repair::{RecordCheck, RecordChunk};
use rondo_protocol::ring::{Token, TokenRange};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::view::ClusterView;
use rondo_storage::bulk::{BulkChange, RangeExport};
use rondo_storage::{Lsn, ShardStore, StoreRequest};

use super::overwrites::Floor;
use crate::output::{Output, Outputs};

/// The bulk requests of a shard to its store thread.
#[derive(Debug, Default)]
pub(crate) struct BulkRequests {
    /// The requests to send to the store thread at the end of the current event loop iteration.
    unsent: Vec<StoreRequest>,
    /// A fill that waits until this record is durable. The log up to there has the clock bound for its objects.
    held: Option<(Lsn, BulkChange)>,
    /// The bulk change (ingest, import or range drop) that the store thread has not completed yet.
    pending: Option<PendingChange>,
}

#[derive(Debug)]
enum PendingChange {
    Ingest,
    Import { accepted: Arc<AcceptedRecords> },
    Drop { ranges: Vec<TokenRange> },
}

/// The result of a bulk import: how many records passed validation, and their latest timestamp. The flush thread
/// updates both values during the import. The shard reads them once the store thread reports completion.
#[derive(Debug, Default)]
struct AcceptedRecords {
    count: AtomicU64,
    latest: AtomicU64,
}

impl BulkRequests {
    /// Asks the store thread to read a page of the records of these keyspaces.
    pub(crate) fn export(
        &mut self,
        ticket: Ticket,
        tokens: TokenRange,
        keyspaces: &[String],
        bytes_max: usize,
        store: &ShardStore,
    ) {
        let prefix = |name: &String| [&(name.len() as u16).to_le_bytes(), name.as_bytes()].concat();
        let (prefixes, replaced) = (keyspaces.iter().map(prefix).collect(), store.tokens_in_memory(tokens));
        self.push(StoreRequest::Export(RangeExport {
            tag: ticket.to_u64(),
            range: tokens,
            bytes_max,
            prefixes,
            replaced,
        }));
    }

    /// Puts objects into the sorted store, bypassing the log. None of them is later than `time_max`.
    pub(crate) fn ingest(&mut self, objects: &[KeyedObject], time_max: Hlc, store: &mut ShardStore, floor: &mut Floor) {
        let entries =
            objects.iter().map(|keyed| (keyed.key.token().0, &keyed.key.routed()[..], keyed.object.bytes().clone()));
        let table = store.ingest(entries);
        self.begin_fill(BulkChange::Ingest(table), PendingChange::Ingest, time_max, store, floor);
    }

    /// Bulk-loads objects that a peer has sent in their on-disk format. They are validated and written directly to the
    /// sorted store, bypassing the log.
    pub(crate) fn import(
        &mut self,
        now: Now,
        chunks: Vec<RecordChunk>,
        time_max: Hlc,
        view: &Arc<ClusterView>,
        store: &mut ShardStore,
        floor: &mut Floor,
    ) {
        let check = RecordCheck::new(&chunks, Arc::clone(view), now, time_max);
        let (ranges, chunks) = chunks.into_iter().map(|chunk| (chunk.tokens, chunk.records)).unzip();
        let accepted = Arc::new(AcceptedRecords::default());
        let counted = Arc::clone(&accepted);
        let accept = Box::new(move |token, routed: &[u8], object: &bytes::Bytes| {
            let Some(latest) = check.check(Token(token), routed, object) else { return false };
            counted.count.fetch_add(1, Ordering::Relaxed);
            counted.latest.fetch_max(latest.0, Ordering::Relaxed);
            true
        });
        store.begin_import(ranges);
        self.begin_fill(
            BulkChange::Import { chunks, accept },
            PendingChange::Import { accepted },
            time_max,
            store,
            floor,
        );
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

    /// Ends the pending bulk operation (an ingest, import or range drop), if there is one, and returns the event for
    /// the protocol core. `is_whole` is false if the operation was not fully applied.
    pub(crate) fn end_change(&mut self, is_whole: bool, store: &mut ShardStore) -> Option<Event> {
        let mut imported = Default::default();
        self.held = None;
        match self.pending.take()? {
            PendingChange::Ingest => store.ingested(),
            PendingChange::Import { accepted } => {
                store.imported();
                imported = (accepted.count.load(Ordering::Relaxed), Hlc(accepted.latest.load(Ordering::Relaxed)));
            }
            PendingChange::Drop { ranges } => store.dropped(&ranges),
        }
        Some(Event::Ingested { is_whole, imported })
    }

    /// Starts a change that adds objects, none of them later than `time_max`.
    fn begin_fill(
        &mut self,
        change: BulkChange,
        pending: PendingChange,
        time_max: Hlc,
        store: &ShardStore,
        floor: &mut Floor,
    ) {
        if !is_planted(Planted::FloorForgetsFill) {
            floor.raise(time_max);
        }
        (self.pending, self.held) = (Some(pending), Some((store.last_lsn(), change)));
    }
}
