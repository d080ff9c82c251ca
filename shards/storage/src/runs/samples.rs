//! Sample encodings and decoders of the parts of a run file, for [`crate::testing::Format`].

pub(crate) use super::compaction::replaced::FORMAT as REPLACED;
use super::compression::{Compressor, DictionaryTable, Library};
use super::file::format::{FOOTER_BYTES, Footer};
use super::file::record;
use super::file::record::{Codec, Entry, Kind, Spot, write_record};
use super::indexes::outline::{Outline, OutlineBuilder};
pub(crate) use super::inventory::{FORMAT as INVENTORY, RunInventory};
use crate::filter::{FILTER_HEAD_BYTES, FilterBuilder, KeyFilter, RunFilter, seal};
use crate::limits::{DictionaryLimits, OBJECT_BYTES_MAX};
use crate::purge::Purgeable;
use crate::record::Lsn;
use bytes::Bytes;
use rkyv::util::AlignedVec;
use rondo_protocol::ring::{Token, TokenRange};
use std::sync::LazyLock;

/// Returns an encoded sample run footer, with a value in every field.
pub(crate) fn footer() -> Vec<u8> {
    let (since, upto, directory_crc) = (Lsn(3), Lsn(9), 5);
    let purgeable = Purgeable { count: 1, bytes: 100, latest: 7 };
    Footer {
        since,
        upto,
        summary_at: 4096,
        directory_at: 8192,
        stretches: 2,
        directory_crc,
        purgeable,
        table_bytes: 90,
    }
    .encode()
    .to_vec()
}

/// Decodes a run footer and encodes it again, for round-trip tests.
pub(crate) fn read_footer(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(Footer::decode(bytes.get(..FOOTER_BYTES)?, 1 << 40).ok()?.encode().to_vec())
}

pub(crate) fn record() -> Vec<u8> {
    let mut bytes = Vec::new();
    write_record(&mut bytes, b"a token of 16 bytes, and a key", Lsn(7), Kind::Object, b"an object");
    bytes
}

/// Decodes a run record and encodes it again, for round-trip tests.
pub(crate) fn read_record(bytes: &[u8]) -> Option<Vec<u8>> {
    let record = record::read_record(Bytes::copy_from_slice(bytes)).ok()?;
    let mut written = Vec::new();
    record::encode_record(&mut written, record.key(), record.lsn(), (record.kind(), record.codec()), record.payload());
    Some(written)
}

/// A table with one trained dictionary, and an object that was compressed with it.
static COMPRESSED: LazyLock<(DictionaryTable, Vec<u8>)> = LazyLock::new(|| {
    let library = Library::default();
    library.set([(b"k".to_vec(), 3)].into(), [].into_iter());
    let limits = DictionaryLimits { dictionary_bytes: 400, sample_bytes: 4000, training_interval_bytes: u64::MAX };
    let mut compressor = Compressor::new(&library, limits).expect("a keyspace is compressed");
    let mut compress = |number: u32| {
        let object = format!(
            r#"{{"order":{number},"customer":"customer {}","state":"waiting for the parcel service","currency":"EUR","gift":false}}"#,
            number * 7919
        );
        let (codec, frame) = compressor.compress(b"a token 16 bytes\x01\0key", object.as_bytes())?;
        (codec == Codec::Dictionary(0)).then(|| frame.to_vec())
    };
    let frame = (0..100).find_map(&mut compress).expect("the objects are alike");
    (compressor.finish(), frame)
});

pub(crate) fn table() -> Vec<u8> {
    COMPRESSED.0.encode(7)
}

pub(crate) fn table_checksum(content: &[u8]) -> u32 {
    DictionaryTable::checksum(7, content)
}

/// Decodes a dictionary table and encodes it again. Also uses its dictionary, to check that this does not panic.
pub(crate) fn read_table(bytes: &[u8]) -> Option<Vec<u8>> {
    let table = DictionaryTable::decode(7, bytes)?;
    core::hint::black_box(table.expand(Codec::Dictionary(0), &COMPRESSED.1, OBJECT_BYTES_MAX).is_ok());
    Some(table.encode(7))
}

