//! Why a backup cannot be made, read or restored, each time with what to do about it.

use crate::error::{DirectoryError, StorageError, is_unreadable};
use std::io;
use std::path::{Path, PathBuf};

/// Why something cannot be done with a backup. Nothing outside a backup's own unfinished directory was changed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The system refused, or it is not there, or not the one that was meant.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// A file is not what was written.
    #[error("{path} is damaged: {what}; use another backup, or a copy of the file", path = path.display())]
    Damaged { path: PathBuf, what: String },
    /// The job was cancelled, or the node stops.
    #[error("it did not complete: it was cancelled, the node stopped, or a store failed and was reopened")]
    Cut,
    /// The store could not be read.
    #[error("the store of shard {shard} cannot be copied: {what}")]
    Store { shard: u16, what: String },
    /// The backup that an increment goes on from is damaged. A full backup does not need it.
    #[error("its parent cannot be read: {0}")]
    Parent(String),
}

impl BackupError {
    /// See [`DirectoryError::io`].
    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> BackupError {
        move |source| DirectoryError::io(action, path)(source).into()
    }

    /// See [`DirectoryError::Unfit`].
    pub fn unfit(what: String) -> BackupError {
        DirectoryError::Unfit(what).into()
    }

    /// For an error in reading the file at `path`, which belongs to a parent.
    pub(super) fn of_parent(path: &Path, error: io::Error) -> BackupError {
        BackupError::io("read", path)(error).damage().map_or_else(|error| error, BackupError::Parent)
    }

    /// True if a file or directory does not exist.
    pub(super) fn is_missing(&self) -> bool {
        matches!(self, BackupError::Directory(DirectoryError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound)
    }

    /// What is wrong with a file that is gone, changed, or not given back by its disk.
    ///
    /// # Errors
    /// It is none of these: the system refused something else.
    pub(super) fn damage(self) -> Result<String, BackupError> {
        let BackupError::Directory(DirectoryError::Io { path, source, .. }) = &self else { return Err(self) };
        match source.kind() {
            io::ErrorKind::NotFound => Ok(format!("{} is missing", path.display())),
            io::ErrorKind::InvalidData => Ok(format!("{}: {source}", path.display())),
            _ if is_unreadable(source) => Ok(format!("{}: {source}", path.display())),
            _ => Err(self),
        }
    }

    /// What a disk said whose paths begin at `directory`.
    pub(super) fn within(directory: &Path) -> impl FnOnce(StorageError) -> BackupError {
        move |error| match error {
            StorageError::Damaged { path, what, .. } => BackupError::damaged(&directory.join(path), what),
            other => DirectoryError::within(directory)(other).into(),
        }
    }

    pub(super) fn damaged(path: &Path, what: impl Into<String>) -> BackupError {
        BackupError::Damaged { path: path.to_owned(), what: what.into() }
    }
}
