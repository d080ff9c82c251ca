//! Encoding of the records in a run, and of the entries in the run's key index.
//!
//! A record contains its key, its LSN and a checksum over everything, so a read at a wrong offset is detected. An index
//! entry gives the position and kind of a record, without the object.

use crate::bytes_at::{u16_at, u32_at, u64_at};
use crate::limits::{OBJECT_BYTES_MAX, ROUTED_BYTES_MAX};
use crate::purge::purge_at;
use crate::record::Lsn;
use crate::runs::DictionaryTable;
use bytes::Bytes;
use std::io;

/// The size in bytes of a record's header, which precedes its key.
const HEAD_BYTES: usize = 20;
/// Size of the token, with which every stored key begins.
const TOKEN_BYTES: usize = 16;
/// Longest stored key, in bytes.
const KEY_BYTES_MAX: usize = TOKEN_BYTES + ROUTED_BYTES_MAX;
/// Longest record, in bytes.
const RECORD_BYTES_MAX: usize = HEAD_BYTES + KEY_BYTES_MAX + OBJECT_BYTES_MAX;
/// The size in bytes of an encoded `Spot`: the kind, length and file offset of a record.
const SPOT_BYTES: usize = 13;
/// The encoded size of a key index entry, in bytes. An entry for a deleted or expiring object also stores when the
/// object can be purged, and takes `MORTAL_ENTRY_BYTES`.
const ENTRY_BYTES: usize = SPOT_BYTES + 16;
const MORTAL_ENTRY_BYTES: usize = ENTRY_BYTES + 8;
/// A flag in the kind byte of a key index entry. If set, the entry also stores the time at which its deleted or
/// expiring object can be purged.
const MORTAL: u8 = 0x80;
/// A flag in the kind byte of a key index entry. If set, the record is compressed, and the entry ends with the plain
/// length of its object.
const COMPRESSED: u8 = 0x40;
/// The offset of the [`Codec`] in a record.
const CODEC_AT: usize = 17;

const _: () = assert!(KEY_BYTES_MAX <= u16::MAX as usize);
const _: () = assert!(RECORD_BYTES_MAX <= u32::MAX as usize);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    Object = 1,
    Removed = 2,
    /// Marks a key whose object was damaged and could not be read.
    Lost = 3,
}

impl Kind {
    fn of(byte: u8) -> Option<Kind> {
        [Kind::Object, Kind::Removed, Kind::Lost].into_iter().find(|kind| *kind as u8 == byte)
    }
}

/// The form in which a record stores its object.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Codec {
    Plain,
    /// A zstd frame that needs no dictionary.
    Zstd,
    /// A zstd frame that needs the dictionary with this index in the run's table.
    Dictionary(u8),
}

impl Codec {
    fn byte(self) -> u8 {
        match self {
            Codec::Plain => 0,
            Codec::Zstd => 1,
            Codec::Dictionary(index) => index + 2,
        }
    }
}

/// Locates a record in its run file, by kind, length and offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Spot {
    pub(crate) kind: Kind,
    /// The size of the whole record, in bytes.
    pub(crate) bytes: u32,
    pub(crate) offset: u64,
}

/// An entry of a run's summary: the location and metadata of one record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Entry {
    pub(crate) spot: Spot,
    pub(crate) lsn: Lsn,
    /// XXH3-64 of the object.
    pub(crate) digest: u64,
    /// The time at which the object can be purged. 0 means never.
    pub(crate) purge_at: u64,
    /// The length of the object if the record is compressed, and otherwise 0.
    pub(crate) plain_bytes: u32,
}

impl Entry {
    /// The entry of a record that stores the plain `object` in the form `codec`.
    pub(in crate::runs) fn of(spot: Spot, lsn: Lsn, codec: Codec, object: &[u8]) -> Entry {
        let plain_bytes = if codec == Codec::Plain { 0 } else { object.len() as u32 };
        Entry { spot, lsn, digest: xxhash_rust::xxh3::xxh3_64(object), purge_at: purge_at(object), plain_bytes }
    }

    /// The plain length of the object, given the record's stored key.
    pub(crate) fn object_bytes(&self, key: &[u8]) -> u32 {
        if self.plain_bytes == 0 { self.spot.payload_bytes(key) } else { self.plain_bytes }
    }

    /// The length of the record without compression, given its stored key.
    pub(crate) fn plain_record_bytes(&self, key: &[u8]) -> u32 {
        self.object_bytes(key).saturating_add((HEAD_BYTES + key.len()) as u32)
    }

