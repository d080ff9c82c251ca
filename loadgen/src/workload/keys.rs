//! The names of the keys: a prefix and a number of twelve digits.

use core::fmt::Write as _;

use bytes::Bytes;
use rondo_protocol::ring::ObjectKey;

/// Minimum number of digits in a key's number.
const DIGITS: usize = 12;

/// Generates the keys of a run from their indices.
#[derive(Debug)]
pub(crate) struct Keys {
    /// The bytes that every encoded key starts with: the length of the keyspace name, the name itself, and the key
    /// prefix.
    start: Vec<u8>,
}

impl Keys {
    /// Creates a generator for keys in `keyspace` that begin with `prefix`.
    pub(crate) fn new(keyspace: &str, prefix: &str) -> Result<Keys, &'static str> {
        let longest = name(prefix, u64::MAX);
        if ObjectKey::new(keyspace.as_bytes(), longest.as_bytes()).is_none() {
            return Err("a keyspace name must have 1 to 64 bytes, and a key (prefix plus number) at most 4096 bytes");
        }
        let length = (keyspace.len() as u16).to_le_bytes();
        Ok(Keys { start: [&length, keyspace.as_bytes(), prefix.as_bytes()].concat() })
    }

    /// Overwrites `routed` with key number `index`, prefixed with its keyspace as in `ObjectKey`.
    pub(crate) fn write(&self, index: u64, routed: &mut Vec<u8>) {
        routed.clear();
        routed.extend_from_slice(&self.start);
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

/// Returns the name of key number `index`.
pub(crate) fn name(prefix: &str, index: u64) -> String {
    let mut name = prefix.to_owned();
    write!(name, "{index:0DIGITS$}").expect("writing to memory cannot fail");
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_its_name_in_its_keyspace() {
        let keys = Keys::new("users", "key-").expect("short enough");
        let mut routed = Vec::new();
        for index in [0, 7, 100, 999_999_999_999, 1_000_000_000_000, u64::MAX, 10] {
            keys.write(index, &mut routed);
            assert_eq!(Some(to_object_key(&routed)), ObjectKey::new(b"users", name("key-", index).as_bytes()));
        }
        assert_eq!(name("key-", 7), "key-000000000007");
    }

    #[test]
    fn names_that_no_key_may_have_are_refused_before_the_start() {
        assert!(Keys::new("", "key-").is_err());
        assert!(Keys::new("default", &"k".repeat(4090)).is_err());
    }
}
