//! The sorted store on disk: objects lie in immutable files, called *runs*.
//!
//! A checkpoint adds a run, and merges replace neighbouring runs by one. Each run has a filter in memory, which tells whether the run may have
//! a key, and a summary on disk, which gives the position of its record. A store whose filters outgrow their memory also has an index in an
//! engine, which gives the position of each key's newest record.
//!
//! ```text
//! checkpoint ─► a new run with its filter, synced, renamed
//! get ─► the runs that may have the key, the newest first: their summaries (or the index) ─► one read, verified
//! ```
//! - [`RunStore`], here: the interface to the rest of the storage.
//! - [`state`]: run set and index, shared by readers, flushes and background work.
//! - [`compaction`]: the background work. [`derived`] makes missing filters, [`indexing`] an index if there is need for one, [`choice`] selects
//!   the runs to merge, [`compaction_signal`] limits the speed, and [`parts`] handles runs that are too large for a full disk.
//! - [`run_set`]: the runs that count; [`share`]: which keys of them.
//! - [`run`]: reading a run; [`writer`]: writing one; [`merged`]: reading several in ring order; [`lookup`]: finding many keys.
//! - [`filter_file`] and [`side_file`]: the files beside the runs.
//! - [`format`] and [`record`]: the bytes.
//! - [`index`]: the position of each key, in sled, lsm-tree or RocksDB.

mod choice;
mod compaction;
mod compaction_signal;
mod derived;
mod filter_file;
mod format;
mod index;
mod indexing;
mod lookup;
mod merged;
mod parts;
mod record;
mod run;
mod run_set;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod samples;
mod share;
mod side_file;
mod state;
mod writer;

use crate::disk::{Disk, StdDisk};
use crate::filter::KeyFilter;
use crate::record::Lsn;
use crate::set_aside::unix_seconds;
use crate::sorted_store::{
    Engine, FlushTask, PageLimits, ScanEntry, ScanPage, SortedEntry, SortedStore, SortedStoreError, StoreConfig,
    StoreSizes, Stored, is_damage, split_stored_key, stored_key,
};
use crate::table::FrozenTable;
use crate::wounds::Wound;
use bytes::Bytes;
pub(crate) use compaction_signal::CompactionSignal;
use core::sync::atomic::Ordering;
pub(crate) use filter_file::filter_name;
pub(crate) use format::entries;
use index::{Indexes, asking};
pub(crate) use merged::{Merged, Newest};
pub(crate) use record::Kind;
pub(crate) use run::Run;
pub(crate) use run_set::{RunName, Shared, look, standing};
pub(crate) use share::{Share, shard_of};
use state::StoreState;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
pub(crate) use writer::RunWriter;

/// The nice value of the background thread: all other work takes precedence.
const NICE: i32 = 10;
/// Memory for the filters of a store without an index.
const FILTER_BYTES: usize = 64 << 20;
/// Temporary name of the run that a checkpoint writes.
const NEW_RUN: &str = "new-run";

/// A disk that several threads may use.
pub trait RunDisk: Disk<File: Send + Sync> + Send + Sync {}
impl<D: Disk<File: Send + Sync> + Send + Sync> RunDisk for D {}

/// The sorted store of one shard.
pub struct RunStore<D: RunDisk = StdDisk> {
    engine: Engine,
    /// For error messages.
    path: String,
    state: Arc<StoreState<D>>,
    background: Option<JoinHandle<()>>,
}

impl RunStore {
    /// Opens or creates the store in the directory `path`, with a background thread. Reads only the directories and filters of the runs.
    pub fn open(path: &Path, config: &StoreConfig) -> Result<RunStore, SortedStoreError> {
        let StoreConfig { engine, cache_bytes, filter_bytes, ref keyring } = *config;
        let name = path.display().to_string();
        let failed = |error: io::Error| SortedStoreError::failed(engine.name(), &name, &error);
        let disk = StdDisk::open(path, keyring).map_err(failed)?;
        let indexes = Indexes { engine, store: path.to_owned(), cache_bytes, keyring: keyring.clone() };
        let state = StoreState::open(disk, Some(indexes), filter_bytes);
        let state = Arc::new(state.map_err(failed)?);
        state.signal.wake();
        let tended = state.clone();
        let background = thread::Builder::new().name("rondo-runs".to_owned()).spawn(move || compact(&tended));
        let background = Some(background.map_err(failed)?);
        Ok(RunStore { engine, path: name, state, background })
    }
}

