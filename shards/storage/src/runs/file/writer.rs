//! Writes one run, from its first record to its footer.
//!
//! The file has a temporary name until all of it is durable. A writer that is dropped before it finishes leaves the
//! file behind, and the next writer replaces it.

use super::format::{FOOTER_BYTES, Footer, Stretch, encode_directory, entries, identity_of, write_entry};
use super::record::{Codec, Entry, Kind, Record, Spot, encode_record};
use super::run::RunContent;
use crate::disk::{DiskFile, run_ready};
use crate::filter::{FilterBuilder, RunFilter};
use crate::keys::token_at;
use crate::limits::{PAGE_BYTES, RUN_SUMMARY_BYTES_MAX, RunLimits};
use crate::purge::Purgeable;
use crate::record::Lsn;
use crate::runs::RunDisk;
use crate::runs::compression::{CompressedBytes, Compressor, DictionaryTable, ForeignDictionary};
use crate::runs::indexes::outline::{Outline, OutlineBuilder};
use crate::runs::indexes::stretch_lsns::StretchLsns;
use crate::runs::side_file::remove_file;
use crate::runs::tally::Tally;
use rondo_protocol::ring::{Token, TokenRange};
use std::io;

/// The default size of one disk write, in bytes. A get that queues behind a write of this size waits about a millisecond.
const WRITE_BYTES: usize = 512 << 10;
/// The number of bytes written between two syncs of a run file. It is small enough that a log sync does not wait long
/// for the disk to flush its cache.
const SYNC_BYTES: u64 = 4 << 20;

/// A finished run that is durable, but still has its temporary name.
pub(crate) struct WrittenRun<D: RunDisk> {
    pub(in crate::runs) content: RunContent<D>,
    pub(in crate::runs) filter: RunFilter,
    pub(in crate::runs) outline: Outline,
    pub(in crate::runs) lsns: StretchLsns,
    /// The lowest LSN of the records.
    pub(in crate::runs) lowest_lsn: Lsn,
}

impl<D: RunDisk> WrittenRun<D> {
    /// Closes the run's file. In object storage this completes the upload.
    pub(crate) fn close(self) -> io::Result<()> {
        run_ready(self.content.file.close())
    }
}

/// A run that is being written.
pub(crate) struct RunWriter<D: RunDisk> {
    disk: D,
    file: D::File,
    stretch_bytes: usize,
    write_bytes: usize,
    is_preallocated: bool,
    /// The file offset at which the buffer `pending` will be written. When this offset reaches `sync_at`, the file is
    /// synced.
    at: u64,
    sync_at: u64,
    pending: Vec<u8>,
    summary: Vec<u8>,
    stretches: Vec<Stretch>,
    lsns: StretchLsns,
    lowest_lsn: Lsn,
    last_key: Vec<u8>,
    purgeable: Purgeable,
    tally: Tally,
    filter: FilterBuilder,
    /// `None` if all records are plain.
    compressor: Option<Compressor>,
}

impl<D: RunDisk> RunWriter<D> {
    /// Creates the file `name`, replacing one that an earlier attempt has left behind.
    pub(crate) fn create(disk: &D, name: &str, limits: &RunLimits) -> io::Result<RunWriter<D>> {
        remove_file(disk, name)?;
        let mut file = run_ready(disk.create(name))?;
        file.use_direct_io();
        let (disk, stretch_bytes, at, sync_at) = (disk.clone(), limits.stretch_bytes, PAGE_BYTES as u64, SYNC_BYTES);
        let (pending, summary, stretches, last_key, purgeable, filter) = Default::default();
        Ok(RunWriter {
            disk,
            file,
            stretch_bytes,
            write_bytes: WRITE_BYTES,
            is_preallocated: false,
            at,
            sync_at,
            pending,
            summary,
            stretches,
            lsns: StretchLsns::default(),
            lowest_lsn: Lsn(u64::MAX),
            last_key,
            purgeable,
            tally: Tally::default(),
            filter,
            compressor: None,
        })
    }

    /// Sets the compressor of the run. Without one, all records are plain.
    pub(in crate::runs) fn with_compressor(self, compressor: Option<Compressor>) -> RunWriter<D> {
        RunWriter { compressor, ..self }
    }

    /// Gives the run a smaller, less precise Bloom filter, because it is the oldest run for its tokens. Lookups search
    /// the oldest run last. A false positive there costs an extra read only for a key that does not exist.
    pub(in crate::runs) fn set_oldest(&mut self) {
        self.filter = FilterBuilder::small();
    }

    /// Sets the size of the following writes, in bytes.
    pub(in crate::runs) fn set_write_bytes(&mut self, bytes: usize) {
        self.write_bytes = bytes;
    }

