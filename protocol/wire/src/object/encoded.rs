//! An object in its canonical encoding, which is the same in the log, in the store, between nodes and for digests.
//!
//! Objects are never decoded into other types. Readers iterate over the bytes, and changes write new bytes. So a value
//! is copied once, from the request into the object.

use bytes::{Bytes, BytesMut};
use core::ops::Range;

use super::decode;
use super::layout::{Counts, Draft, HEADER_BYTES, Siblings, VERSION};
use super::{Sibling, SiblingKind};
use crate::causality::encoded_vector::{ENTRY_BYTES, EncodedVector};
use crate::causality::{Dot, Hlc, VersionVector, context};
use crate::encoding::{DecodeError, Field, ObjectDecodeError, Reader};
use crate::limits::{ACTORS_MAX, CLOCK_SKEW_MAX, OBJECT_BYTES_MAX, SIBLINGS_STORED_MAX};
use crate::register::record::{self, RegisterRecord};

/// Returns the earliest time at which the encoded `object` can be purged as deleted or expired. Returns `None` if it
/// has a value that never expires.
///
/// The purge itself waits until the cluster has verified that no node holds anything older than this time.
pub fn purge_at(object: &[u8]) -> Option<Hlc> {
    let is_object = matches!(object, [VERSION | record::LAYOUT, 0, ..]);
    let is_whole = is_object && HEADER_BYTES <= object.len() && vector_place(object).end <= object.len();
    let is_for_ever = |sibling: Sibling<'_>| sibling.kind.value().is_some() && sibling.kind.expires_at().is_none();
    if !is_whole || siblings_of(object).any(is_for_ever) {
        return None;
    }
    // Add the maximum clock skew to the expiry time. Values expire by the wall clock, but tombstones are purged by
    // hybrid logical clocks, which may run ahead of it.
    let expiry = siblings_of(object).filter_map(|sibling| sibling.kind.expires_at()).max();
    let expired = expiry.and_then(|expiry| expiry.expiry_after(CLOCK_SKEW_MAX)).max(expiry);
    Some(touched(object)).max(expired)
}

fn touched(object: &[u8]) -> Hlc {
    if object[0] == record::LAYOUT
        && let Ok(record) = RegisterRecord::read(Bytes::copy_from_slice(object))
    {
        return record.promised.dot.hlc.max(record.accepted.dot.hlc);
    }
    // The version vector covers all siblings, so its latest entry is the latest time in the object.
    EncodedVector::from_checked(&object[vector_place(object)]).entries().map(|(_, hlc)| hlc).max().unwrap_or_default()
}

#[inline]
fn siblings_of(object: &[u8]) -> Siblings<'_> {
    Siblings::new(&object[vector_place(object).end..], Counts::read(object).siblings)
}

#[inline]
fn vector_place(object: &[u8]) -> Range<usize> {
    HEADER_BYTES..HEADER_BYTES + Counts::read(object).actors * ENTRY_BYTES
}

/// An object in its canonical encoding. The bytes were validated when they arrived.
///
/// Layout (little-endian): `u8 version = 1 | u8 flags = 0 | u16 vector entries | u16 siblings | u16 zero |`
/// `entries x (u64 actor, u64 hlc), strictly ascending by actor, no hlc of 0 |`
/// `siblings x (u64 hlc, u64 actor, u8 kind, 3 zero bytes, u32 length, bytes), strictly ascending by dot`.
///
/// The kinds are 1 for a value, 2 for a tombstone, and 3 for an expiring value, which has `u64 milliseconds of Unix
/// time` between length and bytes. The vector covers the dot of every sibling. Equal objects have equal bytes. There is
/// at least one sibling, unless the object is [trimmed](EncodedObject::trimmed), or forged contexts have let two writes
/// replace each other. A register (version 2) starts in the same way and is followed by more data: see
/// [`RegisterRecord::encode`].
///
/// The bytes may be a slice of a larger allocation (see [`EncodedObject::put`]). Copy them if you keep a few objects
/// for a long time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncodedObject(pub(super) Bytes);

