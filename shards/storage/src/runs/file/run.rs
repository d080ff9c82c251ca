//! Reads a run: an immutable file of records in ring order.
//!
//! A run's *summary* (key index) is divided into blocks called *stretches*. The directory of these blocks stays in
//! memory, at less than half a byte per key. If the run's sparse index is not used, a search reads one block, which
//! gives the file offset of the record. A damaged block is rebuilt from its records.

use super::format::{FOOTER_BYTES, Footer, Stretch, decode_directory, entries, identity_of, write_entry};
use super::marks::UnreadableBlocks;
use super::read_ahead::ReadAhead;
use super::record::{Entry, Kind, Record, Spot, damaged, length_of, read_record};
use crate::disk::{Disk, DiskFile, StdDisk, StdFile, run_ready};
use crate::error::is_unreadable;
use crate::filter::RunFilter;
use crate::keys::token_at;
use crate::limits::PAGE_BYTES;
use crate::runs::compaction::usage::Usage;
use crate::runs::compression::{DictionaryTable, RunSurvey};
use crate::runs::dropped::SharedDropMarks;
use crate::runs::indexes::expiry::Expiry;
use crate::runs::indexes::fences::FENCE_BYTES;
use crate::runs::indexes::outline::Outline;
use crate::runs::name::{RunName, Shared};

use crate::runs::{RunDisk, RunHandle};
use crate::set_aside::unix_seconds;
use crate::wounds::Wound;
use bytes::Bytes;
use core::ops::Range;
use core::sync::atomic::{AtomicUsize, Ordering};
use rondo_protocol::ring::{Token, TokenRange};
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

/// The minimum size of an entry in a run's summary, in bytes.
const ENTRY_BYTES_MIN: u64 = 48;

/// An open run file, with its verified footer and block directory.
pub(crate) struct RunContent<D: Disk> {
    pub(in crate::runs) file: D::File,
    pub(in crate::runs) footer: Footer,
    pub(in crate::runs) stretches: Vec<Stretch>,
    pub(in crate::runs) identity: u64,
    pub(in crate::runs) table: DictionaryTable,
}

pub(crate) struct Run<D: RunDisk> {
    pub(crate) name: RunName,
    /// The name of the run's file.
    label: String,
    file: D::File,
    footer: Footer,
    stretches: Box<[Stretch]>,
    /// The hash that identifies this run, computed from its footer and directory. See [`identity_of`].
    pub(in crate::runs) identity: u64,
    /// The memory that the Bloom filter of this run needs, in bytes. `fence_bytes` is the same for its sparse index.
    /// Both are estimates until the indexes are first loaded.
    filter_bytes: AtomicUsize,
    fence_bytes: AtomicUsize,
    expiry: OnceLock<Expiry>,
    usage: Mutex<Usage>,
    table: DictionaryTable,
    pub(in crate::runs) survey: RunSurvey,
    /// Set if the run may have records of dropped keyspaces.
    pub(in crate::runs) drop_marks: OnceLock<SharedDropMarks>,
    pub(super) unreadable: UnreadableBlocks,
}

/// An open run of which only the footer has been read. Unlike the directory, the footer does not grow with the keys.
pub(crate) struct UnloadedRun<D: RunDisk> {
    pub(crate) name: RunName,
    label: String,
    file: D::File,
    /// The footer as it is stored.
    footer: Footer,
}

impl<D: RunDisk> UnloadedRun<D> {
    /// The first half of [`Run::open`].
    pub(crate) fn open(disk: &D, label: &str, name: RunName) -> io::Result<UnloadedRun<D>> {
        let mut file = run_ready(disk.open(label))?;
        file.use_direct_io();
        let file_bytes = run_ready(file.len())?;
        let footer_at = |offset: u64| Footer::decode(&run_ready(file.read_at(offset, FOOTER_BYTES))?, file_bytes);
        let footer = footer_at(0).or_else(|_| footer_at(file_bytes.saturating_sub(FOOTER_BYTES as u64)))?;
        Ok(UnloadedRun { name, label: label.to_owned(), file, footer })
    }

