//! Schedules the background maintenance of the catalogue, the shard's index of key names. Also keeps the key counts
//! that the last maintenance job has reported.
//!
//! On each timer tick, the shard samples a few more keys of the memtable. A job on the store thread performs one
//! maintenance step and counts the keys. The shard collects the job's report at a later tick.
//!
//! ```text
//! ticks: sample the memtable, some entries each ──► job: step, count ──► report, polled at a later tick
//! ```
//! Only one job runs at a time, so the catalogue's background work takes a bounded share of the store thread.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};

use rondo_protocol::now::{Instant, Now};
use rondo_protocol::repair::ForeignKeys;
use rondo_storage::catalogue::{CatalogueReport, RecentKeys};
use rondo_storage::{Lsn, ShardStore, StoreJob};

use super::counted_foreign::CountedForeign;
use super::thread::StoreThread;
use crate::limits::{CATALOGUE_REPORT_INTERVAL, CATALOGUE_STEP_INTERVAL, RECENT_KEY_PAUSE};
use crate::phase::ShardPhase;

#[derive(Debug, Default)]
pub(crate) struct CatalogueJobs {
    report: Arc<CatalogueReport>,
    /// Receives the report of the running job. The channel closes if the job is cancelled.
    answer: Option<Receiver<CatalogueReport>>,
    /// The start of the last job.
    asked_at: Option<Instant>,
    /// The sample of the memtable's keys that is currently being collected.
    recent: Option<RecentKeys>,
    /// The memtable at the start of the last sample. `None` forces a new sample, as after a change of the catalogue's
    /// key names.
    sampled: Option<MemtableVersion>,
    /// The earliest start of the next sample.
    next_sample: Instant,
    /// The last record that the latest job counts, by a checkpoint or by a sample.
    counted_upto: Lsn,
    /// Bounds the counted keys of which this shard is no replica: hints and former copies.
    foreign: CountedForeign,
}

/// Changes whenever the content of the memtable does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct MemtableVersion {
    last_lsn: Lsn,
    checkpoints: u64,
}

impl CatalogueJobs {
    pub(crate) fn report(&self) -> &Arc<CatalogueReport> {
        &self.report
    }

    /// A bound for the foreign keys that the report has counted, if one is known.
    pub(crate) fn counted_foreign(&self) -> Option<ForeignKeys> {
        self.foreign.bound()
    }

    /// Notes the current foreign keys. Called on each tick, and after each change of the view, because a small former copy
    /// may be removed before the next tick.
    pub(crate) fn observe_foreign(&mut self, foreign: Option<ForeignKeys>) {
        if let Some(current) = foreign {
            self.foreign.observe(current);
        }
    }

    /// Drives the background work of the catalogue. Collects the last job's report, and sends the next job to the store
    /// thread if it is due. Called on each tick. `is_in_debt` is true while the CPU budget is used up.
    pub(crate) fn tick(
        &mut self,
        now: Now,
        phase: ShardPhase,
        is_in_debt: bool,
        (store, foreign): (&ShardStore, Option<ForeignKeys>),
        thread: &mut StoreThread,
    ) {
        self.observe_foreign(foreign);
        if !self.collect_report() || phase != ShardPhase::Serving || thread.has_ended() {
            return;
        }
        // A sample of the next memtable would replace that of the frozen one, whose deletes would then not count.
        let recent = if store.has_unwritten_memtable() { None } else { self.sample_memtable(now.instant, store) };
        if recent.is_some() || self.is_job_due(now.instant, is_in_debt) {
            self.foreign.on_job(store.last_lsn(), foreign);
            self.start_job(now, recent, store, thread);
        }
    }

    /// Takes the report of the last job. Returns false while that job runs.
    fn collect_report(&mut self) -> bool {
        let Some(answer) = &self.answer else { return true };
        match answer.try_recv() {
            Ok(report) => self.adopt(report),
            Err(TryRecvError::Disconnected) => {}
            Err(TryRecvError::Empty) => return false,
        }
        self.answer = None;
        true
    }

    fn adopt(&mut self, report: CatalogueReport) {
        if report.names != self.report.names {
            self.sampled = None;
        }
        if report.is_complete {
            self.foreign.on_report(self.counted_upto);
        }
        self.report = Arc::new(report);
    }

    fn is_job_due(&self, now: Instant, is_in_debt: bool) -> bool {
        let interval =
            if self.report.has_work && !is_in_debt { CATALOGUE_STEP_INTERVAL } else { CATALOGUE_REPORT_INTERVAL };
        self.asked_at.is_none_or(|asked_at| asked_at + interval <= now)
    }

    /// `recent` is a new sample of the memtable, if one is complete.
    fn start_job(&mut self, now: Now, recent: Option<RecentKeys>, store: &ShardStore, thread: &mut StoreThread) {
        self.counted_upto = self.counted_upto.max(store.checkpointed_lsn());
        if recent.is_some()
            && let Some(sampled) = self.sampled
        {
            self.counted_upto = self.counted_upto.max(sampled.last_lsn);
        }
        let (sender, answer) = sync_channel(1);
        self.answer = Some(answer);
        self.asked_at = Some(now.instant);
        thread.run(StoreJob::new(move |store| {
            if let Some(store) = store.catalogue() {
                // Ignore a failed send, because the shard may have stopped.
                let _ = sender.try_send(store.step(now.wall.0, recent));
            }
        }));
    }

    /// Continues sampling the memtable's keys, or starts a new sample if the memtable has changed. Returns the sample
    /// once it is complete.
    fn sample_memtable(&mut self, now: Instant, store: &ShardStore) -> Option<RecentKeys> {
        if self.recent.is_none() && self.next_sample <= now {
            self.next_sample = now + CATALOGUE_REPORT_INTERVAL;
            let version = MemtableVersion { last_lsn: store.last_lsn(), checkpoints: store.stats().checkpoints_total };
            if self.sampled != Some(version) {
                self.sampled = Some(version);
                self.recent = Some(RecentKeys::default());
            }
        }
        let is_complete = store.sample_recent(self.recent.as_mut()?);
        if !is_complete {
            return None;
        }
        let recent = self.recent.take()?;
        self.next_sample = self.next_sample.max(now + RECENT_KEY_PAUSE * recent.len() as u32);
        Some(recent)
    }
}
