//! Counts the results of jobs for the metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use super::{Ended, JobKind, JobState, unix_millis};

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
    pub(super) fn count(&self, kind: JobKind, ended: &Ended) {
        let add = |total: &AtomicU64, field: &str| {
            total.fetch_add(ended.result[field].as_u64().unwrap_or_default(), Ordering::Relaxed);
        };
        let is_whole = matches!(ended.state, JobState::Done | JobState::Damaged);
        let now = unix_millis() / 1000;
        match kind {
            JobKind::Scrub => {
                add(&self.scrub_objects, "objects");
                add(&self.scrub_bytes, "bytes");
                add(&self.scrub_damaged, "damaged");
                if is_whole {
                    self.scrubs.fetch_add(1, Ordering::Relaxed);
                    self.scrub_ended_at.store(now, Ordering::Relaxed);
                }
            }
            // Nothing to count for these jobs. Repairs are counted by the shards, and a cluster backup is counted by
            // each member as its own backup.
            JobKind::Repair | JobKind::ClusterBackup | JobKind::Prune => {}
            JobKind::Backup if is_whole => {
                add(&self.backup_bytes, "bytes");
                self.backups.fetch_add(1, Ordering::Relaxed);
                self.backup_ended_at.store(now, Ordering::Relaxed);
            }
            JobKind::Backup => {
                self.backup_failures.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}
