//! The private key of a data directory, by which other nodes know the node that works with it.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::identity::disk;
use super::sealed_text::{from_text, to_text};
use crate::checked_json::CheckedJson;
use crate::cluster_keys::Keyring;
use crate::disk::run_ready;
use crate::error::DirectoryError;
use crate::mirrored_file::MirroredFile;

pub(super) const FILE: MirroredFile = MirroredFile { format: CheckedJson::new("node-key", 1), growth_bytes: Some(0) };

/// The private key in `directory`. If there is none, or neither copy can be used, `draw` makes another one: to the other
/// nodes the directory is a new one then.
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
    // It is written again when files begin to be encrypted, or under another key.
    if found.as_ref() != Some(&text) {
        run_ready(FILE.write(&files, &text)).map_err(DirectoryError::within(directory))?;
        for name in FILE.paths() {
            let path = directory.join(name);
            set_permissions(&path, Permissions::from_mode(0o600)).map_err(DirectoryError::io("protect", &path))?;
        }
    }
    Ok(key)
}
