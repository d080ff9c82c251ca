//! The backup schedule that the members agree on, and the cluster settings that a backup stores.

use core::time::Duration;

use bytes::Bytes;

use super::Quotas;
use super::options::{keyspace_options, read_keyspace_options};
use crate::access::Access;
use crate::encoding::{DecodeError, Field, Reader, fields, optional};
use crate::view::Keyspace;

/// When the cluster is backed up, where to, and how long backups are kept. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BackupSchedule {
    /// The backup destination: a directory on each machine, or an `s3://` URL. It contains no secret.
    pub to: String,
    pub every_seconds: u64,
    /// The offset of the schedule: backups start this many seconds after each multiple of the interval, counted from
    /// 1970.
    pub offset_seconds: u64,
    pub full_every_seconds: u64,
    pub keep_seconds: u64,
    /// The time at which the schedule was set. Its first backup is due immediately.
    pub since_millis: u64,
}

/// The cluster settings that a backup stores beside the data: keyspaces, users and the backup schedule.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClusterSettings {
    pub keyspaces: Vec<Keyspace>,
    pub access: Access,
    pub schedule: Option<BackupSchedule>,
    /// The names of the compressed keyspaces. They follow the other fields, if they or any later part are not empty.
    pub compressed: Vec<String>,
    /// They follow in the same way. The options of the keyspaces come last, if there are any.
    pub quotas: Quotas,
}

fields!(BackupSchedule: to, every_seconds, offset_seconds, full_every_seconds, keep_seconds, since_millis);
optional!(BackupSchedule);

impl BackupSchedule {
    /// Returns the most recent time, at or before `now_millis`, at which a backup became due.
    pub fn due_since(&self, now_millis: u64) -> u64 {
        let (every, offset) = (millis(self.every_seconds).max(1), millis(self.offset_seconds));
        (now_millis - now_millis.saturating_sub(offset) % every).max(self.since_millis)
    }

    /// Returns the time at which the next backup becomes overdue: `good_millis` plus two intervals plus `grace`.
    /// `good_millis` is the start of the last good backup; the time at which the schedule was set counts instead if it
    /// is later. `grace` is capped at one interval.
    pub fn overdue_at(&self, good_millis: u64, grace: Duration) -> u64 {
        let every = millis(self.every_seconds);
        let grace = every.min(grace.as_millis() as u64);
        good_millis.max(self.since_millis).saturating_add(every.saturating_mul(2)).saturating_add(grace)
    }
}

impl ClusterSettings {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.keyspaces.append(&mut bytes);
        self.access.append(&mut bytes);
        self.schedule.append(&mut bytes);
        let options = keyspace_options(&self.keyspaces);
        if !self.compressed.is_empty() || !self.quotas.is_empty() || !options.is_empty() {
            self.compressed.append(&mut bytes);
        }
        if !self.quotas.is_empty() || !options.is_empty() {
            self.quotas.append(&mut bytes);
        }
        if !options.is_empty() {
            options.append(&mut bytes);
        }
        bytes
    }

    /// Decodes the settings. Bytes after the known fields are ignored.
    pub fn decode(bytes: Bytes) -> Result<ClusterSettings, DecodeError> {
        let mut reader = Reader::new(bytes);
        let (keyspaces, access, schedule) =
            (reader.read("keyspaces")?, reader.read("access")?, reader.read("schedule")?);
        let mut settings = ClusterSettings { keyspaces, access, schedule, ..ClusterSettings::default() };
        if reader.remaining() != 0 {
            settings.compressed = reader.read("compressed keyspaces")?;
        }
        if reader.remaining() != 0 {
            settings.quotas = reader.read("quotas")?;
        }
        if reader.remaining() != 0 {
            read_keyspace_options(&mut settings.keyspaces, &mut reader)?;
        }
        Ok(settings)
    }
}

fn millis(seconds: u64) -> u64 {
    seconds.saturating_mul(1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn nightly() -> BackupSchedule {
        BackupSchedule {
            to: "/backup".to_owned(),
            every_seconds: 24 * 3600,
            offset_seconds: 2 * 3600,
            full_every_seconds: 7 * 24 * 3600,
            keep_seconds: 14 * 24 * 3600,
            since_millis: 36 * HOUR,
        }
    }

    #[test]
    fn the_first_backup_is_due_at_once_and_later_ones_at_their_time_of_day() {
        let due = [36, 49, 50, 73, 74].map(|hour| nightly().due_since(hour * HOUR) / HOUR);
        assert_eq!(due, [36, 36, 50, 50, 74]);
        let overdue = |good| nightly().overdue_at(good * HOUR, Duration::from_secs(3600)) / HOUR;
        assert_eq!((overdue(0), overdue(50)), (85, 99));
    }

    #[test]
    fn settings_are_read_as_they_were_written() {
        let limited = vec![crate::topology::KeyspaceQuota { name: "carts".to_owned(), bytes_max: 7 }];
        for (compressed, keyspaces) in [(vec![], vec![]), (vec!["carts".to_owned()], vec![]), (vec![], limited)] {
            let (access, schedule, quotas) = (Access::closed(), Some(nightly()), Quotas { users: vec![], keyspaces });
            let settings = ClusterSettings { access, schedule, keyspaces: Vec::new(), compressed, quotas };
            assert_eq!(ClusterSettings::decode(settings.encode().into()), Ok(settings));
        }
    }
}
