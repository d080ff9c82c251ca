//! The on-disk formats with their samples and readers, for fuzzing and property tests.
//!
//! A fuzzer cannot guess a checksum, so each [`Format`] can compute valid checksums over arbitrary bytes. The reader
//! then gets input that only a broken or hostile writer produces. It may reject or accept that input, but must not
//! panic, and accepted input must survive a round trip unchanged.
//!
//! Log batches have separate entry points: [`segment_around`] and [`crate::wal::check_segment`].

use crate::backup::{BackupManifest, KeyspaceRule, RunFile, ShardPart};
use crate::catalogue;
use crate::checked_json::CheckedJson;
use crate::limits::PAGE_BYTES;
use crate::manifest::{self, Manifest};
use crate::node_dir::Identity;
use crate::node_dir::birthmark::Birthmark;
use crate::node_dir::identity::{self, Written};
use crate::record::Lsn;
use crate::runs::samples;
use crate::sorted_store::Engine;
use crate::wal::format::{
    BATCH_HEADER_BYTES, HEAD_CHECKED_BYTES, RECORD_HEAD_BYTES, RecordHead, SEGMENT, record_crc, seal_batch,
};
use crate::wal::{DATA_AT, SegmentHeader};
use crate::wounds::{self, Wound, WoundCause, Wounds};
use rondo_protocol::ring::Token;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;

/// An on-disk format whose decoder can be fuzzed separately.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// A shard's `manifest` file, which records its last checkpoint and the extent of its log.
    Manifest,
    /// A node's `identity` file.
    Identity,
    /// A shard's `wounds` file, which lists the ranges with lost data.
    Wounds,
    /// The footer of a run file.
    RunFooter,
    /// One record in a run file.
    RunRecord,
    /// The Bloom filter file of a run.
    RunFilter,
    /// The outline file of a run, which holds the run's sparse index.
    RunOutline,
    /// The file name of a run, which encodes its age and token range.
    RunName,
    /// The header of a log segment.
    SegmentHeader,
    /// The manifest of a backup.
    BackupManifest,
    /// A key name in a catalogue.
    CatalogueName,
    /// The header of a catalogue.
    CatalogueHeader,
    /// The compaction statistics file, which says how many bytes of each run have been overwritten.
    Replaced,
    /// The list of the runs that must exist.
    Inventory,
    /// The compression dictionaries of a run.
    DictionaryTable,
    /// An object that is compressed with a dictionary.
    CompressedObject,
}

impl Format {
    pub const ALL: [Format; 16] = [
        Format::Manifest,
        Format::Identity,
        Format::Wounds,
        Format::RunFooter,
        Format::RunRecord,
        Format::RunFilter,
        Format::SegmentHeader,
        Format::BackupManifest,
        Format::RunOutline,
        Format::RunName,
        Format::CatalogueName,
        Format::CatalogueHeader,
        Format::Replaced,
        Format::Inventory,
        Format::DictionaryTable,
        Format::CompressedObject,
    ];

    /// Returns a valid encoded sample of this format, with a value in every field.
    pub fn sample(self) -> Vec<u8> {
        match self {
            Format::Manifest => manifest::FILE.format.encode(&sample_manifest()),
            Format::Identity => identity::FILE.format.encode(&sample_identity()),
            Format::Wounds => wounds::FILE.format.encode(&sample_wounds()),
            Format::RunFooter => samples::footer(),
            Format::RunRecord => samples::record(),
            Format::RunFilter => samples::filter(),
            Format::RunOutline => samples::outline(),
            Format::RunName => samples::name(),
            Format::DictionaryTable => samples::table(),
            Format::CompressedObject => samples::compressed_object(),
            Format::SegmentHeader => SEGMENT.encode(&SegmentHeader {
                shard: 2,
                first_lsn: Lsn(1),
                salt: 7,
                bytes: 1 << 20,
                replaces: true,
                is_reused: true,
            }),
            Format::BackupManifest => sample_backup().encode(),
            Format::CatalogueName => catalogue::samples::name(),
            Format::CatalogueHeader => catalogue::samples::header(),
            Format::Inventory => samples::INVENTORY.encode(&samples::RunInventory::sample()),
            Format::Replaced => samples::REPLACED.encode(&BTreeMap::from([("run-1", 4096), ("run-2", 0)])),
        }
    }