/// The error for an object that would exceed a size limit. Nothing has changed. A put with a causal context may
/// succeed, because such a put replaces the siblings that the client has read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ObjectTooLarge {
    /// The object would have more than [`crate::limits::SIBLINGS_MAX`] concurrent versions. For the result of a merge,
    /// the limit is [`SIBLINGS_STORED_MAX`].
    Siblings,
    /// The object would be larger than [`crate::limits::OBJECT_PUT_BYTES_MAX`] bytes, or its version vector would have
    /// more than [`ACTORS_MAX`] entries. For the result of a merge, the size limit is [`OBJECT_BYTES_MAX`].
    Bytes,
}

impl EncodedObject {
    /// Validates `bytes` as an encoded object (sort order, lengths, limits, version vector coverage), and wraps them
    /// without a copy.
    #[inline]
    pub fn decode(bytes: Bytes) -> Result<EncodedObject, ObjectDecodeError> {
        EncodedObject::check(&bytes)?;
        Ok(EncodedObject(bytes))
    }

    /// Validates `bytes` as an encoded object: sort order, lengths, size limits, and that the version vector covers
    /// every sibling.
    #[inline]
    pub fn check(bytes: &Bytes) -> Result<(), ObjectDecodeError> {
        match bytes.first() {
            Some(&record::LAYOUT) => RegisterRecord::check(bytes),
            _ => decode::check(bytes),
        }
    }

    /// Wraps bytes that [`EncodedObject::check`] has accepted.
    #[inline]
    pub fn from_checked(bytes: Bytes) -> EncodedObject {
        EncodedObject(bytes)
    }

    /// Wraps an encoded register.
    #[inline]
    pub(crate) fn from_register(bytes: Bytes) -> EncodedObject {
        EncodedObject(bytes)
    }

    #[inline]
    pub fn bytes(&self) -> &Bytes {
        &self.0
    }

