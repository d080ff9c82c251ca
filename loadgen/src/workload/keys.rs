//! The names of the keys: a prefix, a number of twelve digits, and with `--ring-share` three letters.
//! The keys of `--keys-file` take the first numbers.

use bytes::Bytes;
use rondo_wire::ring::{ObjectKey, Token};

use super::key_file::KeyFile;
use super::value::{Stamp, Wrong, read_value, stamp_of};
use crate::limits::STAMP_BYTES;

/// Minimum number of digits in a key's number.
const DIGITS: usize = 12;
/// The smallest `--ring-share`. The chance that none of the suffixes of a key leads into it is below 10^-76.
pub(crate) const RING_SHARE_MIN: f64 = 0.01;
const SUFFIX_LETTERS: u32 = 3;
/// This bit tells the hash of a name from an index.
const IDENTITY_OF_NAME: u64 = 1 << 63;

/// Generates the keys of a run from their indices.
#[derive(Debug)]
pub(crate) struct Keys {
    /// The bytes that every encoded key starts with: the length of the keyspace name, the name itself, and the key
    /// prefix.
    start: Vec<u8>,
    /// With `--ring-share`, the last token that a key may have.
    last_token: Option<Token>,
    prefix_bytes: usize,
    pub(crate) file: KeyFile,
}

impl Keys {
    /// Creates a generator for keys in `keyspace` that begin with `prefix`, and lie in the first `ring_share` of the ring.
    pub(crate) fn new(keyspace: &str, prefix: &str, ring_share: Option<f64>) -> Result<Keys, &'static str> {
        let suffix = "z".repeat(ring_share.map_or(0, |_| SUFFIX_LETTERS as usize));
        let longest = format!("{prefix}{}{suffix}", u64::MAX);
        if ObjectKey::new(keyspace.as_bytes(), longest.as_bytes()).is_none() {
            return Err("a keyspace name must have 1 to 64 bytes, and a key (prefix plus number) at most 4096 bytes");
        }
        let length = (keyspace.len() as u16).to_le_bytes();
        let last_token = ring_share.map(|share| Token((share * u128::MAX as f64) as u128 - 1));
        let start = [&length, keyspace.as_bytes(), prefix.as_bytes()].concat();
        Ok(Keys { start, last_token, prefix_bytes: prefix.len(), file: KeyFile::default() })
    }

    /// Overwrites `routed` with key number `index`, prefixed with its keyspace as in `ObjectKey`.
    pub(crate) fn write(&self, index: u64, routed: &mut Vec<u8>) {
        routed.clear();
        routed.extend_from_slice(&self.start);
        if let Some(name) = self.file.name(index) {
            routed.truncate(self.start.len() - self.prefix_bytes);
            return routed.extend_from_slice(name.as_bytes());
        }
        if index < 10u64.pow(DIGITS as u32) {
            let (mut digits, mut rest) = ([b'0'; DIGITS], index);
            for digit in digits.iter_mut().rev() {
                if rest == 0 {
                    break;
                }
                *digit += (rest % 10) as u8;
                rest /= 10;
            }
            routed.extend_from_slice(&digits);
        } else {
            routed.extend_from_slice(index.to_string().as_bytes());
        }
        if let Some(last_token) = self.last_token {
            append_suffix(routed, last_token);
        }
    }

    /// The number by which a value names its key. For a key of a file it does not depend on the line.
    pub(crate) fn identity(&self, index: u64) -> u64 {
        self.file.hash(index).map_or(index, |hash| hash | IDENTITY_OF_NAME)
    }

    /// Checks a value that was found under key number `index`.
    #[inline]
    pub(crate) fn read(&self, value: &[u8], index: u64) -> Result<Option<Stamp>, Wrong> {
        let identity = self.identity(index);
        match read_value(value, identity) {
            Err(wrong) if identity != index => of_listed_key(wrong, value, index),
            read => read,
        }
    }

    /// Returns the name of key number `index`.
    pub(crate) fn name(&self, index: u64) -> String {
        let mut routed = Vec::new();
        self.write(index, &mut routed);
        String::from_utf8_lossy(without_keyspace(&routed)).into_owned()
    }
}

/// Looks again at a wrong value of a key from a file, which may hold a user's data.
#[cold]
fn of_listed_key(wrong: Wrong, value: &[u8], line: u64) -> Result<Option<Stamp>, Wrong> {
    match stamp_of(value) {
        // Up to version 0.5 a value names the line of its key. Another line proves nothing: the file may have changed.
        Ok(stamp) if stamp.key_index == line => Ok(Some(stamp)),
        Ok(stamp) if stamp.key_index < IDENTITY_OF_NAME => Err(Wrong::Overwritten),
        _ if value.first_chunk() == Some(&[0; STAMP_BYTES]) => Err(Wrong::Overwritten),
        _ => Err(wrong),
    }
}

/// Appends the first suffix with which the token of the key is at most `last_token`.
fn append_suffix(routed: &mut Vec<u8>, last_token: Token) {
    let length = routed.len();
    for suffix in 0..26_u32.pow(SUFFIX_LETTERS) {
        routed.truncate(length);
        routed.extend((0..SUFFIX_LETTERS).map(|place| b'a' + (suffix / 26_u32.pow(place) % 26) as u8));
        if Token::of_routed(routed) <= last_token {
            return;
        }
    }
}

/// Copies the output of [`Keys::write`] into an owned key.
pub(crate) fn to_object_key(routed: &[u8]) -> ObjectKey {
    ObjectKey::from_routed(Bytes::copy_from_slice(routed)).expect("the longest key was tried at the start")
}

/// Strips the keyspace prefix from an encoded key.
pub(crate) fn without_keyspace(routed: &[u8]) -> &[u8] {
    let (length, names) = routed.split_first_chunk().expect("a routed key begins with the length of its keyspace");
    &names[usize::from(u16::from_le_bytes(*length))..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_its_name_in_its_keyspace() {
        let keys = Keys::new("users", "key-", None).expect("short enough");
        let mut routed = Vec::new();
        for index in [0, 7, 100, 999_999_999_999, 1_000_000_000_000, u64::MAX, 10] {
            keys.write(index, &mut routed);
            assert_eq!(Some(to_object_key(&routed)), ObjectKey::new(b"users", format!("key-{index:012}").as_bytes()));
        }
        assert_eq!(keys.name(7), "key-000000000007");
    }

    #[test]
    fn keys_with_a_ring_share_fill_that_part_of_the_ring_evenly() {
        let keys = Keys::new("users", "key-", Some(0.25)).expect("short enough");
        let mut sixteenths = [0; 16];
        for index in 0..4000 {
            let name = keys.name(index);
            assert!(name.len() == 19 && name.starts_with(&format!("key-{index:012}")), "{name}");
            sixteenths[(ObjectKey::new(b"users", name.as_bytes()).expect("a key").token().0 >> 124) as usize] += 1;
        }
        assert!(sixteenths[..4].iter().all(|count| 900 < *count) && sixteenths[4..] == [0; 12], "{sixteenths:?}");
    }

    #[test]
    fn names_that_no_key_may_have_are_refused_before_the_start() {
        assert!(Keys::new("", "key-", None).is_err());
        assert!(Keys::new("default", &"k".repeat(4090), None).is_err());
    }
}
