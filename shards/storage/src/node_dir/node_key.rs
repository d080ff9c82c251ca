//! The private key of a data directory, with which its node authenticates to other nodes.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::encrypted_text::{from_text, to_text};
use super::identity::disk;
use crate::checked_json::CheckedJson;
use crate::cluster_keys::Keyring;
use crate::disk::run_ready;
use crate::error::DirectoryError;
use crate::mirrored_file::MirroredFile;

pub(super) const FILE: MirroredFile = MirroredFile { format: CheckedJson::new("node-key", 1), growth_bytes: Some(0) };

/// Reads the node's private key from `directory`. If the key file is missing or both its copies are unusable, calls
/// `draw` to generate a new key. Other nodes then treat the directory as new.
///
/// # Errors
/// The files cannot be read or written.
pub fn node_key(
    directory: &Path,
    keyring: &Keyring,
    draw: impl FnOnce() -> Vec<u8>,
) -> Result<Vec<u8>, DirectoryError> {
    let files = disk(directory)?;
    let found = run_ready(FILE.read::<_, String>(&files)).map_err(DirectoryError::within(directory))?.value;
    let key = found.as_deref().map(|text| from_text(text, directory, keyring)).transpose()?.unwrap_or_else(draw);
    let text = to_text(&key, keyring);
    // Write the file if the private key is new, or if its encrypted form has changed because encryption was enabled or
    // the cluster key rotated.
    if found.as_ref() != Some(&text) {
        run_ready(FILE.write(&files, &text)).map_err(DirectoryError::within(directory))?;
        for name in FILE.paths() {
            let path = directory.join(name);
            set_permissions(&path, Permissions::from_mode(0o600)).map_err(DirectoryError::io("protect", &path))?;
        }
    }
    Ok(key)
}