    /// Writes valid checksums into `bytes`, if the buffer is long enough to hold them.
    pub fn seal(self, bytes: &mut Vec<u8>) {
        match self {
            Format::RunFooter => put_crc(bytes, 76, |bytes| rondo_checksum::crc32c(&bytes[..76])),
            Format::RunRecord => put_crc(bytes, 0, |bytes| rondo_checksum::crc32c(&bytes[4..])),
            Format::RunFilter => samples::seal_filter(bytes),
            Format::RunOutline => {
                let at = samples::outline_checksum_at(bytes).unwrap_or(bytes.len());
                put_crc(bytes, at, |bytes| rondo_checksum::crc32c(&bytes[..at]));
            }
            Format::DictionaryTable => {
                let at = bytes.len().saturating_sub(4);
                put_crc(bytes, at, |bytes| samples::table_checksum(&bytes[..at]));
            }
            Format::RunName | Format::CompressedObject => {}
            Format::Manifest
            | Format::Identity
            | Format::Wounds
            | Format::SegmentHeader
            | Format::BackupManifest
            | Format::Inventory
            | Format::Replaced => {
                let end = bytes.trim_ascii_end().len();
                let line = bytes[..end].iter().rposition(|&byte| byte == b'\n').map_or(0, |at| at + 1);
                bytes.truncate(line);
                let crc = format!("crc32c {:08x}\n", rondo_checksum::crc32c(bytes));
                bytes.extend_from_slice(crc.as_bytes());
            }
            Format::CatalogueName | Format::CatalogueHeader => catalogue::samples::seal(bytes),
        }
    }

    /// Decodes `bytes` in this format and encodes the result again, for round-trip tests. Returns `None` if decoding
    /// fails.
    pub fn read(self, bytes: &[u8]) -> Option<Vec<u8>> {
        match self {
            Format::Manifest => reread::<Manifest>(manifest::FILE.format, bytes),
            Format::Identity => reread::<Written>(identity::FILE.format, bytes),
            Format::Wounds => reread::<Wounds>(wounds::FILE.format, bytes),
            Format::RunFooter => samples::read_footer(bytes),
            Format::RunRecord => samples::read_record(bytes),
            Format::RunFilter => samples::read_filter(bytes),
            Format::RunOutline => samples::read_outline(bytes),
            Format::RunName => samples::read_name(bytes),
            Format::DictionaryTable => samples::read_table(bytes),
            Format::CompressedObject => samples::read_compressed_object(bytes),
            Format::SegmentHeader => reread::<SegmentHeader>(SEGMENT, bytes),
            Format::BackupManifest => Some(BackupManifest::decode(bytes).ok()?.encode()),
            Format::CatalogueName => catalogue::samples::read_name(bytes),
            Format::CatalogueHeader => catalogue::samples::read_header(bytes),
            Format::Inventory => reread::<samples::RunInventory>(samples::INVENTORY, bytes),
            Format::Replaced => reread::<BTreeMap<String, u64>>(samples::REPLACED, bytes),
        }
    }
}

fn reread<T: Serialize + DeserializeOwned>(format: CheckedJson, bytes: &[u8]) -> Option<Vec<u8>> {
    Some(format.encode(&format.decode::<T>(bytes).ok()?))
}

/// Writes a four-byte checksum at `at`, if it fits.
fn put_crc(bytes: &mut [u8], at: usize, crc: impl Fn(&[u8]) -> u32) {
    if at + 4 <= bytes.len() {
        let crc = crc(bytes);
        bytes[at..at + 4].copy_from_slice(&crc.to_le_bytes());
    }
}

fn sample_manifest() -> Manifest {
    Manifest {
        hlc_bound: 6,
        first_segment: Lsn(3),
        end: Lsn(12),
        is_sealed: true,
        is_wounded: true,
        wounds_noted: 0,
        ..Manifest::new(1, 11, Lsn(10))
    }
}

fn sample_identity() -> Written {
    let identity = Identity {
        cluster_id: 0xABCD << 70,
        node_name: "n1".to_owned(),
        incarnation: 3,
        is_clean: true,
        shards: 4,
        engine: Engine::Lsm,
        vnode_bits: 10,
        layout: 2,
    };
    Written { identity, birthmark: Birthmark::default() }
}

fn sample_wounds() -> Wounds {
    let mut wounds = Wounds::default();
    for (at, cause) in WoundCause::ALL.into_iter().enumerate() {
        let from = Token((at as u128) << 100);
        let (keys, what) = ((at != 0).then_some(at as u64), format!("{cause} at byte {at}"));
        wounds.add(Wound {
            from,
            to: Token(from.0 + 9),
            upto: Lsn(50),
            keys,
            cause,
            what,
            found_at_unix: 1_795_636_277,
        });
    }
    wounds
}

fn sample_backup() -> BackupManifest {
    let run = RunFile {
        name: "shard-000-0000.run".to_owned(),
        bytes: 4096,
        crc32c: 0x89ab_cdef,
        records: 2,
        from: Token(5),
        to: Token(1 << 100),
    };
    let (runs, wounds) = (vec![run], sample_wounds());
    let part = ShardPart { shard: 0, lineage: 11, upto: 10, after: 4, hlc_bound: 6, runs, wounds, mark: None };
    BackupManifest {
        id: "20261125T195117.123Z-n1".to_owned(),
        parent: Some("20261125T185117.123Z-n1".to_owned()),
        created_unix: 1_795_636_277,
        cluster: "abcd".to_owned(),
        node: "n1".to_owned(),
        incarnation: 3,
        vnode_bits: 10,
        keyspace: None,
        keyspaces: vec![KeyspaceRule { name: "default".to_owned(), policy: "lww".to_owned() }],
        shards: vec![part],
        cover: None,
    }
}

