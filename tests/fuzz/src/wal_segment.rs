//! Fuzzes the reading of log segments.

use rondo_storage::testing::segment_around;
use rondo_storage::wal::{SegmentEnd, check_segment};

/// Reads the input as a raw log segment, and as the content of a sealed batch.
pub fn wal_segment(input: &[u8]) {
    let Some((&records, bytes)) = input.split_first() else { return };
    check_segment(bytes);
    let segment = segment_around(bytes, records);
    let (read, end) = check_segment(&segment);
    // Batches are atomic: a sealed batch with invalid content is dropped as a whole.
    match end {
        SegmentEnd::Clean => assert_eq!(read, u64::from(records)),
        SegmentEnd::Torn { offset, .. } | SegmentEnd::Damaged { offset, .. } => assert_eq!((read, offset), (0, 8192)),
    }
}
