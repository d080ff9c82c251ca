//! The sorted store on disk: an LSM-tree of immutable files, called *runs*.
//!
//! A checkpoint adds a run for the whole ring. Compaction merges runs of similar age, and cuts large results into
//! pieces that each cover a range of tokens. In memory each run has a filter, which tells whether it may have a key,
//! and fences, which tell where to read. The fences are saved in an *outline* file. If filter and fences cannot answer
//! a get reliably, the store thread searches the run's *summary*, its complete key index.
//!
//! ```text
//! checkpoint ─► a new run with its filter and outline, synced, renamed
//! get ─► the runs of its token, the newest first ─► filter ─► fences ─► one read ([`crate::reads::cold_get`])
//!                                                      └─ after any doubt: the summary, on the store thread
//! ```
//! | Part | Modules |
//! |---|---|
//! | interface | [`store`], [`pages`], [`import`], [`fill_page`], [`transfer`] |
//! | damage | [`unreadable`], [`findings`], [`damage`] |
//! | which runs count | [`layout`] (start here), [`name`], [`run_set`], [`state`], [`directory`], [`inventory`], [`publication`], [`share`] |
//! | self-checks | [`ledger`], [`tally`], [`order`] |
//! | which records count | [`dropped`] |
//! | compaction | [`compaction`] |
//! | what has changed since a backup | [`journal`] |
//! | rate limits | [`rate_limit`] |
//! | indexes in memory | [`indexes`], [`side_file`] |
//! | one run | [`mod@file`], [`run_disk`] |
//! | compression | [`compression`] |
//! | several runs | [`merged`], [`lookup`] |

mod compaction;
mod compression;
mod damage;
mod directory;
mod dropped;
mod file;
mod fill_page;
mod findings;
mod import;
mod indexes;
mod inventory;
mod journal;
mod layout;
mod ledger;
mod lookup;
mod merged;
mod name;
mod order;
mod pages;
mod publication;
mod rate_limit;
mod run_disk;
mod run_set;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod samples;
mod share;
mod side_file;
mod state;
mod store;
mod tally;
mod transfer;
mod unreadable;

pub use compaction::Compacted;
pub(crate) use compression::DictionaryTable;
pub use compression::{CompressedBytes, CompressionSettings};
pub use damage::StoreDamage;
pub(crate) use directory::{live_runs, look, look_at_footers};
pub(crate) use file::format::entries;
pub(crate) use file::handle::RunHandle;
pub(crate) use file::read_ahead::ReadAhead;
#[cfg(any(test, feature = "testing"))]
pub(crate) use file::record::write_record;
pub(crate) use file::record::{Codec, Kind, codec_of, key_of, length_of, parse_record};
pub(crate) use file::run::{Run, UnloadedRun};
pub(crate) use file::writer::RunWriter;
#[cfg(any(test, feature = "testing"))]
pub(crate) use fill_page::PageReader;
pub use fill_page::page_of;
pub use findings::Findings;
pub(crate) use indexes::fences::Fences;
pub(crate) use indexes::index_files::index_files;
pub(crate) use inventory::{RunInventory, absent_runs, missing_runs};
pub(crate) use journal::bookmark::Bookmark;
pub(crate) use journal::changes::RunChanges;
pub use journal::steps::RunSetMark;
pub(crate) use layout::Layout;
pub(crate) use merged::{Merged, Newest, Source};
pub(crate) use name::{Area, RunName, Shared};
pub use rate_limit::cpu_budget::{CoreLoad, CpuBudget, CpuNeed};
pub use rate_limit::device_load::{DeviceLoad, DeviceMeter, DeviceOperation};
pub use rate_limit::limiters::Limiters;
pub use rate_limit::pace::{DeviceLimiter, DeviceWork};
pub(crate) use rate_limit::throttle::SpareThrottle;
pub use rate_limit::throttle::{ShardThrottle, thread_cpu};
pub use run_disk::RunDisk;
pub(crate) use share::{Share, shard_of};
pub(crate) use side_file::{awaits_encryption, read_side_file, remove_file, write_side_file};
pub use store::RunStore;
