//! Compresses the objects of runs one by one with zstd, so that a get still costs one read.
//!
//! An object of 1 KB has too few repetitions of its own, so each keyspace has a *dictionary* that is trained on its
//! objects. A run stores the dictionaries that its records use, and depends on no other file.
//!
//! ```text
//! settings ─► library: the current dictionary of each keyspace ─► compressor of a run ─► records, and their table
//!                 ╰◄── trained by a compressor when the schedule says so, or found in the runs at a start
//! ```
//! Invariants:
//!
//! 1. Only runs and the pages of fills have compressed records. The log, the cache and backups have plain objects, and
//!    all digests are those of plain objects.
//! 2. The table of a run has every dictionary that one of its records names.
//! 3. A dictionary belongs to one keyspace and one epoch in which its compression was turned on. Compaction rewrites a
//!    run that has any other dictionary ([`survey`]), so dictionaries are deleted with their keyspace.

mod compressor;
mod dictionary;
mod foreign;
mod library;
mod run_survey;
mod schedule;
mod settings;
mod survey;
mod table;

pub(super) use compressor::Compressor;
pub(super) use foreign::ForeignDictionary;
pub(super) use library::Library;
pub(super) use run_survey::RunSurvey;
pub use settings::{CompressedBytes, CompressionSettings};
pub(crate) use table::DictionaryTable;
