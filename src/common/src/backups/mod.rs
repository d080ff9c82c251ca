//! Backups of the whole cluster: their location, their completeness, the choice among them, and their retention.
//!
//! `rondo_storage::backup` has the format. The server's `jobs` make the backups.

mod age;
mod by_time;
mod choice;
mod common;
pub mod coverage;
mod directory;
mod location;
pub mod retention;
mod s3;
mod s3_failure;
mod s3_retry;
#[cfg(any(test, feature = "samples"))]
pub mod samples;

pub use age::{age_line, last_backup};
pub use by_time::{backup_at, newest_with_keyspace};
pub use choice::{ChosenBackup, LATEST, find_backup, vanished};
pub use common::CommonBackup;
pub use location::Location;
pub use s3_retry::RetryPolicy;