    /// Returns the hash of the object, or `None` if the key was removed.
    ///
    /// # Errors
    /// `InvalidData` if the object was already damaged when compaction copied it to this file.
    pub(in crate::runs) fn digest(&self) -> io::Result<Option<u64>> {
        match self.spot.kind {
            Kind::Object => Ok(Some(self.digest)),
            Kind::Removed => Ok(None),
            Kind::Lost => Err(damaged("the record was already damaged when it was copied to this file".to_owned())),
        }
    }

    pub(in crate::runs) fn append_to(&self, out: &mut Vec<u8>) {
        let is_mortal = self.purge_at != 0;
        let spot = self.spot.encode();
        out.push(spot[0] | if is_mortal { MORTAL } else { 0 } | if self.plain_bytes != 0 { COMPRESSED } else { 0 });
        out.extend_from_slice(&spot[1..]);
        let numbers = [self.lsn.0, self.digest, self.purge_at];
        numbers[..2 + usize::from(is_mortal)].iter().for_each(|number| out.extend_from_slice(&number.to_le_bytes()));
        if self.plain_bytes != 0 {
            out.extend_from_slice(&self.plain_bytes.to_le_bytes());
        }
    }

    /// Decodes the entry at the start of `bytes`, and returns it with its encoded length. Returns `None` if there is no
    /// valid entry.
    pub(in crate::runs) fn decode(bytes: &[u8]) -> Option<(Entry, usize)> {
        let [is_mortal, is_compressed] = [bytes.first()? & MORTAL != 0, bytes[0] & COMPRESSED != 0];
        let length = if is_mortal { MORTAL_ENTRY_BYTES } else { ENTRY_BYTES } + 4 * usize::from(is_compressed);
        let bytes = bytes.get(..length)?;
        let spot = Spot::decode(bytes[0] & !(MORTAL | COMPRESSED), bytes)?;
        let purge_at = if is_mortal { u64_at(bytes, 29) } else { 0 };
        let plain_bytes = if is_compressed { u32_at(bytes, length - 4) } else { 0 };
        Some((Entry { spot, lsn: Lsn(u64_at(bytes, 13)), digest: u64_at(bytes, 21), purge_at, plain_bytes }, length))
    }
}

impl Spot {
    /// Returns the size in bytes of the object as this record stores it, given the record's stored key.
    pub(in crate::runs) fn payload_bytes(self, key: &[u8]) -> u32 {
        self.bytes.saturating_sub((HEAD_BYTES + key.len()) as u32)
    }

    pub(in crate::runs) fn encode(self) -> [u8; SPOT_BYTES] {
        let mut bytes = [self.kind as u8; SPOT_BYTES];
        bytes[1..5].copy_from_slice(&self.bytes.to_le_bytes());
        bytes[5..].copy_from_slice(&self.offset.to_le_bytes());
        bytes
    }

    /// Decodes a record's length and file offset from the start of `bytes`. `kind` is the byte that encodes the
    /// record's kind. Returns `None` if the values are invalid.
    pub(in crate::runs) fn decode(kind: u8, bytes: &[u8]) -> Option<Spot> {
        let spot = Spot { kind: Kind::of(kind)?, bytes: u32_at(bytes, 1), offset: u64_at(bytes, 5) };
        (spot.bytes as usize <= RECORD_BYTES_MAX).then_some(spot)
    }
}

/// A record whose checksum was verified.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Record {
    kind: Kind,
    bytes: Bytes,
}

impl Record {
    /// The whole encoded record.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    pub(crate) fn lsn(&self) -> Lsn {
        Lsn(u64_at(&self.bytes, 8))
    }

    pub(crate) fn key(&self) -> &[u8] {
        key_of(&self.bytes)
    }

    pub(in crate::runs) fn codec(&self) -> Codec {
        codec_of(&self.bytes)
    }

    /// The object as it is stored.
    pub(in crate::runs) fn payload(&self) -> &[u8] {
        &self.bytes[HEAD_BYTES + self.key().len()..]
    }

    /// The object of a plain record.
    pub(crate) fn object(&self) -> Bytes {
        debug_assert_eq!(self.codec(), Codec::Plain, "invariant 1 of compression: a compressed object leaves its run");
        self.bytes.slice_ref(self.payload())
    }

    /// Returns this record without compression. `table` is that of its run.
    pub(in crate::runs) fn expanded(self, table: &DictionaryTable) -> io::Result<Record> {
        if self.codec() == Codec::Plain {
            return Ok(self);
        }
        let object = table.expand(self.codec(), self.payload(), OBJECT_BYTES_MAX)?;
        let mut bytes = Vec::with_capacity(HEAD_BYTES + self.key().len() + object.len());
        encode_record(&mut bytes, self.key(), self.lsn(), (self.kind, Codec::Plain), &object);
        Ok(Record { kind: self.kind, bytes: bytes.into() })
    }
}

