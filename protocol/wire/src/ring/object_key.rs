//! A key with its keyspace and its token, cheap to clone.
//!
//! Requests, records and peer messages all contain the *routed form*: keyspace length, keyspace and key in one byte
//! string. So a key is sliced out of a frame in one piece and never has to be reassembled.

use bytes::{BufMut, Bytes, BytesMut};

use super::Token;
use crate::encoding::{DecodeError, Field, Reader};
use crate::limits::{KEY_BYTES_MAX, KEYSPACE_NAME_BYTES_MAX};

/// Size of the length prefix before the keyspace name in a routed key.
const LENGTH_BYTES: usize = 2;

/// An [`ObjectKey`] borrowed from another buffer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyRef<'a> {
    token: Token,
    routed: &'a [u8],
}

impl<'a> KeyRef<'a> {
    /// Parses a key in routed form (keyspace length, keyspace, key) from a borrowed buffer. See
    /// [`ObjectKey::from_routed`].
    #[inline]
    pub fn from_routed(routed: &'a [u8]) -> Option<KeyRef<'a>> {
        is_routed(routed).then(|| KeyRef { token: Token::of_routed(routed), routed })
    }

    #[inline]
    pub fn token(self) -> Token {
        self.token
    }

    #[inline]
    pub fn routed(self) -> &'a [u8] {
        self.routed
    }

    #[inline]
    pub fn keyspace(self) -> &'a [u8] {
        keyspace_of(self.routed)
    }

    /// Copies the borrowed key into an owned `ObjectKey`.
    #[inline]
    pub fn to_owned(self) -> ObjectKey {
        ObjectKey { token: self.token, routed: Bytes::copy_from_slice(self.routed) }
    }

    /// Copies the key into the free capacity of `arena`. The copy keeps the whole allocation alive.
    #[inline]
    pub fn copied_to(self, arena: &mut BytesMut) -> ObjectKey {
        arena.clear();
        arena.extend_from_slice(self.routed);
        ObjectKey { token: self.token, routed: arena.split().freeze() }
    }
}

/// The full key of an object: keyspace and key in one buffer (the routed form), with their token.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ObjectKey {
    token: Token,
    routed: Bytes,
}

impl ObjectKey {
    /// Accepts `u16-LE keyspace length | keyspace | key` without a copy. `None` if the length is invalid, or if
    /// keyspace or key is empty or too long.
    #[inline]
    pub fn from_routed(routed: Bytes) -> Option<ObjectKey> {
        is_routed(&routed).then(|| ObjectKey { token: Token::of_routed(&routed), routed })
    }

    /// Builds an object key from `keyspace` and `key` with one allocation. Returns `None` if either is empty or too
    /// long.
    pub fn new(keyspace: &[u8], key: &[u8]) -> Option<ObjectKey> {
        are_lengths_valid(keyspace.len(), key.len()).then(|| {
            let mut routed = BytesMut::with_capacity(LENGTH_BYTES + keyspace.len() + key.len());
            append_routed(keyspace, key, &mut routed);
            ObjectKey { token: Token::of_routed(&routed), routed: routed.freeze() }
        })
    }

    /// Like [`ObjectKey::new`], but takes its memory from the spare capacity of `arena`, and keeps that buffer alive.
    pub fn new_in(keyspace: &[u8], key: &[u8], arena: &mut BytesMut) -> Option<ObjectKey> {
        are_lengths_valid(keyspace.len(), key.len()).then(|| {
            arena.clear();
            append_routed(keyspace, key, arena);
            ObjectKey { token: Token::of_routed(arena), routed: arena.split().freeze() }
        })
    }

    /// A placeholder key at `token` in `keyspace`, for requests that address a part of the ring instead of a key.
    /// `None` if the keyspace name is empty or too long.
    pub fn place(keyspace: &[u8], token: Token) -> Option<ObjectKey> {
        ObjectKey::new(keyspace, b"-").map(|key| ObjectKey { token, routed: key.routed })
    }

    /// Copies the key into `arena`, so that it does not keep a larger buffer alive.
    #[inline]
    pub fn copied_to(&self, arena: &mut BytesMut) -> ObjectKey {
        self.borrowed().copied_to(arena)
    }

