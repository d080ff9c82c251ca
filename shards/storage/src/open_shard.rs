//! Opens a shard's directory: the sorted store, the manifest and the log, in this order.
//!
//! Before the shard serves requests, it reads the block directory, Bloom filter and sparse index of each run. Together
//! they take about four bytes per key. It also reads the log since the last checkpoint, which holds at most two
//! memtables. Filters that are missing or exceed their memory budget are left to the background work of
//! [`crate::runs`].
//!
//! The functions block, so they are meant for node startup (before the executors run), for tools and for tests. Damage
//! is detected and handled in [`crate::recovery`].

use crate::catalogue::{CataloguedStore, DirectoryHome};
use crate::checkpoint::write_checkpoint;
use crate::cluster_keys::Keyring;
use crate::disk::{Disk, StdDisk, run_ready};
use crate::error::StorageError;
use crate::limits::{CatalogueLimits, RunLimits};
use crate::manifest::Manifest;
use crate::memory::frozen::FrozenMemtable;
use crate::recovery::{RecoverOptions, Recovered, recover};
use crate::runs::RunStore;
use crate::sorted_store::{STORE_DIR, SortedStore, StoreConfig, open_store};
use crate::wounds::Wounds;
use std::path::Path;

/// An opened and recovered shard.
pub struct OpenShard {
    /// The result of recovery, including the shard's in-memory state and the position at which its log continues.
    pub recovered: Recovered,
    pub sorted: Box<dyn SortedStore>,
}

/// Opens and recovers the shard in `path`, creating missing files. Call it from a thread that is not pinned to a core,
/// because the threads of the sorted store inherit its CPU affinity.
///
/// Damaged data is not an error: the losses are listed in the recovery report and in the shard's list of lost ranges. A
/// full or failing disk is an error. So is a directory of another shard or format version, which is left unchanged.
pub fn open_shard(path: &Path, store: &StoreConfig, options: RecoverOptions) -> Result<OpenShard, StorageError> {
    let (disk, runs) = (open_disk(path, &store.keyring)?, open_store(path, store)?);
    let home = Box::new(DirectoryHome::new(path, store.engine, store.cache_bytes));
    let limits = CatalogueLimits::with_cache(store.cache_bytes);
    let mut sorted = Box::new(CataloguedStore::open(runs, home, limits, &store.keyring));
    let recovered = run_ready(recover(&disk, &mut *sorted, options))?;
    Ok(OpenShard { recovered, sorted })
}

pub(crate) fn open_disk(path: &Path, keyring: &Keyring) -> Result<StdDisk, StorageError> {
    StdDisk::open(path, keyring).map_err(StorageError::io("open", &path.display().to_string()))
}

/// Opens the runs of a shard that is not in use, without a compaction thread.
pub(crate) fn open_runs(shard_path: &Path, keyring: &Keyring) -> Result<RunStore, StorageError> {
    let path = shard_path.join(STORE_DIR);
    let (disk, home) = (open_disk(&path, keyring)?, open_disk(shard_path, keyring)?);
    RunStore::in_shard(disk, home, RunLimits::default(), usize::MAX)
        .map_err(StorageError::io("open", &path.display().to_string()))
}

/// Creates a shard from a directory that already contains runs. Durably writes the shard's manifest and `wounds`, its
/// list of ranges with lost data.
pub(crate) fn found_shard(
    path: &Path,
    keyring: &Keyring,
    manifest: Manifest,
    wounds: &Wounds,
) -> Result<(), StorageError> {
    found_shard_on(&open_disk(path, keyring)?, &mut open_runs(path, keyring)?, manifest, wounds)
}

/// Like [`found_shard`], for the shard in `disk` whose store is open.
pub(crate) fn found_shard_on<D: Disk>(
    disk: &D,
    sorted: &mut dyn SortedStore,
    manifest: Manifest,
    wounds: &Wounds,
) -> Result<(), StorageError> {
    // Checkpoint an empty memtable to advance the store's last LSN to `manifest.upto`. The existing files might not
    // record that LSN.
    write_checkpoint(sorted, &FrozenMemtable::of_nothing(manifest.upto))?;
    let is_wounded = !wounds.is_empty();
    if is_wounded {
        run_ready(wounds.write(disk))?;
    }
    run_ready(Manifest { is_wounded, ..manifest }.write(disk))
}
