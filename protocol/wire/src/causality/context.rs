//! The causal context of a key: opaque bytes that record which writes a client has seen. The client sends them with its
//! next write.
//!
//! The context contains the low 32 bits of the key's token, to detect a mix-up of keys, and a checksum, to detect
//! corruption. Neither protects against forgery.

use bytes::Bytes;

use super::VersionVector;
use super::encoded_vector::ENTRY_BYTES;
use crate::limits::{ACTORS_MAX, CONTEXT_BYTES_MAX};
use crate::ring::Token;

const VERSION: u8 = 1;
/// The format version byte of a causal context that belongs to a register.
const REGISTER_VERSION: u8 = 2;
/// The format version byte of a causal context whose version vector has exceptions.
const EXCEPTIONS_VERSION: u8 = 3;
/// Size of a context's header: format version, token and number of entries.
const HEADER_BYTES: usize = 1 + 4 + 2;
const CHECKSUM_BYTES: usize = 4;

/// The most entries and exceptions that fit into one context.
pub(crate) const DOTS_MAX: usize = (CONTEXT_BYTES_MAX - HEADER_BYTES - CHECKSUM_BYTES) / ENTRY_BYTES;

const _: () = assert!(ACTORS_MAX <= DOTS_MAX);

/// Why bytes are not a valid context for a key. A retry with the same bytes does not help.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ContextError {
    /// The bytes are damaged, or were never a context.
    Garbage,
    /// The context belongs to another key.
    OtherKey,
}

