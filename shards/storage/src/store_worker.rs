//! What is done with a shard's sorted store: requests, answers, and the worker between them.
//!
//! ```text
//! shard ──Get, Scan, Checkpoint, Ingest, Run, Stop──► worker: serve reads, a page, the checkpoint, or a job
//!       ◄──Got, Scanned, Applied, Ingested, Down, Up──┘ │
//!                                                       tasks: writing the checkpoint, and what comes past the log
//! ```
//! Answers come in the order in which things happened to the store; [`crate::ShardStore::loaded`] relies on it. Writing a checkpoint
//! takes long and touches no reader: it is a task for somebody else, so that reads go on. One that fails leaves nothing behind, and is
//! written again after a while.
//!
//! Nothing here has a thread, a clock or a channel: [`crate::StoreThread`] is a loop around the worker, and the simulator is another.

use crate::bulk::{BulkChange, ExportedPage, RangeExport};
use crate::filter::KeyFilter;
use crate::limits::{CHECKPOINT_AGAIN_MAX, CHECKPOINT_AGAIN_MIN, COLD_BYTES_WANTED};
use crate::planted::{Planted, is_planted};
use crate::record::Lsn;
use crate::scan::{Scan, Scanned, read_page};
use crate::sorted_store::{FlushTask, SortedStore, SortedStoreError, Stored, panic_text};
use crate::store_job::StoreJob;
use crate::table::FrozenTable;
use crate::wounds::Wound;
use bytes::Bytes;
use core::time::Duration;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct ColdRead {
    /// Whatever the asker needs to find the request again.
    pub tag: u64,
    /// Where the key lies on the ring.
    pub token: u128,
    /// The key as it is routed.
    pub routed: Bytes,
}

/// The outcome of one cold read.
pub type ColdFound = Result<Option<Stored>, SortedStoreError>;

/// What is asked of the sorted store.
#[derive(Debug)]
pub enum StoreRequest {
    /// Read these keys (at most [`crate::limits::COLD_READS_MAX`]).
    Get(Vec<ColdRead>),
    /// Send the current filter.
    Filter,
    /// Look at stretches of the ring, one page of them.
    Scan(Scan),
    /// Write this table and make it durable. One at a time.
    Checkpoint(Arc<FrozenTable>),
    /// Read one page of records for another replica.
    Export(RangeExport),
    /// Make this change past the log. One at a time.
    Ingest(BulkChange),
    /// Do this when there is nothing more urgent.
    Run(StoreJob),
    /// Finish what was asked before, then end. A checkpoint that fails is left to the log, and scans are left.
    Stop,
}

/// What is answered, in the order in which things happened to the store.
#[derive(Debug)]
pub enum StoreAnswer {
    /// The outcomes of one `Get`, in its order, each for [`crate::ShardStore::loaded`]. Large objects come in several such answers.
    Got(Vec<(ColdRead, ColdFound)>),
    /// The filter of the store has changed: for [`crate::ShardStore::take_filter`].
    Filter(KeyFilter),
    /// A page, for [`crate::ShardStore::scanned`].
    Scanned(Scanned),
    Exported(ExportedPage),
    /// The table is durable in the sorted store: now the manifest, then [`crate::ShardStore::checkpointed`].
    Applied(Arc<FrozenTable>),
    /// The whole [`BulkChange`] is durable; otherwise perhaps some of it.
    Ingested {
        is_whole: bool,
    },
    /// Compaction has found these ranges unreadable, and waits for [`StoreJob::losses_noted`].
    Lost(Vec<Wound>),
    /// The checkpoint cannot be written, for this reason, and is tried again.
    Down(String),
    /// It can be written again.
    Up,
    /// The store thread itself has ended unexpectedly and answers nothing more.
    Failed(String),
    /// All is done, as asked; nothing more is answered.
    Stopped,
}

/// The checkpoint under way.
struct Checkpoint {
    table: Arc<FrozenTable>,
    /// When it is to be written; `None` while a task does that.
    write_at: Option<Duration>,
    /// How long it waits since it has failed; nothing if it has not.
    wait: Duration,
}

impl Checkpoint {
    fn is_due(&self, now: Duration) -> bool {
        self.write_at.is_some_and(|at| at <= now)
    }

    fn rests(&self) -> bool {
        self.write_at.is_some() && !self.wait.is_zero()
    }
}