/// The main function of the background thread.
fn compact<D: RunDisk>(state: &StoreState<D>) {
    if let Err(error) = rustix::process::setpriority_process(None, NICE) {
        tracing::debug!(%error, "the work on runs keeps its priority");
    }
    while state.signal.wait() {
        match asking(|| state.compact()) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                tracing::warn!(%error, "work on the sorted store failed; it is tried again after the next checkpoint");
                if state.is_full.load(Ordering::Relaxed) {
                    state.signal.look_again();
                }
            }
            Ok(()) | Err(_) => {}
        }
    }
}

impl<D: RunDisk> RunStore<D> {
    /// Opens the store on any kind of disk, without an index and a thread: [`compact`](RunStore::compact) does the background work. For
    /// tests, and for tools that need the files and not the objects.
    pub fn on(disk: D) -> io::Result<RunStore<D>> {
        let state = Arc::new(StoreState::open(disk, None, FILTER_BYTES)?);
        Ok(RunStore { engine: Engine::Sled, path: String::new(), state, background: None })
    }

    /// The runs that count, the oldest first.
    pub(crate) fn names(&self) -> Vec<RunName> {
        self.state.run_set().runs.iter().map(|run| run.name).collect()
    }

    pub fn compact(&self) -> io::Result<()> {
        self.state.compact()
    }

    /// Waits until there is no background work left. For tests and for measurements.
    pub fn settle(&self) {
        self.state.signal.settle();
    }

    fn failed(&self, error: &io::Error) -> SortedStoreError {
        SortedStoreError::failed(self.engine.name(), &self.path, error)
    }

    /// Writes a table as a run, on any thread. `is_given`: the objects bypass the log, and only those of keys without an object are
    /// written.
    fn write(&self, table: &Arc<FrozenTable>, is_given: bool) -> FlushTask {
        let (state, engine, path) = (self.state.clone(), self.engine, self.path.clone());
        let table = table.clone();
        Box::new(move || {
            let written = write_run(&state, &table, is_given);
            state.signal.wake();
            // Removing the incomplete run frees its space.
            written
                .inspect_err(|_| state.discard(NEW_RUN))
                .map_err(|error| SortedStoreError::failed(engine.name(), &path, &error))
        })
    }
}

fn write_run<D: RunDisk>(state: &StoreState<D>, table: &FrozenTable, is_given: bool) -> io::Result<()> {
    if table.is_empty() && table.last_lsn() <= state.run_set().upto() {
        return Ok(());
    }
    // An incomplete run would only take space that the log needs.
    if !state.has_room(table.bytes()) {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "there is no room for another run"));
    }
    let mut writer = RunWriter::create(&state.disk, NEW_RUN)?;
    for SortedEntry { token, routed, object, lsn } in table.in_ring_order() {
        let key = stored_key(token, routed);
        match if is_given { state.get(&key) } else { Ok(None) } {
            Ok(None) => {}
            Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
            Ok(Some(_)) | Err(_) => continue,
        }
        let kind = if object.is_some() { Kind::Object } else { Kind::Removed };
        writer.append(&key, lsn, kind, object.map(Bytes::as_ref).unwrap_or_default())?;
    }
    state.add(NEW_RUN, writer, table.last_lsn())
}

impl<D: RunDisk> SortedStore for RunStore<D> {
    fn get(&self, token: u128, routed: &[u8]) -> Result<Option<Stored>, SortedStoreError> {
        let found = self.state.get(&stored_key(token, routed));
        // Damage affects only this object; any other error affects the whole store.
        let record = found.map_err(|error| match is_damage(&error) {
            true => SortedStoreError::Unreadable { what: error.to_string() },
            false => self.failed(&error),
        })?;
        Ok(record.map(|record| Stored { object: record.object, lsn: record.lsn }))
    }

