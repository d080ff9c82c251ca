//! The dictionary table of a run of version 2, and its encoding.
//!
//! ```text
//! u16 keyspaces | u16 dictionaries
//! keyspaces:    u8 length, name | u64 since | u64 plain bytes | u64 stored bytes
//! dictionaries: u16 index of the keyspace | u32 generation | u64 plain bytes | u32 length, bytes
//! u32 CRC of the run's identity and of all before
//! ```

use super::CompressedBytes;
use super::dictionary::{Dictionary, decompress, plain_length};
use crate::bytes_at::{u16_at, u32_at, u64_at};
use crate::limits::{DICTIONARY_BYTES, RUN_DICTIONARIES_MAX};
use crate::runs::file::record::{Codec, damaged};
use std::io;
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub(crate) struct DictionaryTable {
    /// The keyspaces that have compressed objects in the run, or any objects if their compression was on.
    pub(super) keyspaces: Vec<TableKeyspace>,
    pub(super) dictionaries: Vec<TableDictionary>,
}

#[derive(Clone, Debug)]
pub(super) struct TableKeyspace {
    pub(super) name: Vec<u8>,
    /// The epoch in which compression was turned on; 0 if it was off, and `bytes` counts only compressed objects.
    pub(super) since: u64,
    /// All objects of the keyspace in the run, also those that did not shrink.
    pub(super) bytes: CompressedBytes,
}

#[derive(Clone, Debug)]
pub(super) struct TableDictionary {
    /// An index into [`DictionaryTable::keyspaces`].
    pub(super) keyspace: usize,
    /// Grows each time that a dictionary replaces another one of the keyspace.
    pub(super) generation: u32,
    /// The plain size of the objects that use this dictionary, in bytes.
    pub(super) served_bytes: u64,
    pub(super) dictionary: Arc<Dictionary>,
}

impl TableDictionary {
    pub(super) fn is(&self, keyspace: usize, dictionary: &Arc<Dictionary>) -> bool {
        self.keyspace == keyspace && Arc::ptr_eq(&self.dictionary, dictionary)
    }
}

impl DictionaryTable {
    pub(crate) fn is_empty(&self) -> bool {
        self.keyspaces.is_empty()
    }

    pub(super) fn keyspace(&self, name: &[u8]) -> Option<&TableKeyspace> {
        self.keyspaces.iter().find(|keyspace| keyspace.name == name)
    }

    /// Returns the object that a record stores as `payload`, unless it is longer than `bytes_max`.
    ///
    /// # Errors
    /// `InvalidData` if the record names a dictionary that the run lacks, or cannot be decompressed.
    pub(crate) fn expand(&self, codec: Codec, payload: &[u8], bytes_max: usize) -> io::Result<Vec<u8>> {
        let dictionary = match codec {
            Codec::Plain => return Ok(payload.to_vec()),
            Codec::Zstd => None,
            Codec::Dictionary(index) => {
                let missing = || damaged(format!("a record needs dictionary {index}, which its file lacks"));
                Some(&*self.dictionaries.get(usize::from(index)).ok_or_else(missing)?.dictionary)
            }
        };
        match plain_length(payload)? {
            length if bytes_max < length => Err(damaged(format!("a compressed object of {length} bytes is too long"))),
            _ => decompress(payload, dictionary),
        }
    }

    /// The address and size of each dictionary in memory. Runs that share a dictionary return the same address.
    pub(crate) fn memory(&self) -> impl Iterator<Item = (usize, usize)> {
        self.dictionaries.iter().map(|entry| (Arc::as_ptr(&entry.dictionary).addr(), entry.dictionary.memory_bytes()))
    }

    /// The length of the encoded table; 0 if the run needs none.
    pub(crate) fn encoded_bytes(&self) -> usize {
        let keyspaces: usize = self.keyspaces.iter().map(|keyspace| 25 + keyspace.name.len()).sum();
        let dictionaries: usize = self.dictionaries.iter().map(|entry| 18 + entry.dictionary.bytes().len()).sum();
        if self.is_empty() { 0 } else { 8 + keyspaces + dictionaries }
    }

    /// Encodes the table of the run with this `identity`. The table of another run therefore fails the checksum.
    pub(crate) fn encode(&self, identity: u64) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend([self.keyspaces.len(), self.dictionaries.len()].map(|count| (count as u16).to_le_bytes()).concat());
        for TableKeyspace { name, since, bytes } in &self.keyspaces {
            out.push(name.len() as u8);
            out.extend_from_slice(name);
            out.extend([*since, bytes.plain, bytes.stored].map(u64::to_le_bytes).concat());
        }
        for TableDictionary { keyspace, generation, served_bytes, dictionary } in &self.dictionaries {
            out.extend((*keyspace as u16).to_le_bytes());
            out.extend(generation.to_le_bytes());
            out.extend(served_bytes.to_le_bytes());
            out.extend((dictionary.bytes().len() as u32).to_le_bytes());
            out.extend_from_slice(dictionary.bytes());
        }
        out.extend(DictionaryTable::checksum(identity, &out).to_le_bytes());
        out
    }

    pub(crate) fn checksum(identity: u64, content: &[u8]) -> u32 {
        rondo_checksum::crc32c(&[&identity.to_le_bytes(), content].concat())
    }

    /// Decodes the table of the run with this `identity`. Returns `None` if it is damaged.
    pub(crate) fn decode(identity: u64, bytes: &[u8]) -> Option<DictionaryTable> {
        let (mut rest, crc) = bytes.split_last_chunk()?;
        if DictionaryTable::checksum(identity, rest) != u32::from_le_bytes(*crc) {
            return None;
        }
        let (counts, mut table) = (rest.split_off(..4)?, DictionaryTable::default());
        for _ in 0..u16_at(counts, 0) {
            let length = usize::from(*rest.split_off_first()?);
            let (name, numbers) = (rest.split_off(..length)?.to_vec(), rest.split_off(..24)?);
            let bytes = CompressedBytes { plain: u64_at(numbers, 8), stored: u64_at(numbers, 16) };
            table.keyspaces.push(TableKeyspace { name, since: u64_at(numbers, 0), bytes });
        }
        for index in 0..usize::from(u16_at(counts, 2)) {
            let head = rest.split_off(..18)?;
            let (keyspace, length) = (usize::from(u16_at(head, 0)), u32_at(head, 14) as usize);
            if RUN_DICTIONARIES_MAX <= index || table.keyspaces.len() <= keyspace || DICTIONARY_BYTES < length {
                return None;
            }
            let (generation, served_bytes) = (u32_at(head, 2), u64_at(head, 6));
            let dictionary = Dictionary::load(rest.split_off(..length)?)?;
            table.dictionaries.push(TableDictionary { keyspace, generation, served_bytes, dictionary });
        }
        rest.is_empty().then_some(table)
    }
}
