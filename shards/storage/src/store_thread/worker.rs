//! The worker that schedules operations on a shard's sorted store, with its requests and answers.
//!
//! ```text
//! shard ──Get, Scan, Checkpoint, Ingest, Run, Stop──► worker: serve reads, a page, the checkpoint, or a job
//!       ◄──Got, Scanned, Applied, Ingested, Down, Up──┘ │
//!                                                       tasks: checkpoints and bulk changes
//! ```
//! The upper arrow lists requests (`StoreRequest`), and the lower one answers (`StoreAnswer`). Answers are sent in the
//! order in which the store was read and changed; [`crate::ShardStore::loaded`] relies on that. Writing a checkpoint is
//! slow and does not affect readers, so it runs as a task on another thread while reads continue. A failed checkpoint
//! leaves nothing behind, and is retried after a delay.
//!
//! This module has no thread, clock or channel. [`crate::StoreThread`] drives the worker in a node; the simulator has
//! its own loop.

use crate::bulk::{BulkChange, ExportedPage, RangeExport};
use crate::cache_probe::{CacheProbe, StoredDigest};
use crate::filter::KeyFilter;
use crate::limits::{CHECKPOINT_AGAIN_MAX, CHECKPOINT_AGAIN_MIN, COLD_BYTES_WANTED};
use crate::memory::frozen::FrozenMemtable;
use crate::panics::panic_text;
use crate::reads::cold_get::{ColdFound, ColdRead};
use crate::reads::scan::{Scan, Scanned, read_page};
use crate::record::Lsn;
use crate::runs::Findings;
use crate::sorted_store::{FlushTask, SortedStore, SortedStoreError};
use crate::store_thread::job::StoreJob;
use crate::wounds::Wounds;
use core::time::Duration;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// A request to the store worker.
#[derive(Debug)]
pub enum StoreRequest {
    /// Read these keys (at most [`crate::limits::COLD_READS_MAX`]).
    Get(Vec<ColdRead>),
    /// Requests the sorted store's current key filter.
    Filter,
    /// Reads the digests that the runs have of these cached keys.
    Digests(CacheProbe),
    /// Scan one page of these token ranges.
    Scan(Scan),
    /// Writes this frozen memtable durably to the sorted store. Only one checkpoint may be in progress.
    Checkpoint(Arc<FrozenMemtable>),
    /// Reads one page of records, to be sent to another replica.
    Export(RangeExport),
    /// Applies this bulk change, bypassing the log. Only one may be in progress.
    Ingest(BulkChange),
    /// Removes the unreadable blocks after their repair. It is ignored if a later report than this one has further blocks.
    RemoveUnreadable { report: u64 },
    /// Run this job when there is nothing more urgent.
    Run(StoreJob),
    /// Finishes the earlier requests, then stops the worker. Scans are abandoned. A failed checkpoint is not retried,
    /// because the log still has its records.
    Stop,
}

/// An answer of the store worker. Answers are in the order in which the store was read and changed.
#[derive(Debug)]
pub enum StoreAnswer {
    /// The results of one `Get`, in request order; pass each to [`crate::ShardStore::loaded`]. Large results are split
    /// over several answers.
    Got(Vec<(ColdRead, ColdFound)>),
    /// The store's new key filter; pass it to [`crate::ShardStore::take_filter`].
    Filter(KeyFilter),
    /// One page of a scan; pass it to [`crate::ShardStore::scanned`].
    Scanned(Scanned),
    Exported(ExportedPage),
    /// A checkpoint has finished: this memtable is durable in the sorted store. The shard must write the manifest, then
    /// call [`crate::ShardStore::checkpointed`].
    Applied(Arc<FrozenMemtable>),
    /// The [`BulkChange`] has finished. If `is_whole` is true, all of it is durable. Otherwise it may have been applied
    /// in part, and exactly that part is durable.
    Ingested {
        is_whole: bool,
    },
    /// Readers of the runs have found damage; pass it to [`crate::ShardStore::take_findings`]. It precedes all answers that
    /// the damage has affected.
    Found(Findings),
    /// The answer to `Digests`; pass it to [`crate::ShardStore::compare_cache`].
    Digests(CacheProbe, Vec<StoredDigest>),
    /// The blocks up to this report are durably removed; pass it to [`crate::ShardStore::unreadable_removed`].
    UnreadableRemoved {
        report: u64,
    },
    /// A checkpoint has failed, and will be retried. The string gives the reason.
    Down(String),
    /// The store works again: the retry of a failed checkpoint has succeeded.
    Up,
    /// The store thread has exited unexpectedly; no further answers follow.
    Failed(String),
    /// The worker has stopped as requested; no further answers follow.
    Stopped,
}

