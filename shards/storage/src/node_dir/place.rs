//! Checks that a path is suitable as a data directory, before anything is written.

use super::topology::DISK;
use super::{identity, node_key};
use crate::error::{DirectoryError, sync_directory};
use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The name of the lock file in a data directory.
pub(super) const LOCK: &str = "LOCK";
const OTHERS_WRITE: u32 = 0o002;
const OTHERS_ANY: u32 = 0o007;

/// Resolves `path` to a directory, following symbolic links. `None` if it does not exist.
pub(super) fn resolve(path: &Path) -> Result<Option<PathBuf>, DirectoryError> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => {
            return Err(not_a_directory(path));
        }
        Err(error) => return Err(DirectoryError::io("access", path)(error)),
        Ok(_) => {}
    }
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => {
            fs::canonicalize(path).map(Some).map_err(DirectoryError::io("access", path))
        }
        Ok(_) => Err(not_a_directory(path)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let target = fs::read_link(path).map_err(DirectoryError::io("access", path))?;
            let (path, target) = (path.display(), target.display());
            Err(DirectoryError::Unavailable(format!(
                "{path} is a link to {target}, which does not exist: mount or create the target, or correct the \
                 link"
            )))
        }
        Err(error) => Err(DirectoryError::io("access", path)(error)),
    }
}

fn not_a_directory(path: &Path) -> DirectoryError {
    DirectoryError::Unfit(format!("{} is not a directory; choose another with --data", path.display()))
}

/// Like `resolve`, but fails if the directory does not exist.
pub(super) fn resolve_used(path: &Path) -> Result<PathBuf, DirectoryError> {
    let missing = || format!("{} does not exist; specify the data directory of a node with --data", path.display());
    resolve(path)?.ok_or_else(|| DirectoryError::Unfit(missing()))
}

/// Durably creates the directory and any missing parents, accessible to this user only.
pub(super) fn create(path: &Path) -> Result<PathBuf, DirectoryError> {
    let mut missing = Vec::new();
    for place in path.ancestors().filter(|place| !place.as_os_str().is_empty()) {
        if place.exists() {
            break;
        }
        missing.push(place);
    }
    for &place in missing.iter().rev() {
        match DirBuilder::new().mode(0o700).create(place) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            outcome => outcome.map_err(DirectoryError::io("create", place))?,
        }
        let parent = place.parent().filter(|parent| !parent.as_os_str().is_empty());
        sync_directory(parent.unwrap_or(Path::new(".")))?;
    }
    fs::canonicalize(path).map_err(DirectoryError::io("access", path))
}

/// Refuses a world-writable directory. Returns a warning if other users have any access to it.
pub(super) fn check_permissions(path: &Path) -> Result<Option<String>, DirectoryError> {
    let mode = fs::metadata(path).map_err(DirectoryError::io("access", path))?.permissions().mode() & 0o7777;
    if mode & OTHERS_WRITE != 0 {
        let path = path.display();
        return Err(DirectoryError::Unfit(format!(
            "all users of this machine can write to {path} (mode {mode:04o}) and could destroy the data: run chmod 700 \
             {path}, or pass a new subdirectory of it to --data"
        )));
    }
    let path = path.display();
    let notice = || {
        format!(
            "all users of this machine can list {path} (mode {mode:04o}) and read what is stored: chmod 700 \
             {path}"
        )
    };
    Ok((mode & OTHERS_ANY != 0).then(notice))
}

/// The admin socket, which exists even before the node has joined a cluster.
const ADMIN_SOCKET: &str = "admin.sock";
/// The start of the name of a subdirectory with the files of a cluster that the node has given up.
pub(super) const ABANDONED: &str = "abandoned-";

/// True for the entries of a data directory that are not part of the node's state. Every file system has `lost+found`
/// at its root.
pub(super) fn is_foreign(name: &OsStr) -> bool {
    name == ADMIN_SOCKET || name == "lost+found" || name.as_encoded_bytes().starts_with(ABANDONED.as_bytes())
}

/// Refuses a directory that seems to belong to something else, because it has unexpected files and no identity file.
/// Two kinds of files are accepted: those of a node that is waiting to join its cluster, and those left by a crash
/// during creation (the lock file and a partly written identity file).
pub(super) fn refuse_strangers(path: &Path) -> Result<(), DirectoryError> {
    let names = identity::FILE.paths();
    if names.iter().any(|name| path.join(name).exists()) {
        return Ok(());
    }
    for file in fs::read_dir(path).map_err(DirectoryError::io("list", path))? {
        let name = file.map_err(DirectoryError::io("list", path))?.file_name();
        let numbers = [DISK.paths(), node_key::FILE.paths()].concat();
        let is_half = names.iter().chain(&numbers).any(|half| name == *format!("{half}.new"));
        let is_number = numbers.iter().any(|number| name == **number);
        let is_expected = name == *LOCK || is_foreign(&name) || is_half || is_number;
        if !is_expected {
            let (path, found) = (path.display(), name.to_string_lossy());
            return Err(DirectoryError::Unfit(format!(
                "{path} holds {found} but no identity file: it is not a rondo data directory, or its identity \
                 was lost; specify an empty directory with --data, or restore the file"
            )));
        }
    }
    Ok(())
}