/// Schedules work on the sorted store, one step at a time. Reads come first; scans alternate with checkpoints and jobs. Flushes are returned
/// as tasks for another thread. Time counts from any moment that its owner chooses.
///
/// ```text
/// loop: ask, task_done ──► step ──► take_answer, take_task ──► next_step: how long nothing is due
/// ```
pub struct StoreWorker {
    store: Box<dyn SortedStore>,
    /// The store durably holds all records up to this one.
    upto: Lsn,
    requests: VecDeque<StoreRequest>,
    scans: VecDeque<Scan>,
    /// The last piece was a page: now the checkpoint and the jobs have their turn.
    has_just_scanned: bool,
    checkpoint: Option<Checkpoint>,
    /// Waits until no checkpoint is being written.
    bulk_change: Option<BulkChange>,
    is_ingesting: bool,
    jobs: VecDeque<StoreJob>,
    answers: VecDeque<StoreAnswer>,
    /// The last one that the shard was given; the first one by the recovery.
    filter: KeyFilter,
    /// Begun, and nobody has taken it yet.
    task: Option<FlushTask>,
    is_stopping: bool,
    has_stopped: bool,
}

impl StoreWorker {
    /// A worker with nothing to do.
    pub fn new(store: Box<dyn SortedStore>) -> StoreWorker {
        StoreWorker {
            upto: store.durable_upto().unwrap_or_default(),
            requests: VecDeque::new(),
            scans: VecDeque::new(),
            has_just_scanned: false,
            checkpoint: None,
            bulk_change: None,
            is_ingesting: false,
            jobs: VecDeque::new(),
            answers: VecDeque::new(),
            filter: store.filter(),
            store,
            task: None,
            is_stopping: false,
            has_stopped: false,
        }
    }

    /// Takes a request; a later step works it off. The caller bounds how many wait.
    pub fn ask(&mut self, request: StoreRequest) {
        self.requests.push_back(request);
    }

    /// For the checks of tests.
    #[cfg(any(test, feature = "testing"))]
    pub fn store(&self) -> &dyn SortedStore {
        &*self.store
    }

    pub fn waiting(&self) -> usize {
        self.requests.len()
    }

    /// The next answer, in their order.
    pub fn take_answer(&mut self) -> Option<StoreAnswer> {
        self.answers.pop_front()
    }

    /// A task to be performed beside the worker. There is never a second one before the first is done.
    pub fn take_task(&mut self) -> Option<FlushTask> {
        self.task.take()
    }

    /// How long until there is something to do; `None` if only a request or the end of a task brings it.
    pub fn next_step(&self, now: Duration) -> Option<Duration> {
        if self.has_stopped {
            return None;
        }
        if !self.requests.is_empty() || self.is_done() {
            return Some(Duration::ZERO);
        }
        if self.scans.is_empty() { self.next_piece(now) } else { Some(Duration::ZERO) }
    }

    /// The same for what nobody waits for.
    fn next_piece(&self, now: Duration) -> Option<Duration> {
        match &self.checkpoint {
            _ if self.is_ingesting => None,
            // Between two tries nothing is written: what a job does may be what the next try needs.
            Some(checkpoint) if !self.jobs.is_empty() && checkpoint.rests() => Some(Duration::ZERO),
            Some(checkpoint) => Some(checkpoint.write_at?.saturating_sub(now)),
            None => (self.bulk_change.is_some() || !self.jobs.is_empty()).then_some(Duration::ZERO),
        }
    }

    /// Is everything done that a worker that stops must do? A checkpoint that fails is left to the log.
    fn is_done(&self) -> bool {
        self.is_stopping
            && self.requests.is_empty()
            && !self.is_ingesting
            && self.checkpoint.as_ref().is_none_or(Checkpoint::rests)
    }

    /// Tells the shard if the filter has changed: merges replace runs at any time.
    fn tell_filter(&mut self) {
        let filter = self.store.filter();
        if !filter.is_same(&self.filter) && !is_planted(Planted::OutdatedFilterKept) {
            self.filter = filter.clone();
            self.answers.push_back(StoreAnswer::Filter(filter));
        }
    }

