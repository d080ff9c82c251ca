//! Batches of records for the log.
//!
//! A batch shares the memory of its objects with the requests that they came from. The bytes are copied only once, into
//! the disk buffer, when the batch is written.

use super::format::{self, BATCH_HEADER_BYTES, RECORD_HEAD_BYTES};
use crate::limits::PAGE_BYTES;
use crate::record::Lsn;
use bytes::Bytes;
use rondo_protocol::ring::Token;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) enum PendingRecord {
    Object { token: Token, routed: Arc<[u8]>, object: Bytes },
    Removed { token: Token, routed: Arc<[u8]> },
    HlcBound(u64),
}

impl PendingRecord {
    /// The size of the log record's body, in bytes. The body holds either a key and its object, or an upper bound for
    /// the hybrid logical clock.
    pub(crate) fn body_bytes(&self) -> usize {
        match self {
            PendingRecord::Object { routed, object, .. } => routed.len() + object.len(),
            PendingRecord::Removed { routed, .. } => routed.len(),
            PendingRecord::HlcBound(_) => size_of::<u64>(),
        }
    }

    /// The size in bytes that the record occupies in a log batch.
    pub(crate) fn encoded_bytes(&self) -> usize {
        RECORD_HEAD_BYTES + self.body_bytes()
    }
}

/// Records that become durable together.
#[derive(Debug)]
pub struct Batch {
    first_lsn: Lsn,
    records: Vec<PendingRecord>,
    payload_bytes: usize,
}

impl Batch {
    pub(crate) fn new(first_lsn: Lsn) -> Batch {
        Batch { first_lsn, records: Vec::new(), payload_bytes: 0 }
    }

    /// Reserves capacity for `records` more records.
    pub(crate) fn reserve(&mut self, records: usize) {
        self.records.reserve(records);
    }

    pub(crate) fn push(&mut self, record: PendingRecord) {
        self.payload_bytes += record.encoded_bytes();
        self.records.push(record);
    }

    pub fn payload_bytes(&self) -> usize {
        self.payload_bytes
    }

    pub fn first_lsn(&self) -> Lsn {
        self.first_lsn
    }

    pub fn last_lsn(&self) -> Lsn {
        Lsn(self.first_lsn.0 + self.records.len() as u64 - 1)
    }

    /// The number of records in the batch, which is at least one.
    pub fn records(&self) -> usize {
        self.records.len()
    }

    /// The size of the batch in the log, in bytes, including padding.
    pub fn encoded_bytes(&self) -> usize {
        (BATCH_HEADER_BYTES + self.payload_bytes).next_multiple_of(PAGE_BYTES)
    }

    /// Encodes the batch for the log: its header, record headers, record bodies and padding. `out` must be
    /// [`Batch::encoded_bytes`] long.
    pub(crate) fn encode(&self, salt: u64, out: &mut [u8]) {
        assert_eq!(out.len(), self.encoded_bytes(), "the buffer fits the batch");
        let (used, padding) = out.split_at_mut(BATCH_HEADER_BYTES + self.payload_bytes);
        let (head, bodies) = used.split_at_mut(BATCH_HEADER_BYTES + RECORD_HEAD_BYTES * self.records.len());
        let body_bytes = bodies.len();
        let (mut lsn, mut rest) = (self.first_lsn, bodies);
        let mut following = self.records.iter().skip(1);
        for (record, place) in self.records.iter().zip(head[BATCH_HEADER_BYTES..].chunks_exact_mut(RECORD_HEAD_BYTES)) {
            let (body, after) = rest.split_at_mut(record.body_bytes());
            if let Some(next @ PendingRecord::Object { routed, object, .. }) = following.next() {
                rondo_prefetch::for_read(&routed[..]);
                rondo_prefetch::for_read(&object[..]);
                rondo_prefetch::for_write(&after[..next.body_bytes()]);
            }
            format::encode_record(record, salt, lsn, place, body);
            lsn = lsn.next();
            rest = after;
        }
        padding.fill(0);
        format::seal_batch(salt, self.first_lsn, self.records.len(), body_bytes, head);
    }
}
