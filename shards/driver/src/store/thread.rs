//! Tracks the state of the store thread, and queues jobs for it.

use std::collections::VecDeque;

use rondo_storage::{ShardStore, StoreJob, StoreRequest};

use crate::output::{Output, Outputs};
use crate::phase::ShardPhase;

#[derive(Debug, Default)]
pub(crate) struct StoreThread {
    /// The jobs to send at the end of the event loop turn.
    jobs: VecDeque<StoreJob>,
    /// True if the store thread was asked for a current snapshot of the Bloom filters and indexes, and has not answered
    /// yet.
    awaits_filter: bool,
    /// True if the background storage thread has exited. Only keys that are in memory can then be read.
    has_ended: bool,
    /// Why checkpoints cannot be written at present, or why the store thread has ended.
    trouble: Option<String>,
}

impl StoreThread {
    /// Queues a job for the store thread. Jobs are sent in order at the end of the event loop turn, and resent if the
    /// thread's queue is full.
    pub(crate) fn run(&mut self, job: StoreJob) {
        self.jobs.push_back(job);
    }

    /// Appends the queued jobs to `out`.
    #[inline]
    pub(crate) fn flush(&mut self, out: &mut Outputs) {
        if !self.jobs.is_empty() {
            out.extend(self.jobs.drain(..).map(|job| Output::Store(StoreRequest::Run(job))));
        }
    }

    /// After a compaction, asks the store thread for a new snapshot of the Bloom filters and indexes. The old snapshot
    /// keeps the replaced files open, so their disk space is not freed until the new one arrives.
    pub(crate) fn refresh_filter(&mut self, phase: ShardPhase, store: &ShardStore, out: &mut Outputs) {
        let is_due = store.is_filter_outdated() && !self.has_ended && phase != ShardPhase::Stopping;
        if is_due && !core::mem::replace(&mut self.awaits_filter, true) {
            out.push(Output::Store(StoreRequest::Filter));
        }
    }

    /// Records that the request for a snapshot was answered, or did not fit into the thread's queue.
    pub(crate) fn end_filter_request(&mut self) {
        self.awaits_filter = false;
    }

    pub(crate) fn set_trouble(&mut self, trouble: Option<String>) {
        self.trouble = trouble;
    }

    pub(crate) fn trouble(&self) -> Option<&str> {
        self.trouble.as_deref()
    }

    /// Records that the thread has exited.
    pub(crate) fn set_ended(&mut self) {
        self.has_ended = true;
    }

    #[inline]
    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended
    }
}
