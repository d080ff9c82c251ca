//! The file that stores the node's view of the cluster topology. It is read before anything else starts. This module
//! treats its content as opaque bytes.
//!
//! Even in an encrypted directory the file is text, and only its payload is encrypted. Programs without encryption
//! support can therefore read its format version and refuse it.

use super::encrypted_text::{from_text, is_plain, to_text};
use super::encryption::{check_keys, has_encrypted_files};
use super::identity::disk;
use super::place;
use crate::checked_json::CheckedJson;
use crate::cluster_keys::Keyring;
use crate::disk::run_ready;
use crate::error::DirectoryError;
use crate::mirrored_file::{Choice, MirroredFile};
use std::path::Path;

/// The padding of the topology file, in bytes. It lets the file grow by a few dozen members or keyspaces even while the
/// disk is full.
const GROWTH_BYTES: usize = 8 << 10;
pub(super) const FILE: MirroredFile = MirroredFile {
    format: CheckedJson { encrypted: Some(3), ..CheckedJson::new("topology", 1) },
    growth_bytes: Some(GROWTH_BYTES),
};

/// The file that stores the data directory's ID until the cluster topology records that ID. It preserves the ID if the
/// node crashes while joining a cluster.
pub(super) const DISK: MirroredFile = MirroredFile { format: CheckedJson::new("disk", 1), growth_bytes: Some(0) };

/// Returns the ID of a data directory that belongs to no cluster yet. If the directory has no ID, the random number
/// `drawn` is stored as its ID. Creates the directory if necessary.
pub fn disk_number(path: &Path, drawn: u64) -> Result<u64, DirectoryError> {
    let path = place::resolve(path)?.map_or_else(|| place::create(path), Ok)?;
    place::check_permissions(&path)?;
    place::refuse_strangers(&path)?;
    let directory = disk(&path)?;
    let found = run_ready(DISK.read(&directory)).map_err(DirectoryError::within(&path))?;
    if let Some(number) = found.value {
        return Ok(number);
    }
    run_ready(DISK.write(&directory, &drawn)).map_err(DirectoryError::within(&path))?;
    Ok(drawn)
}

/// Reads the topology that [`write_topology`] stored in `directory`, or returns `None` if there is none. Fails if
/// `keyring` cannot decrypt every file in the directory. Startup calls this first, so a missing cluster key is noticed
/// before anything is changed.
pub fn read_topology(directory: &Path, keyring: &Keyring) -> Result<Option<Vec<u8>>, DirectoryError> {
    if place::resolve(directory)?.is_none() {
        return Ok(None);
    }
    check_keys(directory, keyring)?;
    read(directory, keyring)
}

fn read(directory: &Path, keyring: &Keyring) -> Result<Option<Vec<u8>>, DirectoryError> {
    let found = run_ready(FILE.read::<_, String>(&disk(directory)?)).map_err(DirectoryError::within(directory))?;
    let remedy =
        "restore the files topology and topology.copy from a backup, or join the cluster again with an empty directory";
    let text = found.or_damaged(remedy).map_err(DirectoryError::within(directory))?.unwrap_or_default();
    // The topology is always encrypted before any other file, so a plaintext one next to encrypted files must have been
    // swapped in. Refuse it: the topology lists the users, so anyone who can write to this directory could otherwise
    // gain access to the data.
    if keyring.encrypts() && is_plain(&text) && has_encrypted_files(directory, keyring)? {
        let what = format!("the files in {} are encrypted, but its topology is not", directory.display());
        return Err(DirectoryError::Unfit(format!("{what}, so the topology file must have been replaced; {remedy}")));
    }
    Ok(Some(from_text(&text, directory, keyring)?).filter(|bytes| !bytes.is_empty()))
}

/// Durably replaces the topology, unless it is unchanged. After an error either the old or the new bytes are stored.
pub fn write_topology(directory: &Path, keyring: &Keyring, bytes: &[u8]) -> Result<(), DirectoryError> {
    let text = to_text(bytes, keyring);
    let disk = disk(directory)?;
    let is_same = |found: Choice<String>| !found.is_uneven && found.value.as_ref() == Some(&text);
    if run_ready(FILE.read(&disk)).is_ok_and(is_same) {
        return Ok(());
    }
    run_ready(FILE.write_each(&disk, keyring, |_| &text)).map_err(DirectoryError::within(directory))
}

/// Re-encrypts the topology file under the current cluster key, unless it already uses that key.
pub(super) fn seal_again(directory: &Path, keyring: &Keyring) -> Result<(), DirectoryError> {
    if !keyring.encrypts() {
        return Ok(());
    }
    read(directory, keyring)?.map_or(Ok(()), |bytes| write_topology(directory, keyring, &bytes))
}
