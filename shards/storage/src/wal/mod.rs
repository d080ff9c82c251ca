//! The write-ahead log.
//!
//! A segment consists of two header pages and batches. Each batch begins on a page boundary and is synced before the
//! next one is written. Only the last batch can therefore be torn; a bad batch before a good one is damage. `format`
//! encodes and decodes, `segment` reads, `writer` writes, `housekeeper` removes old segments and prepares the next
//! one, and `reserve` keeps space for a full disk.

mod batch;
pub(crate) mod format;
mod housekeeper;
mod marks;
mod reserve;
mod segment;
mod writer;

pub use batch::Batch;
pub(crate) use batch::PendingRecord;
pub(crate) use format::{DATA_AT, RecordHead, SegmentHeader};
pub use housekeeper::WalHousekeeper;
pub(crate) use marks::SegmentMark;
pub(crate) use reserve::{create_anew, make_reserve};
pub(crate) use segment::SegmentReader;
pub use segment::{SegmentEnd, check_segment};
pub use writer::{WalPosition, WalWriter, WriteFailure};

use crate::record::Lsn;

/// The directory of the log, relative to the shard's directory.
pub const WAL_DIR: &str = "wal";
/// The path of a segment that is being created; the file is renamed when its header is durable.
pub(crate) const NEW_PATH: &str = "wal/new";
/// The path of the spare segment: an old segment or a preallocated file, which becomes the next segment.
pub(crate) const SPARE_PATH: &str = "wal/spare";
/// The path of the reserve: a segment preallocated for use on a full disk.
pub const RESERVE_PATH: &str = "wal/reserve";
/// The file that holds the disk space for a checkpoint on a full disk.
pub const CHECKPOINT_RESERVE_PATH: &str = "wal/checkpoint-reserve";

/// Identifies a log segment by its first LSN and an attempt number, which counts the segments started at that LSN. A
/// later attempt replaces an earlier one, none of whose records were acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SegmentId {
    pub first: Lsn,
    /// The number of earlier attempts to begin a segment at the same LSN.
    pub attempt: u16,
}

impl SegmentId {
    /// The path of the segment, relative to the shard's directory.
    pub fn path(self) -> String {
        let SegmentId { first, attempt } = self;
        match attempt {
            0 => format!("{WAL_DIR}/{:016x}.log", first.0),
            _ => format!("{WAL_DIR}/{:016x}-{attempt:04x}.log", first.0),
        }
    }

    /// Parses a file name without directory; `None` if it is not a segment's name.
    pub fn parse(name: &str) -> Option<SegmentId> {
        let stem = name.strip_suffix(".log")?;
        let (first, attempt) = stem.split_once('-').unwrap_or((stem, "0000"));
        let id = SegmentId {
            first: Lsn(u64::from_str_radix(first, 16).ok()?),
            attempt: u16::from_str_radix(attempt, 16).ok()?,
        };
        id.path().strip_prefix(WAL_DIR)?.strip_prefix('/').is_some_and(|canonical| canonical == name).then_some(id)
    }
}