    /// Does the most urgent piece, if there is one: some milliseconds of work at most.
    pub fn step(&mut self, now: Duration) {
        if self.next_step(now) != Some(Duration::ZERO) {
            return;
        }
        self.tell_filter();
        match self.requests.pop_front() {
            Some(StoreRequest::Get(reads)) => self.serve(reads),
            Some(StoreRequest::Filter) => self.answers.push_back(StoreAnswer::Filter(self.filter.clone())),
            Some(StoreRequest::Scan(scan)) => self.scans.push_back(scan),
            Some(StoreRequest::Checkpoint(table)) => {
                assert!(self.checkpoint.is_none(), "one checkpoint at a time");
                self.checkpoint = Some(Checkpoint { table, write_at: Some(now), wait: Duration::ZERO });
            }
            Some(StoreRequest::Export(export)) => {
                self.answers.push_back(StoreAnswer::Exported(export.read(&*self.store)))
            }
            Some(StoreRequest::Ingest(change)) => self.bulk_change = Some(change),
            Some(StoreRequest::Run(job)) => self.jobs.push_back(job),
            Some(StoreRequest::Stop) => self.is_stopping = true,
            None if self.is_done() => {
                self.has_stopped = true;
                self.answers.push_back(StoreAnswer::Stopped);
            }
            None => self.proceed(now),
        }
    }

    /// What cannot be read is an answer; that a read fails says nothing about writes. Large objects are given in pieces, so that those
    /// who wait for them take the first before the last is in memory.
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
                    tracing::error!(token = format!("{:032x}", read.token), %error, "a stored object is unreadable");
                }
            }
            answers.push((read, found));
        }
        self.answers.push_back(StoreAnswer::Got(answers));
        if reads.len() != 0 {
            self.requests.push_front(StoreRequest::Get(reads.collect()));
        }
    }

    /// The next piece of background work.
    fn proceed(&mut self, now: Duration) {
        let is_their_turn = core::mem::take(&mut self.has_just_scanned) && self.next_piece(now) == Some(Duration::ZERO);
        if !is_their_turn && let Some(scan) = self.scans.pop_front() {
            self.scan(scan);
        } else if let Some(checkpoint) = self.checkpoint.take_if(|checkpoint| checkpoint.is_due(now)) {
            self.write(checkpoint, now);
        } else if let Some(change) = self.bulk_change.take_if(|_| self.checkpoint.is_none()) {
            self.is_ingesting = true;
            self.task = Some(change.begin(&mut *self.store, self.upto));
        } else if let Some(job) = self.jobs.pop_front() {
            // Its owner notices that its channel closed.
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| job.perform(&mut *self.store))) {
                tracing::error!(panic = panic_text(&*panic), "a job on the sorted store panicked");
            }
            // The shard sends a job every few seconds.
            self.answers.extend(Some(self.store.losses()).filter(|losses| !losses.is_empty()).map(StoreAnswer::Lost));
        }
    }

    /// Reads a page; what the store does not give counts as lost.
    fn scan(&mut self, scan: Scan) {
        self.has_just_scanned = true;
        let page = read_page(&*self.store, &scan, self.upto);
        let page = page.unwrap_or_else(|error| Scanned::of_lost(scan, self.upto, &error.to_string()));
        self.answers.push_back(StoreAnswer::Scanned(page));
    }

    fn write(&mut self, checkpoint: Checkpoint, now: Duration) {
        let task = self.store.checkpoint(&checkpoint.table);
        self.checkpoint = Some(Checkpoint { write_at: None, ..checkpoint });
        if is_planted(Planted::DropLogEarly) { self.task_done(Ok(()), now) } else { self.task = Some(task) }
    }

    /// The task that was taken last has ended. A checkpoint that failed is written again after a while, all of it.
    pub fn task_done(&mut self, outcome: Result<(), SortedStoreError>, now: Duration) {
        // The shard must know the new keys before it forgets them.
        self.tell_filter();
        if core::mem::take(&mut self.is_ingesting) {
            if let Err(error) = &outcome {
                tracing::warn!(%error, "a bulk change of the sorted store failed; repair makes up for it");
            }
            return self.answers.push_back(StoreAnswer::Ingested { is_whole: outcome.is_ok() });
        }
        let Checkpoint { table, wait, .. } = self.checkpoint.take().expect("a task belongs to a checkpoint");
        let Err(error) = outcome else {
            self.upto = self.upto.max(table.last_lsn());
            self.answers.extend((!wait.is_zero()).then_some(StoreAnswer::Up));
            return self.answers.push_back(StoreAnswer::Applied(table));
        };
        if wait.is_zero() {
            self.answers.push_back(StoreAnswer::Down(error.to_string()));
        }
        let wait = (wait * 2).clamp(CHECKPOINT_AGAIN_MIN, CHECKPOINT_AGAIN_MAX);
        self.checkpoint = Some(Checkpoint { table, write_at: Some(now + wait), wait });
    }
}
