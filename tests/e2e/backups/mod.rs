//! Backups, their schedule, and restores.

mod backup;
mod backup_faults;
mod backup_schedule;
mod restore;