/// Decodes the causal context that a client has sent for the key with `token`. The bytes must be exactly those that the
/// client received in a reply. The empty string is the empty context.
///
/// Layout (little-endian): `u8 version = 1 | u32 token_low | u16 entries | entries x (u64 actor, u64 hlc) | u32 CRC32C
/// of all before`. There are 1 to [`ACTORS_MAX`] entries, strictly ascending by actor, and no `hlc` is 0.
///
/// Version 3 has one or more exceptions between the entries and the checksum. They are encoded like entries, and are
/// strictly ascending by time and then by actor. None is later than its actor's entry.
pub fn decode_context(bytes: &Bytes, token: Token) -> Result<VersionVector, ContextError> {
    if bytes.is_empty() {
        return Ok(VersionVector::default());
    }
    let (body, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or(ContextError::Garbage)?;
    let (header, dots) = body.split_first_chunk::<HEADER_BYTES>().ok_or(ContextError::Garbage)?;
    let [version, token_0, token_1, token_2, token_3, count_0, count_1] = *header;
    let count = usize::from(u16::from_le_bytes([count_0, count_1]));
    let is_ours = version == version_of(count, dots)
        && (1..=ACTORS_MAX).contains(&count)
        && u32::from_le_bytes(*checksum) == rondo_checksum::crc32c(body);
    if !is_ours {
        return Err(ContextError::Garbage);
    }
    let seen = VersionVector::decode(bytes.slice(HEADER_BYTES..body.len()), count).ok_or(ContextError::Garbage)?;
    if u32::from_le_bytes([token_0, token_1, token_2, token_3]) != token.low32() {
        return Err(ContextError::OtherKey);
    }
    Ok(seen)
}

/// Appends a causal context with the encoded version vector `entries` to `out`. Appends nothing if `entries` is empty.
pub(crate) fn append(token_low: u32, entries: &[u8], out: &mut Vec<u8>) {
    if !entries.is_empty() {
        append_dots(token_low, entries.len() / ENTRY_BYTES, entries, out);
    }
}

/// Appends a causal context with the version vector `seen`, which is not empty and may have exceptions.
pub(crate) fn append_vector(token_low: u32, seen: &VersionVector, out: &mut Vec<u8>) {
    append_dots(token_low, seen.entries().len(), seen.bytes(), out);
}

#[inline]
fn version_of(entries: usize, dots: &[u8]) -> u8 {
    if dots.len() == entries * ENTRY_BYTES { VERSION } else { EXCEPTIONS_VERSION }
}

/// The first `entries` of the encoded `dots` are entries, and the others are exceptions.
#[inline]
fn append_dots(token_low: u32, entries: usize, dots: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    let [token_0, token_1, token_2, token_3] = token_low.to_le_bytes();
    let [count_0, count_1] = (entries as u16).to_le_bytes();
    let header: [u8; HEADER_BYTES] = [version_of(entries, dots), token_0, token_1, token_2, token_3, count_0, count_1];
    out.extend_from_slice(&header);
    out.extend_from_slice(dots);
    let checksum = rondo_checksum::crc32c(&out[start..]);
    out.extend_from_slice(&checksum.to_le_bytes());
}

/// Validates the causal context that a client has sent for a register. Returns its payload, which encodes the version
/// that the client has seen, or `None` if the context is empty.
///
/// Layout: `u8 version = 2 | u32 token_low | payload | u32 CRC32C of all preceding bytes`.
pub(crate) fn open_register(bytes: &Bytes, token: Token) -> Result<Option<Bytes>, ContextError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let (body, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or(ContextError::Garbage)?;
    match body {
        _ if u32::from_le_bytes(*checksum) != rondo_checksum::crc32c(body) => Err(ContextError::Garbage),
        [REGISTER_VERSION, token_0, token_1, token_2, token_3, ..] => {
            let is_ours = u32::from_le_bytes([*token_0, *token_1, *token_2, *token_3]) == token.low32();
            if is_ours { Ok(Some(bytes.slice(5..body.len()))) } else { Err(ContextError::OtherKey) }
        }
        _ => Err(ContextError::Garbage),
    }
}

/// Appends the causal context of a register to `out`. `seen` is the encoded version that the client is to send back.
pub(crate) fn append_register(token_low: u32, seen: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.push(REGISTER_VERSION);
    out.extend_from_slice(&token_low.to_le_bytes());
    out.extend_from_slice(seen);
    let checksum = rondo_checksum::crc32c(&out[start..]);
    out.extend_from_slice(&checksum.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::super::encoded_vector::encode_entry;
    use super::super::{ActorId, Dot, Hlc};
    use super::*;

    const TOKEN: Token = Token(0x1122_3344_5566_7788);

    fn decode(bytes: &[u8], token: Token) -> Result<VersionVector, ContextError> {
        decode_context(&Bytes::copy_from_slice(bytes), token)
    }

    fn seen(entries: &[(u64, u64)]) -> VersionVector {
        let dot = |(actor, hlc): &(u64, u64)| Dot { hlc: Hlc(*hlc), actor: ActorId::from_u64(*actor) };
        entries.iter().map(dot).collect()
    }

    /// A context with these entries, canonical or not, and a valid checksum.
    fn bytes(entries: &[(u64, u64)]) -> Vec<u8> {
        let encode = |(actor, hlc): &(u64, u64)| encode_entry((ActorId::from_u64(*actor), Hlc(*hlc)));
        let entries: Vec<u8> = entries.iter().flat_map(encode).collect();
        let mut out = Vec::new();
        append(TOKEN.low32(), &entries, &mut out);
        out
    }

    #[test]
    fn what_was_given_out_is_taken_back() {
        for entries in [&[][..], &[(1, 9)], &[(1, 9), (2, 3), (u64::MAX, 1)]] {
            assert_eq!(decode(&bytes(entries), TOKEN), Ok(seen(entries)));
        }
    }

    /// A context with one entry for actor 1 at time 9, these exceptions, and a valid checksum.
    fn with_exceptions(exceptions: &[(u64, u64)]) -> Vec<u8> {
        let encode = |(actor, hlc): &(u64, u64)| encode_entry((ActorId::from_u64(*actor), Hlc(*hlc)));
        let dots: Vec<u8> = [(1, 9)].iter().chain(exceptions).flat_map(encode).collect();
        let mut out = Vec::new();
        append_dots(TOKEN.low32(), 1, &dots, &mut out);
        out
    }

    #[test]
    fn a_context_does_not_cover_its_exceptions() {
        let bytes = with_exceptions(&[(1, 3), (1, 5)]);
        assert_eq!(bytes[0], 3, "a node that knows no exceptions must refuse it");
        let seen = decode(&bytes, TOKEN).expect("it is valid");
        let is_covered = |hlc: &u64| seen.covers(Dot { hlc: Hlc(*hlc), actor: ActorId::from_u64(1) });
        assert!((1..=10).filter(is_covered).eq([1, 2, 4, 6, 7, 8, 9]));
    }

    #[test]
    fn exceptions_out_of_order_or_beyond_the_entries_are_garbage() {
        for exceptions in [&[(1, 5), (1, 3)][..], &[(1, 3), (1, 3)], &[(1, 10)], &[(2, 1)]] {
            assert_eq!(decode(&with_exceptions(exceptions), TOKEN), Err(ContextError::Garbage), "{exceptions:?}");
        }
    }

    #[test]
    fn a_context_of_another_key_is_named_as_such() {
        let bytes = bytes(&[(1, 9)]);
        assert_eq!(decode(&bytes, Token(1)), Err(ContextError::OtherKey));
    }

    #[test]
    fn one_wrong_bit_anywhere_makes_it_garbage() {
        let bytes = bytes(&[(1, 9), (2, 3)]);
        for bit in 0..bytes.len() * 8 {
            let mut wrong = bytes.clone();
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&wrong, TOKEN), Err(ContextError::Garbage), "bit {bit}");
        }
    }

    #[test]
    fn a_cut_or_lengthened_context_is_garbage() {
        let mut bytes = bytes(&[(1, 9), (2, 3)]);
        for length in 1..bytes.len() {
            assert_eq!(decode(&bytes[..length], TOKEN), Err(ContextError::Garbage), "{length} bytes");
        }
        bytes.push(0);
        assert_eq!(decode(&bytes, TOKEN), Err(ContextError::Garbage));
    }

    #[test]
    fn a_right_checksum_does_not_make_up_for_entries_out_of_order() {
        for entries in [&[(2, 1), (1, 1)][..], &[(1, 1), (1, 2)], &[(1, 0)]] {
            assert_eq!(decode(&bytes(entries), TOKEN), Err(ContextError::Garbage), "{entries:?}");
        }
    }
}
