//! Sample encodings and decoders of unencrypted catalogue entries, for [`crate::testing::Format`].

use super::codec::Codec;
use super::documents::{CatalogueHeader, VERSION};
use super::names::KeyName;
use super::ranges::TokenRanges;
use crate::record::Lsn;
use rondo_protocol::ring::{Token, TokenRange};

pub(crate) fn name() -> Vec<u8> {
    protect(
        &KeyName { token: Token(5 << 100), routed: b"\x05\0cartsada"[..].into(), purge_at: 7, object_bytes: 90 }
            .encode(),
    )
}

pub(crate) fn read_name(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(protect(&KeyName::decode(&verify(bytes)?)?.encode()))
}

pub(crate) fn header() -> Vec<u8> {
    let mut stale = TokenRanges::default();
    [(3, 9), (1 << 100, u128::MAX)].into_iter().for_each(|(first, last)| stale.add(TokenRange::new(first, last)));
    let (version, entering_from, sampled) = (VERSION, Some(1 << 90), vec![(b"carts".to_vec(), 2, 4)]);
    let header = CatalogueHeader {
        version,
        seal: 2,
        upto: Lsn(10),
        names: 3,
        checksum: 9,
        stale,
        entering_from,
        sampled,
        byte_levels: vec![(9, 12)],
    };
    protect(&header.encode())
}

pub(crate) fn read_header(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(protect(&CatalogueHeader::decode(&verify(bytes)?).ok()?.encode()))
}

/// Recomputes the checksum at the end of an encoded entry.
pub(crate) fn seal(bytes: &mut Vec<u8>) {
    *bytes = protect(&bytes[..bytes.len().saturating_sub(size_of::<u32>())]);
}

fn protect(plain: &[u8]) -> Vec<u8> {
    Codec::new(None).protect(plain)
}

fn verify(stored: &[u8]) -> Option<Vec<u8>> {
    Codec::new(None).verify(stored).ok()
}
