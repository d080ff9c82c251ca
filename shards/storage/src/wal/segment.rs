//! Reads a segment batch by batch, and classifies its end.
//!
//! A batch is written only after the one before it was synced. If nothing valid follows a bad batch, the batch was
//! being written at a power cut and was never acknowledged. If a valid batch follows, the bad one had been durable and
//! was damaged later.
//!
//! This module works on bytes in memory. Recovery, which knows the next segment, judges whether the end is acceptable.

use super::format::{BatchHeader, DATA_AT, SegmentHeader};
use crate::limits::PAGE_BYTES;
use crate::planted::{StorageBug, is_planted};
use crate::record::{LogRecord, Lsn};

/// Describes what follows the last valid batch of records in a log segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SegmentEnd {
    Clean,
    /// The segment ends in invalid data with no valid batch after it, as after a torn write.
    Torn {
        /// The byte offset of the invalid data in the segment.
        offset: u64,
        what: String,
    },
    /// The segment is corrupt in the middle: invalid data is followed by a valid batch.
    Damaged {
        /// The byte offset of the damage in the segment.
        offset: u64,
        what: String,
    },
}

#[derive(Debug)]
pub(crate) struct SegmentReader<'a> {
    bytes: &'a [u8],
    salt: u64,
    /// True if the file is a recycled log segment. The new batches are then followed by one page of zeros, and after
    /// that by stale data from the file's earlier use.
    is_reused: bool,
    offset: usize,
    next_lsn: Lsn,
    fault: Option<String>,
}

impl<'a> SegmentReader<'a> {
    /// Creates a reader for the segment `bytes`, positioned at the first batch.
    pub(crate) fn new(bytes: &'a [u8], header: &SegmentHeader) -> SegmentReader<'a> {
        let offset = DATA_AT.min(bytes.len());
        let (salt, is_reused) = (header.salt, header.is_reused);
        SegmentReader { bytes, salt, is_reused, offset, next_lsn: header.first_lsn, fault: None }
    }

    /// The LSN of the next record to read.
    pub(crate) fn next_lsn(&self) -> Lsn {
        self.next_lsn
    }

    /// The byte offset in the log segment just after the last valid batch read so far.
    pub(crate) fn offset(&self) -> usize {
        self.offset
    }

    /// The salt of the segment's checksums.
    pub(crate) fn salt(&self) -> u64 {
        self.salt
    }

    /// Returns all records of the segment's next batch; a partly intact batch yields no records. Returns `None` after
    /// the last intact batch.
    pub(crate) fn next_batch(&mut self) -> Option<Vec<(Lsn, LogRecord<'a>)>> {
        let rest = &self.bytes[self.offset..];
        match self.read_batch(rest) {
            Ok(records) => Some(records),
            Err(what) => {
                self.fault = Some(what);
                None
            }
        }
    }

    fn read_batch(&mut self, rest: &'a [u8]) -> Result<Vec<(Lsn, LogRecord<'a>)>, String> {
        let is_checked = !is_planted(StorageBug::SkipCrc);
        let header = BatchHeader::decode(rest)?;
        if is_checked {
            header.check(self.salt, rest)?;
        }
        if header.first_lsn != self.next_lsn {
            return Err(format!("the batch starts at {}, expected {}", header.first_lsn, self.next_lsn));
        }
        let records = header.records(self.salt, rest, is_checked).map(|(lsn, _, record)| match record {
            Ok(record) => Ok((lsn, record)),
            Err(what) => Err(format!("{lsn}: {what}")),
        });
        let records = records.collect::<Result<Vec<_>, String>>()?;
        self.offset = (self.offset + header.used_bytes()).next_multiple_of(PAGE_BYTES).min(self.bytes.len());
        self.next_lsn = header.next_lsn();
        Ok(records)
    }

    /// Classifies the end of the segment. Call it after [`SegmentReader::next_batch`] has returned `None`.
    pub(crate) fn end(&self) -> SegmentEnd {
        let rest = &self.bytes[self.offset..];
        let unwritten = if self.is_reused { &rest[..rest.len().min(PAGE_BYTES)] } else { rest };
        let is_unwritten = unwritten.iter().all(|&byte| byte == 0);
        if is_unwritten && (!self.is_reused || self.later_batches().is_empty()) {
            return SegmentEnd::Clean;
        }
        let (what, offset) = (self.fault.clone().unwrap_or_default(), self.offset as u64);
        // Ignore the batch that just failed to decode, even if its header is valid. It may be the torn final write, so
        // it does not prove that the log continues.
        let is_later = |&(at, header): &(usize, BatchHeader)| at != self.offset || header.first_lsn != self.next_lsn;
        match self.later_batches().into_iter().find(is_later) {
            Some((later, _)) => {
                SegmentEnd::Damaged { offset, what: format!("{what}, but an intact batch follows at byte {later}") }
            }
            None => SegmentEnd::Torn { offset, what },
        }
    }

    /// Searches every page boundary from the current offset on for batches with a valid header and directory. Returns
    /// them with their offsets, ordered by LSN.
    pub(crate) fn later_batches(&self) -> Vec<(usize, BatchHeader)> {
        let places = (self.offset..self.bytes.len()).step_by(PAGE_BYTES);
        let found = places.filter_map(|at| {
            let rest = &self.bytes[at..];
            let header = BatchHeader::decode(rest).ok()?;
            header.check(self.salt, rest).is_ok().then_some((at, header))
        });
        let mut found: Vec<_> = found.collect();
        found.sort_by_key(|(at, header)| (header.first_lsn, *at));
        found
    }

    pub(crate) fn bytes_from(&self, at: usize) -> &'a [u8] {
        &self.bytes[at.min(self.bytes.len())..]
    }
}

/// Counts the records in the good batches of a segment, and classifies its end. Never panics.
pub fn check_segment(bytes: &[u8]) -> (u64, SegmentEnd) {
    let header = match SegmentHeader::decode(bytes) {
        Ok((header, _)) => header,
        Err(fault) => return (0, SegmentEnd::Damaged { offset: 0, what: fault.to_string() }),
    };
    let mut reader = SegmentReader::new(bytes, &header);
    let mut records = 0;
    while let Some(batch) = reader.next_batch() {
        records += batch.len() as u64;
    }
    let is_short = (bytes.len() as u64) < header.bytes;
    match reader.end() {
        SegmentEnd::Clean if is_short => {
            let what = format!("truncated segment: {} bytes, expected {}", bytes.len(), header.bytes);
            (records, SegmentEnd::Damaged { offset: bytes.len() as u64, what })
        }
        end => (records, end),
    }
}
