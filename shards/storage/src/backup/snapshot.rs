//! The runs (sorted files) of a shard that a backup copies, and the check that none is missing.
//!
//! A running shard keeps serving a removed file from its open descriptor. The snapshot is taken from the directory, so
//! it has to notice such a file by itself.

use super::error::BackupError;
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::record::Lsn;
use crate::runs::{Layout, RunName, SharedDevice, Source, Tokens, look};
use crate::set_aside::unix_seconds;
use crate::sorted_store::STORE_DIR;
use crate::wounds::Wound;
use std::path::Path;

/// A snapshot of a shard's store. It stays readable while the shard writes, compacts and removes files.
pub struct ShardSnapshot(Vec<Source<StdDisk>>, SharedDevice);

impl ShardSnapshot {
    /// Takes a snapshot of the shard in `shard_path`, which may be running.
    pub fn take(shard: u16, shard_path: &Path, keyring: &Keyring) -> Result<ShardSnapshot, BackupError> {
        let runs = look(&StdDisk::of_existing(shard_path.join(STORE_DIR), keyring));
        runs.map(|runs| ShardSnapshot(runs, SharedDevice::of(shard_path)))
            .map_err(|error| BackupError::Store { shard, what: error.to_string() })
    }

    /// The ranges for which a file is missing. `upto` is the record up to which the shard has checkpointed its log.
    pub(super) fn losses(&self, upto: Lsn) -> Vec<Wound> {
        let names: Vec<RunName> = self.0.iter().map(|source| source.run.name).collect();
        let last = names.iter().map(|name| name.area.last).max().unwrap_or(0);
        let found_upto = self.0.iter().map(|source| source.run.footer().upto).max().unwrap_or_default();
        let gaps = Layout::of(&names, &[]).gaps(|index| names[index as usize].area, last);
        let since = |next: u32| self.0[next as usize].run.footer().since;
        let gaps = gaps.into_iter().map(|(area, next)| (area.tokens, next.map_or(found_upto, since)));
        // The loss of the newest run leaves no gap, but the store then ends too early.
        let end = (found_upto < upto).then_some((Tokens::ALL, upto));
        let what = "a file of the sorted store was missing when the backup was made";
        let wound = |(Tokens { from, to }, upto)| Wound::of_store((from, to), upto, None, what, unix_seconds());
        gaps.chain(end).map(wound).collect()
    }

    /// The device that holds the files, whose rate limiter paces the backup.
    pub(super) fn device(&self) -> SharedDevice {
        self.1.clone()
    }

    pub(super) fn sources(&self) -> Vec<Source<StdDisk>> {
        self.0.clone()
    }
}
