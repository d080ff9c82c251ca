//! The header and the named values in the engine.
//!
//! Each is protected as a whole and stored in pieces: sled puts large values into files that it never syncs. A document of which only some
//! pieces were replaced fails its checksum, and counts as missing.

use super::engine::damaged;
use super::names::NameTable;
use super::ranges::TokenRanges;
use crate::record::Lsn;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;

/// The first bytes of the engine's keys.
const HEADER: u8 = 0;
const VALUE: u8 = 1;
/// Sixteen pieces, a leaf of sled, stay below the size from which it makes a file.
const PIECE_BYTES: usize = 2048;
pub(super) const VERSION: u32 = 1;

/// Small values that a shard keeps over restarts, and can do without.
pub type NamedValues = BTreeMap<String, Bytes>;

/// The state of the store that the names describe.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct CatalogueHeader {
    pub(super) version: u32,
    pub(super) seal: u64,
    /// The store's last record.
    pub(super) upto: Lsn,
    pub(super) names: u64,
    /// The wrapping sum of the checksums of all names.
    pub(super) checksum: u64,
    pub(super) stale: TokenRanges,
    /// The token at which the scan for larger samples continues.
    pub(super) entering_from: Option<u128>,
    /// The keyspaces that are not complete, each with its level and the level from which on it is counted.
    pub(super) sampled: Vec<(Vec<u8>, u8, u8)>,
}

impl NameTable {
    pub(super) fn header(&self) -> io::Result<CatalogueHeader> {
        let pieces = self.engine.range(&[HEADER], &[VALUE]).map(|pair| Ok(pair?.1)).collect::<io::Result<Vec<_>>>()?;
        let header: CatalogueHeader = serde_json::from_slice(&self.codec.verify(&pieces.concat())?)?;
        if header.version == VERSION { Ok(header) } else { Err(damaged("another version of rondo has written it")) }
    }

    pub(super) fn put_header(&self, header: &CatalogueHeader) -> io::Result<()> {
        self.put_pieces(&[HEADER], &self.codec.protect(&serde_json::to_vec(header)?))
    }

    /// The values that are whole.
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

    /// An empty value is removed.
    pub(super) fn put_value(&self, name: &str, value: &[u8]) -> io::Result<()> {
        let prefix = [&[VALUE], &self.codec.hash(name.as_bytes())[..]].concat();
        let stored = (!value.is_empty()).then(|| self.codec.protect(&[name.as_bytes(), &[0], value].concat()));
        self.put_pieces(&prefix, &stored.unwrap_or_default())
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
