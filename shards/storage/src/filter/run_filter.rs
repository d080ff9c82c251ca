//! The Bloom filter of one run, which tells which keys the run might contain.
//!
//! ```text
//! file: head (32 bytes) │ rkyv archive │ zeros up to the end of the page
//! ring: │ slice 0 │ slice 1 │ … │ slice 15 │      each slice has blocks of its own
//! ```
//! A filter is written once and never changes, so it is stored as an archive that is read in place: at startup only its
//! checksum and structure are verified, and nothing is recomputed. The file is read into an aligned buffer rather than
//! memory-mapped, because a lookup on an executor must not wait for the disk, and an encrypted file cannot be mapped.

use super::block::{ArchivedBlock, Block, blocks_of};
use crate::bytes_at::{u16_at, u64_at};
use core::fmt;
use rkyv::rancor::Error;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Serialize};
use rondo_protocol::ring::{Token, TokenRange};
use self_cell::self_cell;
use std::sync::Arc;
use xxhash_rust::xxh3::Xxh3;

/// A file's Bloom filter is split into this many parts, one for each equal slice of the token ring. If the keys of a
/// slice are unknown, that part is omitted and every key matches.
pub(super) const SLICES: usize = 16;
const SLICE_BITS: u32 = SLICES.ilog2();
/// The default number of Bloom filter bits per key, which gives a false positive rate of 1 in 2,400.
const BITS_EACH: usize = 20;
/// Sorted files with fewer keys than this get a more precise Bloom filter, with [`BITS_EACH_OF_FEW`] bits per key.
/// Small files are numerous, so their false positives add up, and their filters take little memory.
const MANY_KEYS: usize = 1 << 16;
/// Bloom filter bits per key for a small run. This gives a false positive rate of 1 in 14,000.
const BITS_EACH_OF_FEW: usize = 28;

/// Bloom filter bits per key for the oldest run of a token range. This gives a false positive rate of 1 in 180.
const BITS_EACH_OF_OLDEST: usize = 12;

const MAGIC: [u8; 8] = *b"RONDOFIL";
const VERSION: u16 = 1;
pub(crate) const HEAD_BYTES: usize = 32;

/// The serialized form of one run's Bloom filter.
#[derive(Archive, Serialize)]
struct Content {
    /// The unique ID of the run that this filter belongs to. It distinguishes even runs with the same name.
    run: u64,
    keys: u64,
    /// The Bloom filter blocks of each slice of the ring; `None` for a slice that matches every key.
    slices: Vec<Option<Vec<Block>>>,
}

type Bytes = AlignedVec<{ RunFilter::ALIGNMENT }>;
type ContentRef<'a> = &'a ArchivedContent;

self_cell!(
    /// The bytes of a Bloom filter file, together with a validated zero-copy (rkyv) view of them.
    pub(crate) struct Checked {
        owner: Bytes,
        #[covariant]
        dependent: ContentRef,
    }
);

/// The Bloom filter of one run. Clones share their memory.
#[derive(Clone)]
pub(crate) enum RunFilter {
    /// The filter is not loaded or built yet, or there is no memory for it. Any key may be in the run.
    Missing,
    Known(Arc<Checked>),
}

/// The slice of the ring that contains a token.
pub(super) fn slice_of(token: Token) -> usize {
    (token.0 >> (u128::BITS - SLICE_BITS)) as usize
}

impl fmt::Debug for RunFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RunFilter({:?})", self.content().map(|content| content.keys.to_native()))
    }
}

impl RunFilter {
    /// The alignment that [`RunFilter::decode`] requires of its input, in bytes. It equals the alignment of a filter
    /// block.
    pub(crate) const ALIGNMENT: usize = 32;

