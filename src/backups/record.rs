//! The record of when the cluster's last backups succeeded and failed.
//!
//! Members exchange and merge their copies of the record, and each member stores its copy in a file. The time of the
//! last successful backup therefore survives restarts and the loss of any node.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use rondo_common::clock::unix_millis;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::limits::BACKUP_CLOCK_AHEAD_MAX;

/// The file's name in the data directory.
const FILE: &str = "last-backup";
/// The maximum length of the stored message about a failed backup, in characters. The limit is needed because the
/// message can name every member, and is sent between members.
const FAILURE_CHARACTERS_MAX: usize = 2000;

/// The times of the cluster's last successful and last failed backups, in milliseconds since 1970. A time of 0 means
/// that there was no such backup.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub(crate) struct BackupRecord {
    /// The start time of the last complete backup, that is, one with no keys missing.
    pub(crate) good_at: u64,
    /// The start time of the last scheduled backup that was complete (no keys missing).
    pub(crate) scheduled_at: u64,
    /// The end time of the last failed scheduled backup.
    pub(crate) failed_at: u64,
    /// The member that started the last failed scheduled backup.
    pub(crate) failed_on: String,
    pub(crate) failure: String,
}

/// This node's copy of the record of the cluster's last backups, and the file that stores it.
#[derive(Debug, Default)]
pub(crate) struct RecordFile {
    path: OnceLock<PathBuf>,
    record: Mutex<BackupRecord>,
}

impl BackupRecord {
    /// Creates a status record for a backup that has just failed. `member` is the node that started the backup.
    pub(crate) fn of_failure(member: &str, failure: &str, now: u64) -> BackupRecord {
        let failure = failure.chars().take(FAILURE_CHARACTERS_MAX).collect();
        BackupRecord { failed_at: now, failed_on: member.to_owned(), failure, ..BackupRecord::default() }
    }

    /// Returns the record without the times that are far ahead of `now`.
    pub(super) fn as_of(&self, now: u64) -> BackupRecord {
        let [good_at, scheduled_at, failed_at] =
            [self.good_at, self.scheduled_at, self.failed_at].map(|time| believed(time, now));
        BackupRecord { good_at, scheduled_at, failed_at, ..self.clone() }
    }

    /// Merges the backup times in `other` into `self`, keeping the later value of each that is believed at `now`.
    pub(super) fn merge(&mut self, other: &BackupRecord, now: u64) {
        let (own, other) = (self.as_of(now), other.as_of(now));
        let (good_at, scheduled_at) = (own.good_at.max(other.good_at), own.scheduled_at.max(other.scheduled_at));
        let failure = if own.failed_at < other.failed_at { other } else { own };
        *self = BackupRecord { good_at, scheduled_at, ..failure };
    }
}

/// Returns `time`, or 0 if it is far ahead of `now`. Such a time comes from a wrong clock, and would delay scheduled
/// backups and the alert about them.
pub(super) fn believed(time: u64, now: u64) -> u64 {
    if time <= now + BACKUP_CLOCK_AHEAD_MAX.as_millis() as u64 { time } else { 0 }
}

impl RecordFile {
    /// Loads the backup record from the data directory `data`. A missing or invalid file is ignored, because the other
    /// members also have the record.
    pub(crate) fn open(&self, data: &Path) {
        let path = self.path.get_or_init(|| data.join(FILE));
        let stored = std::fs::read(path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        self.lock().merge(&stored.unwrap_or_default(), unix_millis());
    }

    pub(crate) fn get(&self) -> BackupRecord {
        self.lock().as_of(unix_millis())
    }

    /// Merges `news` into this node's backup record, and saves the record if it changed.
    pub(crate) fn merge(&self, news: &BackupRecord) {
        let mut record = self.lock();
        let before = record.clone();
        record.merge(news, unix_millis());
        let Some(path) = self.path.get().filter(|_| *record != before) else { return };
        let new = path.with_extension("new");
        if let Err(error) = std::fs::write(&new, json!(*record).to_string()).and_then(|()| std::fs::rename(&new, path))
        {
            tracing::warn!(%error, "the time of the last backup could not be stored on disk; the backup itself is not \
                affected");
        }
    }

    fn lock(&self) -> MutexGuard<'_, BackupRecord> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_survives_a_restart_but_a_time_in_the_future_does_not() {
        let data = tempfile::tempdir().expect("a temporary directory");
        let start = || {
            let file = RecordFile::default();
            file.open(data.path());
            file
        };
        let failed = BackupRecord { good_at: 3, failed_at: 7, failure: "full".to_owned(), ..BackupRecord::default() };
        start().merge(&BackupRecord { good_at: 5, scheduled_at: u64::MAX, ..BackupRecord::default() });
        start().merge(&failed);
        assert_eq!(start().get(), BackupRecord { good_at: 5, ..failed });
    }
}
