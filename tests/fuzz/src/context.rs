//! Fuzzes the decoding of contexts sent by clients.

use bytes::Bytes;
use rondo_protocol::causality::{ContextError, decode_context};
use rondo_protocol::ring::Token;

/// Decodes a context and checks that a valid one is rejected for another key.
pub fn context(bytes: &[u8]) {
    let bytes = &Bytes::copy_from_slice(bytes);
    let token = bytes.get(1..5).map_or(0, |low| u32::from_le_bytes([low[0], low[1], low[2], low[3]]));
    if decode_context(bytes, Token(u128::from(token))).is_ok() && !bytes.is_empty() {
        let other = decode_context(bytes, Token(u128::from(!token)));
        assert_eq!(other, Err(ContextError::OtherKey));
    }
}
