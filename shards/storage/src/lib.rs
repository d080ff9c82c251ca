//! Storage of one shard: write-ahead log, memtable, object cache and sorted runs.
//!
//! A checkpoint writes the memtable as a run. Log segments are deleted only after that run is durable.
//!
//! ```text
//! append ─► ShardStore (memtable) ─► Batch ─► WalWriter ─► Disk          acknowledged when durable
//! lookup ─► memtable ─► object cache ─► filter ─► ColdGet: one read      never blocks an executor
//! freeze ─► StoreThread: SortedStore::checkpoint ─► Manifest ─► old segments are deleted ─► checkpointed
//! ```
//!
//! This crate does not depend on the runtime. A key is a token and routed bytes, and an object is bytes. From the
//! protocol it takes only [`Lsn`] and the purge time of an object. Disk access goes through the [`Disk`] trait (except
//! in the catalogue's engine).
//!
//! # Invariants
//!
//! `tests/store_model` checks their effect after each of its operations. The last column names the module that asserts
//! the rule, or checks it while a node runs.
//!
//! | | Rule | Checked in |
//! |--:|---|---|
//! | 1 | The runs never get ahead of the log, and a checkpoint has exactly the records since the previous one | `shard_store::checkpoint` |
//! | 2 | Among the runs of a token, a newer one ends at no lower LSN | `runs::order` |
//! | 3 | A fill or a drop overlaps no checkpoint, from its freeze to its manifest. A start ends one that has its run | `shard_store::bulk` |
//! | 4 | A cache entry equals the newest stored record, or is a tombstone that was purged. No memtable has its key | `shard_store::cache_check` |
//! | 5 | A run counts once the inventory lists it. Nothing follows a failed run until that is withdrawn | `runs::publication` |
//! | 6 | A merge or a fill writes each record that it reads, or leaves it out for a stated reason | `runs::ledger` |
//! | 7 | Nothing is published that has read an unreadable block. The block goes only when its wound is durable and repaired | `runs::state` |
//! | 8 | No wound ends while the runs have an unreadable block | `shard_store::damage` |

#[cfg(test)]
#[macro_use]
extern crate rondo_time_limit;

mod background_thread;
pub mod backup;
pub mod bulk;
mod bytes_at;
mod cache_probe;
pub mod catalogue;
mod checked_json;
mod checkpoint;
mod cluster_keys;
mod disk;
mod disk_health;
mod error;
mod filter;
mod job_progress;
mod keys;
mod label;
pub mod limits;
mod manifest;
mod memory;
mod mirrored_file;
pub mod node_dir;
mod open_shard;
mod panics;
pub mod planted;
mod purge;
mod reads;
mod record;
mod recovery;
mod runs;
pub mod scrub;
mod set_aside;
mod shard_losses;
mod shard_store;
pub mod sorted_store;
mod stats;
mod store_thread;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod wal;
mod wounds;

pub use cache_probe::{CacheProbe, CachedKey, StoredDigest};
pub use checkpoint::{finish_checkpoint, seal_log, write_checkpoint};
pub use cluster_keys::{ClusterKey, ClusterKeys, KeyFileError, Keyring};
pub use disk::{DataFile, Disk, DiskFile, DiskSpace, MissingKey, StdDisk, has_shut_down, run_ready, use_direct_io};
pub use disk_health::{Attempt, DiskCondition, DiskHealth, DiskReport, Room, Takes};
pub use error::{DirectoryError, DiskTrouble, StorageError, may_pass};
pub use filter::KeyFilter;
pub use job_progress::JobProgress;
pub use limits::{DictionaryLimits, RunLimits, StoreLimits, WalLimits};
pub use manifest::Manifest;
pub use memory::checksums::CachedChecksums;
pub use memory::frozen::FrozenMemtable;
pub use node_dir::relayout::{RelayoutError, RelayoutOptions, RelayoutReport, relayout};
pub use node_dir::sizes::{ShardSizes, disk_bytes};
pub use node_dir::{
    Identity, NodeDir, NodeDirOptions, abandon_directory, cluster_key_is_beside, damaged_parts, directory_age,
    disk_number, has_served, node_key, read_commands, read_topology, unencrypted_bytes, write_commands, write_topology,
};
pub use open_shard::{OpenShard, open_shard};
pub use reads::cold_get::{ColdFound, ColdGet, ColdRead, ColdStep, PageRead};
pub use reads::scan::{Scan, Scanned};
pub use record::{LogRecord, Lsn};
pub use recovery::{RecoverOptions, Recovered, RecoveryReport, recover};
pub use runs::{
    Compacted, CompressedBytes, CompressionSettings, CoreLoad, CpuBudget, CpuNeed, DeviceLimiter, DeviceLoad,
    DeviceMeter, DeviceOperation, DeviceWork, Findings, Limiters, RunDisk, RunSetMark, RunStore, ShardThrottle,
    StoreDamage, page_of, thread_cpu,
};
pub use set_aside::{SetAside, is_set_aside, set_aside};
pub use shard_losses::{LossAcceptance, damaged_keys, wound_outdated_copy};
pub use shard_store::{DropMarking, FETCHED_TOGETHER_MAX, MemoryHit, Purpose, ReadResult, ShardStore};
pub use sorted_store::{
    Engine, PageLimits, STORE_DIR, ScanEntry, SortedEntry, SortedStore, SortedStoreError, StoreConfig, Stored,
    open_store,
};
pub use stats::StoreStats;
pub use store_thread::StoreThread;
pub use store_thread::job::StoreJob;
pub use store_thread::worker::{StoreAnswer, StoreRequest, StoreWorker};
#[cfg(any(test, feature = "testing"))]
pub use testing::MemorySortedStore;
pub use wal::{Batch, SegmentId, WalHousekeeper, WalWriter, WriteFailure};
pub use wounds::{Wound, WoundCause, Wounds};
