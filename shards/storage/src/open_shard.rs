//! A shard's directory, from its path to a shard that can go on: sorted store, manifest, log, in this order.
//!
//! What is read before the shard serves: of each run its directory, filter and fences (some four bytes for each key), and the
//! log since the last checkpoint, at most what two memtables hold. Filters that are missing or outgrow their memory are left to the background
//! work of [`crate::runs`].
//!
//! Blocking, for whoever has no executor: the node before it starts, tools, tests. What is found damaged, and what becomes of it, is
//! decided in [`crate::recovery`].

use crate::catalogue::{CataloguedStore, DirectoryHome};
use crate::checkpoint::write_checkpoint;
use crate::cluster_keys::Keyring;
use crate::disk::{StdDisk, run_ready};
use crate::error::StorageError;
use crate::limits::CatalogueLimits;
use crate::manifest::Manifest;
use crate::recovery::{RecoverOptions, Recovered, recover};
use crate::runs::RunStore;
use crate::sorted_store::{STORE_DIR, SortedStore, StoreConfig, open_store};
use crate::table::FrozenTable;
use crate::wounds::Wounds;
use std::path::Path;

/// A shard that can go on.
pub struct OpenShard {
    /// Its memory and its log.
    pub recovered: Recovered,
    /// Its sorted store.
    pub sorted: Box<dyn SortedStore>,
}

/// Opens the shard in `path`, creating what is not there. Call it from a thread that is not pinned: the threads of the
/// sorted store inherit where they may run.
///
/// Damage is no error: what it cost stands in the report and among the shard's wounds. A disk without room, or one that
/// refuses, is one; so is a directory of another shard or version, which is left as it is.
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

/// The runs of a shard that nobody has open, without a compaction thread.
pub(crate) fn open_runs(shard_path: &Path, keyring: &Keyring) -> Result<RunStore, StorageError> {
    let path = shard_path.join(STORE_DIR);
    RunStore::on(open_disk(&path, keyring)?).map_err(StorageError::io("open", &path.display().to_string()))
}

/// Makes a shard of the runs that were put into its directory, durably.
pub(crate) fn found_shard(
    path: &Path,
    keyring: &Keyring,
    manifest: Manifest,
    wounds: &Wounds,
) -> Result<(), StorageError> {
    // If no run says how far the store goes, an empty one does.
    write_checkpoint(&mut open_runs(path, keyring)?, &FrozenTable::of_nothing(manifest.upto))?;
    let (disk, is_wounded) = (open_disk(path, keyring)?, !wounds.is_empty());
    if is_wounded {
        run_ready(wounds.write(&disk))?;
    }
    run_ready(Manifest { is_wounded, ..manifest }.write(&disk))
}
