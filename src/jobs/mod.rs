//! Long-running jobs that operators start, list and cancel over the admin port. Each job has its own thread; at most
//! one job of each kind runs at a time.
//!
//! This module keeps track of the jobs, and its submodules implement them.

mod backup;
mod backup_parent;
mod calls;
mod cluster_backup;
mod job;
mod move_hold;
mod prune;
mod repair;
mod schedule;
mod scrub;
mod totals;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use axum::http::StatusCode;
use rondo_common::admin_api::jobs::{BackupParams, JobList, JobReport, JobState, RepairParams, ScrubParams};
use rondo_common::clock::unix_millis;
use rondo_shards::{JobStart, ShardJob};
use rondo_storage::JobProgress;

use crate::backups::schedule::announce;
use crate::backups::{BackupRecord, RecordFile};
use crate::limits::JOBS_REMEMBERED;
use crate::supervisor::Lifecycle;

pub(crate) use backup::check_target;
pub(crate) use job::{Ended, Job, JobKind};
pub(crate) use prune::PruneParams;
pub(crate) use schedule::start as start_scrub_schedule;
pub(crate) use totals::Totals;

/// The reason why a job was not started.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum NotBegun {
    /// A job of the same kind is already running.
    #[error("a {} is already running (job {id}); wait for it to finish, or cancel it", kind.word())]
    Running { id: u64, kind: JobKind },
    /// The request is invalid; nothing was changed.
    #[error("{0}")]
    Bad(String),
    /// The request is valid, but cannot run now.
    #[error("{0}")]
    NotNow(String),
    /// The node is starting or stopping.
    #[error("the node is starting or stopping")]
    NotServing,
}

impl NotBegun {
    fn bad(why: impl ToString) -> NotBegun {
        NotBegun::Bad(why.to_string())
    }

