//! Stores the metadata of the catalogue in its embedded database. Each item is called a *document*: either the
//! catalogue's header, or a named value that a version up to 0.6.0 has stored.
//!
//! Each document is checksummed or encrypted as a whole. It is then stored in small pieces, because sled puts large
//! values into files that it never syncs. A partly updated document fails its checksum and counts as missing.

use super::codec::Codec;
use super::engine::damaged;
use super::names::NameTable;
use super::ranges::TokenRanges;
use super::sampling::LEVEL_MAX;
use super::sizes::BYTE_LEVEL_MAX;
use super::values::NamedValues;
use crate::cluster_keys::Keyring;
use crate::record::{Lsn, LsnNumber};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;

/// The first byte of the database keys that hold the header of the catalogue. Each other kind of entry has its own
/// first byte.
const HEADER: u8 = 0;
const VALUE: u8 = 1;
/// The size, in bytes, of the pieces in which large metadata values are written to the embedded database. A leaf page
/// of sled holds sixteen pieces. At this size the page is small enough that sled does not move it to a separate file.
const PIECE_BYTES: usize = 2048;
pub(super) const VERSION: u32 = 1;

/// The header of the catalogue. It records which state of the sorted store the catalogue reflects.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct CatalogueHeader {
    pub(super) version: u32,
    pub(super) seal: u64,
    /// The LSN of the sorted store's last record when the header was written.
    #[serde(with = "LsnNumber")]
    pub(super) upto: Lsn,
    pub(super) names: u64,
    /// The wrapping sum of the checksums of all key names in the catalogue.
    pub(super) checksum: u64,
    pub(super) stale: TokenRanges,
    /// The token at which a background scan of the store resumes; `None` if no scan is running. After a keyspace's
    /// sample is enlarged, this scan adds the newly sampled keys to the catalogue.
    pub(super) entering_from: Option<u128>,
    /// The keyspaces for which only a sample of the key names is indexed, as
    /// `(keyspace, target level, complete level)`. At level L, one key in 2^L is sampled. The complete level is the
    /// lowest one whose sampled keys are all indexed already.
    pub(super) sampled: Vec<(Vec<u8>, u8, u8)>,
    /// The target and the complete byte level of each keyspace in `sampled`. A keyspace without them has no sample by
    /// size yet.
    #[serde(default)]
    pub(super) byte_levels: Vec<(u8, u8)>,
}

impl CatalogueHeader {
    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has only numbers and lists")
    }

    pub(super) fn decode(bytes: &[u8]) -> io::Result<CatalogueHeader> {
        let header: CatalogueHeader = serde_json::from_slice(bytes)?;
        if header.version != VERSION {
            return Err(damaged(format!("unsupported header version {}, expected {VERSION}", header.version)));
        }
        let is_level = |(_, level, counted_level): &(_, u8, u8)| level <= counted_level && *counted_level <= LEVEL_MAX;
        let is_byte_level =
            |(level, counted_level): &(u8, u8)| level <= counted_level && *counted_level <= BYTE_LEVEL_MAX;
        let is_valid = header.stale.is_in_order()
            && header.byte_levels.iter().all(is_byte_level)
            && header.sampled.iter().all(is_level);
        if is_valid { Ok(header) } else { Err(damaged("the key catalogue's header is corrupt: it has invalid values")) }
    }
}

impl NameTable {
    pub(super) fn header(&self) -> io::Result<CatalogueHeader> {
        let pieces = self.engine.range(&[HEADER], &[VALUE]).map(|pair| Ok(pair?.1)).collect::<io::Result<Vec<_>>>()?;
        CatalogueHeader::decode(&self.codec.verify(&pieces.concat())?)
    }

    /// True if the header is intact, but was written under an earlier key of `keyring`, or before there was a key.
    pub(super) fn has_earlier_key(&self, keyring: &Keyring) -> bool {
        let opens = |key| NameTable { engine: self.engine.clone(), codec: Codec::new(key) }.header().is_ok();
        keyring.encrypts() && keyring.all().iter().skip(1).map(Some).chain([None]).any(opens) && self.header().is_err()
    }

    pub(super) fn put_header(&self, header: &CatalogueHeader) -> io::Result<()> {
        self.put_pieces(&[HEADER], &self.codec.protect(&header.encode()))
    }

    /// Reads the named values of a version up to 0.6.0. Damaged values are skipped.
    pub(super) fn values(&self) -> io::Result<NamedValues> {
        let mut documents = BTreeMap::<Vec<u8>, Vec<u8>>::new();
        for pair in self.engine.range(&[VALUE], &[VALUE + 1]) {
            let (mut key, piece) = pair?;
            key.truncate(key.len().saturating_sub(size_of::<u32>()));
            documents.entry(key).or_default().extend(piece);
        }
        let decode = |stored: Vec<u8>| {
            let plain = Bytes::from(self.codec.verify(&stored).ok()?);
            let end = plain.iter().position(|byte| *byte == 0)?;
            Some((str::from_utf8(&plain[..end]).ok()?.to_owned(), plain.slice(end + 1..)))
        };
        Ok(documents.into_values().filter_map(decode).collect())
    }

    fn put_pieces(&self, prefix: &[u8], stored: &[u8]) -> io::Result<()> {
        let key = |number: u32| [prefix, &number.to_be_bytes()].concat();
        let mut count = 0;
        for piece in stored.chunks(PIECE_BYTES) {
            self.engine.put(&key(count), piece)?;
            count += 1;
        }
        let surplus = self.engine.range(&key(count), &key(u32::MAX)).collect::<io::Result<Vec<_>>>()?;
        surplus.iter().try_for_each(|(key, _)| self.engine.remove(key))
    }
}