/// The checkpoint in progress.
struct Checkpoint {
    table: Arc<FrozenMemtable>,
    /// The time of the next attempt to write the checkpoint. `None` while an attempt is in progress.
    write_at: Option<Duration>,
    /// The current retry delay; zero if the checkpoint has not failed.
    wait: Duration,
    /// The unreadable blocks that were reported meanwhile. They may be in the checkpoint's own run, and its memtable hides
    /// them from repair. So they are reported again after the checkpoint.
    blocks: Wounds,
}

impl Checkpoint {
    fn is_due(&self, now: Duration) -> bool {
        self.write_at.is_some_and(|at| at <= now)
    }

    fn rests(&self) -> bool {
        self.write_at.is_some() && !self.wait.is_zero()
    }
}

/// The progress of the bulk change that has begun.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ingest {
    Idle,
    Running,
    /// The change has failed, and a start could still find it. The next attempt to withdraw it is at this time. The
    /// shard learns the outcome only afterwards, or it would rely on keys that a crash can change.
    Withdrawing(Duration),
}

/// Schedules work on the sorted store, one step at a time. Reads come first; scans alternate with checkpoints and jobs.
/// Flushes are returned as tasks for another thread. Times are relative to an origin that the caller chooses.
///
/// ```text
/// loop: ask, task_done ──► step ──► take_answer, take_task ──► next_step: time until the next step
/// ```
/// The caller drives the worker in this loop: it passes in requests and task results, calls `step`, collects answers
/// and tasks, and waits until the next step is due.
pub struct StoreWorker {
    store: Box<dyn SortedStore>,
    /// The highest LSN that has been flushed to the sorted store. All records up to it are durable there.
    upto: Lsn,
    requests: VecDeque<StoreRequest>,
    scans: VecDeque<Scan>,
    /// True if the worker's last step read a scan page. A pending checkpoint or job then takes priority over the next
    /// page, so that scans cannot starve it.
    has_just_scanned: bool,
    checkpoint: Option<Checkpoint>,
    /// A pending bulk change, which starts when no checkpoint is in progress.
    bulk_change: Option<BulkChange>,
    ingest: Ingest,
    /// The number of reports that have had unreadable blocks.
    reports: u64,
    /// When the reported blocks are to be removed.
    remove_at: Option<Duration>,
    jobs: VecDeque<StoreJob>,
    answers: VecDeque<StoreAnswer>,
    /// The key filter most recently sent to the shard; initially the one from recovery.
    filter: KeyFilter,
    /// A closure that writes a checkpoint or a bulk change. It waits here until the caller collects it with `take_task`
    /// and runs it on another thread.
    task: Option<FlushTask>,
    is_stopping: bool,
    has_stopped: bool,
}

impl StoreWorker {
    /// Creates an idle worker.
    pub fn new(store: Box<dyn SortedStore>) -> StoreWorker {
        StoreWorker {
            upto: store.durable_upto().unwrap_or_default(),
            requests: VecDeque::new(),
            scans: VecDeque::new(),
            has_just_scanned: false,
            checkpoint: None,
            bulk_change: None,
            ingest: Ingest::Idle,
            reports: 0,
            remove_at: None,
            jobs: VecDeque::new(),
            answers: VecDeque::new(),
            filter: store.filter(),
            store,
            task: None,
            is_stopping: false,
            has_stopped: false,
        }
    }

    /// Queues a request for a later step. The caller bounds the length of the queue.
    pub fn ask(&mut self, request: StoreRequest) {
        self.requests.push_back(request);
    }

    /// The underlying store, for assertions in tests.
    #[cfg(any(test, feature = "testing"))]
    pub fn store(&self) -> &dyn SortedStore {
        &*self.store
    }

    pub fn waiting(&self) -> usize {
        self.requests.len()
    }

    /// Takes the oldest pending answer.
    pub fn take_answer(&mut self) -> Option<StoreAnswer> {
        self.answers.pop_front()
    }

    /// Takes the pending closure that writes a checkpoint or a bulk change. The caller must run it on another thread.
    /// There is at most one such closure at a time.
    pub fn take_task(&mut self) -> Option<FlushTask> {
        self.task.take()
    }

    /// The time until `step` must be called again. `None` if the worker has nothing to do until a request arrives or a
    /// write on another thread ends.
    pub fn next_step(&self, now: Duration) -> Option<Duration> {
        if self.has_stopped {
            return None;
        }
        if !self.requests.is_empty() || self.is_done() {
            return Some(Duration::ZERO);
        }
        if self.scans.is_empty() { self.next_piece(now) } else { Some(Duration::ZERO) }
    }

