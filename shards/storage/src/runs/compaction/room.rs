//! Determines how much disk space a compaction merge can use.
//!
//! While the disk accepts writes, a merge must leave enough space for them. On a full disk only deletes are written, so
//! a merge may use all remaining space.
//!
//! If the output does not fit, the merge writes it as several smaller files. After each file, it frees space for the
//! next by punching holes over the input data that it has merged.

use crate::disk::DiskSpace;
use crate::limits::{PAGE_BYTES, RunLimits};

/// The disk space, in bytes, that compaction must leave free. A node refuses puts when less than this is free. The
/// limit does not apply once the disk is full.
const MERGE_FREE_BYTES: u64 = 256 << 20;
/// On a small disk, caps the space that compaction must leave free at the disk size divided by this number. The same
/// cap applies to the free-space threshold for refusing puts.
const FREE_PART: u64 = 8;
/// The minimum free space, in bytes, that compaction needs to write part of its output on a full disk. Smaller files do
/// not pay off, because each has an overhead of several pages.
const CUT_FREE_BYTES_MIN: u64 = 256 << 10;
/// The fixed overhead of a run file in bytes, including the encryption header.
const HEAD_BYTES: u64 = 8 * PAGE_BYTES as u64;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::runs) enum Fit {
    /// The disk has space for the merge's whole output in addition to its input files.
    Whole,
    /// The disk has space for only this many bytes of the merge's output. To continue after that, space must be freed
    /// by punching holes into the input files.
    Piece(u64),
    None,
}

/// Decides how much of a merge's output fits on the disk. `bytes` is the estimated size of the output. `space` is
/// `None` if the file system does not report its free space.
pub(in crate::runs) fn fit(bytes: u64, space: Option<DiskSpace>, is_full: bool, limits: &RunLimits) -> Fit {
    let Some(DiskSpace { free_bytes, total_bytes }) = space else { return Fit::Whole };
    let Some(free) = free_bytes.checked_sub(HEAD_BYTES) else { return Fit::None };
    let (whole_max, piece, piece_min) = match is_full {
        // If the output must be split, each file may take only half of the free space. Deletes and the other shards on
        // this disk need space too.
        true => (free, free_bytes / 2, CUT_FREE_BYTES_MIN / 2),
        false => {
            let half = free.saturating_sub(MERGE_FREE_BYTES.min(total_bytes / FREE_PART)) / 2;
            (half, half, (limits.piece_bytes / 16).max(1))
        }
    };
    if bytes <= whole_max {
        Fit::Whole
    } else if piece_min <= piece {
        Fit::Piece(piece.min(limits.piece_bytes))
    } else {
        Fit::None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls `fit` for a disk of 100 GiB; sizes are in mebibytes.
    fn fits(bytes: u64, free: u64, is_full: bool) -> Fit {
        let space = DiskSpace { free_bytes: free << 20, total_bytes: 100 << 30 };
        fit(bytes << 20, Some(space), is_full, &RunLimits::default())
    }

    #[test]
    fn while_the_disk_takes_puts_a_merge_leaves_room_for_them() {
        assert_eq!(fits(100, 457, false), Fit::Whole);
        assert!(matches!(fits(100, 455, false), Fit::Piece(bytes) if bytes < 100 << 20));
        assert_eq!(fits(20_000, 5000, false), Fit::Piece(RunLimits::default().piece_bytes));
        assert_eq!([fits(100, 300, false), fits(0, 1, false)], [Fit::None, Fit::Whole]);
    }

    #[test]
    fn on_a_full_disk_a_merge_uses_what_is_left() {
        assert_eq!([101, 10, 0].map(|free| fits(100, free, true)), [Fit::Whole, Fit::Piece(5 << 20), Fit::None]);
    }
}
