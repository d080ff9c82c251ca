//! Locks that give one process exclusive use of a data directory.
//!
//! One lock is on the directory itself, so it cannot be deleted, and it applies through every link and mount. The other
//! is on the file `LOCK`, because some file systems can lock only regular files.

use super::place::LOCK;
use crate::error::DirectoryError;
use std::fs::{File, OpenOptions, TryLockError};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// An exclusive lock on a data directory, held until it is dropped.
#[derive(Debug)]
pub(super) struct Hold {
    directory: File,
    lock: File,
}

impl Hold {
    pub(super) fn take(path: &Path) -> Result<Hold, DirectoryError> {
        let directory = File::open(path).map_err(DirectoryError::io("open", path))?;
        match directory.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(DirectoryError::InUse { path: path.to_owned() }),
            Err(TryLockError::Error(error)) => {
                tracing::debug!(%error, "cannot lock the data directory itself; relying on its LOCK file alone")
            }
        }
        let lock_path = path.join(LOCK);
        let opened = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&lock_path);
        let lock = opened.map_err(DirectoryError::io("open", &lock_path))?;
        match lock.try_lock() {
            Ok(()) => Ok(Hold { directory, lock }),
            Err(TryLockError::WouldBlock) => Err(DirectoryError::InUse { path: path.to_owned() }),
            Err(TryLockError::Error(error)) => Err(DirectoryError::io("lock", &lock_path)(error)),
        }
    }
}

impl Drop for Hold {
    /// Closing the files would not be enough: a child process shares them until it executes its program.
    fn drop(&mut self) {
        for file in [&self.lock, &self.directory] {
            if let Err(error) = file.unlock() {
                tracing::debug!(%error, "cannot unlock the data directory; it stays locked until its files close");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_directory_is_free_although_its_lock_file_is_still_open() {
        let directory = tempfile::tempdir().expect("a directory");
        let hold = Hold::take(directory.path()).expect("it is free");
        let _shared = hold.lock.try_clone().expect("the file can be shared");
        drop(hold);
        Hold::take(directory.path()).expect("it is free again");
    }
}
