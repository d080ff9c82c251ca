//! A dictionary outside the table of its run, on its way to another replica.

use super::DictionaryTable;
use super::dictionary::{Dictionary, decompress};
use crate::limits::DICTIONARY_BYTES;
use bytes::Bytes;
use rondo_protocol::repair::messages::PageDictionary;
use std::io;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Clone, Debug)]
pub(crate) struct ForeignDictionary {
    /// The epoch in which the compression of its keyspace was turned on.
    pub(super) since: u64,
    pub(super) generation: u32,
    pub(super) dictionary: Arc<Dictionary>,
}

impl DictionaryTable {
    pub(crate) fn foreign(&self, index: u8) -> Option<ForeignDictionary> {
        let entry = self.dictionaries.get(usize::from(index))?;
        let since = self.keyspaces[entry.keyspace].since;
        Some(ForeignDictionary { since, generation: entry.generation, dictionary: Arc::clone(&entry.dictionary) })
    }
}

impl ForeignDictionary {
    pub(crate) fn is_same(&self, other: &ForeignDictionary) -> bool {
        self.since == other.since && Arc::ptr_eq(&self.dictionary, &other.dictionary)
    }

    pub(crate) fn for_page(&self) -> PageDictionary {
        let bytes = Bytes::copy_from_slice(self.dictionary.bytes());
        PageDictionary { hash: xxh3_64(&bytes), since: self.since, generation: self.generation, bytes }
    }

    /// Returns `None` if the dictionary is damaged or too large.
    pub(crate) fn of_page(sent: &PageDictionary) -> Option<ForeignDictionary> {
        let is_intact = sent.bytes.len() <= DICTIONARY_BYTES && sent.is_intact();
        let dictionary = is_intact.then(|| Dictionary::load(&sent.bytes))??;
        Some(ForeignDictionary { since: sent.since, generation: sent.generation, dictionary })
    }

    /// Decompresses an object that was compressed with `dictionary`, or without one.
    pub(crate) fn expand(dictionary: Option<&ForeignDictionary>, frame: &[u8]) -> io::Result<Vec<u8>> {
        decompress(frame, dictionary.map(|foreign| &*foreign.dictionary))
    }
}