    /// The time until the next checkpoint, bulk change or job is due. Unlike `next_step`, it ignores requests and
    /// scans.
    fn next_piece(&self, now: Duration) -> Option<Duration> {
        match self.ingest {
            Ingest::Idle => {}
            Ingest::Running => return None,
            Ingest::Withdrawing(at) => return Some(at.saturating_sub(now)),
        }
        match &self.checkpoint {
            // Run jobs while the checkpoint waits for its retry: a job may be what the retry needs to succeed.
            Some(checkpoint) if !self.jobs.is_empty() && checkpoint.rests() => Some(Duration::ZERO),
            Some(checkpoint) => Some(checkpoint.write_at?.saturating_sub(now)),
            None if self.bulk_change.is_some() || !self.jobs.is_empty() => Some(Duration::ZERO),
            None => Some(self.remove_at?.saturating_sub(now)),
        }
    }

    /// True if the worker was asked to stop and has finished its remaining work. The worker does not wait to retry a
    /// failed checkpoint, because the log still has the checkpoint's records.
    fn is_done(&self) -> bool {
        self.is_stopping
            && self.requests.is_empty()
            && match self.ingest {
                Ingest::Idle => self.jobs.is_empty() && self.checkpoint.as_ref().is_none_or(Checkpoint::rests),
                Ingest::Running => false,
                Ingest::Withdrawing(_) => true,
            }
    }

    /// Sends the store's key filter to the shard if it has changed. Compaction can replace runs, and with them the
    /// filter, at any time.
    fn send_filter(&mut self) {
        let filter = self.store.filter();
        if !filter.is_same(&self.filter) {
            self.filter = filter.clone();
            self.answers.push_back(StoreAnswer::Filter(filter));
        }
    }

    /// Reports what readers have found, and then sends `answer`, which may depend on that.
    fn answer(&mut self, answer: StoreAnswer) {
        self.send_findings();
        self.answers.push_back(answer);
    }

    fn send_findings(&mut self) {
        if let Some(findings) = self.store.take_findings() {
            self.report(findings);
        }
    }

    fn report(&mut self, mut findings: Findings) {
        if findings.has_blocks {
            self.reports += 1;
            self.remove_at = None;
            findings.report = self.reports;
            self.checkpoint.iter_mut().for_each(|checkpoint| checkpoint.blocks.extend(findings.wounds.iter().cloned()));
        }
        self.answers.push_back(StoreAnswer::Found(findings));
    }

    /// Performs the most urgent piece of work that is due, such as serving reads or reading a scan page. Takes at most
    /// a few milliseconds.
    pub fn step(&mut self, now: Duration) {
        if self.next_step(now) != Some(Duration::ZERO) {
            return;
        }
        self.send_filter();
        self.send_findings();
        match self.requests.pop_front() {
            Some(StoreRequest::Get(reads)) => self.serve(reads),
            Some(StoreRequest::Filter) => self.answers.push_back(StoreAnswer::Filter(self.filter.clone())),
            Some(StoreRequest::Digests(probe)) => {
                let stored = self.store.digests(&probe.keys);
                self.answer(StoreAnswer::Digests(probe, stored));
            }
            Some(StoreRequest::Scan(scan)) => self.scans.push_back(scan),
            Some(StoreRequest::Checkpoint(table)) => {
                assert!(self.checkpoint.is_none(), "one checkpoint at a time");
                self.checkpoint =
                    Some(Checkpoint { table, write_at: Some(now), wait: Duration::ZERO, blocks: Wounds::default() });
            }
            Some(StoreRequest::Export(export)) => self.answer(StoreAnswer::Exported(export.read(&*self.store))),
            Some(StoreRequest::Ingest(change)) => self.bulk_change = Some(change),
            Some(StoreRequest::RemoveUnreadable { report }) if report == self.reports => self.remove_at = Some(now),
            Some(StoreRequest::RemoveUnreadable { .. }) => {}
            Some(StoreRequest::Run(job)) => self.jobs.push_back(job),
            Some(StoreRequest::Stop) => self.is_stopping = true,
            None if self.is_done() => {
                self.has_stopped = true;
                self.answers.push_back(StoreAnswer::Stopped);
            }
            None => self.proceed(now),
        }
    }

    /// Serves gets that missed in memory (cold reads). A read error is returned as an answer, and does not affect
    /// writes. Large results are split into several answers, so that the shard can forward the first objects before the
    /// last ones are read.
    fn serve(&mut self, reads: Vec<ColdRead>) {
        let (mut answers, mut bytes) = (Vec::with_capacity(reads.len()), 0);
        let mut reads = reads.into_iter();
        while bytes < COLD_BYTES_WANTED
            && let Some(read) = reads.next()
        {
            let found = self.store.get(read.token, &read.routed);
            match &found {
                Ok(stored) => bytes += stored.as_ref().map_or(0, |stored| stored.object.len()),
                Err(error) => {
                    tracing::error!(token = format!("{:032x}", read.token), %error, "a read failed on this node: a \
                        stored object is unreadable");
                }
            }
            answers.push((read, found));
        }
        self.answer(StoreAnswer::Got(answers));
        if reads.len() != 0 {
            self.requests.push_front(StoreRequest::Get(reads.collect()));
        }
    }

