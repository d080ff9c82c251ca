//! Background jobs that read the files of a shard.
//!
//! A job that copies acknowledged data must find it in the sorted store. Such a job asks for a checkpoint and begins when the sorted store
//! holds everything appended before the job arrived. Until then, or until it is cancelled, the job waits here.

use core::fmt;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rondo_protocol::Event;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::now::Now;
use rondo_protocol::ring::{ObjectKey, Token, TokenRange};
use rondo_storage::{FrozenMemtable, Lsn, Manifest, StoreJob, StoreRequest, Wound, Wounds};

use crate::limits::JOBS_MAX;
use crate::output::{Output, Outputs};
use crate::shard::{Shard, ShardPhase};

/// The shard state that is passed to a background job when it begins.
#[derive(Clone, Debug)]
pub struct JobStart {
    pub shard: ShardIndex,
    pub directory: PathBuf,
    /// Identifies the log history that the record numbers (LSNs) belong to. LSNs from different lineages cannot be
    /// compared.
    pub lineage: u64,
    /// The log sequence number up to which the sorted store durably holds all records.
    pub upto: Lsn,
    /// An upper bound on the timestamps that the shard's hybrid logical clock has issued. It is the largest such bound
    /// stored in the log up to the sequence number `upto`.
    pub hlc_bound: u64,
    /// The data that the shard has lost and not recovered.
    pub wounds: Wounds,
}

type Begin = Box<dyn FnOnce(JobStart) + Send>;

pub struct ShardJob {
    begin: Begin,
    needs_checkpoint: bool,
    is_cancelled: Arc<AtomicBool>,
}

impl ShardJob {
    /// Creates a background job that starts without waiting for a checkpoint. The callback `begin` starts the job. It
    /// must not block, and should only notify another thread. If `is_cancelled` is set before the job starts, the job
    /// is dropped.
    pub fn new(is_cancelled: Arc<AtomicBool>, begin: impl FnOnce(JobStart) + Send + 'static) -> ShardJob {
        ShardJob { begin: Box::new(begin), needs_checkpoint: false, is_cancelled }
    }

    /// Delays the job until the sorted store holds everything that the shard had appended when the job arrived.
    #[must_use]
    pub fn after_checkpoint(self) -> ShardJob {
        ShardJob { needs_checkpoint: true, ..self }
    }
}

impl fmt::Debug for ShardJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardJob").field("needs_checkpoint", &self.needs_checkpoint).finish_non_exhaustive()
    }
}

/// The background jobs that wait to start, and the shard state to pass to them.
#[derive(Debug)]
pub(crate) struct Jobs {
    /// The background jobs that have not started. Each waits until checkpoints have flushed the log up to its sequence
    /// number.
    waiting: VecDeque<(Lsn, ShardJob)>,
    refused: VecDeque<StoreJob>,
    /// The shard state to pass to the next background job. Its list of lost data (`wounds`) is filled in only when the
    /// job starts.
    start: JobStart,
}

impl Jobs {
    pub(crate) fn new(shard: ShardIndex, manifest: &Manifest, directory: PathBuf) -> Jobs {
        let Manifest { lineage, upto, hlc_bound, .. } = *manifest;
        let start = JobStart { shard, directory, lineage, upto, hlc_bound, wounds: Wounds::default() };
        Jobs { waiting: VecDeque::new(), refused: VecDeque::new(), start }
    }

    /// True if a waiting job cannot start until the memtable is flushed by another checkpoint.
    pub(crate) fn want_checkpoint(&self) -> bool {
        self.waiting.iter().any(|(upto, _)| self.start.upto < *upto)
    }

    /// Records that the memtable `table` has been flushed to the sorted store, and that the manifest says so.
    pub(crate) fn checkpointed(&mut self, table: &FrozenMemtable) {
        self.start.upto = table.last_lsn();
        self.start.hlc_bound = self.start.hlc_bound.max(table.hlc_bound());
    }

    /// Queues a job for the store thread. Jobs are sent in order at the end of the event loop turn, and resent if the
    /// thread's queue is full.
    pub(crate) fn take_back(&mut self, job: StoreJob) {
        self.refused.push_back(job);
    }

