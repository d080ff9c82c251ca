//! The runs of a shard that a backup copies, and the check that none is missing.
//!
//! A running shard keeps serving a removed file from its open descriptor. The snapshot is taken from the directory, so
//! it has to notice such a file by itself.

use super::error::BackupError;
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::record::Lsn;
use crate::runs::{Layout, RunName, SharedDevice, Source, look, missing_runs};
use crate::set_aside::unix_seconds;
use crate::sorted_store::STORE_DIR;
use crate::wounds::Wound;
use rondo_protocol::ring::TokenRange;
use std::io;
use std::path::Path;

/// A snapshot of a shard's store. It stays readable while the shard writes, compacts and removes files.
pub struct ShardSnapshot {
    runs: Vec<Source<StdDisk>>,
    /// The runs that the inventory lists, and that are missing or were replaced by another file.
    missing: Vec<RunName>,
    device: SharedDevice,
}

impl ShardSnapshot {
    /// Takes a snapshot of the shard in `shard_path`, which may be running.
    pub fn take(shard: u16, shard_path: &Path, keyring: &Keyring) -> Result<ShardSnapshot, BackupError> {
        let failed = |error: io::Error| BackupError::Store { shard, what: error.to_string() };
        let [home, store] =
            [shard_path.to_owned(), shard_path.join(STORE_DIR)].map(|path| StdDisk::of_existing(path, keyring));
        let runs = look(&store).map_err(failed)?;
        let missing = match missing_runs(&home, &store) {
            // The shard rebuilds a damaged inventory from the files, so it would not reveal more than their names.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(shard, %error, "cannot use the inventory of the data files; checking only their names");
                Vec::new()
            }
            missing => missing.map_err(failed)?,
        };
        let missing = missing.iter().filter_map(|(file, _)| RunName::parse(file)).collect();
        Ok(ShardSnapshot { runs, missing, device: SharedDevice::of(shard_path) })
    }

    /// The ranges for which a file is missing. `upto` is the record up to which the shard has checkpointed its log.
    pub(super) fn losses(&self, upto: Lsn) -> Vec<Wound> {
        let names: Vec<RunName> = self.runs.iter().map(|source| source.run.name).collect();
        let last = names.iter().map(|name| name.area.last).max().unwrap_or(0);
        let found_upto = self.runs.iter().map(|source| source.run.footer().upto).max().unwrap_or_default();
        let gaps = Layout::of(&names, &[]).gaps(|index| names[index as usize].area, last);
        let since = |next: u32| self.runs[next as usize].run.footer().since;
        let gaps = gaps.into_iter().map(|(area, next)| (area.tokens, next.map_or(found_upto, since)));
        // The loss of the newest run leaves no gap, but the store then ends too early.
        let end = (found_upto < upto).then_some((TokenRange::ALL, upto));
        let what = "a file of the sorted store was missing when the backup was made";
        let wound = |(tokens, upto)| Wound::of_store(tokens, upto, None, what, unix_seconds());
        let mut lost: Vec<(TokenRange, Lsn)> = gaps.chain(end).collect();
        // Only the inventory reveals a replaced file, or a missing last run whose objects have bypassed the log.
        for tokens in self.missing.iter().map(|name| name.area.tokens) {
            if !lost.iter().any(|(known, _)| known.intersection(tokens).is_some()) {
                lost.push((tokens, upto));
            }
        }
        lost.into_iter().map(wound).collect()
    }

    /// The device that holds the files, whose rate limiter paces the backup.
    pub(super) fn device(&self) -> SharedDevice {
        self.device.clone()
    }

    pub(super) fn sources(&self) -> Vec<Source<StdDisk>> {
        self.runs.clone()
    }
}