    fn of(content: &Content) -> RunFilter {
        let mut bytes = AlignedVec::new();
        bytes.resize(HEAD_BYTES, 0);
        let bytes = rkyv::api::high::to_bytes_in::<_, Error>(content, bytes).expect("plain data always serializes");
        let mut bytes: Bytes = bytes;
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..10].copy_from_slice(&VERSION.to_le_bytes());
        let length = bytes.len() - HEAD_BYTES;
        seal(&mut bytes, length);
        RunFilter::decode(bytes).expect("it was just encoded")
    }

    /// The content of the filter's file; `None` if the filter is missing.
    pub(crate) fn encoded(&self) -> Option<&[u8]> {
        match self {
            RunFilter::Missing => None,
            RunFilter::Known(checked) => Some(checked.borrow_owner()),
        }
    }

    /// Decodes a filter from the bytes of its file, which can have trailing zeros.
    ///
    /// # Errors
    /// Returns a description of the damage if the bytes are invalid.
    pub(crate) fn decode(mut bytes: Bytes) -> Result<RunFilter, String> {
        if bytes.len() < HEAD_BYTES || bytes[..8] != MAGIC {
            return Err("bad magic number: expected RONDOFIL".to_owned());
        }
        if u16_at(&bytes, 8) != VERSION {
            return Err(format!("unsupported format version {}, expected {VERSION}", u16_at(&bytes, 8)));
        }
        let end = usize::try_from(u64_at(&bytes, 16)).ok().and_then(|length| length.checked_add(HEAD_BYTES));
        let Some(end) = end.filter(|end| *end <= bytes.len()) else {
            return Err(format!("wrong file size: {} bytes, expected {}", bytes.len(), u64_at(&bytes, 16)));
        };
        bytes.resize(end, 0);
        bytes.shrink_to_fit();
        let (found, expected) = (sum(&bytes), u64_at(&bytes, 24));
        if found != expected {
            return Err(format!("checksum mismatch: found {found:016x}, expected {expected:016x}"));
        }
        let checked = Checked::try_new(bytes, |bytes| rkyv::access::<ArchivedContent, Error>(&bytes[HEAD_BYTES..]));
        let checked = checked.map_err(|error| error.to_string())?;
        let slices = checked.borrow_dependent().slices.len();
        if slices != SLICES {
            return Err(format!("wrong slice count: {slices}, expected {SLICES}"));
        }
        Ok(RunFilter::Known(Arc::new(checked)))
    }

    fn content(&self) -> Option<&ArchivedContent> {
        match self {
            RunFilter::Missing => None,
            RunFilter::Known(checked) => Some(checked.borrow_dependent()),
        }
    }

    /// The Bloom filter blocks of a slice of the ring; `None` if the slice has no filter and matches every key.
    pub(super) fn blocks(&self, slice: usize) -> Option<&[ArchivedBlock]> {
        self.content()?.slices[slice].as_ref().map(|blocks| &blocks[..])
    }

    /// True if this is the filter of the run with the ID `run`.
    pub(crate) fn is_of(&self, run: u64) -> bool {
        self.content().is_some_and(|content| content.run == run)
    }

    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, RunFilter::Missing)
    }

    /// True if the Bloom filter has no data for this slice of the token ring, so that every key in the slice matches.
    pub(super) fn is_open(&self, slice: usize) -> bool {
        self.blocks(slice).is_none()
    }

    pub(super) fn keys(&self) -> u64 {
        self.content().map_or(0, |content| content.keys.to_native())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.encoded().map_or(0, <[u8]>::len)
    }
}

/// Writes the archive's `length` and the checksum into the header of a filter file.
pub(crate) fn seal(bytes: &mut [u8], length: usize) {
    bytes[16..24].copy_from_slice(&(length as u64).to_le_bytes());
    let sum = sum(bytes);
    bytes[24..HEAD_BYTES].copy_from_slice(&sum.to_le_bytes());
}

/// The checksum of a file, over all bytes except the checksum field.
fn sum(bytes: &[u8]) -> u64 {
    let mut sum = Xxh3::new();
    sum.update(&bytes[..24]);
    sum.update(&bytes[HEAD_BYTES..]);
    sum.digest()
}

/// Builds the Bloom filter of one run. The filter has one part per slice of the token ring, and keys must be added
/// slice by slice, in ascending order.
#[derive(Default)]
pub(crate) struct FilterBuilder {
    /// The finished parts of the Bloom filter, one for each slice of the token ring so far.
    slices: Vec<Option<Vec<Block>>>,
    keys: u64,
    /// The hashes of the keys in the slice that is being built.
    hashes: Vec<u64>,
    is_open: bool,
    is_small: bool,
}

impl FilterBuilder {
    /// Creates a builder for a smaller, less precise Bloom filter, with [`BITS_EACH_OF_OLDEST`] bits per key.
    pub(crate) fn small() -> FilterBuilder {
        FilterBuilder { is_small: true, ..FilterBuilder::default() }
    }

    pub(crate) fn add(&mut self, token: Token) {
        self.reach(slice_of(token));
        self.keys += 1;
        self.hashes.push(hash_of(token));
    }

    /// Declares that the file's keys in `tokens` are unknown. The Bloom filter then matches
    /// every key in each slice of the ring that overlaps this range.
    pub(crate) fn open(&mut self, tokens: TokenRange) {
        for slice in slice_of(tokens.first)..=slice_of(tokens.last) {
            self.reach(slice);
            self.is_open = true;
        }
    }

    /// Advances to the given slice of the token ring, finishing the Bloom filter parts of all earlier slices.
    fn reach(&mut self, slice: usize) {
        while self.slices.len() < slice {
            // The file's total key count is not known yet, so estimate it from this slice to choose the bits per key.
            let bits_of_many = if self.is_small { BITS_EACH_OF_OLDEST } else { BITS_EACH };
            let bits = if self.hashes.len() < MANY_KEYS / SLICES { BITS_EACH_OF_FEW } else { bits_of_many };
            let blocks = blocks_of(&self.hashes, bits);
            self.hashes.clear();
            self.slices.push((!core::mem::take(&mut self.is_open)).then_some(blocks));
        }
    }

    /// Completes the filter. `run` is the unique ID of the run.
    pub(crate) fn finish(mut self, run: u64) -> RunFilter {
        self.reach(SLICES);
        RunFilter::of(&Content { run, keys: self.keys, slices: self.slices })
    }
}

/// Returns the Bloom filter hash of a token: its low 64 bits. The high bits are unsuitable, because neighbours on the
/// ring share them and would all map to one block.
pub(super) fn hash_of(token: Token) -> u64 {
    token.0 as u64
}
