//! Errors of making, reading and restoring backups, each with a remedy.

use crate::error::{DirectoryError, StorageError, is_unreadable};
use std::io;
use std::path::{Path, PathBuf};

/// The error of a backup operation. A failed operation has changed nothing outside the directory of the unfinished
/// backup.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// An I/O error, or a missing or wrong directory.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// A request to object storage failed, or an object is not valid. `source` names the cause and the remedy.
    #[error("cannot {action} {url}: {source}", url = url.display())]
    Bucket { action: &'static str, url: PathBuf, source: io::Error },
    /// A file is corrupt.
    #[error("{path} is damaged: {what}; use another backup, or a copy of the file", path = path.display())]
    Damaged { path: PathBuf, what: String },
    /// It is uncertain which backup is the newest good one. Nothing was restored; the user has to name one.
    #[error("{0}")]
    Undecided(String),
    /// The backup was interrupted, because the job was cancelled or the node is stopping.
    #[error(
        "the backup did not complete: it was cancelled, the node stopped, or the storage engine failed and was reopened"
    )]
    Cut,
    /// The shard's sorted store could not be read.
    #[error("cannot copy the data of shard {shard}: {what}")]
    Store { shard: u16, what: String },
    /// The parent of an incremental backup is damaged or unsuitable. A full backup is still possible, because it needs no
    /// parent.
    #[error("cannot build on the parent backup: {0}")]
    Parent(String),
}

impl BackupError {
    /// Returns a function that wraps an I/O error with the failed action and its path or URL. See
    /// [`DirectoryError::io`].
    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> BackupError {
        move |source| match DirectoryError::io(action, path)(source) {
            DirectoryError::Io { action, path, source } if is_url(&path) => {
                BackupError::Bucket { action, url: path, source }
            }
            error => error.into(),
        }
    }

    /// Creates the error for an unsuitable directory or backup, described by `what`. See [`DirectoryError::Unfit`].
    pub fn unfit(what: String) -> BackupError {
        DirectoryError::Unfit(what).into()
    }

    /// Converts an I/O error from reading `path`, a file of a parent backup. A missing, corrupt or unreadable file
    /// results in `BackupError::Parent`, and so does an object that is archived or that this node may not read.
    pub(super) fn of_parent(path: &Path, error: io::Error) -> BackupError {
        let is_refused = is_url(path) && error.kind() == io::ErrorKind::PermissionDenied;
        match BackupError::io("read", path)(error).damage() {
            Ok(what) => BackupError::Parent(what),
            Err(error) if is_refused => BackupError::Parent(error.to_string()),
            Err(error) => error,
        }
    }

    /// True if a file or directory does not exist.
    pub(super) fn is_missing(&self) -> bool {
        self.io_error().is_some_and(|(_, source)| source.kind() == io::ErrorKind::NotFound)
    }

    fn io_error(&self) -> Option<(&Path, &io::Error)> {
        let (BackupError::Directory(DirectoryError::Io { path, source, .. })
        | BackupError::Bucket { url: path, source, .. }) = self
        else {
            return None;
        };
        Some((path, source))
    }

    /// If this error means that a file is missing, corrupt or unreadable from its disk, returns a description of that
    /// damage.
    ///
    /// # Errors
    /// Returns any other error unchanged.
    pub(super) fn damage(self) -> Result<String, BackupError> {
        let Some((path, source)) = self.io_error() else { return Err(self) };
        match source.kind() {
            io::ErrorKind::NotFound => Ok(format!("{} is missing", path.display())),
            io::ErrorKind::InvalidData => Ok(format!("{}: {source}", path.display())),
            _ if is_unreadable(source) => Ok(format!("{}: {source}", path.display())),
            _ => Err(self),
        }
    }

    /// Returns a function that converts a storage error, whose paths are relative to `directory`, into a backup error.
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

fn is_url(path: &Path) -> bool {
    let scheme = path.to_str().and_then(|path| path.split_once("://")).map(|(scheme, _)| scheme);
    scheme.is_some_and(|scheme| scheme.bytes().all(|byte| byte.is_ascii_alphanumeric()))
}
