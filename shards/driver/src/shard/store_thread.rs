//! Queues background jobs, and routes the store thread's answers and returned requests to the parts that wait for them.

use crate::store::wounds;
use rondo_protocol::now::Now;
use rondo_protocol::probe::{self, Probe};
use rondo_protocol::ticket::Ticket;
use rondo_storage::CacheProbe;
use rondo_storage::{StoreAnswer, StoreJob, StoreRequest};

use super::Shard;
use crate::jobs::ShardJob;
use crate::output::Outputs;
use crate::phase::ShardPhase;
use crate::store::bulk;

impl Shard {
    /// Queues a background job, which starts at the end of an event loop turn. If [`JOBS_MAX`] jobs are already waiting
    /// or the shard is stopping, the job is dropped, which its owner can detect.
    ///
    /// [`JOBS_MAX`]: crate::limits::JOBS_MAX
    pub fn run(&mut self, job: ShardJob) {
        if self.phase != ShardPhase::Stopping {
            self.jobs.add(job, self.store.last_lsn());
        }
    }

    /// Queues a job for the store thread. It is dropped if the shard is stopping.
    pub fn run_on_store(&mut self, job: StoreJob) {
        if self.phase != ShardPhase::Stopping {
            self.store_thread.run(job);
        }
    }

    /// Makes the store verify the dictionaries in its files, and rewrite the files with damaged ones.
    pub fn check_dictionaries(&mut self) {
        self.store_thread.run(StoreJob::new(|store| store.check_dictionaries()));
    }

    /// Compares these cache entries with the runs. The probe is dropped if the shard is stopping.
    pub fn compare_cache(&mut self, probe: CacheProbe) {
        if self.phase != ShardPhase::Stopping && !self.store_thread.has_ended() {
            self.cache_checks.add(probe);
        }
    }

    /// True if a sweep may pass, and the names of dropped keyspaces may become free. A full disk needs sweeps, and may
    /// have no space for the marks, so it does not wait for them.
    pub(super) fn is_settled(&self) -> bool {
        self.core.is_settled() && (self.view().dropped.is_empty() || self.drop_marking.is_done() || self.disk.is_full())
    }

    /// Passes the purge horizon to the sorted store. The store may purge tombstones up to that timestamp.
    pub(super) fn notify_horizon(&mut self) {
        let horizon = self.view().sweeps.horizon.time.0;
        // A cluster that becomes a standby sets its horizon back to 0.
        if horizon != 0 || self.view().site.is_used() {
            self.store_thread.run(StoreJob::new(move |store| store.set_horizon(horizon)));
            self.maintenance.mark_stale();
        }
    }

    /// Requeues a request that did not fit into the store thread's queue. It is sent again at the end of the next
    /// event-loop iteration, unless the thread has exited.
    ///
    /// A read or scan is dropped if no operation waits for it any more. The number of operations therefore bounds the
    /// queue.
    pub fn take_back(&mut self, request: StoreRequest) {
        if self.store_thread.has_ended() {
            return;
        }
        match request {
            StoreRequest::Get(reads) => self.cold_reads.take_back(reads, &self.core),
            StoreRequest::Scan(scan) if self.core.awaits(Ticket::from_u64(scan.tag)) => self.cold_reads.scan(scan),
            StoreRequest::Scan(_) => {}
            StoreRequest::Digests(probe) => self.cache_checks.add(probe),
            StoreRequest::Filter => self.store_thread.end_filter_request(),
            StoreRequest::Export(export) if !self.core.awaits(Ticket::from_u64(export.tag)) => {}
            request @ (StoreRequest::Export(_) | StoreRequest::Ingest(_) | StoreRequest::RemoveUnreadable { .. }) => {
                self.bulk.push(request)
            }
            StoreRequest::Checkpoint(table) => self.checkpoint.take_back(table),
            StoreRequest::Run(job) => self.store_thread.run(job),
            StoreRequest::Stop => self.log.repeat_stop(),
        }
    }

    /// Handles an answer of the store thread. Call [`Shard::end_turn`] after it.
    pub fn store_answered(&mut self, now: Now, answer: StoreAnswer, out: &mut Outputs) {
        let shard = self.index.0;
        match answer {
            StoreAnswer::Got(answers) => {
                for (read, found) in answers {
                    self.cold_reads.answered(&read);
                    self.take_cold(now, read, found, out);
                }
            }
            StoreAnswer::Filter(filter) => {
                self.store_thread.end_filter_request();
                self.store.take_filter(filter);
            }
            StoreAnswer::Scanned(scanned) => self.take_scanned(now, scanned, out),
            StoreAnswer::Exported(page) => self.handle(now, bulk::exported(page), out),
            StoreAnswer::Ingested { is_whole } => self.take_ingested(now, is_whole, out),
            StoreAnswer::Applied(_) => self.store.checkpoint_written(),
            StoreAnswer::Found(findings) => self.take_findings(now, &findings, out),
            StoreAnswer::Digests(probe, stored) => {
                self.take_findings(now, &self.store.compare_cache(probe, &stored), out)
            }
            StoreAnswer::UnreadableRemoved { report } => {
                probe::reach(Probe::UnreadableBlocksRemoved);
                if self.store.unreadable_removed(report) {
                    wounds::notify_repair(self.index, &self.store, &mut self.core);
                }
            }
            StoreAnswer::Down(reason) => {
                probe::reach(Probe::FlushFailed);
                tracing::error!(shard, reason, "cannot flush recent writes to the data files; retrying");
                self.counters.store_failures += 1;
                self.store_thread.set_trouble(Some(reason));
            }
            StoreAnswer::Up => {
                tracing::info!(shard, "flushing writes to the data files works again");
                self.store_thread.set_trouble(None);
                self.maintenance.mark_stale();
            }
            StoreAnswer::Failed(reason) => self.lose_store_thread(now, reason, out),
            StoreAnswer::Stopped => self.store_thread.set_ended(),
        }
    }

    /// Handles the store's report that the pending bulk operation (an ingest, import or range drop) has ended.
    /// `is_whole` is false if the operation was not fully applied.
    fn take_ingested(&mut self, now: Now, is_whole: bool, out: &mut Outputs) {
        if !is_whole {
            probe::reach(Probe::BulkChangeFailed);
        }
        self.maintenance.expect_rewrite();
        if let Some(event) = self.bulk.end_change(is_whole, &mut self.store) {
            self.handle(now, event, out);
        }
    }

    /// Handles the exit of the background storage thread: fails all pending reads and bulk changes. Range scans are
    /// left unanswered, which stops this shard from taking part in repair.
    fn lose_store_thread(&mut self, now: Now, reason: String, out: &mut Outputs) {
        let shard = self.index.0;
        tracing::error!(shard, reason, "the storage thread has exited; keys that are not in memory cannot be read");
        self.store_thread.set_ended();
        self.store_thread.set_trouble(Some(reason));
        self.store.checkpoint_failed();
        for ticket in self.cold_reads.abandon() {
            self.fail_load(now, ticket, out);
        }
        self.take_ingested(now, false, out);
    }
}
