//! What is checkpointed: a small file, kept twice, that says from where the log still matters, and how far it went at least.
//!
//! Replaced as a whole (by `mirrored_file`): who reads it sees the old one or the new one. Segments of the log are removed only
//! when both files have the new one.

use crate::checked_json::CheckedJson;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::mirrored_file::{Choice, MirroredFile};
use crate::planted::{Planted, is_planted};
use crate::record::Lsn;
use serde::{Deserialize, Serialize};

pub(crate) const FILE: MirroredFile = MirroredFile { format: CheckedJson::new("manifest", 5), growth_bytes: None };
const REMEDY: &str = "Start the node: it rebuilds what can be rebuilt and says what is lost; or restore a backup";

/// What a shard's directory says about itself: replaced atomically at each checkpoint.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    pub shard: u16,
    /// The sorted store durably holds all records up to this one.
    pub upto: Lsn,
    /// The largest clock bound up to there.
    pub hlc_bound: u64,
    /// First record of the oldest segment that must be there; `Lsn(0)` if none must.
    pub first_segment: Lsn,
    /// Drawn when the shard's directory was made, and again when records were lost: record numbers of one lineage can be
    /// compared, others cannot.
    pub lineage: u64,
    /// The log was durable up to this record at least; if it ends before, it has lost its end.
    pub end: Lsn,
    /// The shard was left cleanly: `end` is its last record, until a segment behind it says otherwise.
    pub is_sealed: bool,
    /// There must be a file of wounds.
    pub is_wounded: bool,
    /// Grows before the file of wounds changes. State that is derived from the store, and was saved with another count, may
    /// date from before a loss.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub wounds_noted: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Manifest {
    /// The manifest of a shard with nothing in its log, and all records up to `upto` in its sorted store.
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

    /// Is it the manifest of this shard? [`StorageError::Foreign`] says whose it is instead.
    pub fn check_owner(&self, shard: u16) -> Result<(), StorageError> {
        if self.shard == shard {
            return Ok(());
        }
        let what = format!("belongs to shard {}, not to shard {shard}; was a directory moved?", self.shard);
        Err(StorageError::Foreign { path: FILE.format.name.to_owned(), what })
    }

    /// Reads the manifest; `None` if there is none.
    ///
    /// # Errors
    /// [`StorageError::Damaged`] if neither of its files is good, [`StorageError::Foreign`] if they are of another version.
    pub async fn read<D: Disk>(disk: &D) -> Result<Option<Manifest>, StorageError> {
        Manifest::read_copies(disk).await?.or_damaged(REMEDY)
    }

    /// Reads both files, and says what is wrong with them.
    pub(crate) async fn read_copies<D: Disk>(disk: &D) -> Result<Choice<Manifest>, StorageError> {
        let mut choice: Choice<Manifest> = FILE.read(disk).await?;
        if is_planted(Planted::TornManifestAccepted) && !choice.bad.is_empty() {
            // The planted bug: what was not written counts as zeros, and these are believed.
            choice.bad.clear();
            choice.value = Some(Manifest::new(0, 0, Lsn(0)));
        }
        Ok(choice)
    }

    /// Durably counts a change of the wounds, before it is made.
    pub(crate) async fn count_wounds<D: Disk>(&mut self, disk: &D) -> Result<(), StorageError> {
        let next = Manifest { wounds_noted: self.wounds_noted + 1, ..self.clone() };
        next.write(disk).await?;
        *self = next;
        Ok(())
    }

    /// Replaces the manifest durably, both files. After an error the old one or the new one is in force.
    pub async fn write<D: Disk>(&self, disk: &D) -> Result<(), StorageError> {
        FILE.write(disk, self).await
    }
}