    fn scan(&self, first: u128, last: u128, limits: PageLimits, whole: bool) -> Result<ScanPage, SortedStoreError> {
        let fill = || {
            let _reading = self.state.read();
            let run_set = self.state.run_set();
            let (mut merged, mut page) = (Merged::new(&run_set.runs, &first.to_be_bytes())?, ScanPage::default());
            let (mut bytes, mut reached) = (0, None);
            while let Some(Newest { key, run, entry }) = merged.next()? {
                let Some((token, routed)) = split_stored_key(&key).filter(|(token, _)| *token <= last) else {
                    break;
                };
                let is_full =
                    limits.entries_max <= page.entries.len() + page.unreadable.len() || limits.bytes_max <= bytes;
                if reached.replace(token) != Some(token) && is_full {
                    page.next = Some(token);
                    break;
                }
                let object = if whole { run.object(&key, entry.spot) } else { Ok(None) };
                match object.and_then(|record| Ok((record.map(|record| record.object), entry.digest()?))) {
                    Ok((object, digest)) => {
                        let routed = Bytes::copy_from_slice(routed);
                        let object_bytes = entry.spot.object_bytes(&key);
                        let entry =
                            ScanEntry { token, routed, digest, object, object_bytes, lsn: entry.lsn, gone: entry.gone };
                        bytes += entry.bytes();
                        page.entries.push(entry);
                    }
                    Err(error) if error.kind() == io::ErrorKind::InvalidData => page.unreadable.push(key),
                    Err(error) => return Err(error),
                }
            }
            // Readers look ahead, further than this page goes.
            let last = page.next.unwrap_or(last);
            merged.gaps.retain(|gap| gap.from <= last);
            Ok(ScanPage { gaps: merged.gaps, ..page })
        };
        fill().map_err(|error| self.failed(&error))
    }

    fn checkpoint(&mut self, table: &Arc<FrozenTable>) -> FlushTask {
        self.write(table, false)
    }

    fn ingest(&mut self, table: &Arc<FrozenTable>) -> FlushTask {
        self.write(table, true)
    }

    fn write_deletes(&mut self, deletes: &Arc<FrozenTable>) -> Result<(), SortedStoreError> {
        self.write(deletes, false)()
    }

    fn durable_upto(&self) -> Result<Lsn, SortedStoreError> {
        Ok(self.state.run_set().upto())
    }

    fn filter(&self) -> KeyFilter {
        self.state.run_set().filter.clone()
    }

    fn set_horizon(&mut self, horizon: u64) {
        self.state.horizon.store(horizon, Ordering::Relaxed);
        self.state.signal.wake();
    }

    fn set_full(&mut self, is_full: bool) {
        if self.state.is_full.swap(is_full, Ordering::Relaxed) != is_full {
            self.state.signal.wake();
        }
    }

    /// The keys of a missing run are unknown, so its loss covers all tokens.
    fn losses(&self) -> Vec<Wound> {
        let what = "a file of the sorted store is gone, or its ends are damaged";
        let wound = |(_, _, upto)| Wound::of_store((0, u128::MAX), upto, None, what, unix_seconds());
        self.state.run_set().gaps().into_iter().map(wound).collect()
    }

    /// Puts empty runs where some are missing.
    fn forget_losses(&mut self) -> Result<(), SortedStoreError> {
        self.state.fill_gaps().map_err(|error| self.failed(&error))
    }

    fn sizes(&self) -> StoreSizes {
        let (run_set, index) = (self.state.run_set(), self.state.index());
        let sum = |bytes: fn(&run::Run<D>) -> u64| run_set.runs.iter().map(|run| bytes(run)).sum::<u64>();
        let files = sum(run::Run::file_bytes);
        let horizon = self.state.horizon.load(Ordering::Relaxed);
        StoreSizes {
            disk_bytes: files + index.as_ref().map_or(0, |index| index.disk_bytes()),
            live_bytes: files - sum(run::Run::dead_bytes).min(files),
            written_bytes_total: self.state.written_bytes.load(Ordering::Relaxed),
            runs: run_set.runs.len() as u64,
            dead_objects: run_set.runs.iter().map(|run| run.footer().purgeable.waiting(horizon)).sum(),
            is_indexed: index.is_some() || run_set.filter.is_complete(),
        }
    }
}

impl<D: RunDisk> Drop for RunStore<D> {
    fn drop(&mut self) {
        self.state.signal.stop();
        if let Some(background) = self.background.take() {
            // The thread catches its panics, so the result has no content.
            let _ = background.join();
        }
        if let Err(error) = self.state.close_index() {
            tracing::warn!(%error, "the index of a sorted store was not closed well; the next start makes it again");
        }
    }
}
