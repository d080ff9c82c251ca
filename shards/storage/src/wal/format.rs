//! Encoding and decoding of the log. `docs/spec/disk.md` specifies the byte layouts.
//!
//! All numbers are little-endian. A batch consists of a batch header, a directory with one header per record, and the
//! record bodies. The batch's checksum covers the batch header and the directory. Each record's checksum covers its own
//! header and body. Damage in one object therefore loses only that object, and the directory identifies its key.
//!
//! Each checksum also covers the segment's salt. Bytes from another segment, or a client's value that looks like a
//! batch, therefore never pass as a batch of this segment.

use super::batch::PendingRecord;
use crate::bytes_at::{u16_at, u32_at, u64_at, u128_at};
use crate::checked_json::{CheckedJson, Fault};
use crate::limits::{BATCH_BYTES_MAX, OBJECT_BYTES_MAX, PAGE_BYTES, ROUTED_BYTES_MAX};
use crate::record::{LogRecord, Lsn, LsnNumber};
use bytes::Bytes;
use rondo_protocol::ring::Token;
use serde::{Deserialize, Serialize};

/// The format of a segment's header. Its version also covers the batches and records.
pub(crate) const SEGMENT: CheckedJson = CheckedJson::new("segment", 3);
/// The offset of the first batch in a segment. The two pages before it each hold a copy of the segment header.
pub(crate) const DATA_AT: usize = 2 * PAGE_BYTES;
const BATCH_MAGIC: u32 = u32::from_le_bytes(*b"RBAT");
pub(crate) const BATCH_HEADER_BYTES: usize = 32;
/// The size of one record header in a batch's directory, in bytes.
pub(crate) const RECORD_HEAD_BYTES: usize = 32;
/// How many bytes at the start of a log record's header are covered by the record's checksum. The rest is the checksum
/// itself.
pub(crate) const HEAD_CHECKED_BYTES: usize = RECORD_HEAD_BYTES - 4;
const KIND_OBJECT: u8 = 1;
const KIND_HLC_BOUND: u8 = 2;
const KIND_REMOVED: u8 = 3;

