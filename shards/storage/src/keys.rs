//! The layout of keys. A *routed key* begins with its keyspace; a *stored key* is a token followed by a routed key.

use rondo_protocol::ring::Token;

/// Builds the key under which an object is stored: the token (16 bytes, big-endian), then `routed`, the key with its
/// keyspace prefix. Sorting the results bytewise gives token order.
pub fn stored_key(token: Token, routed: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(16 + routed.len());
    key.extend_from_slice(&token.0.to_be_bytes());
    key.extend_from_slice(routed);
    key
}

/// Splits a [`stored_key`] into its token and its routed key. Returns `None` if `key` is too short.
pub fn split_stored_key(key: &[u8]) -> Option<(Token, &[u8])> {
    let (token, routed) = key.split_first_chunk::<16>()?;
    Some((Token(u128::from_be_bytes(*token)), routed))
}

/// Returns the token in the first 16 bytes of an on-disk key. A shorter key is padded with zeros.
pub(crate) fn token_at(key: &[u8]) -> Token {
    let mut token = [0; 16];
    let bytes = key.len().min(16);
    token[..bytes].copy_from_slice(&key[..bytes]);
    Token(u128::from_be_bytes(token))
}

/// Extracts the keyspace name from a routed key, which begins with the name's length as a `u16`, followed by the name.
/// Returns `None` if the bytes are not a routed key.
#[inline]
pub(crate) fn keyspace_of(routed: &[u8]) -> Option<&[u8]> {
    let (length, rest) = routed.split_first_chunk()?;
    rest.get(..usize::from(u16::from_le_bytes(*length)))
}

/// The name of the keyspace in a stored key.
pub(crate) fn keyspace_of_stored(key: &[u8]) -> Option<&[u8]> {
    keyspace_of(split_stored_key(key)?.1)
}
