//! Compresses the objects of runs one by one with zstd, so that a get still costs one read.
//!
//! An object of 1 KB has too few repetitions of its own, so each keyspace has a *dictionary* that is trained on its
//! objects. A run stores the dictionaries that its records use, and depends on no other file.
//!
//! ```text
//! settings ─► library: the current dictionary of each keyspace ─► compressor of a run ─► records, and their table
//!                 ╰◄── trained on the first objects that a compressor sees, or found in the runs at a start
//! ```
//! Invariants:
//!
//! 1. Only runs of a store have compressed records. The log, the cache, fills and backups have plain objects, and all
//!    digests are those of plain objects.
//! 2. The table of a run has every dictionary that one of its records names.
//! 3. A dictionary belongs to one keyspace and one epoch in which its compression was turned on. Compaction rewrites a
//!    run that has any other dictionary ([`survey`]), so dictionaries are deleted with their keyspace.

mod compressor;
mod dictionary;
mod library;
mod survey;
mod table;

use crate::sorted_store::split_stored_key;
pub(super) use compressor::Compressor;
pub(super) use library::Library;
use std::collections::BTreeMap;
pub(super) use survey::RunSurvey;
pub(crate) use table::DictionaryTable;

/// The keyspaces whose objects are compressed, each with the epoch in which that was turned on.
pub type CompressionSettings = BTreeMap<Vec<u8>, u64>;

/// The size of some objects before and after compression, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CompressedBytes {
    pub plain: u64,
    pub stored: u64,
}

impl CompressedBytes {
    #[must_use]
    pub fn and(self, other: CompressedBytes) -> CompressedBytes {
        let (plain, stored) = (self.plain.saturating_add(other.plain), self.stored.saturating_add(other.stored));
        CompressedBytes { plain, stored }
    }

    /// Plain bytes for each stored byte. `None` without objects.
    pub fn ratio(self) -> Option<f64> {
        (self.stored != 0).then(|| self.plain as f64 / self.stored as f64)
    }
}

/// The name of the keyspace in a stored key.
fn keyspace_of(key: &[u8]) -> Option<&[u8]> {
    let (length, rest) = split_stored_key(key)?.1.split_first_chunk()?;
    rest.get(..u16::from_le_bytes(*length).into())
}
