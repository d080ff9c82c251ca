//! The sorted store on disk: an LSM-tree of immutable files, called *runs*.
//!
//! A checkpoint adds a run for the whole ring. Compaction merges runs of similar age, and cuts large results into
//! pieces that each cover a range of tokens. In memory each run has a filter, which tells whether it may have a key,
//! and fences, which tell where to read. The fences are saved in an *outline* file. If filter and fences cannot answer
//! a get reliably, the store thread searches the run's *summary*, its complete key index.
//!
//! ```text
//! checkpoint ─► a new run with its filter and outline, synced, renamed
//! get ─► the runs of its token, the newest first ─► filter ─► fences ─► one read ([`crate::cold_get`])
//!                                                      └─ after any doubt: the summary, on the store thread
//! ```
//! | Part | Modules |
//! |---|---|
//! | interface | [`store`], [`pages`], [`transfer`] |
//! | which runs count | [`layout`] (start here), [`name`], [`run_set`], [`state`], [`directory`], [`inventory`], [`share`] |
//! | compaction | [`compaction`], [`choice`], [`room`], [`merge`], [`pressure`], [`compaction_signal`], [`usage`], [`replaced`] |
//! | rate limits | [`pace`], [`device_load`], [`device`] |
//! | indexes in memory | [`indexes`], [`residency`], [`fences`], [`expiry`], [`outline`], [`index_files`], [`side_file`] |
//! | one run | [`run`], [`writer`], [`format`], [`record`], [`read_ahead`] |
//! | compression | [`compression`] |
//! | several runs | [`merged`], [`lookup`] |

mod choice;
mod compaction;
mod compaction_signal;
mod compression;
mod device;
mod device_load;
mod directory;
mod expiry;
mod fences;
mod format;
mod index_files;
mod indexes;
mod inventory;
mod layout;
mod lookup;
mod merge;
mod merged;
mod name;
mod outline;
mod pace;
mod pages;
mod pressure;
mod read_ahead;
mod record;
mod replaced;
mod residency;
mod room;
mod run;
mod run_set;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod samples;
mod share;
mod side_file;
mod state;
mod store;
mod transfer;
mod usage;
mod writer;

use crate::disk::Disk;
pub use compaction::Compacted;
pub(crate) use compression::DictionaryTable;
pub use compression::{CompressedBytes, CompressionSettings};
pub use device::SharedDevice;
pub(crate) use device::SpareThrottle;
pub use device_load::{DeviceLoad, DeviceMeter, DeviceOperation};
pub(crate) use directory::{live_runs, look};
pub(crate) use fences::Fences;
pub(crate) use format::entries;
pub(crate) use index_files::index_files;
pub(crate) use inventory::missing_runs;
pub(crate) use layout::Layout;
pub(crate) use merged::{Merged, Newest, Source};
pub(crate) use name::{Area, RunName, Shared, Tokens};
pub use pace::{DeviceLimiter, DeviceWork};
pub(crate) use read_ahead::ReadAhead;
pub(crate) use record::{Codec, Kind, codec_of, key_of, length_of, parse_record};
pub(crate) use run::Run;
pub(crate) use share::{Share, shard_of};
pub(crate) use side_file::{awaits_encryption, read_side_file, write_side_file};
pub use store::RunStore;
pub use transfer::{Accept, token_span};
pub(crate) use writer::RunWriter;
#[cfg(any(test, feature = "testing"))]
pub(crate) use {record::write_record, transfer::imported_records};

/// A `Disk` that can be shared between threads, along with its files.
pub trait RunDisk: Disk<File: Send + Sync> + Send + Sync {}
impl<D: Disk<File: Send + Sync> + Send + Sync> RunDisk for D {}
