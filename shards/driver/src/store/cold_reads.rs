//! Sends requests to the store thread (the shard's background thread for storage work) and handles its answers. The
//! requests are scans, bulk transfers, and the gets that [`crate::disk::device_reads`] cannot finish. They are batched, and
//! sent at the end of each event-loop iteration.

use std::collections::BTreeSet;

use rondo_protocol::Event;
use rondo_protocol::event::LoadResult;
use rondo_protocol::now::Now;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Ticket;
use rondo_storage::limits::COLD_READS_MAX;
use rondo_storage::{ColdFound, ColdRead, ReadResult, Scan, StoreAnswer, StoreRequest, Wound, WoundCause};

use crate::output::{Output, Outputs};
use crate::shard::{Shard, ShardPhase};

/// Requests that wait for the store thread, and the thread's state.
#[derive(Debug, Default)]
pub(crate) struct ColdReads {
    /// Reads not yet sent to the store thread.
    waiting: Vec<ColdRead>,
    /// The IDs of all disk reads that the store thread has yet to answer, including those not yet sent to it.
    unanswered: BTreeSet<u64>,
    scans: Vec<Scan>,
    /// True if the store thread was asked for a current snapshot of the Bloom filters and indexes, and has not answered
    /// yet.
    awaits_filter: bool,
    /// True if the background storage thread has exited. Only keys that are in memory can then be read.
    pub(crate) has_ended: bool,
    /// Why checkpoints cannot be written at present, or why the store thread has ended.
    pub(crate) trouble: Option<String>,
}

impl ColdReads {
    /// Queues a scan for one page, to be sent to the store thread at the end of the event loop turn.
    pub(crate) fn scan(&mut self, scan: Scan) {
        self.scans.push(scan);
    }

    /// Appends all queued store thread requests to `out`.
    pub(crate) fn flush(&mut self, out: &mut Outputs) {
        while !self.waiting.is_empty() {
            let rest = self.waiting.split_off(self.waiting.len().min(COLD_READS_MAX));
            let reads = core::mem::replace(&mut self.waiting, rest);
            out.push(Output::Store(StoreRequest::Get(reads)));
        }
        out.extend(self.scans.drain(..).map(|scan| Output::Store(StoreRequest::Scan(scan))));
    }
}

impl Shard {
    /// Queues a request for the store thread to look up a key on disk. Fails the read immediately if that thread has
    /// ended.
    pub(crate) fn ask_store_thread(&mut self, now: Now, read: ColdRead, out: &mut Outputs) {
        if self.cold_reads.has_ended {
            let found = self.unreadable();
            return self.handle(now, Event::Loaded { ticket: Ticket::from_u64(read.tag), found }, out);
        }
        self.cold_reads.unanswered.insert(read.tag);
        self.cold_reads.waiting.push(read);
    }

    /// After a compaction, asks the store thread for a new snapshot of the Bloom filters and indexes. The old snapshot
    /// keeps the replaced files open, so their disk space is not freed until the new one arrives.
    pub(crate) fn refresh_filter(&mut self, out: &mut Outputs) {
        let is_due =
            self.store.is_filter_outdated() && !self.cold_reads.has_ended && self.phase != ShardPhase::Stopping;
        if is_due && !core::mem::replace(&mut self.cold_reads.awaits_filter, true) {
            out.push(Output::Store(StoreRequest::Filter));
        }
    }

    /// Requeues a request that did not fit into the store thread's queue. It is sent again at the end of the next
    /// event-loop iteration, unless the thread has exited.
    ///
    /// A read or scan is dropped if no operation waits for it any more. The number of operations therefore bounds the
    /// queue.
    pub fn take_back(&mut self, request: StoreRequest) {
        if self.cold_reads.has_ended {
            return;
        }
        match request {
            StoreRequest::Get(mut reads) => {
                reads.retain(|read| {
                    let is_awaited = self.core.awaits(Ticket::from_u64(read.tag));
                    if !is_awaited {
                        self.cold_reads.unanswered.remove(&read.tag);
                    }
                    is_awaited
                });
                reads.append(&mut self.cold_reads.waiting);
                self.cold_reads.waiting = reads;
            }
            StoreRequest::Scan(scan) if self.core.awaits(Ticket::from_u64(scan.tag)) => {
                self.cold_reads.scans.push(scan);
            }
            StoreRequest::Scan(_) => {}
            StoreRequest::Filter => self.cold_reads.awaits_filter = false,
            StoreRequest::Export(export) if !self.core.awaits(Ticket::from_u64(export.tag)) => {}
            request @ (StoreRequest::Export(_) | StoreRequest::Ingest(_)) => self.bulk.push(request),
            StoreRequest::Checkpoint(table) => self.checkpoint.wanted = Some(table),
            StoreRequest::Run(job) => self.jobs.take_back(job),
            StoreRequest::Stop => self.notify_end_again(),
        }
    }

