//! Backups of the whole cluster: their location, schedule and retention.
//!
//! `rondo_storage::backup` has the format, and [`crate::jobs`] makes the backups.

mod age;
mod by_time;
mod choice;
mod common;
pub(crate) mod coverage;
mod directory;
#[cfg(test)]
mod history_tests;
mod location;
mod record;
pub(crate) mod retention;
mod s3;
mod s3_failure;
mod s3_retry;
pub(crate) mod schedule;
mod scheduled_place;

pub(crate) use age::{age_line, last_backup};
pub(crate) use by_time::{backup_at, newest_with_keyspace};
pub(crate) use choice::{ChosenBackup, LATEST, find_backup, vanished};
pub(crate) use common::CommonBackup;
pub(crate) use location::Location;
pub(crate) use record::{BackupRecord, RecordFile};
pub(crate) use s3_retry::RetryPolicy;
pub(crate) use scheduled_place::ScheduledPlace;
