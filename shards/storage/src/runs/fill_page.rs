//! The pages of a fill: records as a run stores them, with what the receiver needs to index the compressed ones.
//!
//! ```text
//! records:  as in a run
//! entries:  for each compressed record: u8 dictionary of the page, or 255 | u64 digest | u64 purge time | u32 plain length
//! ```
//! The receiver derives the entry of a plain record from its object, so a page of plain records has no entries.

use super::compression::{DictionaryTable, ForeignDictionary};
use super::file::record::{
    Codec, Entry, Kind, Record, Spot, codec_of, damaged, key_of, length_of, parse_record, write_record,
};
use crate::bytes_at::{u32_at, u64_at};
use crate::keys::stored_key;
use crate::limits::{OBJECT_BYTES_MAX, RUN_DICTIONARIES_MAX};
use crate::record::Lsn;
use bytes::Bytes;
use rondo_protocol::object::KeyedObject;
use rondo_protocol::repair::messages::{PageDictionary, StoredRecords};
use std::io;

/// At least the bytes of a record besides its key and its object.
const RECORD_OVERHEAD_BYTES: usize = 48;
const ENTRY_BYTES: usize = 21;
const NO_DICTIONARY: u8 = u8::MAX;

const _: () = assert!(RUN_DICTIONARIES_MAX < NO_DICTIONARY as usize);

/// Builds one page from the records of several runs.
#[derive(Default)]
pub(super) struct PageBuilder {
    records: Vec<u8>,
    entries: Vec<u8>,
    dictionaries: Vec<ForeignDictionary>,
}

impl PageBuilder {
    pub(super) fn reserve(&mut self, bytes: usize) {
        self.records.reserve(bytes);
    }

    /// Adds `record` of a run with the table `table`. Decompresses it unless `keeps_compression` is set, and also if the
    /// page has too many dictionaries.
    pub(super) fn add(
        &mut self,
        record: Record,
        entry: &Entry,
        table: &DictionaryTable,
        keeps_compression: bool,
    ) -> io::Result<()> {
        let slot = match record.codec() {
            Codec::Zstd if keeps_compression => Some(NO_DICTIONARY),
            Codec::Dictionary(index) if keeps_compression => self.slot_of(table, index),
            Codec::Plain | Codec::Zstd | Codec::Dictionary(_) => None,
        };
        let Some(slot) = slot else {
            self.records.extend_from_slice(record.expanded(table)?.bytes());
            return Ok(());
        };
        self.records.extend_from_slice(record.bytes());
        self.entries.push(slot);
        self.entries.extend_from_slice(&entry.digest.to_le_bytes());
        self.entries.extend_from_slice(&entry.purge_at.to_le_bytes());
        self.entries.extend_from_slice(&entry.plain_bytes.to_le_bytes());
        Ok(())
    }

    fn slot_of(&mut self, table: &DictionaryTable, index: u8) -> Option<u8> {
        let wanted = table.foreign(index)?;
        let slot = self.dictionaries.iter().position(|known| known.is_same(&wanted)).or_else(|| {
            let slot = Some(self.dictionaries.len()).filter(|count| *count < RUN_DICTIONARIES_MAX)?;
            self.dictionaries.push(wanted);
            Some(slot)
        })?;
        Some(slot as u8)
    }

    pub(super) fn finish(self) -> StoredRecords {
        let dictionaries = self.dictionaries.iter().map(ForeignDictionary::for_page).collect();
        StoredRecords { records: self.records.into(), entries: self.entries.into(), dictionaries }
    }
}

/// Encodes `objects`, which ascend, as a page of plain records.
pub fn page_of(objects: &[KeyedObject]) -> StoredRecords {
    let mut records = Vec::with_capacity(objects.iter().map(|keyed| keyed.bytes() + RECORD_OVERHEAD_BYTES).sum());
    for KeyedObject { key, object } in objects {
        write_record(&mut records, &stored_key(key.token(), key.routed()), Lsn(0), Kind::Object, object.bytes());
    }
    StoredRecords::plain(records.into())
}

/// A record of a page whose checksum was verified.
pub(crate) struct PageRecord<'a> {
    pub(crate) key: &'a [u8],
    /// The object as the source stores it.
    pub(crate) payload: &'a [u8],
    pub(crate) compressed: Option<CompressedRecord<'a>>,
}

pub(crate) struct CompressedRecord<'a> {
    pub(super) dictionary: Option<&'a ForeignDictionary>,
    /// Its `spot` and `lsn` have no meaning.
    pub(super) entry: Entry,
}

/// A page that another replica has sent.
pub(crate) struct PageReader<'a> {
    page: &'a StoredRecords,
    dictionaries: Vec<ForeignDictionary>,
}

impl<'a> PageReader<'a> {
    /// # Errors
    /// `InvalidData` if a dictionary is damaged.
    pub(crate) fn new(page: &'a StoredRecords) -> io::Result<PageReader<'a>> {
        let load = |sent: &PageDictionary| {
            ForeignDictionary::of_page(sent).ok_or_else(|| damaged("a dictionary is damaged".to_owned()))
        };
        let dictionaries = page.dictionaries.iter().take(RUN_DICTIONARIES_MAX).map(load).collect::<io::Result<_>>()?;
        Ok(PageReader { page, dictionaries })
    }

    /// Returns the records in their order. An item is `InvalidData` if the record or its entry is damaged; the caller
    /// must stop there.
    pub(crate) fn records(&self) -> impl Iterator<Item = io::Result<PageRecord<'_>>> {
        let mut records = &self.page.records[..];
        let mut entries = &self.page.entries[..];
        core::iter::from_fn(move || (!records.is_empty()).then(|| self.read(&mut records, &mut entries)))
    }

    fn read<'b>(&'b self, records: &mut &'b [u8], entries: &mut &'b [u8]) -> io::Result<PageRecord<'b>> {
        let (kind, _, payload) = parse_record(records)?;
        let (record, rest) = records.split_at(length_of(records)?);
        *records = rest;
        if kind != Kind::Object {
            return Err(damaged("a record has no object".to_owned()));
        }
        let compressed = (codec_of(record) != Codec::Plain).then(|| self.read_entry(entries)).transpose()?;
        Ok(PageRecord { key: key_of(record), payload, compressed })
    }

    fn read_entry(&self, entries: &mut &[u8]) -> io::Result<CompressedRecord<'_>> {
        let invalid = || damaged("a compressed record has no valid entry".to_owned());
        let bytes = entries.split_off(..ENTRY_BYTES).ok_or_else(invalid)?;
        let dictionary = match bytes[0] {
            NO_DICTIONARY => None,
            slot => Some(self.dictionaries.get(usize::from(slot)).ok_or_else(invalid)?),
        };
        let plain_bytes = u32_at(bytes, 17);
        if !(1..=OBJECT_BYTES_MAX).contains(&(plain_bytes as usize)) {
            return Err(invalid());
        }
        let spot = Spot { kind: Kind::Object, bytes: 0, offset: 0 };
        let entry = Entry { spot, lsn: Lsn(0), digest: u64_at(bytes, 1), purge_at: u64_at(bytes, 9), plain_bytes };
        Ok(CompressedRecord { dictionary, entry })
    }

    /// The plain object of one of this page's records.
    pub(crate) fn object(&self, record: &PageRecord<'_>) -> io::Result<Bytes> {
        match &record.compressed {
            None => Ok(self.page.records.slice_ref(record.payload)),
            Some(compressed) => ForeignDictionary::expand(compressed.dictionary, record.payload).map(Bytes::from),
        }
    }
}
