//! Errors of the storage and of the data directory.

use crate::disk::MissingKey;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// The class of a disk error, which determines whether to wait or to replace the disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum DiskTrouble {
    /// No space, inodes or quota left. Writes resume automatically once there is space.
    NoSpace,
    /// The disk fails or is read-only, or its content is uncertain.
    Failing,
}

impl DiskTrouble {
    /// Classifies an I/O error.
    pub fn of(error: &io::Error) -> DiskTrouble {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge => {
                DiskTrouble::NoSpace
            }
            _ => DiskTrouble::Failing,
        }
    }
}

/// True if the error means that the disk cannot return stored data. Other read errors (permissions, memory) are not
/// damage.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    use rustix::io::Errno;
    // The error codes that indicate a bad sector, or corruption that the file system has detected.
    let said = [Errno::IO, Errno::NODATA, Errno::UCLEAN, Errno::BADMSG, Errno::ILSEQ];
    said.iter().any(|code| error.raw_os_error() == Some(code.raw_os_error()))
}

/// True if the error may be transient: a retry can succeed without a change of settings, permissions or files. Examples
/// are a full or failing disk, an address that is not assigned yet, and a port in use.
pub fn may_pass(error: &io::Error) -> bool {
    !matches!(
        error.kind(),
        io::ErrorKind::PermissionDenied
            | io::ErrorKind::NotADirectory
            | io::ErrorKind::AlreadyExists
            | io::ErrorKind::InvalidInput
            | io::ErrorKind::InvalidFilename
            | io::ErrorKind::Unsupported
    )
}

/// Why a storage operation failed.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// An I/O operation failed. See [`StorageError::Poisoned`] for the failures after which the log accepts no further
    /// writes.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// The attempted operation, as a verb.
        action: &'static str,
        /// The file, relative to the shard's directory.
        path: String,
        source: io::Error,
    },
    /// An earlier write did not complete, so the content of the file is uncertain. Writes fail until the node is
    /// restarted and recovers its log.
    #[error("the write-ahead log is closed after an earlier failure ({first}); restart the node")]
    Poisoned { first: String },
    /// A file is corrupt. Nothing was changed or dropped.
    #[error("{path} is damaged at byte {offset}: {what}. {remedy}")]
    Damaged {
        /// The file, relative to the shard's directory.
        path: String,
        offset: u64,
        what: String,
        /// Advice for the operator.
        remedy: &'static str,
    },
    /// A file does not belong to this store: it was written by a newer version, by another shard, or for another
    /// storage engine.
    #[error("{path}: {what}")]
    Foreign {
        /// The file, relative to the shard's directory.
        path: String,
        /// A message with the expected value, the found value and the remedy.
        what: String,
    },
    /// The sorted store failed.
    #[error(transparent)]
    Sorted(#[from] crate::sorted_store::SortedStoreError),
}

impl StorageError {
    /// Classifies the error. Anything but an I/O error counts as `Failing`.
    pub fn trouble(&self) -> DiskTrouble {
        match self {
            StorageError::Io { source, .. } => DiskTrouble::of(source),
            StorageError::Poisoned { .. }
            | StorageError::Damaged { .. }
            | StorageError::Foreign { .. }
            | StorageError::Sorted(_) => DiskTrouble::Failing,
        }
    }

    /// True if a retry may succeed. See [`may_pass`].
    pub fn may_pass(&self) -> bool {
        match self {
            StorageError::Io { source, .. } => may_pass(source),
            StorageError::Poisoned { .. } | StorageError::Sorted(_) => true,
            StorageError::Damaged { .. } | StorageError::Foreign { .. } => false,
        }
    }

    pub(crate) fn io(action: &'static str, path: &str) -> impl FnOnce(io::Error) -> StorageError {
        move |source| StorageError::Io { action, path: path.to_owned(), source }
    }
}

/// Why a directory cannot be used. Nothing in it was changed.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    #[error("cannot {action} {path}: {source}. {remedy}", path = path.display(), remedy = remedy_for(source))]
    Io {
        /// The attempted operation, as a verb.
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// The directory is not available yet, so a retry can succeed. The message tells the operator what to do other than
    /// waiting.
    #[error("{0}")]
    Unavailable(String),
    /// Another process is using the directory.
    #[error(
        "{path} is in use by another process; stop that node first, or choose another directory with \
         --data",
        path = path.display()
    )]
    InUse { path: PathBuf },
    /// The directory is encrypted, and this process lacks the key.
    #[error("{}", describe_missing_key(path, missing))]
    Encrypted {
        /// The file or directory.
        path: PathBuf,
        missing: MissingKey,
    },
    /// The directory is damaged, or is not the expected one. The message says what was expected, what was found, and
    /// how to fix it.
    #[error("{0}")]
    Unfit(String),
}

fn describe_missing_key(path: &Path, missing: &MissingKey) -> String {
    let path = path.display();
    match missing {
        MissingKey::NoKeys => {
            format!("{path} is encrypted: pass the cluster key with --cluster-key-file; nothing was changed")
        }
        MissingKey::OtherKey(file) => {
            format!(
                "the files in {path} are encrypted with a key that is not in {file}: add that key as a line; nothing \
                 was changed"
            )
        }
    }
}

fn remedy_for(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "Grant this user the required permission, or choose another directory",
        io::ErrorKind::StorageFull => "Free some space on that disk, or choose a directory on another disk",
        io::ErrorKind::QuotaExceeded => "Free up quota on that disk, or have the quota raised",
        io::ErrorKind::ReadOnlyFilesystem => {
            "Mount it writable (under systemd: add it to `ReadWritePaths=`), or choose another directory"
        }
        io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => "Specify a directory",
        _ => "Check the disk",
    }
}

impl DirectoryError {
    /// True if a retry may succeed. See [`may_pass`].
    pub fn may_pass(&self) -> bool {
        match self {
            DirectoryError::Io { source, .. } => may_pass(source),
            DirectoryError::Unavailable(_) | DirectoryError::InUse { .. } => true,
            DirectoryError::Encrypted { .. } | DirectoryError::Unfit(_) => false,
        }
    }

    /// Returns a function that converts an I/O error into a `DirectoryError`, recording the failed `action` (a verb)
    /// and the `path`.
    pub fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DirectoryError {
        move |source| match MissingKey::cause_of(&source) {
            Some(missing) => DirectoryError::Encrypted { path: path.to_owned(), missing: missing.clone() },
            None => DirectoryError::Io { action, path: path.to_owned(), source },
        }
    }

    /// Returns a function that converts a `StorageError` into a `DirectoryError`. Paths in the storage error are taken
    /// as relative to `directory`.
    pub(crate) fn within(directory: &Path) -> impl FnOnce(StorageError) -> DirectoryError {
        move |error| match error {
            StorageError::Io { action, path, source } => DirectoryError::io(action, &directory.join(path))(source),
            other => DirectoryError::Unfit(format!("{}: {other}", directory.display())),
        }
    }
}

/// Syncs a directory, so that the creation, renaming and removal of its files are durable.
pub(crate) fn sync_directory(path: &Path) -> Result<(), DirectoryError> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(DirectoryError::io("sync", path))
}
