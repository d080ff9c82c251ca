//! Counts the results of jobs for the metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use rondo_common::admin_api::jobs::JobResult;
use rondo_common::clock::unix_millis;

use super::{Ended, Job, JobKind, JobState};

#[derive(Debug, Default)]
pub(crate) struct Totals {
    pub(crate) scrubs: AtomicU64,
    pub(crate) scrub_objects: AtomicU64,
    pub(crate) scrub_bytes: AtomicU64,
    pub(crate) scrub_damaged: AtomicU64,
    /// The end time of the last complete scrub, in seconds since 1970; 0 if there was none.
    pub(crate) scrub_ended_at: AtomicU64,
    pub(crate) backups: AtomicU64,
    pub(crate) backup_bytes: AtomicU64,
    pub(crate) backup_failures: AtomicU64,
    pub(crate) backup_ended_at: AtomicU64,
}

impl Totals {
    /// Counts a job that has ended.
    pub(super) fn count(&self, job: &Job, ended: &Ended) {
        let is_whole = matches!(ended.state, JobState::Done | JobState::Damaged);
        let now = unix_millis() / 1000;
        match job.kind {
            JobKind::Scrub => {
                if let Some(JobResult::Scrub(result)) = &ended.result {
                    let earlier = job.scrubbed_earlier.get().copied().unwrap_or_default();
                    self.scrub_objects.fetch_add(result.objects - earlier.objects, Ordering::Relaxed);
                    self.scrub_bytes.fetch_add(result.bytes - earlier.bytes, Ordering::Relaxed);
                    self.scrub_damaged.fetch_add(result.damaged, Ordering::Relaxed);
                }
                if is_whole {
                    self.scrubs.fetch_add(1, Ordering::Relaxed);
                    self.scrub_ended_at.store(now, Ordering::Relaxed);
                }
            }
            // Nothing to count for these jobs. Repairs are counted by the shards, and a cluster backup is counted by
            // each member as its own backup.
            JobKind::Repair | JobKind::ClusterBackup | JobKind::Prune => {}
            JobKind::Backup if is_whole => {
                if let Some(JobResult::Backup(result)) = &ended.result {
                    self.backup_bytes.fetch_add(result.bytes, Ordering::Relaxed);
                }
                self.backups.fetch_add(1, Ordering::Relaxed);
                self.backup_ended_at.store(now, Ordering::Relaxed);
            }
            JobKind::Backup => {
                self.backup_failures.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}
