//! The byte layout of an object, with functions to read and write it in place.

use bytes::{BufMut, Bytes, BytesMut};

use super::{Sibling, SiblingKind};
use crate::causality::encoded_vector::{ENTRY_BYTES, encode_entry};
use crate::causality::{ActorId, Dot, Hlc};
use crate::limits::ARENA_CHUNK_BYTES;

/// The format version byte of an encoded object.
pub(super) const VERSION: u8 = 1;
/// Size of an object's header: version, flags, two counts and padding.
pub(super) const HEADER_BYTES: usize = 8;
/// Size of a sibling's header: dot, kind and length.
pub(super) const SIBLING_HEADER_BYTES: usize = 24;
/// The type tag of an encoded version that holds a value without an expiry time.
pub(crate) const KIND_VALUE: u8 = 1;
/// The type tag of an encoded version that is a tombstone.
pub(crate) const KIND_TOMBSTONE: u8 = 2;
/// The type tag of an encoded version whose value expires. Such a version has its expiry time ([`EXPIRY_BYTES`] bytes)
/// between its header and its value.
pub(crate) const KIND_EXPIRING: u8 = 3;
/// Size of a sibling's expiry time, which is stored as Unix milliseconds.
pub(super) const EXPIRY_BYTES: usize = 8;

/// The numbers of vector entries and siblings in the header of an object.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Counts {
    pub(super) actors: usize,
    pub(super) siblings: usize,
}

impl Counts {
    /// Reads the counts from an object's header. `bytes` must have at least [`HEADER_BYTES`].
    #[inline]
    pub(super) fn read(bytes: &[u8]) -> Counts {
        let count = |at: usize| usize::from(u16::from_le_bytes([bytes[at], bytes[at + 1]]));
        Counts { actors: count(2), siblings: count(4) }
    }
}

/// The header of a sibling.
#[derive(Clone, Copy, Debug)]
pub(super) struct SiblingHeader {
    pub(super) dot: Dot,
    pub(super) kind: u8,
    pub(super) zeros: [u8; 3],
    pub(super) value_bytes: usize,
}

pub(super) fn read_expiry(bytes: &[u8; EXPIRY_BYTES]) -> Hlc {
    Hlc::from_millis(u64::from_le_bytes(*bytes))
}

impl SiblingHeader {
    #[inline]
    pub(super) fn read(header: &[u8; SIBLING_HEADER_BYTES]) -> SiblingHeader {
        let [h0, h1, h2, h3, h4, h5, h6, h7, a0, a1, a2, a3, a4, a5, a6, a7, kind, z0, z1, z2, l0, l1, l2, l3] =
            *header;
        SiblingHeader {
            dot: Dot {
                hlc: Hlc(u64::from_le_bytes([h0, h1, h2, h3, h4, h5, h6, h7])),
                actor: ActorId::from_u64(u64::from_le_bytes([a0, a1, a2, a3, a4, a5, a6, a7])),
            },
            kind,
            zeros: [z0, z1, z2],
            value_bytes: u32::from_le_bytes([l0, l1, l2, l3]) as usize,
        }
    }
}

/// An iterator over the siblings of a validated object.
#[derive(Clone, Debug)]
pub(super) struct Siblings<'a> {
    rest: &'a [u8],
    left: usize,
}

impl<'a> Siblings<'a> {
    #[inline]
    pub(super) fn new(bytes: &'a [u8], count: usize) -> Siblings<'a> {
        Siblings { rest: bytes, left: count }
    }
}

impl<'a> Iterator for Siblings<'a> {
    type Item = Sibling<'a>;

    #[inline]
    fn next(&mut self) -> Option<Sibling<'a>> {
        self.left = self.left.checked_sub(1)?;
        let (header, rest) = self.rest.split_first_chunk()?;
        let header = SiblingHeader::read(header);
        let (expiry, rest) = match header.kind {
            KIND_EXPIRING => rest.split_first_chunk().map(|(expiry, rest)| (Some(read_expiry(expiry)), rest))?,
            _ => (None, rest),
        };
        let (value, rest) = rest.split_at_checked(header.value_bytes)?;
        self.rest = rest;
        let kind = match (header.kind, expiry) {
            (_, Some(expiry)) => SiblingKind::Expiring(value, expiry),
            (KIND_VALUE, None) => SiblingKind::Value(value),
            (_, None) => SiblingKind::Tombstone,
        };
        Some(Sibling { dot: header.dot, kind })
    }
}

