//! The saved position of a scrub in one shard, from which it continues after an interruption.
//!
//! Without the file the scrub begins again.

use super::{Damage, Scrubbed};
use crate::checked_json::CheckedJson;
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::runs::{read_side_file, remove_file, write_side_file};
use crate::sorted_store::STORE_DIR;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const FILE: &str = "scrubbed";
const FORMAT: CheckedJson = CheckedJson::new("scrubbed", 1);

/// Version 0.5.0 saves neither `runs` nor `damage`, so its scrub keeps only the count of its findings.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ScrubPosition {
    /// The newest run that the scrub covers. Later ones are left to the next scrub, so that writes cannot prolong this.
    pub(super) last_run: u32,
    /// The runs that the scrub has begun, by file name.
    pub(super) runs: BTreeMap<String, CheckedRun>,
    /// The number of damaged places so far, and the first of them.
    damaged: u64,
    damage: Vec<Damage>,
}

/// A scrub checks each run in the order of tokens.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct CheckedRun {
    /// The file when the check began. `None` if its metadata was unreadable.
    pub(super) stamp: Option<FileStamp>,
    /// The first token that is not checked. `None` at the end of the run.
    pub(super) next: Option<u128>,
    pub(super) objects: u64,
    pub(super) bytes: u64,
}

/// Differs after a file was written to or replaced. No program can set the time of the last status change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct FileStamp {
    inode: u64,
    bytes: u64,
    changed_at: (i64, i64),
}

impl FileStamp {
    pub(super) fn of(path: &Path) -> Option<FileStamp> {
        let found = path.metadata().ok()?;
        Some(FileStamp { inode: found.ino(), bytes: found.len(), changed_at: (found.ctime(), found.ctime_nsec()) })
    }
}

impl ScrubPosition {
    /// `None` if the file is missing or damaged.
    pub(super) fn read(disk: &StdDisk) -> Option<ScrubPosition> {
        FORMAT.decode(&read_side_file(disk, FILE).ok()??).ok()
    }

    /// The findings with which a scrub of the store at `path` continues.
    pub(super) fn findings(&self, path: &Path) -> Scrubbed {
        let (damaged, mut damage) = (self.damaged, self.damage.clone());
        if 0 < damaged && damage.is_empty() {
            let what = format!("{damaged} damaged places were found before an interruption");
            damage.push(Damage { place: path.display().to_string(), what, routed: None });
        }
        Scrubbed { damaged, unconfirmed: damage.clone(), damage, ..Scrubbed::default() }
    }

    pub(super) fn write(&mut self, disk: &StdDisk, found: &Scrubbed) {
        self.damaged = found.damaged;
        self.damage = found.damage.clone();
        if let Err(error) = write_side_file(disk, FILE, &FORMAT.encode(self)) {
            tracing::warn!(%error, "cannot save the position of a scrub; after a restart it repeats some work");
        }
    }
}

/// Saves all findings of a shard with its position. Damage outside the runs may be repaired before the scrub resumes.
pub fn save_scrub_findings(shard_path: &Path, keyring: &Keyring, found: &Scrubbed) {
    let disk = StdDisk::of_existing(shard_path.join(STORE_DIR), keyring);
    if let Some(mut position) = ScrubPosition::read(&disk).filter(|position| position.damaged != found.damaged) {
        position.write(&disk, found);
    }
}

/// Makes the next scheduled scrub of a shard start at the beginning. Call it when all shards have ended a scrub.
pub fn forget_scrub_position(shard_path: &Path, keyring: &Keyring) -> io::Result<()> {
    let disk = StdDisk::of_existing(shard_path.join(STORE_DIR), keyring);
    remove_file(&disk, FILE)
}