    /// Performs the next unit of background work: a scan page, a checkpoint, a bulk change or a job.
    fn proceed(&mut self, now: Duration) {
        let is_their_turn = core::mem::take(&mut self.has_just_scanned) && self.next_piece(now) == Some(Duration::ZERO);
        if !is_their_turn && let Some(scan) = self.scans.pop_front() {
            self.scan(scan);
        } else if self.ingest != Ingest::Idle {
            self.withdraw(now);
        } else if let Some(checkpoint) = self.checkpoint.take_if(|checkpoint| checkpoint.is_due(now)) {
            self.write(checkpoint);
        } else if let Some(change) = self.bulk_change.take_if(|_| self.checkpoint.is_none()) {
            self.ingest = Ingest::Running;
            self.task = Some(change.begin(&mut *self.store, self.upto));
        } else if self.remove_at.take_if(|at| *at <= now && self.checkpoint.is_none()).is_some() {
            self.remove_unreadable(now);
        } else if let Some(job) = self.jobs.pop_front() {
            // Keep the worker alive if the job panics. The sender of the job notices the failure when its reply channel
            // closes.
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| job.perform(&mut *self.store))) {
                tracing::error!(
                    panic = panic_text(&*panic),
                    "internal error: a task of the storage engine panicked; the engine keeps running"
                );
            }
        }
    }

    fn remove_unreadable(&mut self, now: Duration) {
        let removed = self.store.remove_unreadable();
        self.send_filter();
        match removed {
            Ok(()) => self.answers.push_back(StoreAnswer::UnreadableRemoved { report: self.reports }),
            Err(error) => {
                tracing::warn!(%error, "cannot remove the unreadable blocks of a data file after their repair; retrying");
                self.remove_at = Some(now + CHECKPOINT_AGAIN_MAX);
            }
        }
    }

    /// Reads one page of a scan. If the store fails, the scanned ranges are reported as lost.
    fn scan(&mut self, scan: Scan) {
        self.has_just_scanned = true;
        let page = read_page(&*self.store, &scan, self.upto);
        let page = page.unwrap_or_else(|error| Scanned::of_lost(scan, self.upto, &error.to_string()));
        self.answer(StoreAnswer::Scanned(page));
    }

    fn write(&mut self, checkpoint: Checkpoint) {
        let task = self.store.checkpoint(&checkpoint.table);
        self.checkpoint = Some(Checkpoint { write_at: None, ..checkpoint });
        self.task = Some(task);
    }

    /// Ends a failed bulk change, once the disk allows that.
    fn withdraw(&mut self, now: Duration) {
        match self.store.withdraw_failed_change() {
            Ok(()) => self.end_ingest(false),
            Err(error) => {
                tracing::debug!(%error, "cannot take back a failed change of the data files; retrying");
                self.ingest = Ingest::Withdrawing(now + CHECKPOINT_AGAIN_MIN);
            }
        }
    }

    fn end_ingest(&mut self, is_whole: bool) {
        self.ingest = Ingest::Idle;
        self.answer(StoreAnswer::Ingested { is_whole });
    }

    /// Handles the result of the checkpoint or bulk change that was written on another thread. A failed checkpoint is
    /// retried as a whole after a delay.
    pub fn task_done(&mut self, outcome: Result<(), SortedStoreError>, now: Duration) {
        // Send the new Bloom filter before reporting the write. The shard then drops the written keys from memory, and
        // the old filter would treat them as absent.
        self.send_filter();
        if self.ingest == Ingest::Running {
            let Err(error) = outcome else { return self.end_ingest(true) };
            tracing::warn!(%error, "cannot import or delete a range of keys on disk; repair will restore the data");
            return self.withdraw(now);
        }
        let Checkpoint { table, wait, blocks, .. } = self.checkpoint.take().expect("a task belongs to a checkpoint");
        let Err(error) = outcome else {
            self.upto = self.upto.max(table.last_lsn());
            self.answers.extend((!wait.is_zero()).then_some(StoreAnswer::Up));
            self.answers.push_back(StoreAnswer::Applied(table));
            if !blocks.is_empty() {
                self.report(Findings { wounds: blocks, has_blocks: true, ..Findings::default() });
            }
            return;
        };
        if wait.is_zero() {
            self.answers.push_back(StoreAnswer::Down(error.to_string()));
        }
        let wait = (wait * 2).clamp(CHECKPOINT_AGAIN_MIN, CHECKPOINT_AGAIN_MAX);
        self.checkpoint = Some(Checkpoint { table, write_at: Some(now + wait), wait, blocks });
    }
}
