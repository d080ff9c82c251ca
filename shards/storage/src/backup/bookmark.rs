//! The bookmark that a backup leaves in a shard, so that the shard keeps a journal for the next increment.

use super::repository::Repository;
use crate::cluster_keys::Keyring;
use crate::disk::StdDisk;
use crate::record::Lsn;
use crate::runs::Bookmark;
use crate::sorted_store::STORE_DIR;
use std::path::Path;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A backup succeeds without its bookmark, for example on a full disk. The next increment then reads all keys.
#[derive(Debug)]
pub struct ShardBookmark {
    disk: StdDisk,
    bookmark: Bookmark,
}

impl ShardBookmark {
    /// Sets the bookmark for a backup to `repository` of the keys with `prefix`, which holds the records up to `upto`.
    /// Call it before the snapshot is taken.
    pub fn set(
        shard_path: &Path,
        keyring: &Keyring,
        repository: &Repository,
        prefix: &[u8],
        upto: Lsn,
    ) -> ShardBookmark {
        let series = xxh3_64_with_seed(repository.path().as_os_str().as_encoded_bytes(), xxh3_64(prefix));
        let (disk, bookmark) = (StdDisk::of_existing(shard_path.join(STORE_DIR), keyring), Bookmark { upto, series });
        if let Err(error) = bookmark.set(&disk) {
            tracing::warn!(%error, "cannot set the bookmark of a backup; the next increment may read all keys");
        }
        ShardBookmark { disk, bookmark }
    }

    /// Releases the journal that only the earlier backups need. Call it when the backup is complete.
    pub fn confirm(&self) {
        if let Err(error) = self.bookmark.confirm(&self.disk) {
            tracing::debug!(%error, "cannot remove the bookmark of an earlier backup; retrying at the next backup");
        }
    }
}
