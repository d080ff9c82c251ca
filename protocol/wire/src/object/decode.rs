//! Validates the bytes of an object: each byte must be as [`super::EncodedObject`] would have written it.
//!
//! Each object has exactly one encoding. So equal digests mean equal objects, and a damaged object is not mistaken for
//! another one.

use super::layout::{
    Counts, EXPIRY_BYTES, HEADER_BYTES, KIND_EXPIRING, KIND_TOMBSTONE, KIND_VALUE, SIBLING_HEADER_BYTES, SiblingHeader,
    VERSION,
};
use crate::causality::encoded_vector::{ENTRY_BYTES, EncodedVector};
use crate::causality::{Dot, Hlc};
use crate::encoding::ObjectDecodeError;
use crate::limits::{ACTORS_MAX, OBJECT_BYTES_MAX, SIBLINGS_STORED_MAX, VALUE_BYTES_MAX};

fn wrong<T>(what: &'static str, at: usize) -> Result<T, ObjectDecodeError> {
    Err(ObjectDecodeError { what, at })
}

/// Validates an encoded object: sort order, lengths, size limits, and that the version vector covers every sibling.
pub(super) fn check(bytes: &[u8]) -> Result<(), ObjectDecodeError> {
    let counts = check_header(bytes)?;
    let siblings_start = HEADER_BYTES + counts.actors * ENTRY_BYTES;
    let Some(entries) = bytes.get(HEADER_BYTES..siblings_start) else {
        return wrong("the version vector is truncated", bytes.len());
    };
    let vector = EncodedVector::from_checked(entries);
    if let Err(place) = vector.check() {
        return wrong("a version vector entry is out of order or has timestamp 0", HEADER_BYTES + place * ENTRY_BYTES);
    }
    let (mut at, mut before) = (siblings_start, None);
    for _ in 0..counts.siblings {
        let (dot, end) = check_sibling(bytes, at)?;
        if before >= Some(dot) {
            return wrong("the siblings (concurrent versions) are out of order", at);
        }
        if !vector.covers(dot) {
            return wrong("a sibling (concurrent version) is missing from the version vector", at);
        }
        (at, before) = (end, Some(dot));
    }
    if at < bytes.len() { wrong("unexpected trailing bytes", at) } else { Ok(()) }
}

fn check_header(bytes: &[u8]) -> Result<Counts, ObjectDecodeError> {
    if bytes.len() < HEADER_BYTES {
        return wrong("the object header is truncated", bytes.len());
    }
    if OBJECT_BYTES_MAX < bytes.len() {
        return wrong("the object is larger than the maximum object size", OBJECT_BYTES_MAX);
    }
    let counts = Counts::read(bytes);
    match (bytes[0], bytes[1], bytes[6], bytes[7]) {
        (VERSION, 0, 0, 0) => {}
        (VERSION, 0, _, _) => return wrong("a reserved byte is not zero", 6),
        (VERSION, _, _, _) => return wrong("unknown flags", 1),
        (_, _, _, _) => return wrong("unknown format version", 0),
    }
    if !(1..=ACTORS_MAX).contains(&counts.actors) {
        return wrong("the number of version vector entries is out of range", 2);
    }
    if SIBLINGS_STORED_MAX < counts.siblings {
        return wrong("too many siblings", 4);
    }
    Ok(counts)
}

/// Validates the encoded sibling at offset `at`. Returns its dot and its end offset.
fn check_sibling(bytes: &[u8], at: usize) -> Result<(Dot, usize), ObjectDecodeError> {
    let Some(header) = bytes[at..].first_chunk::<SIBLING_HEADER_BYTES>() else {
        return wrong("a sibling (concurrent version) of the object is truncated", bytes.len());
    };
    let header = SiblingHeader::read(header);
    if header.dot.hlc.0 == 0 {
        return wrong("a sibling (concurrent version) has timestamp 0", at);
    }
    let value_bytes_max = match header.kind {
        KIND_VALUE | KIND_EXPIRING => VALUE_BYTES_MAX,
        KIND_TOMBSTONE => 0,
        _ => return wrong("unknown sibling type", at + 16),
    };
    if header.zeros != [0; 3] {
        return wrong("a reserved byte is not zero", at + 17);
    }
    if value_bytes_max < header.value_bytes {
        return wrong("a value is too long", at + 20);
    }
    let mut value_at = at + SIBLING_HEADER_BYTES;
    if header.kind == KIND_EXPIRING {
        let Some(millis) = bytes[value_at..].first_chunk::<EXPIRY_BYTES>() else {
            return wrong("an expiry time is truncated", bytes.len());
        };
        if !Hlc::is_expiry(u64::from_le_bytes(*millis)) {
            return wrong("an expiry time is out of range", value_at);
        }
        value_at += EXPIRY_BYTES;
    }
    let end = value_at + header.value_bytes;
    if bytes.len() < end {
        return wrong("a value is truncated", bytes.len());
    }
    Ok((header.dot, end))
}