    /// Allocates space for a run of about `bytes` bytes, so that the file is contiguous and its writes do not extend it.
    /// The disk must support [`DiskFile::truncate`].
    pub(in crate::runs) fn preallocate(&mut self, bytes: u64) {
        self.is_preallocated = WRITE_BYTES as u64 <= bytes;
        if self.is_preallocated {
            // Best effort: the estimate may be too high, and the writes report a real lack of space.
            let _ = run_ready(self.file.preallocate(bytes.next_multiple_of(PAGE_BYTES as u64)));
        }
    }

    /// Returns how full the run would be after adding `more` bytes, as a fraction of the limit `bytes_max` (1 means
    /// full).
    pub(crate) fn fullness(&self, more: u32, bytes_max: u64) -> f64 {
        let bytes = self.at - PAGE_BYTES as u64 + (self.pending.len() + self.summary.len()) as u64 + u64::from(more);
        (bytes as f64 / bytes_max as f64).max(self.summary.len() as f64 / RUN_SUMMARY_BYTES_MAX as f64)
    }

    /// The token of the last record.
    pub(crate) fn last_token(&self) -> Option<Token> {
        (!self.last_key.is_empty()).then(|| token_at(&self.last_key))
    }

    /// True if a record of `key` may be appended, because all records so far precede it.
    pub(in crate::runs) fn is_before(&self, key: &[u8]) -> bool {
        self.last_key.as_slice() < key
    }

    /// The keys and index entries of the records so far.
    pub(in crate::runs) fn entries(&self) -> impl Iterator<Item = (&[u8], Entry)> {
        entries(&self.summary)
    }

    pub(in crate::runs) fn tally(&self) -> Tally {
        self.tally
    }

    /// The memory that these entries take, in bytes.
    pub(in crate::runs) fn summary_bytes(&self) -> usize {
        self.summary.len()
    }

    /// Appends, with LSN 0, an object that another replica has compressed. Returns false and appends nothing if this run
    /// cannot keep that form.
    pub(in crate::runs) fn append_compressed(
        &mut self,
        key: &[u8],
        payload: &[u8],
        entry: &Entry,
        dictionary: Option<&ForeignDictionary>,
    ) -> io::Result<bool> {
        let sizes = CompressedBytes { plain: entry.plain_bytes.into(), stored: payload.len() as u64 };
        let codec = self.compressor.as_mut().and_then(|compressor| compressor.keep_foreign(key, sizes, dictionary));
        let Some(codec) = codec else { return Ok(false) };
        let offset = self.at + self.pending.len() as u64;
        let bytes = encode_record(&mut self.pending, key, Lsn(0), (Kind::Object, codec), payload);
        self.enter(key, &Entry { spot: Spot { kind: Kind::Object, bytes, offset }, lsn: Lsn(0), ..*entry })?;
        Ok(true)
    }

    /// Appends the record of a plain `object`, and compresses it if its keyspace has compression on.
    pub(crate) fn append(&mut self, key: &[u8], lsn: Lsn, kind: Kind, object: &[u8]) -> io::Result<()> {
        let compressor = if kind == Kind::Object { self.compressor.as_mut() } else { None };
        let compressed = compressor.and_then(|compressor| compressor.compress(key, object));
        let (codec, payload) = compressed.unwrap_or((Codec::Plain, object));
        let offset = self.at + self.pending.len() as u64;
        let bytes = encode_record(&mut self.pending, key, lsn, (kind, codec), payload);
        let entry = Entry::of(Spot { kind, bytes, offset }, lsn, codec, object);
        self.enter(key, &entry)
    }

    /// Decides whether `record` of a run with the table `source` can be passed to [`RunWriter::copy`], and returns the
    /// codec for that call. Otherwise its plain object must be appended.
    pub(in crate::runs) fn keeps(&mut self, record: &Record, entry: &Entry, source: &DictionaryTable) -> Option<Codec> {
        match &mut self.compressor {
            Some(compressor) => compressor.keep(record, entry, source),
            None => Some(Codec::Plain).filter(|plain| record.codec() == *plain),
        }
    }

    /// Appends a record of another run with its payload unchanged. `entry` is its key index entry in that run, and
    /// `codec` its codec in this one.
    pub(crate) fn copy(&mut self, record: &Record, entry: &Entry, codec: Codec) -> io::Result<()> {
        let (bytes, offset) = (record.bytes().len() as u32, self.at + self.pending.len() as u64);
        if codec == record.codec() {
            self.pending.extend_from_slice(record.bytes());
        } else {
            encode_record(&mut self.pending, record.key(), record.lsn(), (record.kind(), codec), record.payload());
        }
        let plain_bytes = if codec == Codec::Plain { 0 } else { entry.plain_bytes };
        self.enter(record.key(), &Entry { spot: Spot { bytes, offset, ..entry.spot }, plain_bytes, ..*entry })
    }

