//! Defines [`RunStore`], through which the rest of the storage crate accesses the runs. Also runs the compaction
//! thread.

use super::RunDisk;
use super::compaction::Compacted;
use super::compression::{CompressedBytes, CompressionSettings};
use super::directory::remove_old_index;
use super::file::record::Kind;
use super::file::writer::RunWriter;
use super::findings::Findings;
use super::lookup::Lookup;
use super::name::Area;
use super::name::RunName;
use super::pages::PageBuffers;
use super::rate_limit::pace::DeviceWork;
use super::rate_limit::throttle::{ShardThrottle, Unpaid};
use super::run_set::Part;
use super::state::StoreState;
use crate::background_thread;
use crate::bulk::{ExportedPage, Import, RangeExport};
use crate::cache_probe::{CachedKey, StoredDigest};
use crate::disk::StdDisk;
use crate::filter::KeyFilter;
use crate::keys::stored_key;
use crate::limits::{DEVICE_BURST, INDEX_ENTRY_BYTES, PIECE_BYTES_BEHIND, RunLimits};
use crate::memory::frozen::FrozenMemtable;
use crate::panics::panic_text;
use crate::record::Lsn;
use crate::set_aside::unix_seconds;
use crate::sorted_store::{
    FlushTask, PageLimits, STORE_DIR, ScanPage, SortedEntry, SortedStore, SortedStoreError, StoreConfig, StoreSizes,
    Stored, is_damage,
};
use crate::wounds::Wound;
use bytes::Bytes;
use core::sync::atomic::Ordering;
use core::time::Duration;
use rondo_protocol::ring::{Token, TokenRange};
use std::collections::BTreeMap;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Instant;

/// How often compaction checks whether readers have released the files that it has replaced.
const READERS_LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// The delay before compaction is retried after an error or a lack of disk space. Other processes may free space in the
/// meantime.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The temporary name of the file that a checkpoint is writing.
const NEW_RUN: &str = "new-run";

/// The sorted store of one shard.
pub struct RunStore<D: RunDisk = StdDisk> {
    /// The path of the store's directory, for error messages.
    path: Arc<str>,
    pub(super) state: Arc<StoreState<D>>,
    buffers: PageBuffers,
    background: Option<JoinHandle<()>>,
}

impl RunStore {
    /// Opens or creates the store in the directory `path`, and starts its compaction thread. Reads only the metadata
    /// and indexes of the runs, not their records.
    pub fn open(path: &Path, config: &StoreConfig) -> Result<RunStore, SortedStoreError> {
        let name: Arc<str> = path.display().to_string().into();
        let failed = |error: io::Error| SortedStoreError::failed(&name, &error);
        let disk = StdDisk::open(path, &config.keyring).map_err(failed)?;
        remove_old_index(path).map_err(failed)?;
        let home = StdDisk::open(path.join(".."), &config.keyring).map_err(failed)?;
        let state = StoreState::open(
            disk,
            home,
            RunLimits::default(),
            config.filter_bytes,
            Some(ShardThrottle::of(&path.join(".."))),
        );
        let state = Arc::new(state.map_err(failed)?);
        state.signal.wake();
        let shared = state.clone();
        let background = background_thread::spawn("rondo-runs".to_owned(), move || compaction_loop(&shared));
        Ok(RunStore::new(name.clone(), state, Some(background.map_err(failed)?)))
    }
}

fn compaction_loop<D: RunDisk>(state: &StoreState<D>) {
    let mut timeout = None;
    while state.signal.wait(timeout) {
        timeout = loop {
            let (began, written) = (Instant::now(), state.merged_bytes.load(Ordering::Relaxed));
            let step = catch_unwind(AssertUnwindSafe(|| state.compact_step()));
            match step.unwrap_or_else(|panic| {
                Err(io::Error::other(format!("internal error: compaction panicked: {}", panic_text(&*panic))))
            }) {
                Ok(Compacted::Piece) => {
                    state.signal.note_speed(state.merged_bytes.load(Ordering::Relaxed) - written, began.elapsed());
                }
                Ok(Compacted::Idle) => break None,
                Ok(Compacted::AwaitsReaders) => break Some(READERS_LOOK_INTERVAL),
                Ok(Compacted::NoRoom) => break Some(RETRY_INTERVAL),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => break None,
                Err(error) => {
                    tracing::warn!(%error, "compaction failed; retrying after the next memtable flush");
                    break state.is_full().then_some(RETRY_INTERVAL);
                }
            }
        };
    }
}

