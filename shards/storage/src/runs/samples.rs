//! Parts of a run, for [`crate::testing::Format`].

use super::format::{FOOTER_BYTES, Footer};
use super::record::{self, Kind, write_record};
use crate::filter::{FILTER_HEAD_BYTES, FilterBuilder, KeyFilter, RunFilter, seal};
use crate::gone::Purgeable;
use crate::record::Lsn;
use bytes::Bytes;
use rkyv::util::AlignedVec;

/// A footer with something in every field.
pub(crate) fn footer() -> Vec<u8> {
    let (since, upto, directory_crc) = (Lsn(3), Lsn(9), 5);
    let purgeable = Purgeable { count: 1, bytes: 100, latest: 7 };
    Footer { since, upto, summary_at: 4096, directory_at: 8192, stretches: 2, directory_crc, purgeable }
        .encode()
        .to_vec()
}

/// Reads a footer and writes it again.
pub(crate) fn read_footer(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(Footer::decode(bytes.get(..FOOTER_BYTES)?, 1 << 40).ok()?.encode().to_vec())
}

pub(crate) fn record() -> Vec<u8> {
    let mut bytes = Vec::new();
    write_record(&mut bytes, 0, b"a token of 16 bytes, and a key", Lsn(7), Kind::Object, b"an object");
    bytes
}

/// Reads a record and writes it again.
pub(crate) fn read_record(bytes: &[u8]) -> Option<Vec<u8>> {
    let (record, _) = record::read_record(&Bytes::copy_from_slice(bytes)).ok()?;
    let mut written = Vec::new();
    write_record(&mut written, 0, &record.key, record.lsn, record.kind, &record.object);
    Some(written)
}

/// A filter with keys in its first slice, none in most others, and one that is open.
pub(crate) fn filter() -> Vec<u8> {
    let mut filter = FilterBuilder::default();
    (0..40).for_each(|key| filter.add((key << 64) | (key * 0x9E37_79B9_7F4A_7C15)));
    filter.open(9 << 124, 9 << 124 | 1);
    filter.finish(7).encoded().expect("it is known").to_vec()
}

/// Puts the right length and checksum into the head.
pub(crate) fn seal_filter(bytes: &mut [u8]) {
    if let Some(length) = bytes.len().checked_sub(FILTER_HEAD_BYTES) {
        seal(bytes, length);
    }
}

/// Reads a filter, and gives what it would write. Asking it for keys must not panic.
pub(crate) fn read_filter(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut aligned = AlignedVec::new();
    aligned.extend_from_slice(bytes);
    let filter = RunFilter::decode(aligned).ok()?;
    let written = filter.encoded()?.to_vec();
    let filter = KeyFilter::new(usize::MAX).of_runs(vec![filter]);
    let strangers = (0..1000_u128).map(|key| key.wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835));
    core::hint::black_box(strangers.filter(|&token| filter.contains(token)).count());
    Some(written)
}