/// Appends a plain record to `out`.
pub(crate) fn write_record(out: &mut Vec<u8>, key: &[u8], lsn: Lsn, kind: Kind, object: &[u8]) {
    encode_record(out, key, lsn, (kind, Codec::Plain), object);
}

/// Appends a record to `out`, and returns its length. `payload` is the object in the form `codec`.
pub(in crate::runs) fn encode_record(
    out: &mut Vec<u8>,
    key: &[u8],
    lsn: Lsn,
    (kind, codec): (Kind, Codec),
    payload: &[u8],
) -> u32 {
    assert!((TOKEN_BYTES..=KEY_BYTES_MAX).contains(&key.len()), "a stored key of {} bytes", key.len());
    assert!(payload.len() <= OBJECT_BYTES_MAX, "an object of {} bytes", payload.len());
    let begin = out.len();
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&(payload.len() as u32).to_le_bytes());
    out.extend_from_slice(&lsn.0.to_le_bytes());
    out.extend_from_slice(&[kind as u8, codec.byte()]);
    out.extend_from_slice(&(key.len() as u16).to_le_bytes());
    out.extend_from_slice(key);
    out.extend_from_slice(payload);
    let crc = rondo_checksum::crc32c(&out[begin + 4..]);
    out[begin..begin + 4].copy_from_slice(&crc.to_le_bytes());
    (out.len() - begin) as u32
}

pub(in crate::runs) fn damaged(what: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// Returns the length of the record at the start of `bytes`, according to its header.
pub(crate) fn length_of(bytes: &[u8]) -> io::Result<usize> {
    let Some(head) = bytes.get(..HEAD_BYTES) else {
        return Err(damaged(format!("truncated record: only {} bytes", bytes.len())));
    };
    let (object_bytes, key_bytes) = (u32_at(head, 4) as usize, usize::from(u16_at(head, 18)));
    if (TOKEN_BYTES..=KEY_BYTES_MAX).contains(&key_bytes) && object_bytes <= OBJECT_BYTES_MAX {
        return Ok(HEAD_BYTES + key_bytes + object_bytes);
    }
    Err(damaged(format!("invalid record sizes: key {key_bytes} bytes, object {object_bytes} bytes")))
}

/// Returns the key of an encoded record, including its token prefix. Does not verify the checksum. `record` must have
/// the length that [`length_of`] returns.
pub(crate) fn key_of(record: &[u8]) -> &[u8] {
    &record[HEAD_BYTES..HEAD_BYTES + usize::from(u16_at(record, 18))]
}

/// Returns the form in which an encoded record stores its object. Does not verify the checksum.
pub(crate) fn codec_of(record: &[u8]) -> Codec {
    match record[CODEC_AT] {
        0 => Codec::Plain,
        1 => Codec::Zstd,
        byte => Codec::Dictionary(byte - 2),
    }
}

/// Verifies the record at the start of `bytes`, and returns its kind, its LSN and its object as it is stored.
///
/// # Errors
/// `InvalidData` describes the damage.
pub(crate) fn parse_record(bytes: &[u8]) -> io::Result<(Kind, Lsn, &[u8])> {
    let end = length_of(bytes)?;
    let Some(record) = bytes.get(..end) else {
        return Err(damaged(format!("truncated record: {} of {end} bytes", bytes.len())));
    };
    let (found, expected) = (rondo_checksum::crc32c(&record[4..]), u32_at(record, 0));
    if found != expected {
        return Err(damaged(format!("checksum mismatch: found {found:08x}, expected {expected:08x}")));
    }
    let Some(kind) = Kind::of(record[16]) else { return Err(damaged(format!("unknown record type {}", record[16]))) };
    Ok((kind, Lsn(u64_at(record, 8)), &record[HEAD_BYTES + key_of(record).len()..]))
}

/// Like `parse_record`, but returns a record that owns its bytes.
pub(in crate::runs) fn read_record(mut bytes: Bytes) -> io::Result<Record> {
    let (kind, ..) = parse_record(&bytes)?;
    bytes.truncate(length_of(&bytes)?);
    Ok(Record { kind, bytes })
}