pub(crate) fn compressed_object() -> Vec<u8> {
    COMPRESSED.1.clone()
}

/// Returns `frame` if it can be decompressed with the dictionary of [`table`].
pub(crate) fn read_compressed_object(frame: &[u8]) -> Option<Vec<u8>> {
    let object = COMPRESSED.0.expand(Codec::Dictionary(0), frame, OBJECT_BYTES_MAX).ok()?;
    assert!(object.len() <= OBJECT_BYTES_MAX);
    Some(frame.to_vec())
}

/// Returns an encoded sample Bloom filter. A filter is partitioned by token range. In the sample, the first partition
/// holds keys, another matches every key, and the rest are empty.
pub(crate) fn filter() -> Vec<u8> {
    let mut filter = FilterBuilder::default();
    (0..40).for_each(|key| filter.add(Token((key << 64) | (key * 0x9E37_79B9_7F4A_7C15))));
    filter.open(TokenRange::new(9 << 124, 9 << 124 | 1));
    filter.finish(7).encoded().expect("it is known").to_vec()
}

/// Writes the correct length and checksum into the header of an encoded filter.
pub(crate) fn seal_filter(bytes: &mut [u8]) {
    if let Some(length) = bytes.len().checked_sub(FILTER_HEAD_BYTES) {
        seal(bytes, length);
    }
}

/// Decodes a Bloom filter and encodes it again, for round-trip tests. Also queries the filter, to check that this does
/// not panic.
pub(crate) fn read_filter(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut aligned = AlignedVec::new();
    aligned.extend_from_slice(bytes);
    let filter = RunFilter::decode(aligned).ok()?;
    let written = filter.encoded()?.to_vec();
    let filter = KeyFilter::of_filters(vec![filter]);
    let strangers = (0..1000_u128).map(|key| key.wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835));
    core::hint::black_box(strangers.filter(|&token| filter.contains(Token(token))).count());
    Some(written)
}

/// Returns an encoded sample outline, with a few fences and purge-time buckets.
pub(crate) fn outline() -> Vec<u8> {
    let mut outline = OutlineBuilder::new(TokenRange::new(1 << 100, 9 << 100));
    for key in 1..=9 {
        let spot = Spot { kind: Kind::Object, bytes: 3000, offset: 1096 + 3000 * key };
        outline.add(
            Token(u128::from(key) << 100),
            &Entry { spot, lsn: Lsn(key), digest: 0, purge_at: key % 3, plain_bytes: 0 },
        );
    }
    outline.finish(7, 1 << 20).encode()
}

/// Returns the offset of the checksum in an encoded outline file.
pub(crate) fn outline_checksum_at(bytes: &[u8]) -> Option<usize> {
    Outline::checksum_at(bytes)
}

/// Decodes an outline file and encodes it again. Asserts that no index entry yields an empty byte range.
pub(crate) fn read_outline(bytes: &[u8]) -> Option<Vec<u8>> {
    let outline = Outline::decode(bytes).ok()?;
    let TokenRange { first: Token(from), last: Token(to) } = outline.fences.tokens;
    let windows = [from, from.midpoint(to), to].map(|token| outline.fences.thinned(1).window(Token(token)));
    assert!(windows.iter().flatten().all(|window| !window.is_empty()), "{windows:?}");
    Some(outline.encode())
}

pub(crate) fn name() -> Vec<u8> {
    format!("run-00000002-00000005-00000009-0a-00003-00001-{:016x}.{:032x}-{:032x}", 77, 1_u128 << 100, 1_u128 << 120)
        .into()
}

/// Parses the file name of a run and formats it again, for round-trip tests.
pub(crate) fn read_name(bytes: &[u8]) -> Option<Vec<u8>> {
    Some(super::RunName::parse(core::str::from_utf8(bytes).ok()?)?.to_string().into())
}
