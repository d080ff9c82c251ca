//! Locks that give one process exclusive use of a data directory.
//!
//! There are two locks. One is on the directory itself, so nobody can delete it, and it applies through every link and
//! mount. The other is on the file `LOCK`, because version 0.1.0 knows only that lock. The file can be deleted, so a
//! running node recreates it ([`Hold::look`]). If the file is missing at startup, the node searches `/proc` for a
//! process that has this directory's log open.

use super::place::LOCK;
use crate::error::DirectoryError;
use std::fs::{self, File, Metadata, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// The prefix of a node's process name.
const PROGRAM: &str = "rondo";

/// An exclusive lock on a data directory, held until `release`.
#[derive(Debug)]
pub struct Hold {
    path: PathBuf,
    directory: File,
    /// The open and locked file `LOCK` in the data directory; `None` once `release` has unlocked it.
    lock: Mutex<Option<File>>,
}

/// The result of checking whether this process still holds the lock on its data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HoldState {
    /// This process still holds the lock.
    Kept,
    /// The lock file `LOCK` was deleted, and another process has since created and locked a new one.
    Taken,
}

impl Hold {
    /// Locks the directory for as long as the value lives.
    pub(super) fn take(path: &Path) -> Result<Hold, DirectoryError> {
        let directory = File::open(path).map_err(DirectoryError::io("open", path))?;
        match directory.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(in_use(path, None)),
            // Continue without the directory lock, because some file systems can lock only regular files.
            Err(TryLockError::Error(error)) => {
                tracing::debug!(%error, "cannot lock the data directory itself; relying on its LOCK file alone")
            }
        }
        if !path.join(LOCK).exists()
            && let Some(process) = user_of(path)
        {
            return Err(in_use(path, Some(process)));
        }
        let lock = Mutex::new(Some(lock_file(path)?));
        Ok(Hold { path: path.to_owned(), directory, lock })
    }

    /// Checks that the path `LOCK` still refers to the file that this process has locked. If that file was deleted,
    /// creates and locks a new one. Call this periodically: while the file is missing, a node of version 0.1.0 would
    /// not see that the directory is in use. May block on the disk.
    pub fn look(&self) -> HoldState {
        let found = fs::metadata(self.path.join(LOCK));
        let mut lock = self.lock.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(held) = lock.as_ref() else { return HoldState::Kept };
        let is_held = match (&found, held.metadata()) {
            (Ok(found), Ok(held)) => inode(found) == inode(&held),
            (Err(error), _) => error.kind() != io::ErrorKind::NotFound,
            (Ok(_), Err(_)) => true,
        };
        if is_held {
            return HoldState::Kept;
        }
        match lock_file(&self.path) {
            Ok(file) => {
                tracing::warn!(data = %self.path.display(), "the data directory's LOCK file was removed while the node \
                    was running; recreated it");
                *lock = Some(file);
                HoldState::Kept
            }
            Err(DirectoryError::InUse { .. }) => HoldState::Taken,
            // The lock file could not be recreated, perhaps because the directory is missing or the disk is full. The
            // next check tries again.
            Err(_) => HoldState::Kept,
        }
    }

    /// Releases both locks, even if other references to this value remain. Closing the files would not be enough: a
    /// child process shares them until it executes its program.
    pub(super) fn release(&self) {
        let lock = self.lock.lock().unwrap_or_else(PoisonError::into_inner).take();
        for file in lock.iter().chain([&self.directory]) {
            if let Err(error) = file.unlock() {
                tracing::debug!(%error, "cannot unlock the data directory; it stays locked until its files close");
            }
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.release();
    }
}

fn inode(file: &Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

fn in_use(path: &Path, process: Option<String>) -> DirectoryError {
    DirectoryError::InUse { path: path.to_owned(), process }
}

fn lock_file(path: &Path) -> Result<File, DirectoryError> {
    let lock_path = path.join(LOCK);
    let opened = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&lock_path);
    let lock = opened.map_err(DirectoryError::io("open", &lock_path))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(in_use(path, None)),
        Err(TryLockError::Error(error)) => Err(DirectoryError::io("lock", &lock_path)(error)),
    }
}

/// Searches for another rondo process that is using this data directory, and returns its process ID and name. A process
/// counts if it has a log segment or the disk probe file open. Processes that this one may not inspect are missed.
fn user_of(path: &Path) -> Option<String> {
    let list = |path: PathBuf| fs::read_dir(path).into_iter().flatten().flatten().map(|file| file.path());
    let is_written = |file: &Path| {
        file.file_name().is_some_and(|name| name == "probe") || file.extension().is_some_and(|ending| ending == "log")
    };
    let shards: Vec<PathBuf> = list(path.to_owned()).filter(|layout| layout.is_dir()).flat_map(list).collect();
    let files = shards.into_iter().flat_map(|shard| list(shard.join("wal")).chain([shard.join("probe")]));
    let files = files.filter(|file| is_written(file)).filter_map(|file| fs::metadata(file).ok());
    let files: Vec<(u64, u64)> = files.map(|file| inode(&file)).collect();
    let has_open = |process: &PathBuf| {
        list(process.join("fd"))
            .filter(|file| fs::read_link(file).is_ok_and(|target| is_written(&target)))
            .any(|file| fs::metadata(file).is_ok_and(|file| files.contains(&inode(&file))))
    };
    let name_of = |process: &Path| fs::read_to_string(process.join("comm")).unwrap_or_default();
    let is_node = |process: &PathBuf| {
        let number = process.file_name().and_then(|name| name.to_str()?.parse::<u32>().ok());
        number.is_some_and(|number| number != std::process::id()) && name_of(process).starts_with(PROGRAM)
    };
    let process = list(PathBuf::from("/proc")).filter(|_| !files.is_empty()).filter(is_node).find(has_open)?;
    Some(format!("{} ({})", process.file_name()?.to_string_lossy(), name_of(&process).trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_directory_is_free_although_its_lock_file_is_still_open() {
        let directory = tempfile::tempdir().expect("a directory");
        let hold = Hold::take(directory.path()).expect("it is free");
        let lock = hold.lock.lock().expect("nothing has panicked");
        let _shared = lock.as_ref().expect("it is held").try_clone().expect("the file can be shared");
        drop(lock);
        hold.release();
        Hold::take(directory.path()).expect("it is free again");
    }
}
