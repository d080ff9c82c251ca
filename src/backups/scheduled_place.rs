//! Remembers whether this node has used the place of the backup schedule.
//!
//! A node creates the place once for each schedule, because it may have joined after the schedule was set. If the place
//! is missing after that, its mount is missing. Backups that were written there would fill the disk below the mount
//! point, and be hidden when the mount is back.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use rondo_common::backups::Location;
use rondo_protocol::topology::BackupSchedule;
use rondo_storage::backup::BackupError;

/// The file in the data directory. It holds the time at which the schedule was set.
const FILE: &str = "backup-place";

/// The place of the current backup schedule, as one node knows it.
pub(crate) struct ScheduledPlace {
    path: PathBuf,
    since_millis: u64,
}

impl ScheduledPlace {
    /// Returns `None` unless `to` is the place of `schedule`. `data` is the node's data directory.
    pub(crate) fn of(to: &Location, schedule: &BackupSchedule, data: &Path) -> Option<ScheduledPlace> {
        let is_scheduled = Location::try_from(PathBuf::from(&schedule.to)).is_ok_and(|place| place == *to);
        is_scheduled.then(|| ScheduledPlace { path: data.join(FILE), since_millis: schedule.since_millis })
    }

    /// True if this node has opened the place since the schedule was set.
    pub(crate) fn was_used(&self) -> Result<bool, BackupError> {
        match fs::read(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            read => Ok(read.map_err(BackupError::io("read", &self.path))? == self.content().as_bytes()),
        }
    }

    /// Records that this node has opened the place. A failure is only logged: a node with a full disk must still make
    /// backups, and the next one tries again.
    pub(crate) fn note_use(&self) {
        let write = |mut file: File| file.write_all(self.content().as_bytes()).and_then(|()| file.sync_all());
        if let Err(error) = File::create(&self.path).and_then(write) {
            tracing::warn!(%error, "cannot record that the place of the scheduled backups exists");
        }
    }

    fn content(&self) -> String {
        format!("{}\n", self.since_millis)
    }
}
