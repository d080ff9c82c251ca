//! The encoding of Redis strings and hashes as rondo values.
//!
//! A string is stored as it is, so that the other protocols read it. Values of other types begin with [`MARK`], a byte
//! for the type and one for its version; a string that begins with [`MARK`] gets the type `00` in front.

use bytes::{Bytes, BytesMut};

const MARK: &[u8] = b"\xffrondo";
const STRING: &[u8] = &[0, 0];
const HASH: &[u8] = &[1, 0];
/// Bytes before the content of a typed value.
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

/// The string in a stored value. `None`: it is of another type.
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

/// The fields in a stored value. `None`: it is of another type.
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
