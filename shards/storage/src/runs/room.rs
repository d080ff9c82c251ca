//! Determines how much disk space a compaction merge can use.
//!
//! While the disk accepts writes, a merge must leave enough space for them. On a full disk only deletes are written, so
//! a merge may use all that is left. A merge that does not fit writes its output in smaller files. After each one,
//! holes are punched into the input files to free space for the next.

use crate::disk::DiskSpace;
use crate::limits::{PAGE_BYTES, RunLimits};

/// The disk space, in bytes, that must remain free after a merge has written its output, as long as the disk accepts
/// puts. A node refuses puts when less than this is free.
const MERGE_FREE_BYTES: u64 = 256 << 20;
/// On a small disk, a merge needs to leave free only the disk's size divided by this number. The free space below which
/// a node refuses puts is capped at the same fraction.
const FREE_PART: u64 = 8;
/// The minimum free space, in bytes, that a merge on a full disk needs to write a partial output run. Each run has an
/// overhead of several pages.
const CUT_FREE_BYTES_MIN: u64 = 256 << 10;
/// The fixed overhead of a run file in bytes, including the encryption header.
const HEAD_BYTES: u64 = 8 * PAGE_BYTES as u64;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fit {
    /// The disk has space for the merge's whole output in addition to its input files.
    Whole,
    /// The disk has space for only this many bytes of the merge's output. To continue after that, space must be freed
    /// by punching holes into the input files.
    Piece(u64),
    None,
}

/// Decides how much of a merge's output fits on the disk. `bytes` is the estimated size of the output. `space` is
/// `None` if the file system does not report its free space.
pub(super) fn fit(bytes: u64, space: Option<DiskSpace>, is_full: bool, limits: &RunLimits) -> Fit {
    let Some(DiskSpace { free_bytes, total_bytes }) = space else { return Fit::Whole };
    let Some(free) = free_bytes.checked_sub(HEAD_BYTES) else { return Fit::None };
    let (whole_max, piece, piece_min) = match is_full {
        // A partial output takes only half of the free space, because deletes and the other shards on this disk need
        // space too.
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