const _: () = assert!(ROUTED_BYTES_MAX <= u16::MAX as usize);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SegmentHeader {
    pub(crate) shard: u16,
    #[serde(with = "LsnNumber")]
    pub(crate) first_lsn: Lsn,
    pub(crate) salt: u64,
    /// The preallocated length of the segment, in bytes; a shorter file has been truncated.
    pub(crate) bytes: u64,
    /// True if the writer started this log segment after abandoning earlier ones on an error. Where LSNs overlap, the
    /// records in this segment replace those in the abandoned ones.
    pub(crate) replaces: bool,
    /// True if the file is a recycled log segment. The new batches are then followed by one page of zeros, and after
    /// that by stale data from the file's earlier use.
    pub(crate) is_reused: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchHeader {
    crc: u32,
    pub(crate) body_bytes: usize,
    pub(crate) records: usize,
    pub(crate) first_lsn: Lsn,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RecordHead {
    kind: u8,
    pub(crate) routed_bytes: usize,
    pub(crate) object_bytes: usize,
    pub(crate) token: Token,
    pub(crate) routed_crc: u32,
    crc: u32,
}

impl SegmentHeader {
    pub(crate) fn encode(&self, pages: &mut [u8]) {
        assert_eq!(pages.len(), DATA_AT, "a header and its copy");
        let text = SEGMENT.encode(self);
        pages.fill(0);
        pages.chunks_exact_mut(PAGE_BYTES).for_each(|page| page[..text.len()].copy_from_slice(&text));
    }

    /// Decodes the header of a segment. If the first copy is damaged, uses the second, and also returns a description
    /// of the damage.
    pub(crate) fn decode(segment: &[u8]) -> Result<(SegmentHeader, Option<String>), Fault> {
        let mut pages = segment.chunks(PAGE_BYTES).map(|page| SEGMENT.decode(page));
        match pages.next().unwrap_or_else(|| Err(Fault::Bad("it is empty".to_owned()))) {
            Ok(header) => Ok((header, None)),
            Err(Fault::Bad(what)) => match pages.next() {
                Some(Ok(header)) => Ok((header, Some(what))),
                Some(Err(version @ Fault::Version { .. })) => Err(version),
                Some(Err(Fault::Bad(_))) | None => Err(Fault::Bad(what)),
            },
            Err(version) => Err(version),
        }
    }
}

fn batch_crc(salt: u64, after_crc: &[u8]) -> u32 {
    rondo_checksum::crc32c_append(rondo_checksum::crc32c(&salt.to_le_bytes()), after_crc)
}

/// Computes the checksum of a log record. It covers the salt, the LSN, the record header (which contains the key's own
/// checksum) and the object.
pub(crate) fn record_crc(salt: u64, lsn: Lsn, head: &[u8], object: &[u8]) -> u32 {
    let mut start = [0; 16 + HEAD_CHECKED_BYTES];
    start[0..8].copy_from_slice(&salt.to_le_bytes());
    start[8..16].copy_from_slice(&lsn.0.to_le_bytes());
    start[16..].copy_from_slice(&head[..HEAD_CHECKED_BYTES]);
    rondo_checksum::crc32c_append(rondo_checksum::crc32c(&start), object)
}

/// Encodes one log record, writing its directory entry to `head` and its content to `body`. Both slices must have
/// exactly the right length.
pub(crate) fn encode_record(record: &PendingRecord, salt: u64, lsn: Lsn, head: &mut [u8], body: &mut [u8]) {
    head.fill(0);
    let routed_bytes = match record {
        PendingRecord::Object { token, routed, object } => {
            head[0] = KIND_OBJECT;
            head[4..8].copy_from_slice(&(object.len() as u32).to_le_bytes());
            head[8..24].copy_from_slice(&token.0.to_le_bytes());
            body[..routed.len()].copy_from_slice(routed);
            body[routed.len()..].copy_from_slice(object);
            routed.len()
        }
        PendingRecord::Removed { token, routed } => {
            head[0] = KIND_REMOVED;
            head[8..24].copy_from_slice(&token.0.to_le_bytes());
            body.copy_from_slice(routed);
            routed.len()
        }
        PendingRecord::HlcBound(bound) => {
            head[0] = KIND_HLC_BOUND;
            head[4..8].copy_from_slice(&8u32.to_le_bytes());
            body.copy_from_slice(&bound.to_le_bytes());
            0
        }
    };
    let (routed, object) = body.split_at(routed_bytes);
    head[2..4].copy_from_slice(&(routed_bytes as u16).to_le_bytes());
    head[24..28].copy_from_slice(&rondo_checksum::crc32c(routed).to_le_bytes());
    let crc = record_crc(salt, lsn, head, object);
    head[HEAD_CHECKED_BYTES..].copy_from_slice(&crc.to_le_bytes());
}

/// Writes the header of a batch, including its checksum. `head` is the buffer for the header and the directory, and the
/// directory must already be filled in.
pub(crate) fn seal_batch(salt: u64, first_lsn: Lsn, records: usize, body_bytes: usize, head: &mut [u8]) {
    head[0..4].copy_from_slice(&BATCH_MAGIC.to_le_bytes());
    head[8..12].copy_from_slice(&(body_bytes as u32).to_le_bytes());
    head[12..16].copy_from_slice(&(records as u32).to_le_bytes());
    head[16..24].copy_from_slice(&first_lsn.0.to_le_bytes());
    head[24..32].fill(0);
    let crc = batch_crc(salt, &head[8..]);
    head[4..8].copy_from_slice(&crc.to_le_bytes());
}

impl BatchHeader {
    /// Decodes a batch header and checks its bounds, but not its checksum. `bytes` must extend to the end of the
    /// segment. The error describes what is wrong.
    pub(crate) fn decode(bytes: &[u8]) -> Result<BatchHeader, String> {
        let Some(header) = bytes.get(..BATCH_HEADER_BYTES) else {
            return Err(format!("truncated batch header: only {} bytes", bytes.len()));
        };
        let magic = u32_at(header, 0);
        if magic != BATCH_MAGIC {
            return Err(format!("bad magic number {magic:08x} in a batch header"));
        }
        let (body_bytes, records) = (u32_at(header, 8) as usize, u32_at(header, 12) as usize);
        let payload_bytes = records.saturating_mul(RECORD_HEAD_BYTES).saturating_add(body_bytes);
        if records == 0 || payload_bytes > BATCH_BYTES_MAX || payload_bytes > bytes.len() - BATCH_HEADER_BYTES {
            return Err(format!("invalid batch size: {records} records, {payload_bytes} bytes"));
        }
        Ok(BatchHeader { crc: u32_at(header, 4), body_bytes, records, first_lsn: Lsn(u64_at(header, 16)) })
    }

    fn head_bytes(&self) -> usize {
        BATCH_HEADER_BYTES + RECORD_HEAD_BYTES * self.records
    }

    /// The size of the log batch in bytes, without padding: its header, record headers and record bodies.
    pub(crate) fn used_bytes(&self) -> usize {
        self.head_bytes() + self.body_bytes
    }

    /// The LSN of the first record after the batch.
    pub(crate) fn next_lsn(&self) -> Lsn {
        Lsn(self.first_lsn.0.saturating_add(self.records as u64))
    }

    /// Verifies the checksum that covers the batch's header and its directory of record headers.
    pub(crate) fn check(&self, salt: u64, bytes: &[u8]) -> Result<(), String> {
        let (found, expected) = (batch_crc(salt, &bytes[8..self.head_bytes()]), self.crc);
        if found == expected {
            return Ok(());
        }
        Err(format!("batch checksum mismatch: found {found:08x}, expected {expected:08x}"))
    }

    /// Decodes the records of the batch at the start of `bytes`. Yields each record's LSN, its header, and its content
    /// or a description of the damage. `is_checked` is false only if a test has planted a bug.
    pub(crate) fn records<'a>(
        &self,
        salt: u64,
        bytes: &'a [u8],
        is_checked: bool,
    ) -> impl Iterator<Item = (Lsn, RecordHead, Result<LogRecord<'a>, String>)> + use<'a> {
        let (head, bodies) = bytes[..self.used_bytes()].split_at(self.head_bytes());
        let (mut lsn, mut rest) = (self.first_lsn, bodies);
        head[BATCH_HEADER_BYTES..].chunks_exact(RECORD_HEAD_BYTES).map(move |place| {
            let (this, record_head) = (lsn, RecordHead::decode(place));
            lsn = lsn.next();
            let record = match rest.split_at_checked(record_head.routed_bytes + record_head.object_bytes) {
                Some((body, after)) => {
                    rest = after;
                    record_head.check(salt, this, place, body, is_checked).and_then(|()| record_head.open(body))
                }
                None => Err("the record extends past the end of its batch".to_owned()),
            };
            (this, record_head, record)
        })
    }
}

impl RecordHead {
    pub(crate) fn decode(place: &[u8]) -> RecordHead {
        RecordHead {
            kind: place[0],
            routed_bytes: usize::from(u16_at(place, 2)),
            object_bytes: u32_at(place, 4) as usize,
            token: Token(u128_at(place, 8)),
            routed_crc: u32_at(place, 24),
            crc: u32_at(place, HEAD_CHECKED_BYTES),
        }
    }

    /// True if the log record writes or removes a key. False if it stores an upper bound for the hybrid logical clock.
    pub(crate) fn has_key(&self) -> bool {
        matches!(self.kind, KIND_OBJECT | KIND_REMOVED)
    }

    /// Verifies the checksums of a log record's key and object.
    fn check(&self, salt: u64, lsn: Lsn, place: &[u8], body: &[u8], is_checked: bool) -> Result<(), String> {
        if self.routed_bytes > ROUTED_BYTES_MAX || self.object_bytes > OBJECT_BYTES_MAX {
            return Err(format!(
                "invalid record sizes: key {} bytes, object {} bytes",
                self.routed_bytes, self.object_bytes
            ));
        }
        let (routed, object) = body.split_at(self.routed_bytes);
        let found = (rondo_checksum::crc32c(routed), record_crc(salt, lsn, place, object));
        let expected = (self.routed_crc, self.crc);
        if found == expected || !is_checked {
            return Ok(());
        }
        Err(format!("checksums {found:08x?}, expected {expected:08x?}"))
    }

    /// Decodes the record. Copies the object, so that it does not keep the whole segment in memory.
    fn open<'a>(&self, body: &'a [u8]) -> Result<LogRecord<'a>, String> {
        match (self.kind, body.len()) {
            (KIND_OBJECT, _) => {
                let (routed, object) = body.split_at(self.routed_bytes);
                Ok(LogRecord::Object { token: self.token, routed, object: Bytes::copy_from_slice(object) })
            }
            (KIND_REMOVED, length) if length == self.routed_bytes => {
                Ok(LogRecord::Removed { token: self.token, routed: body })
            }
            (KIND_HLC_BOUND, 8) => Ok(LogRecord::HlcBound(u64_at(body, 0))),
            (kind, length) => Err(format!("invalid record: type {kind}, {length} bytes")),
        }
    }
}