    /// The footer, with the LSNs of this shard if the file is shared.
    pub(crate) fn footer(&self) -> Footer {
        self.name.shared.map_or(self.footer, |Shared { upto, .. }| Footer { since: upto, upto, ..self.footer })
    }

    /// The second half of [`Run::open`]: reads the directory and the dictionary table.
    pub(crate) fn load(self) -> io::Result<Run<D>> {
        let (own_footer, UnloadedRun { name, label, file, footer }) = (self.footer(), self);
        let directory_at = |offset: u64| -> io::Result<(Vec<Stretch>, u64)> {
            let rows = run_ready(file.read_at(offset, footer.directory_bytes()))?;
            let stretches = decode_directory(&footer, &rows);
            let stretches = stretches.ok_or_else(|| damaged(format!("{label}: the file's block index is damaged")))?;
            Ok((stretches, identity_of(&footer, &rows)))
        };
        let second = (footer.directory_at + footer.directory_bytes() as u64).next_multiple_of(PAGE_BYTES as u64);
        let (stretches, identity) = directory_at(footer.directory_at).or_else(|_| directory_at(second))?;
        let [first, second] = footer.tables_at();
        let table_at = |offset| read_table(&file, &footer, identity, offset);
        let table = table_at(first).or_else(|_| table_at(second))?;
        Ok(Run { label, ..Run::new(name, RunContent { file, footer: own_footer, stretches, identity, table }) })
    }
}

impl<D: RunDisk> Run<D> {
    pub(in crate::runs) fn new(name: RunName, content: RunContent<D>) -> Run<D> {
        let RunContent { file, footer, stretches, identity, table } = content;
        let keys_max = (footer.directory_at - footer.summary_at) / ENTRY_BYTES_MIN;
        let fences_max = keys_max.min(footer.summary_at / PAGE_BYTES as u64);
        Run {
            name,
            label: name.to_string(),
            file,
            footer,
            stretches: stretches.into(),
            identity,
            filter_bytes: AtomicUsize::new(keys_max as usize * 5 / 2),
            fence_bytes: AtomicUsize::new(fences_max as usize * FENCE_BYTES),
            expiry: OnceLock::new(),
            usage: Mutex::new(Usage::whole(name.area.tokens, PAGE_BYTES as u64..footer.summary_at)),
            table,
            survey: RunSurvey::default(),
            drop_marks: OnceLock::new(),
            unreadable: UnreadableBlocks::default(),
        }
    }

    /// Opens the run `name` from the file called `label`. The file has two copies of its footer, of its block directory
    /// and of its dictionary table, and one intact copy of each suffices.
    ///
    /// # Errors
    /// `InvalidData` if there is no intact copy, and `Unsupported` if the file has another format version. Other errors
    /// come from the disk.
    pub(crate) fn open(disk: &D, label: &str, name: RunName) -> io::Result<Run<D>> {
        UnloadedRun::open(disk, label, name)?.load()
    }

    pub(crate) fn footer(&self) -> &Footer {
        &self.footer
    }

    pub(crate) fn stretches(&self) -> &[Stretch] {
        &self.stretches
    }

    pub(in crate::runs) fn file(&self) -> &D::File {
        &self.file
    }

    /// Returns the approximate size of the run's file, in bytes.
    pub(in crate::runs) fn file_bytes(&self) -> u64 {
        match self.footer.table_bytes {
            0 => self.footer.directory_at + 2 * self.footer.directory_bytes() as u64,
            table_bytes => self.footer.tables_at()[1] + u64::from(table_bytes),
        }
    }

    /// The size of the run's records as it was written, in bytes; at least 1.
    pub(in crate::runs) fn record_bytes(&self) -> u64 {
        self.footer.summary_at.saturating_sub(PAGE_BYTES as u64).max(1)
    }