    fn enter(&mut self, key: &[u8], entry: &Entry) -> io::Result<()> {
        assert!(self.is_before(key), "records of a run lie in ring order");
        let token = token_at(key);
        let is_full = |last: &Stretch| self.stretch_bytes <= self.summary.len() - last.summary_at as usize;
        if self.stretches.last().is_none_or(|last| is_full(last) && token_at(&self.last_key) < token) {
            self.end_stretch();
            let (records_at, summary_at) = (entry.spot.offset, self.summary.len() as u64);
            self.stretches.push(Stretch { token, records_at, summary_at, ..Stretch::default() });
            self.lsns.0.push(entry.lsn);
        }
        if let Some(highest) = self.lsns.0.last_mut() {
            *highest = entry.lsn.max(*highest);
            self.lowest_lsn = entry.lsn.min(self.lowest_lsn);
        }
        write_entry(&mut self.summary, key, entry);
        self.tally.add(token, entry.lsn);
        self.filter.add(token);
        self.purgeable.add(entry.purge_at, entry.spot.bytes);
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        if self.pending.len() < self.write_bytes { Ok(()) } else { self.write_pages() }
    }

    fn end_stretch(&mut self) {
        if let Some(stretch) = self.stretches.last_mut() {
            let entries = &self.summary[stretch.summary_at as usize..];
            stretch.summary_bytes = entries.len() as u32;
            stretch.summary_crc = rondo_checksum::crc32c(entries);
        }
    }

    /// Writes the complete pages in `pending` to the file, and keeps the remainder buffered.
    fn write_pages(&mut self) -> io::Result<()> {
        let bytes = self.pending.len() / PAGE_BYTES * PAGE_BYTES;
        self.write_at(&self.pending[..bytes], self.at)?;
        self.pending.drain(..bytes);
        self.at += bytes as u64;
        if self.sync_at <= self.at {
            self.sync_at = self.at + SYNC_BYTES;
            run_ready(self.file.sync_data())?;
        }
        Ok(())
    }

    fn write_at(&self, pages: &[u8], offset: u64) -> io::Result<()> {
        if pages.is_empty() {
            return Ok(());
        }
        let mut buffer = self.disk.buffer(pages.len());
        buffer.copy_from_slice(pages);
        run_ready(self.file.write_at(buffer, offset))
    }

    /// Writes a section of the file at the next page boundary, and returns its offset.
    fn write_part(&mut self, part: &[u8]) -> io::Result<u64> {
        self.pending.resize(self.pending.len().next_multiple_of(PAGE_BYTES), 0);
        let offset = self.at + self.pending.len() as u64;
        for piece in part.chunks(self.write_bytes) {
            if self.write_bytes <= self.pending.len() {
                self.write_pages()?;
            }
            self.pending.extend_from_slice(piece);
        }
        Ok(offset)
    }

    /// Writes the run's summary, directory and footers, and syncs the file. The file's name is not yet durable.
    pub(crate) fn finish(mut self, since: Lsn, upto: Lsn) -> io::Result<WrittenRun<D>> {
        self.end_stretch();
        let summary = core::mem::take(&mut self.summary);
        let summary_at = self.write_part(&summary)?;
        self.stretches.iter_mut().for_each(|stretch| stretch.summary_at += summary_at);
        let directory = encode_directory(&self.stretches);
        let directory_at = self.write_part(&directory)?;
        self.write_part(&directory)?;
        let table = self.compressor.take().map(Compressor::finish).unwrap_or_default();
        let footer = Footer {
            table_bytes: table.encoded_bytes() as u32,
            since,
            upto,
            summary_at,
            directory_at,
            stretches: u32::try_from(self.stretches.len()).expect("a run has less than 2^32 stretches"),
            directory_crc: rondo_checksum::crc32c(&directory),
            purgeable: self.purgeable,
        };
        let identity = identity_of(&footer, &directory);
        if !table.is_empty() {
            let encoded = table.encode(identity);
            let offsets = [self.write_part(&encoded)?, self.write_part(&encoded)?];
            debug_assert_eq!((offsets, encoded.len()), (footer.tables_at(), footer.table_bytes as usize));
        }
        let end = (self.pending.len() + FOOTER_BYTES).next_multiple_of(PAGE_BYTES);
        self.pending.resize(end - FOOTER_BYTES, 0);
        self.pending.extend_from_slice(&footer.encode());
        self.write_pages()?;
        if self.is_preallocated {
            run_ready(self.file.truncate(self.at))?;
        }
        let mut first_page = footer.encode().to_vec();
        first_page.resize(PAGE_BYTES, 0);
        self.write_at(&first_page, 0)?;
        run_ready(self.file.sync_data())?;
        let from = self.stretches.first().map_or(Token::MIN, |first| first.token);
        let mut outline = OutlineBuilder::new(TokenRange { first: from, last: token_at(&self.last_key) });
        entries(&summary).for_each(|(key, entry)| outline.add(token_at(key), &entry));
        let content = RunContent { file: self.file, footer, stretches: self.stretches, identity, table };
        let (filter, outline) = (self.filter.finish(identity), outline.finish(identity, summary_at));
        Ok(WrittenRun { content, filter, outline, lsns: self.lsns, lowest_lsn: self.lowest_lsn })
    }
}