    pub(crate) fn status(&self) -> StatusCode {
        match self {
            NotBegun::Running { .. } => StatusCode::CONFLICT,
            NotBegun::Bad(_) => StatusCode::BAD_REQUEST,
            NotBegun::NotNow(_) | NotBegun::NotServing => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// The running and recent jobs of this process.
#[derive(Debug)]
pub(crate) struct Jobs {
    lifecycle: Arc<Lifecycle>,
    recent: Mutex<RecentJobs>,
    totals: Arc<Totals>,
    backup_record: Arc<RecordFile>,
}

#[derive(Debug, Default)]
struct RecentJobs {
    last_id: u64,
    jobs: VecDeque<Arc<Job>>,
}

impl Jobs {
    pub(crate) fn new(lifecycle: Arc<Lifecycle>) -> Jobs {
        Jobs { lifecycle, recent: Mutex::default(), totals: Arc::default(), backup_record: Arc::default() }
    }

    /// Starts a job that backs up this node or the whole cluster, and returns the job's ID. If this node's backup is
    /// part of a cluster backup, `common` is the name of that cluster backup.
    pub(crate) fn backup(&self, params: BackupParams, common: Option<String>) -> Result<u64, NotBegun> {
        let (record, began_at) = (Arc::clone(&self.backup_record), unix_millis());
        let note = move |lifecycle: &Lifecycle, ended: Ended| {
            if ended.is_good_backup() {
                announce(lifecycle, &record, &BackupRecord { good_at: began_at, ..BackupRecord::default() });
            }
            ended
        };
        if params.cluster {
            let plan = cluster_backup::plan(&self.lifecycle, params)?;
            let run =
                move |lifecycle: &Lifecycle, job: &Job| note(lifecycle, cluster_backup::run(lifecycle, &plan, job));
            return self.begin(JobKind::ClusterBackup, run);
        }
        let plan = backup::plan(&self.lifecycle, params, common)?;
        self.begin(JobKind::Backup, move |lifecycle, job| note(lifecycle, backup::run(lifecycle, &plan, job)))
    }

    fn prune(&self, params: PruneParams) -> Result<u64, NotBegun> {
        let record = Arc::clone(&self.backup_record);
        self.begin(JobKind::Prune, move |lifecycle, job| {
            let ended = prune::run(lifecycle, &params, job);
            if ended.state == JobState::Failed {
                let name = lifecycle.with_node(|node| node.status().name).unwrap_or_default();
                let failure = format!("{name} cannot prune: {}", ended.message);
                announce(
                    lifecycle,
                    &record,
                    &BackupRecord::of_failure(&name, &failure, rondo_common::clock::unix_millis()),
                );
            }
            ended
        })
    }

    pub(crate) fn lifecycle(&self) -> Arc<Lifecycle> {
        Arc::clone(&self.lifecycle)
    }

    pub(crate) fn backup_record(&self) -> &RecordFile {
        &self.backup_record
    }

    /// True if this node is coordinating a cluster backup.
    pub(crate) fn is_backing_up(&self) -> bool {
        let recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        recent.jobs.iter().any(|job| job.kind == JobKind::ClusterBackup && job.is_running())
    }

    /// True if a backup of this node runs, and has not taken its snapshot yet.
    fn lacks_snapshot(&self) -> bool {
        let recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        let mut backups = recent.jobs.iter().filter(|job| job.kind == JobKind::Backup && job.is_running());
        backups.any(|job| !job.has_snapshot.load(Ordering::Acquire))
    }

    pub(crate) fn scrub(&self, params: ScrubParams) -> Result<u64, NotBegun> {
        let (resumes, plan) = (params.resume, scrub::plan(&self.lifecycle, params)?);
        match self.begin(JobKind::Scrub, move |lifecycle, job| scrub::run(lifecycle, plan, job)) {
            Err(NotBegun::Running { id, .. }) if resumes => Ok(id),
            begun => begun,
        }
    }

    /// Starts a scrub that continues where an interrupted scheduled one has stopped.
    fn scheduled_scrub(&self, params: ScrubParams) -> Result<u64, NotBegun> {
        let mut plan = scrub::plan(&self.lifecycle, params)?;
        plan.origin = scrub::ScrubOrigin::Schedule;
        self.begin(JobKind::Scrub, move |lifecycle, job| scrub::run(lifecycle, plan, job))
    }

    /// Starts a repair job, which compares this node's data with the other replicas.
    pub(crate) fn repair(&self, params: &RepairParams) -> Result<u64, NotBegun> {
        let params = repair::plan(&self.lifecycle, params)?;
        self.begin(JobKind::Repair, move |lifecycle, job| repair::run(lifecycle, params, job))
    }

    fn begin(
        &self,
        kind: JobKind,
        work: impl FnOnce(&Lifecycle, &Job) -> Ended + Send + 'static,
    ) -> Result<u64, NotBegun> {
        let mut recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(running) = recent.jobs.iter().find(|job| job.kind == kind && job.is_running()) {
            return Err(NotBegun::Running { id: running.id, kind });
        }
        recent.last_id += 1;
        let job = Arc::new(Job::new(recent.last_id, kind));
        let (at_work, lifecycle, totals) = (Arc::clone(&job), Arc::clone(&self.lifecycle), Arc::clone(&self.totals));
        let body = move || {
            let ended = catch_unwind(AssertUnwindSafe(|| work(&lifecycle, &at_work))).unwrap_or_else(|_| {
                at_work.stop.store(true, Ordering::Release);
                Ended::failed("internal error: the job panicked; see the node's log")
            });
            totals.count(&at_work, &ended);
            at_work.end(ended);
        };
        let thread = std::thread::Builder::new().name(format!("job-{}", job.id)).spawn(body);
        thread.map_err(|error| NotBegun::NotNow(format!("cannot start a thread for the job: {error}")))?;
        tracing::info!(job = job.id, kind = kind.word(), "job started");
        let id = job.id;
        recent.jobs.push_back(job);
        if recent.jobs.len() > JOBS_REMEMBERED
            && let Some(oldest) = recent.jobs.iter().position(|job| !job.is_running())
        {
            recent.jobs.remove(oldest);
        }
        Ok(id)
    }

    /// The job with this ID.
    pub(crate) fn find(&self, id: u64) -> Option<Arc<Job>> {
        let recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        recent.jobs.iter().find(|job| job.id == id).cloned()
    }

    /// Requests cancellation of a job. Returns false if there is no job with this ID.
    pub(crate) fn cancel(&self, id: u64) -> bool {
        self.find(id).is_some_and(|job| {
            job.cancel();
            true
        })
    }

    /// The cumulative results of all jobs.
    pub(crate) fn totals(&self) -> &Totals {
        &self.totals
    }

    /// The last jobs, newest first. Their results name no keys.
    pub(crate) fn list(&self) -> JobList {
        self.list_for(&|_| false)
    }

    /// Like [`Jobs::list`], with the keys of the keyspaces for which `may_read` is true.
    pub(crate) fn list_for(&self, may_read: &dyn Fn(&str) -> bool) -> JobList {
        let recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        JobList { jobs: recent.jobs.iter().rev().map(|job| job.report_for(may_read)).collect() }
    }

    /// The most recent finished job of the given kind.
    pub(crate) fn last_ended(&self, kind: JobKind) -> Option<JobReport> {
        let recent = self.recent.lock().unwrap_or_else(PoisonError::into_inner);
        recent.jobs.iter().rev().find(|job| job.kind == kind && !job.is_running()).map(|job| job.report())
    }
}

/// Makes every shard write a checkpoint before `job` reads its files. Returns each shard's state after the checkpoint,
/// in shard order. The list is incomplete if the job is cancelled or the node stops.
fn after_checkpoint(lifecycle: &Lifecycle, job: &Job) -> Vec<JobStart> {
    let (begun, starts) = flume::unbounded();
    lifecycle.with_node(|node| {
        node.run_on_shards(|_| {
            let begun = begun.clone();
            // Ignore a send error: the job has stopped waiting.
            ShardJob::new(Arc::clone(&job.stop), move |start| drop(begun.send(start))).after_checkpoint()
        });
    });
    drop(begun);
    let mut starts: Vec<JobStart> = starts.iter().collect();
    starts.sort_by_key(|start| start.shard.0);
    starts
}

/// Runs `work` for all `shards` concurrently, each on a thread that may block.
fn on_each_shard<S: Send, T: Send>(job: &Job, shards: Vec<S>, work: impl Fn(S, &JobProgress) -> T + Sync) -> Vec<T> {
    let windows = job.follow(shards.len());
    let work = &work;
    std::thread::scope(|scope| {
        let begin = |(shard, progress): (S, Arc<JobProgress>)| scope.spawn(move || work(shard, &progress));
        let threads: Vec<_> = shards.into_iter().zip(windows).map(begin).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn jobs() -> Jobs {
        Jobs::new(Arc::new(Lifecycle::starting()))
    }

    fn done() -> Ended {
        Ended { state: JobState::Done, message: String::new(), result: None }
    }

    #[test]
    fn a_second_job_of_a_kind_is_refused_while_one_runs_and_another_kind_is_not() {
        let jobs = jobs();
        let (go, wait) = flume::bounded::<()>(0);
        let id =
            jobs.begin(JobKind::Backup, move |_, _| wait.recv().map_or_else(|_| done(), |()| done())).expect("free");
        let again = jobs.begin(JobKind::Backup, |_, _| done());
        assert_eq!(again, Err(NotBegun::Running { id, kind: JobKind::Backup }));
        assert!(jobs.begin(JobKind::Scrub, |_, _| done()).is_ok());
        drop(go);
        while jobs.last_ended(JobKind::Backup).is_none() {
            std::thread::yield_now();
        }
        assert!(jobs.begin(JobKind::Backup, |_, _| done()).is_ok());
    }

    #[test]
    fn a_cancelled_job_is_told_and_an_unknown_one_is_not_found() {
        let jobs = jobs();
        let id = jobs.begin(JobKind::Scrub, |_, job| {
            while !job.is_cancelled() {
                std::thread::yield_now();
            }
            Ended { state: JobState::Cancelled, message: String::new(), result: None }
        });
        assert!(jobs.cancel(id.expect("free")));
        assert!(!jobs.cancel(77));
        let ended = loop {
            if let Some(ended) = jobs.last_ended(JobKind::Scrub) {
                break ended;
            }
            std::thread::yield_now();
        };
        assert_eq!(ended.state, JobState::Cancelled);
    }

    #[test]
    fn a_job_that_panics_has_failed_and_the_oldest_are_forgotten() {
        let jobs = jobs();
        for _ in 0..JOBS_REMEMBERED + 3 {
            while jobs.begin(JobKind::Backup, |_, _| panic!("on purpose")).is_err() {
                std::thread::yield_now();
            }
        }
        let recent = jobs.list().jobs;
        assert_eq!(recent.len(), JOBS_REMEMBERED);
        assert_eq!(recent[1].state, JobState::Failed);
    }
}
