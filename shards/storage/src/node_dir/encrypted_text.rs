//! Encodes bytes as hexadecimal text for small files, encrypted if there is a cluster key.

use std::path::Path;

use crate::cluster_keys::Keyring;
use crate::disk::MissingKey;
use crate::error::DirectoryError;

/// The prefix that marks a text as encrypted with AES key wrap. That encryption is deterministic, so the same plaintext
/// always gives the same text.
const SEALED: &str = "aes-kwp ";
/// The label used to derive this module's encryption key from the cluster key.
const PURPOSE: &str = "rondo topology";

pub(super) fn to_text(bytes: &[u8], keyring: &Keyring) -> String {
    match keyring.keys() {
        Some(keys) => SEALED.to_owned() + &to_digits(&keys.first().seal(PURPOSE, bytes)),
        None => to_digits(bytes),
    }
}

/// Decodes the output of [`to_text`], read from a file in `directory`.
pub(super) fn from_text(text: &str, directory: &Path, keyring: &Keyring) -> Result<Vec<u8>, DirectoryError> {
    let Some(sealed) = text.strip_prefix(SEALED) else { return Ok(from_digits(text)) };
    let keys = keyring.all();
    let missing = || DirectoryError::Encrypted { path: directory.to_owned(), missing: MissingKey::of(keyring) };
    keys.iter().find_map(|key| key.open(PURPOSE, &from_digits(sealed))).ok_or_else(missing)
}

pub(super) fn is_plain(text: &str) -> bool {
    !text.is_empty() && !text.starts_with(SEALED)
}

/// A topology has up to some megabytes, and each vote on it waits for this.
fn to_digits(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut text = vec![0; 2 * bytes.len()];
    for (pair, byte) in text.as_chunks_mut().0.iter_mut().zip(bytes) {
        *pair = [DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]];
    }
    String::from_utf8(text).expect("digits are ASCII")
}

fn from_digits(text: &str) -> Vec<u8> {
    text.as_bytes().chunks(2).filter_map(|digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()).collect()
}
