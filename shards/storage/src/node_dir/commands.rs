//! The file that stores the record of operators' commands. This module treats its content as opaque bytes.

use std::path::Path;

use super::encrypted_text::{from_text, to_text};
use super::identity::disk;
use crate::checked_json::CheckedJson;
use crate::cluster_keys::Keyring;
use crate::disk::run_ready;
use crate::error::DirectoryError;
use crate::mirrored_file::MirroredFile;

const FILE: MirroredFile = MirroredFile { format: CheckedJson::new("commands", 1), growth_bytes: Some(0) };

/// Reads what [`write_commands`] has stored, or returns `None` if there is no such file.
pub fn read_commands(directory: &Path, keyring: &Keyring) -> Result<Option<Vec<u8>>, DirectoryError> {
    let found = run_ready(FILE.read::<_, String>(&disk(directory)?)).map_err(DirectoryError::within(directory))?;
    let text = found.or_damaged("the next command replaces the file").map_err(DirectoryError::within(directory))?;
    text.map(|text| from_text(&text, directory, keyring)).transpose()
}

/// Durably replaces the record, encrypted if `keyring` has a key. After an error either the old or the new bytes are
/// stored.
pub fn write_commands(directory: &Path, keyring: &Keyring, bytes: &[u8]) -> Result<(), DirectoryError> {
    run_ready(FILE.write(&disk(directory)?, &to_text(bytes, keyring))).map_err(DirectoryError::within(directory))
}