    pub(in crate::runs) fn table(&self) -> &DictionaryTable {
        &self.table
    }

    /// Reads both copies of the dictionary table, and returns how many are damaged.
    pub(crate) fn damaged_tables(&self) -> io::Result<usize> {
        let is_damaged = |offset| match read_table(&self.file, &self.footer, self.identity, offset).map_err(as_damage) {
            Err(error) if error.kind() != io::ErrorKind::InvalidData => Err(error),
            table => Ok(usize::from(table.is_err())),
        };
        self.footer.tables_at().into_iter().map(is_damaged).sum()
    }

    pub(in crate::runs) fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the memory that the run's Bloom filter and its sparse index each need when fully loaded, in bytes.
    pub(in crate::runs) fn index_bytes(&self) -> (usize, usize) {
        (self.filter_bytes.load(Ordering::Relaxed), self.fence_bytes.load(Ordering::Relaxed))
    }

    /// Remembers the memory sizes of the run's Bloom filter and sparse index once they are loaded. Also keeps the
    /// histogram of purge times from `outline`.
    pub(in crate::runs) fn note_index(&self, filter: &RunFilter, outline: Option<&Outline>) {
        if !filter.is_missing() {
            self.filter_bytes.store(filter.memory_bytes(), Ordering::Relaxed);
        }
        if let Some(outline) = outline {
            self.fence_bytes.store(outline.fences.memory_bytes(), Ordering::Relaxed);
            self.expiry.get_or_init(|| outline.expiry.clone());
        }
    }

    /// Returns the histogram of the times at which the run's objects can be purged, or `None` if it has not been loaded
    /// yet.
    pub(in crate::runs) fn expiry(&self) -> Option<&Expiry> {
        self.expiry.get()
    }

    /// Reads the record of `key` at the location `spot`. Returns `None` if the key was removed.
    ///
    /// # Errors
    /// `InvalidData` if the record is damaged, or was already damaged before it was copied to this run. Other errors
    /// come from the disk.
    pub(crate) fn object(&self, key: &[u8], spot: Spot, buffer: &mut ReadAhead) -> io::Result<Option<Record>> {
        match spot.kind {
            Kind::Object => self.read(key, spot, buffer).map(Some).map_err(as_damage),
            Kind::Removed => Ok(None),
            Kind::Lost => Err(damaged(format!("{}: the record was damaged before it was copied here", self.label))),
        }
    }

    /// Reads the record at the location `spot`, checks that it belongs to `key`, and decompresses it.
    ///
    /// # Errors
    /// `InvalidData` if the record is damaged or is not the expected one. Other errors come from the disk.
    pub(crate) fn read(&self, key: &[u8], spot: Spot, buffer: &mut ReadAhead) -> io::Result<Record> {
        self.stored_record(key, spot, buffer)?.expanded(&self.table)
    }

    /// Like [`Run::read`], but returns the record as it is stored.
    pub(in crate::runs) fn stored_record(&self, key: &[u8], spot: Spot, buffer: &mut ReadAhead) -> io::Result<Record> {
        let Spot { kind, bytes, offset } = spot;
        let record = read_record(buffer.read(&self.file, offset, bytes as usize, self.footer.summary_at)?)?;
        let is_it = (record.key(), record.kind(), record.bytes().len()) == (key, kind, bytes as usize);
        if is_it { Ok(record) } else { Err(damaged(format!("{}: unexpected record at offset {offset}", self.label))) }
    }

    /// Looks up `key` in the run's key index, and returns its index entry if there is one.
    pub(crate) fn find(&self, key: &[u8]) -> io::Result<Option<Entry>> {
        let Some(at) = self.stretch_of(token_at(key)) else { return Ok(None) };
        let summary = self.summary(at, &mut ReadAhead::default())?;
        Ok(entries(&summary).find(|(found, _)| *found == key).map(|(_, entry)| entry))
    }

