//! Measures the disk usage of a shard.
//!
//! This runs as a job on the store thread, because it reads file metadata and must not block an executor.

use crate::cluster_keys::Keyring;
use crate::limits::DIRECTORY_FILES_MAX;
use crate::node_dir::unencrypted_bytes;
use crate::set_aside::{directories_of, is_set_aside};
use crate::sorted_store::StoreSizes;
use crate::store_thread::job::StoreJob;
use crate::wal::WAL_DIR;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The unit of `st_blocks`, in bytes.
const BLOCK_BYTES: u64 = 512;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ShardSizes {
    /// The sizes that the sorted store reports.
    pub store: StoreSizes,
    /// The disk space used by the log, in bytes, including the file preallocated for use on a full disk.
    pub log_disk_bytes: u64,
    /// Bytes of damaged files that were set aside.
    pub set_aside_bytes: u64,
    /// Bytes of plaintext files that still need to be encrypted, including quarantined files. 0 if the cluster has no
    /// encryption keys.
    pub unencrypted_bytes: u64,
}

impl ShardSizes {
    /// Returns a job that measures the shard in the directory `shard` and sends the result to `answer`. If the channel
    /// closes without a result, the job was cancelled.
    pub fn measure(shard: PathBuf, keyring: Keyring, answer: flume::Sender<ShardSizes>) -> StoreJob {
        StoreJob::new(move |store| {
            let mut files_left = DIRECTORY_FILES_MAX;
            let sizes = ShardSizes {
                store: store.sizes(),
                log_disk_bytes: bytes_of(&shard.join(WAL_DIR), &mut files_left),
                set_aside_bytes: set_aside_in(&shard, &mut files_left),
                unencrypted_bytes: unencrypted_bytes(&shard, &keyring),
            };
            // Ignore a send error: it only means that the caller has stopped waiting.
            let _ = answer.try_send(sizes);
        })
    }
}

/// Total bytes of the set-aside files. An unreadable directory counts as 0.
fn set_aside_in(shard: &Path, files_left: &mut usize) -> u64 {
    let entries = directories_of(shard).into_iter().filter_map(|dir| fs::read_dir(dir).ok()).flatten().flatten();
    let set_aside = entries.filter(|entry| is_set_aside(&entry.file_name().to_string_lossy()));
    set_aside.map(|entry| bytes_of(&entry.path(), files_left)).sum()
}

/// Disk usage of a file or a directory tree, in bytes. Files that disappear meanwhile count as 0.
pub fn disk_bytes(path: &Path) -> u64 {
    bytes_of(path, &mut { DIRECTORY_FILES_MAX })
}

fn bytes_of(path: &Path, files_left: &mut usize) -> u64 {
    let Ok(about) = path.symlink_metadata() else { return 0 };
    if *files_left == 0 {
        return 0;
    }
    *files_left -= 1;
    let inside = fs::read_dir(path).into_iter().flatten().flatten();
    about.blocks() * BLOCK_BYTES + inside.map(|entry| bytes_of(&entry.path(), files_left)).sum::<u64>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MemorySortedStore, STORE_DIR};

    #[test]
    fn the_log_the_store_and_what_was_set_aside_are_weighed_apart() {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |name: &str, bytes: usize| fs::write(dir.path().join(name), vec![1; bytes]).expect("written");
        fs::create_dir_all(dir.path().join(STORE_DIR)).expect("made");
        fs::create_dir_all(dir.path().join(WAL_DIR)).expect("made");
        write("runs/run.damaged-7-unusable", 1 << 20);
        write("keys-0001", 1 << 20);
        write("wal/0001.log", 2 << 20);
        write("wal/0002.log.damaged-8-rot", 1 << 20);
        let (answer, answers) = flume::bounded(1);
        ShardSizes::measure(dir.path().to_owned(), Keyring::PLAIN, answer).perform(&mut MemorySortedStore::new());
        let sizes = answers.recv().expect("told");
        let mib = |bytes: u64| (bytes as f64 / f64::from(1 << 20)).round();
        assert_eq!((mib(sizes.log_disk_bytes), mib(sizes.set_aside_bytes)), (3.0, 2.0));
    }
}
