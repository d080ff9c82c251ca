//! Background jobs that read the files of a shard.
//!
//! A job that copies acknowledged data must find it in the sorted store. Such a job asks for a checkpoint and begins when the sorted store
//! holds everything appended before the job arrived. Until then, or until it is cancelled, the job waits here.

use core::fmt;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rondo_protocol::node::ShardIndex;
use rondo_storage::{FrozenMemtable, Lsn, Manifest, Wounds};

use crate::limits::JOBS_MAX;

/// The shard state that is passed to a background job when it begins.
#[derive(Clone, Debug)]
pub struct JobStart {
    pub shard: ShardIndex,
    pub directory: PathBuf,
    /// Identifies the log history that the LSNs belong to. LSNs from different lineages cannot be compared.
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
    /// The shard state to pass to the next background job. Its list of lost data (`wounds`) is filled in only when the
    /// job starts.
    start: JobStart,
}

impl Jobs {
    pub(crate) fn new(shard: ShardIndex, manifest: &Manifest, directory: PathBuf) -> Jobs {
        let Manifest { lineage, upto, hlc_bound, .. } = *manifest;
        let start = JobStart { shard, directory, lineage, upto, hlc_bound, wounds: Wounds::default() };
        Jobs { waiting: VecDeque::new(), start }
    }

    /// Queues `job`, or drops it if [`JOBS_MAX`] jobs are waiting. `appended` is the shard's last record.
    pub(crate) fn add(&mut self, job: ShardJob, appended: Lsn) {
        if self.waiting.len() < JOBS_MAX {
            let needed = if job.needs_checkpoint { appended } else { Lsn(0) };
            self.waiting.push_back((needed, job));
        }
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

    /// Starts the background jobs that are ready, and drops the cancelled ones.
    #[inline]
    pub(crate) fn begin(&mut self, wounds: &Wounds) {
        if self.waiting.is_empty() {
            return;
        }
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
    }
}