    /// Returns the stored keys that have `token`, each with whether its record can be read.
    pub(crate) fn keys_at(&self, token: Token) -> io::Result<Vec<(Vec<u8>, bool)>> {
        let Some(at) = self.stretch_of(token) else { return Ok(Vec::new()) };
        let summary = self.summary(at, &mut ReadAhead::default())?;
        let is_readable = |key: &[u8], spot| self.object(key, spot, &mut ReadAhead::default()).is_ok();
        let found = entries(&summary).filter(|(key, _)| token_at(key) == token);
        Ok(found.map(|(key, entry)| (key.to_vec(), is_readable(key, entry.spot))).collect())
    }

    /// Returns the number of the key index block that may contain `token`, or `None` if the token precedes all blocks.
    pub(in crate::runs) fn stretch_of(&self, token: Token) -> Option<usize> {
        self.stretches.partition_point(|stretch| stretch.token <= token).checked_sub(1)
    }

    /// The file offset of the key index block that may contain `token`.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn block_offset(&self, token: Token) -> Option<u64> {
        Some(self.stretches[self.stretch_of(token)?].summary_at)
    }

    /// The indexes of the stretches that overlap `tokens`.
    pub(crate) fn stretches_in(&self, tokens: TokenRange) -> Range<usize> {
        self.stretch_of(tokens.first).unwrap_or(0)..self.stretch_of(tokens.last).map_or(0, |last| last + 1)
    }

    /// Returns the token range that block number `at` of the key index covers.
    pub(crate) fn tokens_of(&self, at: usize) -> TokenRange {
        let to = self.stretches.get(at + 1).map_or(self.name.area.tokens.last, |next| Token(next.token.0 - 1));
        TokenRange { first: self.stretches[at].token, last: to }
    }

    /// Reads block number `at` of the file's key index. If several shards share the file, keeps only this shard's
    /// entries. Decode the result with [`entries`].
    ///
    /// # Errors
    /// `InvalidData` if the block is damaged and cannot be rebuilt, because its records are damaged too.
    pub(crate) fn summary(&self, at: usize, buffer: &mut ReadAhead) -> io::Result<Bytes> {
        let summary = self.whole_summary(at, buffer)?;
        match self.name.shared {
            Some(Shared { share, .. }) => Ok(share.filter(&summary).into()),
            None => Ok(summary),
        }
    }

    /// Reads block number `at` of the file's key index. Unlike `summary`, does not filter out the entries of other
    /// shards that share the file.
    pub(in crate::runs) fn whole_summary(&self, at: usize, buffer: &mut ReadAhead) -> io::Result<Bytes> {
        if self.is_marked(at) {
            return Err(damaged(format!("{}: an earlier read of this block has failed", self.label)));
        }
        let summary = self.written_summary(at, buffer).or_else(|error| {
            tracing::warn!(run = %self.label, stretch = at, %error, "cannot read an index block; rebuilding it");
            self.summary_of_records(&self.stretches[at]).map_err(as_damage)
        });
        summary.inspect_err(|error| {
            if error.kind() == io::ErrorKind::InvalidData {
                self.mark_unreadable(at, error);
            }
        })
    }

    /// Reads block number `at` of the file's key index as it is on disk. Does not rebuild the block if it is damaged.
    pub(crate) fn written_summary(&self, at: usize, buffer: &mut ReadAhead) -> io::Result<Bytes> {
        let stretch = &self.stretches[at];
        let bytes = stretch.summary_bytes as usize;
        checked_summary(buffer.read(&self.file, stretch.summary_at, bytes, self.footer.directory_at)?, stretch)
    }

    /// Reports the unreadable key index block `at` as lost data. The returned `Wound` covers the part of `tokens` in
    /// that block, because the missing keys are unknown.
    pub(crate) fn lost_stretch(&self, at: usize, tokens: TokenRange, error: &io::Error) -> Wound {
        let lost = self.tokens_of(at).intersection(tokens).unwrap_or(tokens);
        // A wound of one token stands for a damaged record, which still hides the older ones of its key. This loss does not.
        let lost = if lost.first == lost.last { self.tokens_of(at) } else { lost };
        Wound::of_store(lost, self.footer.upto, None, &format!("{}: {error}", self.label), unix_seconds())
    }

    fn summary_of_records(&self, stretch: &Stretch) -> io::Result<Bytes> {
        let (mut summary, mut offset) = (Vec::new(), stretch.records_at);
        while summary.len() < stretch.summary_bytes as usize {
            let record = self.record_at(offset)?;
            let spot = Spot { kind: record.kind(), bytes: record.bytes().len() as u32, offset };
            let (codec, record) = (record.codec(), record.expanded(&self.table)?);
            write_entry(&mut summary, record.key(), &Entry::of(spot, record.lsn(), codec, &record.object()));
            offset += u64::from(spot.bytes);
        }
        checked_summary(summary.into(), stretch)
    }

    fn record_at(&self, offset: u64) -> io::Result<Record> {
        // Most records fit in one page, so read one page first. If the record's header gives a greater length, read
        // again.
        let mut bytes = run_ready(self.file.read_at(offset, PAGE_BYTES))?;
        let length = length_of(&bytes)?;
        if length > bytes.len() {
            bytes = run_ready(self.file.read_at(offset, length))?;
        }
        read_record(bytes.into())
    }
}