    /// The object's digest: XXH3-64 of its encoded bytes.
    #[inline]
    pub fn digest(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&self.0)
    }

    /// Iterates over the object's concurrent versions, ordered by timestamp and then by writer. Does not allocate.
    #[inline]
    pub fn siblings(&self) -> impl Iterator<Item = Sibling<'_>> + Clone {
        self.walk()
    }

    #[inline]
    pub(super) fn walk(&self) -> Siblings<'_> {
        siblings_of(&self.0)
    }

    /// The number of versions, including tombstones.
    #[inline]
    pub fn sibling_count(&self) -> usize {
        self.counts().siblings
    }

    /// True if all versions are tombstones. An expired value does not count as a tombstone here.
    #[inline]
    pub fn is_deleted(&self) -> bool {
        self.siblings().all(|sibling| sibling.kind.value().is_none())
    }

    /// True if all versions are values that do not expire. False if there is no version.
    #[inline]
    pub fn has_only_lasting_values(&self) -> bool {
        let is_lasting = |sibling: Sibling<'_>| matches!(sibling.kind, SiblingKind::Value(_));
        self.sibling_count() != 0 && self.siblings().all(is_lasting)
    }

    /// The time from which the deleted or expired object can be purged; see [`purge_at`].
    #[inline]
    pub fn purge_at(&self) -> Option<Hlc> {
        purge_at(&self.0)
    }

    /// Returns the dot of the object's newest version, the one that wins under last-write-wins.
    #[inline]
    pub fn newest(&self) -> Dot {
        self.siblings().last().map(|sibling| sibling.dot).unwrap_or_default()
    }

    /// The earliest expiry time of the object's values; `None` if no value expires.
    #[inline]
    pub fn expires_at(&self) -> Option<Hlc> {
        self.siblings().filter_map(|sibling| sibling.kind.expires_at()).min()
    }

    /// Returns the object as of the time `now`, with expired values replaced by tombstones that have the same dots.
    /// This re-encodes the object, so check [`EncodedObject::expires_at`] first. Do not use it for registers, whose
    /// replicas must agree on an expiry like on any other change.
    pub fn at(&self, now: Hlc, arena: &mut BytesMut) -> EncodedObject {
        let siblings = self.siblings().map(|sibling| sibling.at(now));
        let draft = Draft { vector: self.vector().entries(), siblings };
        let size = draft.measure();
        EncodedObject(draft.write(size, arena))
    }

    /// The latest timestamp in the object. A coordinator must advance its clock past this time before it timestamps the
    /// next write to the key.
    #[inline]
    pub fn latest(&self) -> Hlc {
        // The version vector covers all siblings, so its latest entry is the latest time in the object.
        self.vector().entries().map(|(_, hlc)| hlc).max().unwrap_or_default()
    }

    /// Returns an upper bound on the time of the object's last change. For a register, this is the timestamp of its
    /// highest ballot.
    pub fn touched(&self) -> Hlc {
        touched(&self.0)
    }

    /// The object's version vector: the writes that it has seen.
    #[inline]
    pub fn seen(&self) -> VersionVector {
        VersionVector::from_checked(self.0.slice(vector_place(&self.0)))
    }

    /// The version vector for the client that has written the newest version. That client has not seen the other values,
    /// or its write would have replaced them, so they are exceptions.
    pub fn seen_by_writer(&self) -> VersionVector {
        let others = self.siblings().take(self.sibling_count().saturating_sub(1));
        let unseen = others.filter(|other| other.kind.value().is_some()).map(|other| other.dot);
        if self.counts().actors + unseen.clone().count() <= context::DOTS_MAX {
            return self.seen().except(unseen);
        }
        // The exceptions do not fit into a context, so this vector covers no value. It is not empty, because a delete
        // with an empty one removes all values.
        let oldest = unseen.take(1);
        oldest.clone().collect::<VersionVector>().except(oldest)
    }

    /// Appends the causal context for the reply to the write that has created this object; see
    /// [`EncodedObject::seen_by_writer`].
    pub fn append_writer_context(&self, token_low: u32, out: &mut Vec<u8>) {
        if self.sibling_count() <= 1 {
            return self.append_context(token_low, out);
        }
        context::append_vector(token_low, &self.seen_by_writer(), out);
    }

    /// Appends the object's causal context, as sent to clients, to `out` (see [`crate::causality::decode_context`]).
    /// Allocates only to grow `out`.
    pub fn append_context(&self, token_low: u32, out: &mut Vec<u8>) {
        if let Some(record) = RegisterRecord::of_bytes(&self.0) {
            return record.version().append_context(token_low, out);
        }
        context::append(token_low, &self.0[vector_place(&self.0)], out);
    }

    /// Checks that the object is small enough to be stored and sent. The result of a put always is. The result of a
    /// merge must be checked before it is stored: versions that replicas accepted separately may together exceed the
    /// limits, and the merge itself does not check them.
    #[inline]
    pub fn check_limits(&self) -> Result<(), ObjectTooLarge> {
        let counts = self.counts();
        if SIBLINGS_STORED_MAX < counts.siblings {
            return Err(ObjectTooLarge::Siblings);
        }
        if OBJECT_BYTES_MAX < self.0.len() || ACTORS_MAX < counts.actors {
            return Err(ObjectTooLarge::Bytes);
        }
        Ok(())
    }

    #[inline]
    pub(super) fn vector(&self) -> EncodedVector<'_> {
        EncodedVector::from_checked(&self.0[vector_place(&self.0)])
    }

    #[inline]
    fn counts(&self) -> Counts {
        Counts::read(&self.0)
    }
}

impl Field for EncodedObject {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        self.bytes().append(out);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<EncodedObject, DecodeError> {
        Ok(EncodedObject::decode(reader.run(what)?)?)
    }
}