    /// Starts the background jobs that are ready, and drops the cancelled ones. Also sends the queued jobs for the
    /// store thread.
    pub(crate) fn begin(&mut self, wounds: &Wounds, out: &mut Outputs) {
        for (needed, job) in core::mem::take(&mut self.waiting) {
            if job.is_cancelled.load(Ordering::Acquire) {
                continue;
            }
            if self.start.upto < needed {
                self.waiting.push_back((needed, job));
                continue;
            }
            (job.begin)(JobStart { wounds: wounds.clone(), ..self.start.clone() });
        }
        out.extend(self.refused.drain(..).map(|job| Output::Store(StoreRequest::Run(job))));
    }
}

impl Shard {
    /// Queues a background job, which starts at the end of an event loop turn. If [`JOBS_MAX`] jobs are already waiting
    /// or the shard is stopping, the job is dropped, which its owner can detect.
    pub fn run(&mut self, job: ShardJob) {
        if JOBS_MAX <= self.jobs.waiting.len() || self.phase == ShardPhase::Stopping {
            return;
        }
        let needed = if job.needs_checkpoint { self.store.last_lsn() } else { Lsn(0) };
        self.jobs.waiting.push_back((needed, job));
    }

    /// Queues a job for the store thread. It is dropped if the shard is stopping.
    pub fn run_on_store(&mut self, job: StoreJob) {
        if self.phase != ShardPhase::Stopping {
            self.jobs.take_back(job);
        }
    }

    /// Marks ranges of stored data as lost, so that the core repairs them from the other replicas. The marks are made
    /// durable shortly afterwards.
    pub fn add_wounds(&mut self, now: Now, wounds: Vec<Wound>, out: &mut Outputs) {
        let ranges = ranges_of(wounds.iter());
        self.note_wounds(wounds);
        self.handle(now, Event::Wounded { ranges }, out);
    }

    fn note_wounds(&mut self, wounds: Vec<Wound>) {
        tracing::error!(
            shard = self.index.0,
            wounds = wounds.len(),
            "stored values are corrupt; their keys are marked as lost on this replica"
        );
        self.store.add_wounds(wounds);
        self.core.set_recorded_losses(losses_of(self.store.wounds()));
        (self.log.owes_wounds, self.log.has_unrecorded_loss) = (true, true);
    }

    /// Handles corruption found while reading the store. Ranges already known to be damaged (wounds) are not recorded
    /// again.
    pub(crate) fn meet_damage(&mut self, now: Now, mut wounds: Vec<Wound>, keys: Vec<ObjectKey>, out: &mut Outputs) {
        wounds.iter_mut().for_each(|wound| wound.found_at_unix = now.wall.millis() / 1000);
        let ranges = ranges_of(wounds.iter());
        let known = self.store.wounds();
        let is_known = |wound: &Wound| known.covers(wound.from).is_some_and(|known| wound.to <= known.to);
        if !wounds.iter().all(is_known) {
            self.note_wounds(wounds);
        }
        self.handle(now, Event::Damaged { ranges, keys }, out);
    }

    /// Unmarks the token ranges whose lost data was repaired from other replicas. Data without another replica stays
    /// marked as lost. If `votes` is false, this replica remains barred from Paxos votes on keys in these ranges.
    pub(crate) fn forget_wounds(&mut self, votes: bool) {
        let view = self.view();
        let has_single_copies = view.keyspaces.iter().any(|keyspace| view.copies_of(keyspace) == 1);
        if self.store.clear_wounds(has_single_copies, votes) {
            tracing::info!(shard = self.index.0, votes, "the missing data was repaired from the other replicas");
            self.core.set_recorded_losses(losses_of(self.store.wounds()));
            self.log.owes_wounds = true;
        }
    }
}

/// The ranges in which the data directory has lost data that it once had.
pub(crate) fn losses_of(wounds: &Wounds) -> Vec<TokenRange> {
    ranges_of(wounds.iter().filter(|wound| wound.cause.is_loss()))
}

pub(crate) fn ranges_of<'a>(wounds: impl Iterator<Item = &'a Wound>) -> Vec<TokenRange> {
    wounds.map(|wound| TokenRange { first: Token(wound.from), last: Token(wound.to) }).collect()
}