impl<D: RunDisk> RunStore<D> {
    fn new(path: Arc<str>, state: Arc<StoreState<D>>, background: Option<JoinHandle<()>>) -> RunStore<D> {
        RunStore { path, state, buffers: PageBuffers::default(), background }
    }

    /// Opens the store on any kind of disk, for tests and tools. No compaction thread is started, so call
    /// [`compact`](RunStore::compact) to compact.
    pub fn on(disk: D) -> io::Result<RunStore<D>> {
        RunStore::with_limits(disk, RunLimits::default(), usize::MAX)
    }

    /// Opens the store like `RunStore::on`, but with custom limits. `index_bytes` is the memory limit for Bloom
    /// filters, sparse indexes and block directories.
    pub fn with_limits(disk: D, limits: RunLimits, index_bytes: usize) -> io::Result<RunStore<D>> {
        RunStore::in_shard(disk.clone(), disk, limits, index_bytes)
    }

    /// Opens the store like `RunStore::with_limits`, but keeps its inventory in the shard's directory `home`.
    pub fn in_shard(disk: D, home: D, limits: RunLimits, index_bytes: usize) -> io::Result<RunStore<D>> {
        Ok(RunStore::new(STORE_DIR.into(), Arc::new(StoreState::open(disk, home, limits, index_bytes, None)?), None))
    }

    /// Drops the bytes that scans have read ahead, so that the next scan sees a file that a test has damaged.
    #[cfg(feature = "testing")]
    pub fn forget_read_ahead(&mut self) {
        self.buffers = PageBuffers::default();
    }

    /// Another handle on the same runs, with read-ahead buffers of its own.
    #[cfg(feature = "testing")]
    pub fn handle(&self) -> RunStore<D> {
        RunStore::new(self.path.clone(), self.state.clone(), None)
    }

    /// The names of the live runs, ordered by number.
    pub(crate) fn names(&self) -> Vec<RunName> {
        let mut names: Vec<RunName> = self.state.run_set().parts.iter().map(|part| part.run.name).collect();
        names.sort_unstable_by_key(|name| name.number);
        names
    }

    /// Returns the live runs as inputs for a k-way merge, which a backup reads.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn sources(&self) -> Vec<super::Source<D>> {
        self.state.run_set().parts.iter().map(|part| part.source(&[TokenRange::ALL])).collect()
    }

    /// The directory of the runs.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn disk(&self) -> &D {
        &self.state.disk
    }

    /// Does one step of compaction.
    pub fn compact_step(&self) -> io::Result<Compacted> {
        self.state.compact_step()
    }

    /// Begins a step of compaction, and returns its rest. A test can change the store in between, as other threads do.
    #[cfg(feature = "testing")]
    pub fn begin_compact_step(&self) -> impl FnOnce() -> io::Result<Compacted> + use<D> {
        let state = self.state.clone();
        let begun = state.begin_step();
        move || state.finish_step(begun?)
    }

    /// Does all compaction that is due and possible.
    pub fn compact(&self) -> io::Result<()> {
        while self.compact_step()? == Compacted::Piece {}
        Ok(())
    }

    /// Waits until the compaction thread has no work left. For tests and for measurements.
    pub fn settle(&self) {
        self.state.signal.settle();
    }

    fn failed(&self, error: &io::Error) -> SortedStoreError {
        SortedStoreError::failed(&self.path, error)
    }

    /// Wraps `change` in a closure that may run on any thread. The closure applies the change to the store, and then
    /// wakes the compaction thread.
    fn task(&self, change: impl FnOnce(&StoreState<D>) -> io::Result<()> + Send + 'static) -> FlushTask {
        let (state, path) = (self.state.clone(), self.path.clone());
        Box::new(move || {
            let changed = change(&state);
            // One piece of a merge can outlast many checkpoints, so the pressure cannot wait for the next piece.
            if !state.is_full() {
                state.signal.raise_pressure(state.pressure(&state.run_set()));
            }
            state.signal.wake();
            changed.map_err(|error| SortedStoreError::failed(&path, &error))
        })
    }

    /// Returns a closure that writes a memtable as a new run.
    fn write(&self, table: &Arc<FrozenMemtable>) -> FlushTask {
        let table = table.clone();
        self.task(move |state| {
            if table.is_empty() && table.last_lsn() <= state.run_set().upto() {
                return Ok(());
            }
            // Fail early if the run cannot fit, because a partial run would only use up space that the log needs.
            if !state.has_room(table.bytes()) {
                return Err(io::Error::new(io::ErrorKind::StorageFull, "not enough disk space for a new data file"));
            }
            let (throttle, unpaid) = (state.signal.throttle.as_ref(), Unpaid::default());
            state.write_run(NEW_RUN, |mut writer| {
                if state.has_ample_room(table.bytes()) {
                    writer.preallocate(table.bytes());
                }
                for SortedEntry { token, routed, object, lsn } in table.in_ring_order() {
                    let key = stored_key(token, routed);
                    let kind = if object.is_some() { Kind::Object } else { Kind::Removed };
                    let object = object.map(Bytes::as_ref).unwrap_or_default();
                    writer.append(&key, lsn, kind, object)?;
                    if let Some(throttle) = throttle
                        && let Some(bytes) = unpaid.add((key.len() + object.len()) as u64 + INDEX_ENTRY_BYTES)
                    {
                        pause_checkpoint(throttle, bytes, &mut writer, || table.is_awaited() || state.is_full());
                    }
                }
                state.add(NEW_RUN, writer, table.last_lsn())
            })
        })
    }

    fn page(
        &self,
        tokens: TokenRange,
        limits: PageLimits,
        whole: bool,
        since: Option<Lsn>,
    ) -> Result<ScanPage, SortedStoreError> {
        self.state.scan(&self.buffers, tokens, limits, whole, since).map_err(|error| self.failed(&error))
    }
}