    /// Copies the key into its own allocation, so that a long-running operation does not keep a larger buffer alive.
    #[inline]
    pub fn copied(&self) -> ObjectKey {
        ObjectKey { token: self.token, routed: Bytes::copy_from_slice(&self.routed) }
    }

    #[inline]
    pub fn token(&self) -> Token {
        self.token
    }

    #[inline]
    pub fn routed(&self) -> &Bytes {
        &self.routed
    }

    #[inline]
    pub fn keyspace(&self) -> &[u8] {
        keyspace_of(&self.routed)
    }

    #[inline]
    pub fn borrowed(&self) -> KeyRef<'_> {
        KeyRef { token: self.token, routed: &self.routed }
    }

    /// The key without its keyspace.
    #[inline]
    pub fn key(&self) -> &[u8] {
        &self.routed[LENGTH_BYTES + self.keyspace().len()..]
    }
}

/// Extracts the keyspace name from a valid routed key (keyspace length, keyspace, key).
#[inline]
fn keyspace_of(routed: &[u8]) -> &[u8] {
    let length = usize::from(u16::from_le_bytes([routed[0], routed[1]]));
    &routed[LENGTH_BYTES..LENGTH_BYTES + length]
}

#[inline]
fn is_routed(routed: &[u8]) -> bool {
    let Some(length) = routed.first_chunk::<LENGTH_BYTES>() else { return false };
    let keyspace_bytes = usize::from(u16::from_le_bytes(*length));
    let key_bytes = routed.len().checked_sub(LENGTH_BYTES + keyspace_bytes);
    key_bytes.is_some_and(|key_bytes| are_lengths_valid(keyspace_bytes, key_bytes))
}

#[inline]
fn are_lengths_valid(keyspace_bytes: usize, key_bytes: usize) -> bool {
    (1..=KEYSPACE_NAME_BYTES_MAX).contains(&keyspace_bytes) && (1..=KEY_BYTES_MAX).contains(&key_bytes)
}

/// Appends the routed form of a key whose lengths are valid.
fn append_routed(keyspace: &[u8], key: &[u8], out: &mut BytesMut) {
    out.put_u16_le(keyspace.len() as u16);
    out.put_slice(keyspace);
    out.put_slice(key);
}

impl Field for ObjectKey {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        self.routed.append(out);
    }

    #[inline]
    fn read(reader: &mut Reader, _: &'static str) -> Result<ObjectKey, DecodeError> {
        let routed = reader.run("routed key")?;
        let found = routed.len() as u64;
        ObjectKey::from_routed(routed).ok_or(DecodeError::BadValue { what: "routed key length", found })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_comes_apart_as_it_was_put_together() {
        let key = ObjectKey::new(b"users", b"\x00ada\xff").expect("valid");
        assert_eq!((key.keyspace(), key.key()), (&b"users"[..], &b"\x00ada\xff"[..]));
        assert_eq!(&key.routed()[..], b"\x05\x00users\x00ada\xff");
        assert_eq!(ObjectKey::from_routed(key.routed().clone()), Some(key));
    }

    #[test]
    fn the_border_between_keyspace_and_key_is_part_of_the_token() {
        let one = ObjectKey::new(b"a", b"bc").expect("valid");
        let two = ObjectKey::new(b"ab", b"c").expect("valid");
        assert_ne!(one.token(), two.token());
    }

    #[test]
    fn empty_and_over_long_parts_are_refused() {
        let longest = vec![b'k'; KEY_BYTES_MAX + 1];
        let longest_name = vec![b's'; KEYSPACE_NAME_BYTES_MAX + 1];
        assert!(ObjectKey::new(b"s", &longest[1..]).is_some());
        assert!(ObjectKey::new(&longest_name[1..], b"k").is_some());
        for (keyspace, key) in [(&b""[..], &b"k"[..]), (b"s", b""), (b"s", &longest), (&longest_name, b"k")] {
            assert_eq!(ObjectKey::new(keyspace, key), None);
        }
    }

    #[test]
    fn routed_bytes_with_a_length_that_lies_are_refused() {
        for routed in [&b""[..], b"\x01", b"\x01\x00", b"\x01\x00s", b"\x02\x00s", b"\xff\xffsk", b"\x00\x00k"] {
            assert_eq!(ObjectKey::from_routed(Bytes::copy_from_slice(routed)), None, "{routed:?}");
        }
    }
}
