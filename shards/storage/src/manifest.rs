//! The shard's manifest: a small mirrored file that records the last checkpoint, the oldest log segment that is needed,
//! and a lower bound for the end of the log.
//!
//! It is replaced atomically (by `mirrored_file`), so a reader sees the old or the new version. Log segments are
//! removed only after both copies have the new version.

use crate::checked_json::CheckedJson;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::mirrored_file::{Choice, MirroredFile};
use crate::record::{Lsn, LsnNumber};
use serde::{Deserialize, Serialize};

pub(crate) const FILE: MirroredFile = MirroredFile { format: CheckedJson::new("manifest", 5), growth_bytes: None };
const REMEDY: &str = "Start the node: it rebuilds what can be rebuilt and reports what is lost; or restore a backup";

/// The metadata of a shard's directory, replaced atomically at each checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    pub shard: u16,
    /// The last checkpointed LSN: the sorted store durably holds all records up to it.
    #[serde(with = "LsnNumber")]
    pub upto: Lsn,
    /// An upper bound on the timestamps that the hybrid logical clock has issued, as of LSN `upto`. It is the largest
    /// such bound written to the log up to that point.
    pub hlc_bound: u64,
    /// The first LSN of the oldest log segment that must exist. `Lsn(0)` means that no segment is required.
    #[serde(with = "LsnNumber")]
    pub first_segment: Lsn,
    /// A random ID of the shard's log history. It is chosen when the shard's directory is created, and again whenever
    /// records are lost. Two LSNs are comparable only if they were issued under the same ID.
    pub lineage: u64,
    /// A lower bound for the log's last durable LSN; a log that ends earlier has lost its tail.
    #[serde(with = "LsnNumber")]
    pub end: Lsn,
    /// True if the shard stopped cleanly. In that case `end` is the LSN of the log's last record, unless a later log
    /// segment exists.
    pub is_sealed: bool,
    /// True if the shard has recorded data losses. The file `wounds`, which lists them, must then exist.
    pub is_wounded: bool,
    /// The version number of the `wounds` file, which lists the ranges with lost data. Saved repair progress includes
    /// this number. A mismatch at startup means that the saved progress may predate a data loss.
    ///
    /// Recovery adds ranges without incrementing it, because repair discards its progress for each listed range at
    /// startup. Every other change increments it first, so no range can leave the list unnoticed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub wounds_noted: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Manifest {
    /// Creates the manifest of a shard whose log is empty, and whose sorted store holds all records up to `upto`.
    pub fn new(shard: u16, lineage: u64, upto: Lsn) -> Manifest {
        Manifest {
            shard,
            upto,
            hlc_bound: 0,
            first_segment: Lsn(0),
            lineage,
            end: upto,
            is_sealed: false,
            is_wounded: false,
            wounds_noted: 0,
        }
    }

    /// The first LSN of the oldest log segment that recovery replays. If the manifest names none, these are the
    /// segments started after the last checkpoint.
    pub(crate) fn first_needed(&self) -> Lsn {
        if self.first_segment == Lsn(0) { self.upto.next() } else { self.first_segment }
    }

    /// Checks that the manifest belongs to `shard`. If not, returns a [`StorageError::Foreign`] that names the actual
    /// owner.
    pub fn check_owner(&self, shard: u16) -> Result<(), StorageError> {
        if self.shard == shard {
            return Ok(());
        }
        let what = format!("belongs to shard {}, not to shard {shard}; was a directory moved?", self.shard);
        Err(StorageError::Foreign { path: FILE.format.name.to_owned(), what })
    }

    /// Reads the manifest. Returns `None` if there is none.
    ///
    /// # Errors
    /// [`StorageError::Damaged`] if neither of its two copies is intact, and [`StorageError::Foreign`] if they have
    /// another format version.
    pub async fn read<D: Disk>(disk: &D) -> Result<Option<Manifest>, StorageError> {
        Manifest::read_copies(disk).await?.or_damaged(REMEDY)
    }

    /// Reads both copies of the manifest, and reports any damage in them.
    pub(crate) async fn read_copies<D: Disk>(disk: &D) -> Result<Choice<Manifest>, StorageError> {
        let choice: Choice<Manifest> = FILE.read(disk).await?;
        Ok(choice)
    }

    /// Durably increments `wounds_noted`, the version number of the shard's list of data losses. Must be called before
    /// each change of that list, except for the additions that recovery makes.
    pub(crate) async fn count_wounds<D: Disk>(&mut self, disk: &D) -> Result<(), StorageError> {
        let next = Manifest { wounds_noted: self.wounds_noted + 1, ..self.clone() };
        next.write(disk).await?;
        *self = next;
        Ok(())
    }

    /// Durably replaces both copies of the manifest. After an error either the old or the new one is in effect.
    pub async fn write<D: Disk>(&self, disk: &D) -> Result<(), StorageError> {
        FILE.write(disk, self).await
    }
}