/// Charges a piece of a checkpoint, and sleeps as long as the rate limiter requires and `is_urgent` returns false.
fn pause_checkpoint<D: RunDisk>(
    throttle: &ShardThrottle,
    bytes: u64,
    writer: &mut RunWriter<D>,
    is_urgent: impl Fn() -> bool,
) {
    if is_urgent() {
        return writer.set_write_bytes(PIECE_BYTES_BEHIND);
    }
    writer.set_write_bytes(throttle.piece_bytes(DeviceWork::Checkpoint));
    let until = Instant::now() + throttle.charge(DeviceWork::Checkpoint, bytes);
    while !is_urgent()
        && let Some(left) = until.checked_duration_since(Instant::now())
    {
        thread::sleep(left.min(DEVICE_BURST));
    }
}

impl<D: RunDisk> SortedStore for RunStore<D> {
    fn get(&self, token: Token, routed: &[u8]) -> Result<Option<Stored>, SortedStoreError> {
        // Report corrupt data as an error of this object only. Report any other error as a failure of the whole store.
        let record = self.state.get(&stored_key(token, routed)).map_err(|error| match is_damage(&error) {
            true => SortedStoreError::Unreadable { what: error.to_string() },
            false => self.failed(&error),
        })?;
        // Copy the object, so that the cache does not keep the surrounding disk pages in memory.
        Ok(record.map(|record| Stored { object: Bytes::copy_from_slice(&record.object()), lsn: record.lsn() }))
    }

    fn digests(&self, keys: &[CachedKey]) -> Vec<StoredDigest> {
        let run_set = self.state.run_set();
        let mut lookup = Lookup::new(&run_set);
        let digest = |(token, routed): &CachedKey| {
            let found = lookup.find(&stored_key(*token, routed), |_| true);
            match found.and_then(|found| found.map_or(Ok(None), |(_, entry)| entry.digest())) {
                Ok(digest) => digest.map_or(StoredDigest::Absent, StoredDigest::Object),
                Err(_) => StoredDigest::Unknown,
            }
        };
        keys.iter().map(digest).collect()
    }

    fn scan(&self, tokens: TokenRange, limits: PageLimits, whole: bool) -> Result<ScanPage, SortedStoreError> {
        self.page(tokens, limits, whole, None)
    }

    fn scan_since(
        &self,
        tokens: TokenRange,
        limits: PageLimits,
        whole: bool,
        since: Lsn,
    ) -> Result<ScanPage, SortedStoreError> {
        self.page(tokens, limits, whole, Some(since))
    }

    fn export(&self, export: &RangeExport) -> Result<ExportedPage, SortedStoreError> {
        self.state.export(&self.buffers, export).map_err(|error| self.failed(&error))
    }

    fn checkpoint(&mut self, table: &Arc<FrozenMemtable>) -> FlushTask {
        self.write(table)
    }

