//! The saved position of a scheduled scrub in one shard, from which it continues after a restart.
//!
//! The file is only an optimisation: without it the scrub begins again.

use crate::checked_json::CheckedJson;
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::record::TokenNumber;
use crate::runs::{read_side_file, remove_file, write_side_file};
use crate::sorted_store::STORE_DIR;
use rondo_protocol::ring::Token;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;

const FILE: &str = "scrubbed";
const FORMAT: CheckedJson = CheckedJson::new("scrubbed", 1);

/// A scrub checks the runs in the order of their numbers, and each run in the order of tokens.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct ScrubPosition {
    /// The number of the run at which the scrub continues, and the token within it.
    pub(super) run: u32,
    #[serde(with = "TokenNumber")]
    pub(super) token: Token,
    /// The newest run when the scrub began. Later ones are left to the next scrub, so that writes cannot prolong this.
    pub(super) last_run: u32,
    /// The damaged places before this position.
    pub(super) damaged: u64,
}

impl ScrubPosition {
    /// `None` if the file is missing or damaged.
    pub(super) fn read(disk: &StdDisk) -> Option<ScrubPosition> {
        FORMAT.decode(&read_side_file(disk, FILE).ok()??).ok()
    }

    pub(super) fn write(&self, disk: &StdDisk) {
        if let Err(error) = write_side_file(disk, FILE, &FORMAT.encode(self)) {
            tracing::warn!(%error, "cannot save the position of a scrub; after a restart it repeats some work");
        }
    }
}

/// Makes the next scheduled scrub of a shard start at the beginning. Call it when all shards have ended a scrub.
pub fn forget_scrub_position(shard_path: &Path, keyring: &Keyring) -> io::Result<()> {
    let disk = StdDisk::of_existing(shard_path.join(STORE_DIR), keyring);
    remove_file(&disk, FILE)
}