/// Builds a log segment with one batch of `records` records and valid checksums, which a fuzzer could not guess.
/// `payload` supplies the batch's directory and record bodies, and is padded with zeros if it is too short.
pub fn segment_around(payload: &[u8], records: u8) -> Vec<u8> {
    let head = BATCH_HEADER_BYTES + RECORD_HEAD_BYTES * usize::from(records);
    let used = head.max(BATCH_HEADER_BYTES + payload.len());
    let bytes = DATA_AT + used.next_multiple_of(PAGE_BYTES);
    let header =
        SegmentHeader { shard: 0, first_lsn: Lsn(1), salt: 7, bytes: bytes as u64, replaces: false, is_reused: false };
    let mut segment = vec![0; bytes];
    let (pages, batch) = segment.split_at_mut(DATA_AT);
    header.encode(pages);
    batch[BATCH_HEADER_BYTES..BATCH_HEADER_BYTES + payload.len()].copy_from_slice(payload);
    seal_whatever(header.salt, header.first_lsn, records.into(), &mut batch[..used]);
    segment
}

/// Writes valid checksums into the log batch `batch`, even if its content is malformed.
fn seal_whatever(salt: u64, first_lsn: Lsn, records: usize, batch: &mut [u8]) {
    let (head, bodies) = batch.split_at_mut(BATCH_HEADER_BYTES + RECORD_HEAD_BYTES * records);
    let (mut lsn, mut rest) = (first_lsn, &*bodies);
    for place in head[BATCH_HEADER_BYTES..].chunks_exact_mut(RECORD_HEAD_BYTES) {
        let record = RecordHead::decode(place);
        if let Some((body, after)) = rest.split_at_checked(record.routed_bytes + record.object_bytes) {
            let (routed, object) = body.split_at(record.routed_bytes);
            place[24..28].copy_from_slice(&rondo_checksum::crc32c(routed).to_le_bytes());
            let crc = record_crc(salt, lsn, place, object);
            place[HEAD_CHECKED_BYTES..].copy_from_slice(&crc.to_le_bytes());
            rest = after;
        }
        lsn = lsn.next();
    }
    seal_batch(salt, first_lsn, records, bodies.len(), head);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::{Index, select};

    #[test]
    fn what_was_written_is_read_as_it_was() {
        for format in Format::ALL {
            let mut sample = format.sample();
            assert_eq!(format.read(&sample).as_ref(), Some(&sample), "{format:?}");
            format.seal(&mut sample);
            assert_eq!(sample, format.sample(), "{format:?} has its checksums where they belong");
        }
    }

    #[test]
    fn no_flipped_bit_and_no_cut_makes_another_value() {
        // A run name has no checksum: the file system protects it. A compressed object has that of its record.
        for format in
            Format::ALL.into_iter().filter(|format| !matches!(format, Format::RunName | Format::CompressedObject))
        {
            let sample = format.sample();
            let check = |bytes: &[u8], what: &str| {
                let read = format.read(bytes);
                assert!(read.is_none() || read.as_ref() == Some(&sample), "{format:?}, {what}");
            };
            for bit in 0..sample.len() * 8 {
                let mut bytes = sample.clone();
                bytes[bit / 8] ^= 1 << (bit % 8);
                check(&bytes, &format!("bit {bit}"));
            }
            for length in 0..sample.len() {
                check(&sample[..length], &format!("the first {length} bytes"));
            }
        }
    }

    /// A mutation of the sample: an offset, the bytes to write there, and an optional length to truncate it to.
    fn change() -> impl Strategy<Value = (Index, Vec<u8>, Option<Index>)> {
        let bytes = prop_oneof![
            prop::collection::vec(any::<u8>(), 1..24),
            select(vec![vec![0; 8], vec![0xFF; 8], vec![0xFF; 2], vec![0xFF, 0xFF, 0xFF, 0x7F], vec![1, 0, 0, 0]]),
        ];
        (any::<Index>(), bytes, prop::option::weighted(0.2, any::<Index>()))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4096))]

        /// Mutated samples with valid checksums, which rondo itself never writes.
        #[test]
        fn what_a_strange_writer_sealed_is_refused_or_stays_what_it_is(
            format in select(Format::ALL.to_vec()),
            changes in prop::collection::vec(change(), 1..4),
        ) {
            let mut bytes = format.sample();
            for (at, over, end) in changes {
                if let Some(end) = end {
                    bytes.truncate(end.index(bytes.len() + 1));
                }
                let at = at.index(bytes.len() + 1);
                bytes.splice(at..(at + over.len()).min(bytes.len()), over);
            }
            format.seal(&mut bytes);
            if let Some(taken) = format.read(&bytes) {
                prop_assert_eq!(format.read(&taken), Some(taken.clone()));
                // Re-encoding adds at most zero padding.
                prop_assert!(taken.len() <= bytes.len() + DATA_AT);
            }
        }
    }
}
