//! Determines how much disk space a compaction merge can use.
//!
//! While the disk accepts writes, a merge must leave enough space for them. On a full disk only deletes are written, so
//! a merge may use all remaining space.
//!
//! If the output does not fit, the merge writes it as several smaller files. After each file, it frees space for the
//! next by punching holes over the input data that it has merged.
//!
//! A merge that decompresses records does not return the space that it takes, so it must leave a larger reserve.

use crate::disk::DiskSpace;
use crate::limits::{PAGE_BYTES, RunLimits};

/// The disk space, in bytes, that compaction must leave free. A node refuses puts when less than this is free. The
/// limit does not apply once the disk is full.
pub(in crate::runs) const MERGE_FREE_BYTES: u64 = 256 << 20;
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
    let Some(space) = space else { return Fit::Whole };
    let Some(free) = space.free_bytes.checked_sub(HEAD_BYTES) else { return Fit::None };
    match is_full {
        // If the output must be split, each file may take only half of the free space. Deletes and the other shards on
        // this disk need space too.
        true => choose(bytes, free, space.free_bytes / 2, CUT_FREE_BYTES_MIN / 2, limits),
        false => fit_half(bytes, free.saturating_sub(space.puts_limit(MERGE_FREE_BYTES)), limits),
    }
}

/// Like [`fit`], for a merge whose output is larger than its input. `free_min_bytes` is the free space that the operator
/// requires for puts.
pub(in crate::runs) fn fit_growth(
    bytes: u64,
    space: Option<DiskSpace>,
    free_min_bytes: u64,
    limits: &RunLimits,
) -> Fit {
    let Some(space) = space else { return Fit::Whole };
    let usable = space.free_bytes.checked_sub(HEAD_BYTES + space.growth_reserve(free_min_bytes));
    usable.map_or(Fit::None, |usable| fit_half(bytes, usable, limits))
}

/// Like [`fit`] on a disk that accepts puts, for a merge that compresses records. Such a merge frees space, so it
/// continues in small files just above the limit for puts, where others wait.
pub(in crate::runs) fn fit_shrinking(bytes: u64, space: Option<DiskSpace>, limits: &RunLimits) -> Fit {
    let usual = fit(bytes, space, false, limits);
    let (Fit::None, Some(space)) = (usual, space) else { return usual };
    let (free, limit) = (space.free_bytes.saturating_sub(HEAD_BYTES), space.puts_limit(MERGE_FREE_BYTES));
    let piece = (free.saturating_sub(limit) / 2).max(limit / 16).max(CUT_FREE_BYTES_MIN / 2).min(free / 2);
    choose(bytes, piece, piece, CUT_FREE_BYTES_MIN / 2, limits)
}

fn fit_half(bytes: u64, usable: u64, limits: &RunLimits) -> Fit {
    choose(bytes, usable / 2, usable / 2, (limits.piece_bytes / 16).max(1), limits)
}

fn choose(bytes: u64, whole_max: u64, piece: u64, piece_min: u64, limits: &RunLimits) -> Fit {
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