/// A new object that is not encoded yet: iterators over its version vector and its siblings, in canonical order.
#[derive(Clone, Debug)]
pub(super) struct Draft<V, S> {
    pub(super) vector: V,
    pub(super) siblings: S,
}

impl<'a, V, S> Draft<V, S>
where
    V: Iterator<Item = (ActorId, Hlc)> + Clone,
    S: Iterator<Item = Sibling<'a>> + Clone,
{
    /// Computes the header counts and the encoded size in bytes.
    pub(super) fn measure(&self) -> (Counts, usize) {
        let mut counts = Counts { actors: self.vector.clone().count(), siblings: 0 };
        let mut bytes = HEADER_BYTES + counts.actors * ENTRY_BYTES;
        for sibling in self.siblings.clone() {
            counts.siblings += 1;
            let expiry_bytes = sibling.kind.expires_at().map_or(0, |_| EXPIRY_BYTES);
            bytes += SIBLING_HEADER_BYTES + expiry_bytes + sibling.kind.value().unwrap_or_default().len();
        }
        (counts, bytes)
    }

    /// Encodes the object into `arena`, given the result of [`Draft::measure`].
    ///
    /// # Panics
    /// If a count does not fit its 16-bit field. That cannot happen in a merge of at most
    /// [`crate::limits::REPLICAS_MAX`] objects that are each within the limits.
    pub(super) fn write(self, (counts, bytes): (Counts, usize), arena: &mut BytesMut) -> Bytes {
        let count = |count: usize| u16::try_from(count).expect("objects are within limits before they are merged");
        let mut out = room(arena, bytes);
        out.put_slice(&[VERSION, 0]);
        out.put_u16_le(count(counts.actors));
        out.put_u16_le(count(counts.siblings));
        out.put_u16_le(0);
        self.vector.for_each(|entry| out.put_slice(&encode_entry(entry)));
        self.siblings.for_each(|sibling| write_sibling(&mut out, sibling));
        assert_eq!(out.len(), bytes, "an object is as large as it was measured");
        out.freeze()
    }
}

fn write_sibling(out: &mut BytesMut, sibling: Sibling<'_>) {
    let kind = match sibling.kind {
        SiblingKind::Value(_) => KIND_VALUE,
        SiblingKind::Expiring(..) => KIND_EXPIRING,
        SiblingKind::Tombstone => KIND_TOMBSTONE,
    };
    let value = sibling.kind.value().unwrap_or_default();
    out.put_u64_le(sibling.dot.hlc.0);
    out.put_u64_le(sibling.dot.actor.to_u64());
    out.put_slice(&[kind, 0, 0, 0]);
    out.put_u32_le(value.len() as u32);
    if let Some(expiry) = sibling.kind.expires_at() {
        out.put_u64_le(expiry.millis());
    }
    out.put_slice(value);
}

/// Returns an empty buffer with a capacity of exactly `bytes`, split off `arena` unless it is large.
fn room(arena: &mut BytesMut, bytes: usize) -> BytesMut {
    // Allocate a large object separately. In the arena it would waste the rest of a chunk, and keep the chunk's small
    // objects in memory for as long as it lives.
    if ARENA_CHUNK_BYTES / 4 < bytes {
        return BytesMut::with_capacity(bytes);
    }
    arena.clear();
    if arena.capacity() < bytes {
        arena.reserve(ARENA_CHUNK_BYTES);
    }
    let mut rest = arena.split_off(bytes);
    // Prefetch the space for the next object, which is likely to have the same size. A chunk is rarely in the CPU
    // cache.
    let next = rest.spare_capacity_mut();
    rondo_prefetch::for_write(&next[..bytes.min(next.len())]);
    core::mem::replace(arena, rest)
}