    fn import(&mut self, import: Import) -> FlushTask {
        if import.placed_at.is_some() {
            return self.task(move |state| state.import(import));
        }
        // The runs stay as they are, so compaction has no new work.
        let (state, path) = (self.state.clone(), self.path.clone());
        Box::new(move || state.import(import).map_err(|error| SortedStoreError::failed(&path, &error)))
    }

    fn drop_ranges(&mut self, ranges: &[TokenRange]) -> FlushTask {
        let ranges = ranges.to_vec();
        self.task(move |state| state.drop_ranges(ranges))
    }

    fn withdraw_failed_change(&mut self) -> Result<(), SortedStoreError> {
        let _changing = self.state.change();
        self.state.withdraw().map_err(|error| self.failed(&error))
    }

    fn durable_upto(&self) -> Result<Lsn, SortedStoreError> {
        Ok(self.state.run_set().upto())
    }

    fn filter(&self) -> KeyFilter {
        self.state.run_set().view.clone()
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

    fn set_free_min(&mut self, bytes: u64) {
        self.state.free_min_bytes.store(bytes, Ordering::Relaxed);
    }

    fn set_compression(&mut self, settings: CompressionSettings) {
        self.state.library.set(settings, self.state.run_set().parts.iter().map(|part| part.run.table()));
        self.state.signal.wake();
    }

    fn compressed_bytes(&self) -> BTreeMap<Vec<u8>, CompressedBytes> {
        self.state.compressed_bytes()
    }

    fn mark_dropped(&mut self, keyspaces: &[String]) -> Result<(), SortedStoreError> {
        self.state.mark_dropped(keyspaces).map_err(|error| self.failed(&error))
    }

    fn check_dictionaries(&mut self) {
        self.state.recheck_tables();
    }

    /// The keys of a missing run are unknown, so its whole token range is reported.
    fn losses(&self) -> Vec<Wound> {
        let what = "a file of the sorted store is missing, was replaced, or has a damaged header and footer";
        let wound = |(area, upto): (Area, Lsn)| Wound::of_store(area.tokens, upto, None, what, unix_seconds());
        self.state.run_set().gaps().into_iter().map(wound).chain(self.state.disorder()).collect()
    }

    fn forget_losses(&mut self) -> Result<(), SortedStoreError> {
        self.state.forget_losses().map_err(|error| self.failed(&error))
    }

    fn take_findings(&self) -> Option<Findings> {
        self.state.findings.take()
    }

    fn remove_unreadable(&mut self) -> Result<(), SortedStoreError> {
        self.state.remove_unreadable().map_err(|error| self.failed(&error))
    }

    fn sizes(&self) -> StoreSizes {
        let (run_set, horizon) = (self.state.run_set(), self.state.horizon.load(Ordering::Relaxed));
        let sum = |of: &dyn Fn(&Part<D>) -> u64| run_set.parts.iter().map(of).sum::<u64>();
        // Estimate a file's live bytes by applying the live fraction of its records to the whole file size.
        let live_bytes = |Part { run, .. }: &Part<D>| {
            (run.file_bytes() as f64 * run.weight(TokenRange::ALL, 0).live as f64 / run.record_bytes() as f64) as u64
        };
        StoreSizes {
            disk_bytes: sum(&|part| part.run.file_bytes() - part.run.usage().punched_bytes),
            live_bytes: sum(&live_bytes),
            written_bytes_total: self.state.written_bytes.load(Ordering::Relaxed),
            runs: run_set.parts.len() as u64,
            runs_per_key: run_set.layout.depth() as u64,
            is_compacting: self.state.signal.is_busy(),
            is_expansion_paused: self.state.is_expansion_paused.load(Ordering::Relaxed),
            write_delay_per_mib: self.state.signal.write_delay_per_mib(),
            copy_rate: self.state.signal.copy_rate(),
            memory_bytes: run_set.view.bytes() as u64,
            dead_objects: sum(&|part| part.run.objects_awaiting_purge(horizon)),
            is_indexed: run_set.parts.iter().all(|part| part.run.expiry().is_some()),
        }
    }
}

impl<D: RunDisk> Drop for RunStore<D> {
    fn drop(&mut self) {
        self.state.signal.stop();
        if let Some(background) = self.background.take() {
            // The thread catches its panics, so the result can be ignored.
            let _ = background.join();
        }
    }
}
