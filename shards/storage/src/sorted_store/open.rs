//! Opens the sorted store of a shard.

use super::{STORE_DIR, SortedStore, SortedStoreError, StoreConfig};
use crate::runs::RunStore;
use std::path::Path;

/// Opens or creates the sorted store in a shard's directory. Call it from a thread that is not pinned to a core,
/// because the store's threads inherit the caller's CPU affinity.
pub fn open_store(shard_path: &Path, config: &StoreConfig) -> Result<Box<dyn SortedStore>, SortedStoreError> {
    Ok(Box::new(RunStore::open(&shard_path.join(STORE_DIR), config)?))
}
