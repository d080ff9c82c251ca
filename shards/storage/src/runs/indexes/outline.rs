//! The outline of a run, and its file format. An outline holds the run's fences and a histogram of the times at which
//! its objects can be purged.
//!
//! ```text
//!  0  "RONDOOUT" | u16 version | u16 buckets | u32 fences | u64 identity of the run | u64 end of the records
//! 32  u128 first token | u128 last token | buckets: u64 time, u64 objects, u64 bytes | fences: u32 key, u32 offset | u32 CRC of all before
//! ```

use super::expiry::{BUCKETS_MAX, Bucket, Expiry};
use super::fences::{FENCE_BYTES, Fence, FenceBuilder, Fences};
use crate::bytes_at::{u16_at, u32_at, u64_at, u128_at};
use crate::runs::file::record::Entry;
use rondo_protocol::ring::{Token, TokenRange};

const MAGIC: [u8; 8] = *b"RONDOOUT";
const VERSION: u16 = 1;
const HEAD_BYTES: usize = 64;
const BUCKET_BYTES: usize = 24;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Outline {
    /// The hash that identifies the run for which this sparse index was built.
    pub(in crate::runs) run: u64,
    pub(in crate::runs) fences: Fences,
    pub(in crate::runs) expiry: Expiry,
}

impl Outline {
    pub(in crate::runs) fn encode(&self) -> Vec<u8> {
        let Outline { run, fences: Fences { tokens, end, fences, .. }, expiry: Expiry(buckets) } = self;
        let mut bytes = MAGIC.to_vec();
        bytes.extend([VERSION, buckets.len() as u16].iter().flat_map(|number| number.to_le_bytes()));
        bytes.extend((fences.len() as u32).to_le_bytes());
        bytes.extend([run, end].iter().flat_map(|number| number.to_le_bytes()));
        bytes.extend([tokens.first.0, tokens.last.0].iter().flat_map(|token| token.to_le_bytes()));
        bytes.extend(
            buckets.iter().flat_map(|bucket| [bucket.at, bucket.objects, bucket.bytes]).flat_map(u64::to_le_bytes),
        );
        bytes.extend(fences.iter().flat_map(|fence| [fence.key, fence.offset]).flat_map(u32::to_le_bytes));
        bytes.extend(rondo_checksum::crc32c(&bytes).to_le_bytes());
        bytes
    }

    /// Computes the offset of the checksum in an outline file from the counts in its header.
    pub(in crate::runs) fn checksum_at(bytes: &[u8]) -> Option<usize> {
        let head = bytes.get(..HEAD_BYTES)?;
        Some(HEAD_BYTES + usize::from(u16_at(head, 10)) * BUCKET_BYTES + u32_at(head, 12) as usize * FENCE_BYTES)
    }

    /// Decodes an outline file, which holds a run's sparse index and purge times. `bytes` may be padded with zeros.
    ///
    /// # Errors
    /// Returns a description of the damage if the file is invalid.
    pub(in crate::runs) fn decode(bytes: &[u8]) -> Result<Outline, String> {
        let length = if bytes.starts_with(&MAGIC) { Outline::checksum_at(bytes) } else { None };
        let length = length.ok_or("bad magic number: expected RONDOOUT")?;
        if u16_at(bytes, 8) != VERSION {
            return Err(format!("unsupported format version {}, expected {VERSION}", u16_at(bytes, 8)));
        }
        if bytes.len() < length + 4 {
            return Err(format!("wrong file size: {} bytes, expected {}", bytes.len(), length + 4));
        }
        let (found, expected) = (rondo_checksum::crc32c(&bytes[..length]), u32_at(bytes, length));
        if found != expected {
            return Err(format!("checksum mismatch: found {found:08x}, expected {expected:08x}"));
        }
        let (buckets, fences) = bytes[HEAD_BYTES..length].split_at(usize::from(u16_at(bytes, 10)) * BUCKET_BYTES);
        let bucket = |bytes| Bucket { at: u64_at(bytes, 0), objects: u64_at(bytes, 8), bytes: u64_at(bytes, 16) };
        let fence = |bytes| Fence { key: u32_at(bytes, 0), offset: u32_at(bytes, 4) };
        let expiry = Expiry(buckets.chunks_exact(BUCKET_BYTES).map(bucket).collect());
        let (tokens, end) = (TokenRange::new(u128_at(bytes, 32), u128_at(bytes, 48)), u64_at(bytes, 24));
        let fences = Fences { tokens, end, fences: fences.chunks_exact(FENCE_BYTES).map(fence).collect(), thinning: 0 };
        let is_ordered = fences.fences.is_sorted_by(|one, next| one.key < next.key && one.offset < next.offset)
            && fences.fences.last().is_none_or(|last| u64::from(last.offset) < end);
        if !is_ordered || tokens.last < tokens.first || BUCKETS_MAX < expiry.0.len() {
            return Err("the entries of the index file are out of order".to_owned());
        }
        Ok(Outline { run: u64_at(bytes, 16), fences, expiry })
    }
}

/// Builds a run's outline from the run's entries, added in sorted order.
pub(in crate::runs) struct OutlineBuilder {
    fences: FenceBuilder,
    purgeable: Vec<(u64, u32)>,
}

impl OutlineBuilder {
    /// Creates a builder for a run whose records are all within `tokens`.
    pub(in crate::runs) fn new(tokens: TokenRange) -> OutlineBuilder {
        OutlineBuilder { fences: FenceBuilder::new(tokens), purgeable: Vec::new() }
    }

    pub(in crate::runs) fn add(&mut self, token: Token, entry: &Entry) {
        self.fences.add(token, entry.spot);
        self.purgeable.extend((entry.purge_at != 0).then_some((entry.purge_at, entry.spot.bytes)));
    }

    /// Tells the builder of the sparse index that records are being skipped because their keys are unknown.
    pub(in crate::runs) fn skip(&mut self) {
        self.fences.skip();
    }

    /// Completes the outline, which holds the sparse index and purge times of a run. `run` is the hash that identifies
    /// the run, and `summary_at` is the file offset of its key index.
    pub(in crate::runs) fn finish(self, run: u64, summary_at: u64) -> Outline {
        Outline { run, fences: self.fences.finish(summary_at), expiry: Expiry::of(self.purgeable) }
    }
}
