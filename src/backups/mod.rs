//! The schedule of the cluster's backups, and the record of their outcomes.
//!
//! [`crate::jobs`] makes the backups, and [`rondo_common::backups`] finds and prunes them.

#[cfg(test)]
mod history_tests;
mod record;
pub(crate) mod schedule;
mod scheduled_place;
pub(crate) mod turns;
#[cfg(test)]
mod turns_tests;

pub(crate) use record::{BackupRecord, RecordFile};
pub(crate) use scheduled_place::ScheduledPlace;
