//! Reads the cluster key file, which has one key per line, each as 64 hexadecimal digits.
//!
//! The first key wraps (encrypts) the keys of new files; existing files can be opened with any of the keys. A separate
//! key is derived for each purpose.

use crate::limits::{CLUSTER_KEYS_MAX, KEY_FILE_BYTES_MAX};
use aes_kw::{IV_LEN, KeyInit, KwpAes256};
use core::fmt;
use hkdf::Hkdf;
use rondo_protocol::text::to_utf8;
use sha2::Sha256;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Size of a key in bytes.
const KEY_BYTES: usize = 32;
const OTHERS_READ: u32 = 0o004;

/// A secret that all nodes of a cluster share.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterKey([u8; KEY_BYTES]);

/// The cluster keys read from a key file. There is always at least one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterKeys {
    path: PathBuf,
    keys: Vec<ClusterKey>,
}

/// The cluster keys, if any, for the files of a directory. If there are keys, new files are encrypted. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keyring(Option<Arc<ClusterKeys>>);

impl Keyring {
    /// The empty keyring: new files are not encrypted, and encrypted files cannot be opened.
    pub const PLAIN: Keyring = Keyring(None);

    pub fn new(keys: Option<ClusterKeys>) -> Keyring {
        Keyring(keys.map(Arc::new))
    }