impl Run<StdDisk> {
    /// Takes a shared file lock, which stops compaction from punching holes in the file while it is open. May block
    /// briefly.
    pub(crate) fn keep_whole(&self) {
        keep_whole(&self.file, &self.label);
    }
}

impl UnloadedRun<StdDisk> {
    /// See [`Run::keep_whole`].
    pub(in crate::runs) fn keep_whole(&self) {
        keep_whole(&self.file, &self.label);
    }
}

fn keep_whole(file: &StdFile, label: &str) {
    if let Err(error) = file.data.file().lock_shared() {
        tracing::debug!(run = label, %error, "cannot lock a data file to keep compaction from freeing parts of it; \
            continuing without the lock");
    }
}

impl<D: RunDisk> RunHandle for Run<D> {
    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.file.descriptor()
    }

    fn head_bytes(&self) -> u64 {
        self.file.head_bytes()
    }

    fn read_stored(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        run_ready(self.file.read_stored(offset, bytes))
    }

    fn decrypt(&self, offset: u64, pages: &mut [u8]) {
        self.file.decrypt(offset, pages);
    }

    fn hides(&self, key: &[u8]) -> bool {
        self.is_dropped(key)
    }

    fn is_unreadable_at(&self, token: Token) -> bool {
        self.has_marks() && self.stretch_of(token).is_some_and(|stretch| self.is_marked(stretch))
    }

    fn dictionaries(&self) -> &DictionaryTable {
        &self.table
    }
}

/// Reads the copy of a run's dictionary table at `offset`. A run of version 1 has an empty table.
fn read_table(file: &impl DiskFile, footer: &Footer, identity: u64, offset: u64) -> io::Result<DictionaryTable> {
    if footer.table_bytes == 0 {
        return Ok(DictionaryTable::default());
    }
    let bytes = run_ready(file.read_at(offset, footer.table_bytes as usize))?;
    DictionaryTable::decode(identity, &bytes).ok_or_else(|| damaged("the file's dictionaries are damaged".to_owned()))
}

/// Converts an unreadable-sector error to `InvalidData`, so that it counts as damage.
fn as_damage(error: io::Error) -> io::Error {
    if is_unreadable(&error) { damaged(error.to_string()) } else { error }
}

fn checked_summary(summary: Bytes, stretch: &Stretch) -> io::Result<Bytes> {
    let is_whole = rondo_checksum::crc32c(&summary) == stretch.summary_crc;
    is_whole.then_some(summary).ok_or_else(|| damaged("checksum mismatch in an index block".to_owned()))
}
