//! One job: its progress, its cancellation and its result.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use rondo_common::admin_api::jobs::{JobReport, JobResult, JobState, ProgressReport};
use rondo_common::admin_api::json_of;
use rondo_common::clock::unix_millis;
use rondo_storage::JobProgress;
use rondo_storage::scrub::ScrubWork;

/// The message of a running job that the CPU budget slows down.
pub(super) const HELD_BACK: &str = "held back by requests";

/// The kinds of job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum JobKind {
    /// A backup of this node's objects.
    Backup,
    ClusterBackup,
    /// The removal of expired backups.
    Prune,
    /// A verification of every checksum.
    Scrub,
    /// A repair, which compares this node's data with the other replicas.
    Repair,
}

#[derive(Clone, Debug)]
pub(crate) struct Ended {
    pub(crate) state: JobState,
    /// A human-readable message; may be empty.
    pub(crate) message: String,
    pub(crate) result: Option<JobResult>,
}

#[derive(Debug)]
pub(crate) struct Job {
    pub(super) id: u64,
    pub(super) kind: JobKind,
    began_unix: u64,
    /// Set to stop the job's work on the shards.
    pub(crate) stop: Arc<AtomicBool>,
    /// Locked while `stop` is cleared, and while a cancellation sets it.
    is_cancelled: Mutex<bool>,
    /// Set by a backup once later changes of the topology cannot affect it.
    pub(super) has_snapshot: AtomicBool,
    /// The part of a resumed scrub's result that an earlier job has checked.
    pub(super) scrubbed_earlier: OnceLock<ScrubWork>,
    /// The progress of each shard; empty until the number of shards is known.
    progress: Mutex<Vec<Arc<JobProgress>>>,
    end: Mutex<Option<(u64, Ended)>>,
}

impl Job {
    pub(super) fn new(id: u64, kind: JobKind) -> Job {
        Job {
            id,
            kind,
            began_unix: unix_millis() / 1000,
            stop: Arc::default(),
            is_cancelled: Mutex::new(false),
            has_snapshot: AtomicBool::new(false),
            scrubbed_earlier: OnceLock::new(),
            progress: Mutex::default(),
            end: Mutex::default(),
        }
    }

    pub(super) fn cancel(&self) {
        let mut is_cancelled = self.is_cancelled.lock().unwrap_or_else(PoisonError::into_inner);
        *is_cancelled = true;
        self.stop.store(true, Ordering::Release);
    }

    /// Lets the shards work again after an error has stopped them. Returns false if the job is cancelled.
    pub(super) fn clear_stop(&self) -> bool {
        let is_cancelled = self.is_cancelled.lock().unwrap_or_else(PoisonError::into_inner);
        self.stop.store(*is_cancelled, Ordering::Release);
        !*is_cancelled
    }

    /// True if cancellation was requested.
    pub(crate) fn is_cancelled(&self) -> bool {
        *self.is_cancelled.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates a progress counter for each of `shards` shards.
    pub(crate) fn follow(&self, shards: usize) -> Vec<Arc<JobProgress>> {
        let windows: Vec<Arc<JobProgress>> = (0..shards).map(|_| Arc::default()).collect();
        self.progress.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&windows);
        windows
    }

    pub(super) fn is_running(&self) -> bool {
        self.end.lock().unwrap_or_else(PoisonError::into_inner).is_none()
    }

    pub(super) fn end(&self, ended: Ended) {
        tracing::info!(
            job = self.id,
            kind = self.kind.word(),
            state = ?ended.state,
            ended.message,
            "job ended"
        );
        *self.end.lock().unwrap_or_else(PoisonError::into_inner) = Some((unix_millis() / 1000, ended));
    }

    /// `None` while the job runs.
    pub(crate) fn ended(&self) -> Option<Ended> {
        self.end.lock().unwrap_or_else(PoisonError::into_inner).as_ref().map(|(_, ended)| ended.clone())
    }

    /// The job's state. Its result names no keys.
    pub(crate) fn report(&self) -> JobReport {
        self.report_for(&|_| false)
    }

    /// Like [`Job::report`], with the keys of the keyspaces for which `may_read` is true.
    pub(super) fn report_for(&self, may_read: &dyn Fn(&str) -> bool) -> JobReport {
        let shown = |mut result: JobResult| {
            if let JobResult::Scrub(scrub) = &mut result {
                scrub.damage.iter_mut().for_each(|place| drop(place.key.take_if(|key| !may_read(&key.keyspace))));
            }
            json_of(&result)
        };
        let progress = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
        let sum = |of: fn(&JobProgress) -> u64| progress.iter().map(|shard| of(shard)).sum::<u64>();
        let done = sum(|shard| shard.done.load(Ordering::Relaxed));
        let whole = JobProgress::WHOLE * progress.len().max(1) as u64;
        let end = self.end.lock().unwrap_or_else(PoisonError::into_inner);
        let state = end.as_ref().map_or(JobState::Running, |(_, ended)| ended.state);
        let is_held_back = progress.iter().any(|shard| shard.is_held_back.load(Ordering::Relaxed));
        let message = match &*end {
            Some((_, ended)) => ended.message.as_str(),
            None if is_held_back => HELD_BACK,
            None => "",
        };
        JobReport {
            id: self.id,
            kind: self.kind.word().to_owned(),
            state,
            began_unix: self.began_unix,
            ended_unix: end.as_ref().map(|(at, _)| *at),
            progress: ProgressReport {
                share: (done as f64 / whole as f64).min(1.0),
                keys: sum(|shard| shard.keys.load(Ordering::Relaxed)),
                bytes: sum(|shard| shard.bytes.load(Ordering::Relaxed)),
            },
            message: message.to_owned(),
            result: end.as_ref().and_then(|(_, ended)| ended.result.clone()).map(shown),
        }
    }
}

impl Ended {
    /// The result of a failed job.
    pub(crate) fn failed(message: impl ToString) -> Ended {
        Ended { state: JobState::Failed, message: message.to_string(), result: None }
    }

    /// True if the job has made a backup that holds every key of the cluster.
    pub(crate) fn is_good_backup(&self) -> bool {
        match &self.result {
            Some(JobResult::Backup(result)) => result.good,
            Some(JobResult::ClusterBackup(result)) => result.good,
            Some(JobResult::Prune(_) | JobResult::Scrub(_) | JobResult::Repair(_)) | None => false,
        }
    }

    /// The reasons why a cluster backup is not good: the error of each member without a backup, then the message.
    pub(crate) fn backup_problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        if let Some(JobResult::ClusterBackup(result)) = &self.result {
            problems.extend(result.missing.iter().map(|(member, why)| format!("{member}: {why}")));
        }
        problems.push(self.message.clone());
        problems
    }
}

impl JobKind {
    pub(crate) fn word(self) -> &'static str {
        match self {
            JobKind::Backup => "backup",
            JobKind::ClusterBackup => "cluster-backup",
            JobKind::Prune => "prune",
            JobKind::Scrub => "scrub",
            JobKind::Repair => "repair",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_says_that_it_is_held_back_while_one_of_its_shards_is() {
        let job = Job::new(1, JobKind::Scrub);
        let shards = job.follow(2);
        assert_eq!(job.report().message, "");
        shards[1].is_held_back.store(true, Ordering::Relaxed);
        assert_eq!(job.report().message, HELD_BACK);
        job.end(Ended { state: JobState::Done, message: String::new(), result: None });
        assert_eq!(job.report().message, "");
    }
}