    /// A keyring with two fixed keys, for tests.
    #[cfg(any(test, feature = "testing"))]
    pub fn of_test() -> Keyring {
        Keyring::of_test_keys(&[0, 100])
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn of_test_keys(first_bytes: &[u8]) -> Keyring {
        let keys = first_bytes.iter().copied().map(ClusterKey::of_test).collect();
        Keyring::new(Some(ClusterKeys { path: PathBuf::from("test.key"), keys }))
    }

    pub fn keys(&self) -> Option<&ClusterKeys> {
        self.0.as_deref()
    }

    /// True if new files are encrypted.
    pub fn encrypts(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the cluster key used to encrypt new files, or `None` if encryption is off.
    pub(crate) fn first(&self) -> Option<&ClusterKey> {
        self.keys().map(ClusterKeys::first)
    }

    /// All cluster keys, any of which can be used to open an existing file.
    pub(crate) fn all(&self) -> &[ClusterKey] {
        self.keys().map_or(&[], ClusterKeys::all)
    }
}

/// Why a key file is refused. No variant contains any part of a key.
#[derive(Debug, thiserror::Error)]
pub enum KeyFileError {
    #[error("cannot read the cluster key {path}: {source}", path = path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("all users of this machine can read the cluster key {path} (mode {mode:04o}): run chmod 600 {path}, and if \
         others may have read the key, make a new key", path = path.display())]
    Exposed { path: PathBuf, mode: u32 },
    #[error("{path} has no cluster key; to make one: openssl rand -hex 32 > {path}", path = path.display())]
    Empty { path: PathBuf },
    #[error("line {line} of {path} is not a valid cluster key: {what}; a key has 64 hexadecimal digits, as openssl \
        rand -hex 32 prints them", path = path.display())]
    Line { path: PathBuf, line: usize, what: String },
    #[error("{path} has more than {CLUSTER_KEYS_MAX} lines; a cluster key file has one key per line", path = path.display())]
    TooLong { path: PathBuf },
}

impl ClusterKeys {
    pub fn read(path: &Path) -> Result<ClusterKeys, KeyFileError> {
        let failed = |source| KeyFileError::Io { path: path.to_owned(), source };
        let file = File::open(path).map_err(failed)?;
        let mode = file.metadata().map_err(failed)?.mode() & 0o7777;
        if mode & OTHERS_READ != 0 {
            return Err(KeyFileError::Exposed { path: path.to_owned(), mode });
        }
        let mut bytes = Vec::new();
        file.take(KEY_FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(failed)?;
        if KEY_FILE_BYTES_MAX < bytes.len() as u64 {
            return Err(KeyFileError::TooLong { path: path.to_owned() });
        }
        ClusterKeys::parse(path, &bytes)
    }

    /// Parses a key file. Tolerates Windows line endings, blank lines, and UTF-8 or UTF-16 with a byte-order mark.
    fn parse(path: &Path, bytes: &[u8]) -> Result<ClusterKeys, KeyFileError> {
        let path = path.to_owned();
        let text = to_utf8(bytes).map_err(|source| KeyFileError::Io { path: path.clone(), source })?;
        let mut keys = Vec::new();
        for (line, said) in (1..).zip(text.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii)) {
            if said.is_empty() {
                continue;
            }
            match parse_key(said) {
                Ok(_) if keys.len() == CLUSTER_KEYS_MAX => return Err(KeyFileError::TooLong { path }),
                Ok(key) => keys.push(key),
                Err(what) => return Err(KeyFileError::Line { path, line, what }),
            }
        }
        if keys.is_empty() { Err(KeyFileError::Empty { path }) } else { Ok(ClusterKeys { path, keys }) }
    }

    /// The path of the file that the keys were read from.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the cluster key used to encrypt new data: the first one in the key file.
    pub fn first(&self) -> &ClusterKey {
        &self.keys[0]
    }

    /// All keys, the first one included.
    pub fn all(&self) -> &[ClusterKey] {
        &self.keys
    }
}

fn parse_key(digits: &[u8]) -> Result<ClusterKey, String> {
    if digits.contains(&0) {
        return Err(r"the line contains zero bytes, which tr -d '\0' removes".to_owned());
    }
    if digits.contains(&b'\r') {
        return Err(r"the file has the line endings of the classic Mac OS, which tr '\r' '\n' converts".to_owned());
    }
    if !digits.iter().all(u8::is_ascii_hexdigit) {
        return Err("the line contains non-hexadecimal characters".to_owned());
    }
    let mut key = [0; KEY_BYTES];
    hex::decode_to_slice(digits, &mut key).map_err(|_| format!("the line has {} digits", digits.len()))?;
    Ok(ClusterKey(key))
}

impl ClusterKey {
    /// A test key that consists of the bytes `from`, `from + 1`, ….
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn of_test(from: u8) -> ClusterKey {
        ClusterKey(core::array::from_fn(|at| from + at as u8))
    }

    /// Derives the key for one purpose, using HKDF-SHA-256 with no salt and with `purpose` as the info parameter.
    pub fn derive(&self, purpose: &str) -> [u8; KEY_BYTES] {
        let mut derived = [0; KEY_BYTES];
        let expanded = Hkdf::<Sha256>::new(None, &self.0).expand(purpose.as_bytes(), &mut derived);
        expanded.expect("HKDF gives up to 255 hashes");
        derived
    }

    /// Encrypts and authenticates up to a few kilobytes under the key derived for `purpose` (AES key wrap with padding,
    /// RFC 5649). The encryption is deterministic.
    pub(crate) fn seal(&self, purpose: &str, bytes: &[u8]) -> Vec<u8> {
        if bytes.is_empty() {
            return Vec::new();
        }
        let mut sealed = vec![0; bytes.len().next_multiple_of(IV_LEN) + IV_LEN];
        let wrapped = KwpAes256::new(&self.derive(purpose).into()).wrap_key(bytes, &mut sealed);
        wrapped.expect("the length is that of the result");
        sealed
    }

    /// Decrypts the output of [`ClusterKey::seal`]. Returns `None` if the bytes are damaged or were encrypted under
    /// another key.
    pub(crate) fn open(&self, purpose: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        if sealed.is_empty() {
            return Some(Vec::new());
        }
        let mut bytes = vec![0; sealed.len()];
        let cipher = KwpAes256::new(&self.derive(purpose).into());
        let opened = cipher.unwrap_key(sealed, &mut bytes).ok()?.len();
        bytes.truncate(opened);
        Some(bytes)
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterKey(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    const ONE: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

    fn parse(bytes: &[u8]) -> Result<ClusterKeys, KeyFileError> {
        ClusterKeys::parse(Path::new("cluster.key"), bytes)
    }

    #[test]
    fn a_key_file_from_any_editor_is_read() {
        let one = parse(ONE.as_bytes()).expect("a key");
        for text in [
            format!("{ONE}\n"),
            format!("{ONE}\r\n\r\n"),
            format!("\u{feff}{ONE}\n\n"),
            format!("  {}\n", ONE.to_uppercase()),
        ] {
            assert_eq!(parse(text.as_bytes()).expect("the same key"), one, "{text:?}");
            let marked = format!("\u{feff}{}", text.trim_start_matches('\u{feff}'));
            for bytes_of in [u16::to_le_bytes, u16::to_be_bytes] {
                let utf16: Vec<u8> = marked.encode_utf16().flat_map(bytes_of).collect();
                assert_eq!(parse(&utf16).expect("the same key"), one, "{text:?} of PowerShell");
                let unmarked = parse(&utf16[2..]).expect_err("it has no mark").to_string();
                assert!(unmarked.contains("save the file as UTF-8"), "{unmarked}");
            }
        }
        let two = parse(format!("{}\n{ONE}\n", "f".repeat(64)).as_bytes()).expect("two keys");
        assert_eq!((two.all().len(), &two.all()[1]), (2, one.first()));
        assert!(!format!("{two:?}").contains("ff"), "no key in a log line");
    }

    #[test]
    fn what_is_no_key_is_refused_with_its_line_and_a_remedy() {
        let many = format!("{ONE}\n").repeat(CLUSTER_KEYS_MAX + 1);
        for (text, said) in [
            ("", "openssl rand -hex 32"),
            ("\r\n\n", "no cluster key"),
            (&ONE[2..], "the line has 62 digits"),
            (&format!("{ONE}\n{ONE}00"), "line 2 of cluster.key is not a valid cluster key: the line has 66 digits"),
            ("correct horse battery staple", "non-hexadecimal characters"),
            (&format!("{ONE}\nf\0f\0"), "the line contains zero bytes"),
            (&format!("{ONE}\r{ONE}\r"), "the line endings of the classic Mac OS"),
            (&many, "more than"),
        ] {
            let error = parse(text.as_bytes()).expect_err("no key").to_string();
            assert!(error.contains(said) && !error.contains("0a0b0c"), "{error}");
        }
        assert!(parse(&[0xFF; 64]).is_err());
    }

    #[test]
    fn a_key_that_all_users_can_read_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("cluster.key");
        fs::write(&path, ONE).expect("written");
        let read_as = |mode| {
            fs::set_permissions(&path, Permissions::from_mode(mode)).expect("changed");
            ClusterKeys::read(&path)
        };
        assert!(read_as(0o600).is_ok() && read_as(0o440).is_ok());
        assert!(read_as(0o644).expect_err("exposed").to_string().contains("chmod 600"));
        assert!(matches!(ClusterKeys::read(&dir.path().join("none")), Err(KeyFileError::Io { .. })));
    }

    #[test]
    fn sealed_bytes_open_with_their_key_and_purpose_alone() {
        let (key, other) = (ClusterKey::of_test(1), ClusterKey::of_test(2));
        for length in [0, 1, 7, 8, 9, 16, 5000] {
            let bytes = vec![7; length];
            let sealed = key.seal("a", &bytes);
            assert_eq!(key.open("a", &sealed), Some(bytes), "{length} bytes");
            assert!(length == 0 || other.open("a", &sealed).is_none() && key.open("b", &sealed).is_none());
        }
        assert_eq!(key.open("a", &[1; 13]), None);
        assert_eq!(key.open("a", &[1; 8]), None);
    }

    /// Computed with Python's `cryptography`.
    #[test]
    fn each_purpose_has_a_key_of_its_own() {
        let derived = parse(ONE.as_bytes()).expect("a key").first().derive("rondo disk");
        assert_eq!(hex::encode(derived), "4e170da1994091a54efccb53552f13f26e5240de1130ec3318c3e4635b629cc7");
    }
}
