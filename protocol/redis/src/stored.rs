//! The encoding of Redis strings and hashes as rondo values.
//!
//! A string is stored unchanged, so that clients of the other protocols can read it. A value of another type begins
//! with a header: [`MARK`], a type byte and a version byte. A string that itself begins with [`MARK`] gets such a
//! header too, with type and version 0.

use bytes::{Bytes, BytesMut};

const MARK: &[u8] = b"\xffrondo";
const STRING: &[u8] = &[0, 0];
const HASH: &[u8] = &[1, 0];
/// The size in bytes of the header (mark, type and version) that precedes the content of a typed value.
pub(crate) const HEADER_BYTES: usize = MARK.len() + HASH.len();

/// The value to store for a string.
pub fn encode_string(text: Bytes) -> Bytes {
    if !text.starts_with(MARK) {
        return text;
    }
    let mut value = BytesMut::with_capacity(MARK.len() + STRING.len() + text.len());
    value.extend_from_slice(MARK);
    value.extend_from_slice(STRING);
    value.extend_from_slice(&text);
    value.freeze()
}

/// Returns the string in a stored value, or `None` if the value has another type.
#[inline]
pub fn text_of(value: &[u8]) -> Option<&[u8]> {
    match value.strip_prefix(MARK) {
        None => Some(value),
        Some(typed) => typed.strip_prefix(STRING),
    }
}

/// The value to store for the fields of a hash.
pub(crate) fn encode_hash(fields: &[u8]) -> Bytes {
    [MARK, HASH, fields].concat().into()
}

/// Returns the encoded hash fields in a stored value, or `None` if the value is not a hash.
pub(crate) fn fields_of(value: &[u8]) -> Option<&[u8]> {
    value.strip_prefix(MARK)?.strip_prefix(HASH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_string_comes_back_and_most_are_stored_as_they_are() {
        for text in [&b""[..], b"hello", b"\xff", b"\xffrondo", b"\xffrondo\x00\x00", b"\xffrondo\x01\x00hash"] {
            let stored = encode_string(Bytes::copy_from_slice(text));
            assert_eq!(text_of(&stored), Some(text));
            assert_eq!(stored.len() == text.len(), !text.starts_with(MARK));
        }
        assert_eq!(text_of(b"\xffrondo\x01\x00hash"), None);
    }
}
