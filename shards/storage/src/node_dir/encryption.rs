//! Checks which files of a data directory are encrypted under which cluster key, and re-encrypts their per-file keys
//! after a key rotation.
//!
//! Only the files in the `layout-*` and `set-aside` directories are examined. The files `identity`, `disk` and
//! `topology` have their own formats. The directory `catalogue` is written by its storage engine, and its entries are
//! encrypted individually.

use super::layouts::list;
use crate::catalogue::CATALOGUE_DIR;
use crate::cluster_keys::Keyring;
use crate::disk::{MissingKey, Wrapped, wrap_again, wrapped};
use crate::error::DirectoryError;
use crate::limits::DIRECTORY_FILES_MAX;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The unit of `st_blocks`, in bytes.
const BLOCK_BYTES: u64 = 512;
/// Name prefixes of the subdirectories of a data directory whose files are encrypted.
const PARTS: [&str; 2] = ["layout-", "set-aside"];
/// The names of entries in a shard's directory that are never encrypted: the directories of the storage engines, and
/// the probe file that tests the disk.
const PLAIN: [&str; 3] = [CATALOGUE_DIR, "index-", "probe"];

/// Checks that `keyring` has the cluster keys needed to decrypt every file in a data directory. Changes nothing.
pub(super) fn check_keys(directory: &Path, keyring: &Keyring) -> Result<(), DirectoryError> {
    if any_file(parts(directory)?, &mut |file| Ok(matches!(wrapped(file, keyring), Ok(Wrapped::Foreign))))? {
        return Err(DirectoryError::Encrypted { path: directory.to_owned(), missing: MissingKey::of(keyring) });
    }
    Ok(())
}

/// True if any file in a data directory is encrypted under one of the keys in `keyring`.
pub(super) fn has_encrypted_files(directory: &Path, keyring: &Keyring) -> Result<bool, DirectoryError> {
    let is_encrypted = |file: &Path| matches!(wrapped(file, keyring), Ok(Wrapped::Current | Wrapped::Outdated));
    any_file(parts(directory)?, &mut |file| Ok(is_encrypted(file)))
}

/// Re-encrypts the per-file keys of all files in a data directory under the first cluster key. If this is interrupted,
/// each file can be opened with either the old or the new key, and the next startup continues the work.
pub(super) fn wrap_files_again(directory: &Path, keyring: &Keyring) -> Result<(), DirectoryError> {
    let Some(key) = keyring.first() else { return Ok(()) };
    let mut wrap = |file: &Path| {
        let outcome = wrapped(file, keyring)
            .and_then(|found| if found == Wrapped::Outdated { wrap_again(file, keyring, key) } else { Ok(()) });
        match outcome {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(DirectoryError::io("apply the new cluster key to the file", file)(error))
            }
            Ok(()) | Err(_) => Ok(false),
        }
    };
    any_file(parts(directory)?, &mut wrap).map(drop)
}

/// True if the cluster key file is on the same file system as `directory`.
pub fn cluster_key_is_beside(directory: &Path, keyring: &Keyring) -> bool {
    let device = |path: &Path| fs::metadata(path).ok().map(|about| about.dev());
    keyring.keys().is_some_and(|keys| device(keys.path()).is_some_and(|disk| Some(disk) == device(directory)))
}

/// Returns the disk space used by the files in `directory` that still have to be encrypted, in bytes. Returns 0 if
/// `keyring` has no keys.
pub fn unencrypted_bytes(directory: &Path, keyring: &Keyring) -> u64 {
    let mut bytes = 0;
    if keyring.encrypts() {
        let counted = any_file(vec![directory.to_owned()], &mut |file| {
            if matches!(wrapped(file, keyring), Ok(Wrapped::Plain)) {
                bytes += fs::metadata(file).map_or(0, |about| about.blocks() * BLOCK_BYTES);
            }
            Ok(false)
        });
        if let Err(error) = counted {
            tracing::warn!(%error, "cannot find all files that are still unencrypted");
        }
    }
    bytes
}

fn parts(directory: &Path) -> Result<Vec<PathBuf>, DirectoryError> {
    let mut parts = list(directory)?;
    parts.retain(|path| is_named(path, &PARTS));
    Ok(parts)
}

fn is_named(path: &Path, prefixes: &[&str]) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// Calls `look` for each file below `directories` until it returns true, and tells whether it has. Visits at most
/// [`DIRECTORY_FILES_MAX`] entries, and follows symbolic links. An entry that disappears meanwhile is skipped.
fn any_file(
    mut directories: Vec<PathBuf>,
    look: &mut dyn FnMut(&Path) -> Result<bool, DirectoryError>,
) -> Result<bool, DirectoryError> {
    for _ in 0..DIRECTORY_FILES_MAX {
        let Some(path) = directories.pop() else { break };
        let about = match path.metadata() {
            _ if is_named(&path, &PLAIN) => continue,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            about => about.map_err(DirectoryError::io("access", &path))?,
        };
        if about.is_dir() {
            directories.extend(list(&path)?);
        } else if about.is_file() && look(&path)? {
            return Ok(true);
        }
    }
    Ok(false)
}