    /// Handles an answer of the store thread. Call [`Shard::end_turn`] after it.
    pub fn store_answered(&mut self, now: Now, answer: StoreAnswer, out: &mut Outputs) {
        let shard = self.index.0;
        match answer {
            StoreAnswer::Got(answers) => {
                for (read, found) in answers {
                    self.cold_reads.unanswered.remove(&read.tag);
                    self.take_cold(now, read, found, out);
                }
            }
            StoreAnswer::Filter(filter) => {
                self.cold_reads.awaits_filter = false;
                self.store.take_filter(filter);
            }
            StoreAnswer::Scanned(scanned) => self.take_scanned(now, scanned, out),
            StoreAnswer::Exported(page) => self.take_exported(now, page, out),
            StoreAnswer::Ingested { is_whole } => self.take_ingested(now, is_whole, out),
            StoreAnswer::Applied(table) => self.checkpoint.applied = Some(table),
            // Ignore this data loss while an earlier one is still being saved. Afterwards the store thread is told what
            // was saved, and reports any other loss again.
            StoreAnswer::Lost(_) if self.log.has_unrecorded_loss => {}
            StoreAnswer::Lost(wounds) => self.add_wounds(now, wounds, out),
            StoreAnswer::Down(reason) => {
                tracing::error!(shard, reason, "cannot flush recent writes to the data files; retrying");
                self.counters.store_failures += 1;
                self.cold_reads.trouble = Some(reason);
            }
            StoreAnswer::Up => {
                tracing::info!(shard, "flushing writes to the data files works again");
                self.cold_reads.trouble = None;
                self.maintenance.is_stale = true;
            }
            StoreAnswer::Failed(reason) => self.lose_store_thread(now, reason, out),
            StoreAnswer::Stopped => self.cold_reads.has_ended = true,
        }
    }

    pub(crate) fn take_cold(&mut self, now: Now, read: ColdRead, found: ColdFound, out: &mut Outputs) {
        let found = match self.store.loaded(read.token, &read.routed, found) {
            ReadResult::Object { is_doubtful: true, .. } | ReadResult::Absent { is_doubtful: true }
                if self.log.has_unrecorded_loss
                    || ObjectKey::from_routed(read.routed.clone()).is_none_or(|key| self.is_only_copy(&key)) =>
            {
                self.unreadable()
            }
            ReadResult::Object { object, lsn, .. } => {
                LoadResult::Object { object: EncodedObject::from_checked(object), lsn }
            }
            ReadResult::Absent { .. } => LoadResult::Nothing,
            ReadResult::Lost => {
                let key = ObjectKey::from_routed(read.routed.clone());
                self.meet_damage(now, vec![self.lost_object(read.token)], key.into_iter().collect(), out);
                self.counters.lookup_failures += 1;
                if self.log.has_unrecorded_loss { LoadResult::Unreadable } else { LoadResult::Lost }
            }
            ReadResult::Unreadable => self.unreadable(),
        };
        self.handle(now, Event::Loaded { ticket: Ticket::from_u64(read.tag), found }, out);
    }

    /// True if no other replica holds the key.
    ///
    /// This matters for reads in a token range that has lost data. Without other replicas, an object is reported as
    /// unreadable if a newer version may have been lost. With other replicas, reads in that range wait for their
    /// answers.
    pub(crate) fn is_only_copy(&self, key: &ObjectKey) -> bool {
        let keyspace = self.view().keyspace(key.keyspace());
        keyspace.is_none_or(|keyspace| self.view().copies_of(keyspace) == 1)
    }

    /// Builds a `Wound` (a record of lost data) for the one damaged object at `token`.
    fn lost_object(&self, token: u128) -> Wound {
        let what = "a stored object is damaged".to_owned();
        let (upto, cause) = (self.store.committed_lsn(), WoundCause::StoreRot);
        Wound { from: token, to: token, upto, keys: Some(1), cause, what, found_at_unix: 0 }
    }

    pub(crate) fn unreadable(&mut self) -> LoadResult {
        self.counters.lookup_failures += 1;
        LoadResult::Unreadable
    }

    /// Handles the exit of the background storage thread: fails all pending reads and bulk changes. Range scans are
    /// left unanswered, which stops this shard from taking part in repair.
    fn lose_store_thread(&mut self, now: Now, reason: String, out: &mut Outputs) {
        let shard = self.index.0;
        tracing::error!(shard, reason, "the storage thread has exited; keys that are not in memory cannot be read");
        self.cold_reads.has_ended = true;
        self.cold_reads.trouble = Some(reason);
        self.store.checkpoint_failed();
        self.cold_reads.waiting.clear();
        for tag in core::mem::take(&mut self.cold_reads.unanswered) {
            let found = self.unreadable();
            self.handle(now, Event::Loaded { ticket: Ticket::from_u64(tag), found }, out);
        }
        self.take_ingested(now, false, out);
    }

    /// Why checkpoints cannot be written at present, or why the store thread has ended.
    pub fn store_trouble(&self) -> Option<&str> {
        self.cold_reads.trouble.as_deref()
    }
}
