//! Human-readable JSON files protected by a checksum.
//!
//! ```text
//! RONDO manifest 5
//! { … JSON … }
//! crc32c 89abcdef
//! ```
//! The first and last lines have the same form in all versions, so an unknown version is reported as such before the
//! content is parsed. Zero padding may follow, up to the end of a page.

use crate::cluster_keys::Keyring;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A file format: its name, and the versions that this program reads and writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckedJson {
    pub(crate) name: &'static str,
    pub(crate) version: u16,
    /// The format version to write in a directory with encrypted files, if it differs from `version`. Older programs
    /// without encryption support do not know this version, so they refuse the file.
    pub(crate) encrypted: Option<u16>,
    /// The older format versions that this program can still read.
    pub(crate) earlier: &'static [u16],
}

/// Why a file cannot be decoded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// The file is damaged.
    #[error("{0}")]
    Bad(String),
    /// The file is intact, but has an unknown format version.
    #[error("format version {found}, this program supports {known}; use the rondo version that wrote the file")]
    Version { found: String, known: u16 },
}

impl CheckedJson {
    /// Defines a file format that has only one version.
    pub(crate) const fn new(name: &'static str, version: u16) -> CheckedJson {
        CheckedJson { name, version, encrypted: None, earlier: &[] }
    }

    pub(crate) fn encode(self, value: &impl Serialize) -> Vec<u8> {
        self.encode_in(&Keyring::PLAIN, value)
    }

    /// Encodes `value` as a file of this format. If `keyring` has keys, the file gets the version number for encrypted
    /// directories, if the format has one.
    pub(crate) fn encode_in(self, keyring: &Keyring, value: &impl Serialize) -> Vec<u8> {
        let json = serde_json::to_string_pretty(value).expect("plain data always serializes");
        let version = if keyring.encrypts() { self.encrypted.unwrap_or(self.version) } else { self.version };
        let body = format!("RONDO {} {version}\n{json}\n", self.name);
        (body.clone() + &last_line(&body)).into_bytes()
    }

    pub(crate) fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, Fault> {
        let text = core::str::from_utf8(bytes).map_err(|error| Fault::Bad(error.to_string()))?.trim_end_matches('\0');
        let (body, last) = text.split_at(text.rfind("crc32c ").unwrap_or(text.len()));
        let expected = last_line(body);
        if last != expected {
            return Err(Fault::Bad(format!(
                "checksum mismatch: found {:?}, expected {:?}",
                last.trim_end(),
                expected.trim_end()
            )));
        }
        let (first, json) = body.split_once('\n').unwrap_or_default();
        match first.strip_prefix("RONDO ").and_then(|first| first.strip_prefix(self.name)?.strip_prefix(' ')) {
            None => Err(Fault::Bad(format!("it starts with {first:?} and is not a valid {}", self.name))),
            Some(found) if !self.knows(found) => {
                Err(Fault::Version { found: found.to_owned(), known: self.encrypted.unwrap_or(self.version) })
            }
            Some(_) => serde_json::from_str(json).map_err(|error| Fault::Bad(error.to_string())),
        }
    }

    fn knows(self, version: &str) -> bool {
        self.earlier.iter().chain(&self.encrypted).chain([&self.version]).any(|known| version == known.to_string())
    }
}

fn last_line(body: &str) -> String {
    format!("crc32c {:08x}\n", rondo_checksum::crc32c(body.as_bytes()))
}
