//! A segment of the log, as a disk gives it back: raw, or a sealed batch with anything in it.

use rondo_storage::testing::segment_around;
use rondo_storage::wal::{SegmentEnd, check_segment};

/// A segment of the log, as a disk gives it back: raw, or a sealed batch with anything in it.
pub fn wal_segment(input: &[u8]) {
    let Some((&records, bytes)) = input.split_first() else { return };
    check_segment(bytes);
    let segment = segment_around(bytes, records);
    let (read, end) = check_segment(&segment);
    // All of the batch or none of it: a batch that is sealed but makes no sense is left out as a whole.
    match end {
        SegmentEnd::Clean => assert_eq!(read, u64::from(records)),
        SegmentEnd::Torn { offset, .. } | SegmentEnd::Damaged { offset, .. } => assert_eq!((read, offset), (0, 8192)),
    }
}
