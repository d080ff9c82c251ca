//! A shard's sorted store: the runs that ship, with limits of some hundred bytes, on a simulated disk.
//!
//! Compaction has no thread here. The world calls it one step at a time, and each step is checked.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use rondo_protocol::probe;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::{ExportedPage, Import, RangeExport};
use rondo_storage::sorted_store::{FlushTask, ScanPage, StoreSizes};
use rondo_storage::testing::{BackupChain, locate};
use rondo_storage::{
    Compacted, CompressedBytes, CompressionSettings, DictionaryLimits, FrozenMemtable, KeyFilter, Lsn, PageLimits,
    RunLimits, RunStore, SortedStore, SortedStoreError, Stored, Wound,
};

use crate::checkers::runs::{self, Content};
use crate::disk::{CrashDamage, RunDirectory};
use crate::profile::DiskMix;
use crate::random::Random;

const LIMITS: RunLimits =
    RunLimits { piece_bytes: 700, runs_merged: 3, stretch_bytes: 150, dictionaries: DICTIONARY_LIMITS };
/// For stores with hundreds of keys. Each piece is followed by checks that read the whole store.
const LARGE_LIMITS: RunLimits = RunLimits { piece_bytes: 1 << 20, stretch_bytes: 600, ..LIMITS };
const DICTIONARY_LIMITS: DictionaryLimits =
    DictionaryLimits { dictionary_bytes: 200, sample_bytes: 300, training_interval_bytes: 20_000 };
/// Memory for filters and fences in one life after the other: all that they need, a part of it, or none.
const INDEX_BYTES: [usize; 4] = [usize::MAX, 1500, usize::MAX, 0];
/// Checkpoints between two backups. Each bulk change is followed by one.
const BACKUP_EVERY: u32 = 4;

/// A sorted store that outlives the lives of its node.
#[derive(Clone)]
pub struct SharedStore(Arc<Mutex<State>>);

struct State {
    directory: RunDirectory,
    runs: RunStore<RunDirectory>,
    limits: RunLimits,
    lives: usize,
    horizon: u64,
    backups: BackupChain<RunDirectory>,
    changes_since_backup: u32,
    is_compaction_due: bool,
    /// The rest of a step of compaction that began before the latest bulk change.
    begun_step: Option<Box<dyn FnOnce() -> std::io::Result<Compacted> + Send>>,
    /// The content at a version of the directory and a horizon. Reading it anew for each check would take a tenth of a run.
    content: Option<((u64, u64), Arc<Content>)>,
    /// The tokens of the records that this content lacks, because the store cannot read them.
    unreadable: Vec<TokenRange>,
}

impl State {
    fn open(directory: RunDirectory, limits: RunLimits, lives: usize) -> State {
        let runs = RunStore::with_limits(directory.clone(), limits, INDEX_BYTES[lives % INDEX_BYTES.len()]);
        let runs = runs.expect("a disk that works opens, whatever a power cut has left");
        let backups = BackupChain::default();
        State {
            directory,
            runs,
            limits,
            lives,
            horizon: 0,
            backups,
            changes_since_backup: 0,
            is_compaction_due: true,
            begun_step: None,
            content: None,
            unreadable: Vec::new(),
        }
    }

    fn compact_step(&mut self) -> std::io::Result<Compacted> {
        self.begun_step.take().map_or_else(|| self.runs.compact_step(), |rest| rest())
    }

    fn content(&mut self) -> Arc<Content> {
        let version = (self.directory.version(), self.horizon);
        self.content.take_if(|(known, _)| *known != version);
        if self.content.is_none() {
            let (content, unreadable) = self.directory.inspect(|| runs::content(&self.runs, self.horizon));
            self.content = Some((version, Arc::new(content)));
            self.unreadable = unreadable;
        }
        self.content.as_ref().map(|(_, content)| Arc::clone(content)).expect("it has just been read")
    }

    fn has_gaps(&self) -> bool {
        !self.unreadable.is_empty()
    }

    fn reopen(&mut self, lives: usize) {
        *self = State::open(self.directory.clone(), self.limits, lives);
    }
}

impl Default for SharedStore {
    fn default() -> SharedStore {
        SharedStore::empty(LIMITS)
    }
}

impl SharedStore {
    pub fn large() -> SharedStore {
        SharedStore::empty(LARGE_LIMITS)
    }

    /// Another one with the same limits, and nothing in it.
    pub fn emptied(&self) -> SharedStore {
        SharedStore::empty(self.state().limits)
    }

    fn empty(limits: RunLimits) -> SharedStore {
        SharedStore(Arc::new(Mutex::new(State::open(RunDirectory::default(), limits, 0))))
    }

    pub fn directory(&self) -> RunDirectory {
        self.state().directory.clone()
    }

    /// A power cut. It may come in the middle of a step of compaction.
    pub fn crash(&self, mix: &DiskMix, random: &mut Random) -> CrashDamage {
        let mut state = self.state();
        // It ends with an error if the power fails first.
        let _ = state.compact_step();
        let damage = state.directory.crash(mix, random);
        let lives = state.lives + 1;
        state.reopen(lives);
        damage
    }

    /// Opens the store again, after its files were changed from outside.
    pub fn reopen(&self) {
        let mut state = self.state();
        let lives = state.lives;
        state.reopen(lives);
    }

    /// Another one with the same in it.
    pub fn copy(&self) -> SharedStore {
        let state = self.state();
        let copy = State::open(state.directory.copy(), state.limits, state.lives);
        SharedStore(Arc::new(Mutex::new(copy)))
    }

    /// Whether the newest record of a key is an object, intact or not.
    pub fn has_record(&self, token: Token, routed: &[u8]) -> bool {
        locate(&self.state().runs, token, routed).is_some()
    }

    /// Changes a byte in the key of the newest record of a key, if that is an object.
    pub fn rot(&self, token: Token, routed: &[u8]) {
        /// The last byte of the token in a record.
        const AT: u64 = 35;
        let mut state = self.state();
        let found = locate(&state.runs, token, routed);
        found.iter().for_each(|(file, offset)| state.directory.rot(file, offset + AT));
        state.runs.forget_read_ahead();
        state.backups = BackupChain::default();
    }

    /// The tokens of the records and blocks that [`SharedStore::content`] lacks, because they are damaged.
    pub fn damaged_tokens(&self) -> Vec<TokenRange> {
        let state = &mut *self.state();
        state.content();
        state.unreadable.clone()
    }

    /// A number that changes whenever [`SharedStore::content`] may have changed.
    pub fn version(&self) -> (u64, u64) {
        let state = self.state();
        (state.directory.version(), state.horizon)
    }

    /// False if the newest record of a key is damaged.
    pub fn is_readable(&self, token: Token, routed: &[u8]) -> bool {
        self.get(token, routed).is_ok()
    }

    /// The object stored under a key.
    pub fn find(&self, token: Token, routed: &[u8]) -> Option<Bytes> {
        self.get(token, routed).ok().flatten().map(|stored| stored.object)
    }

    /// All objects that can be read and may not be purged.
    pub fn content(&self) -> Arc<Content> {
        self.state().content()
    }

    /// The tokens of the blocks that cannot be read. [`SharedStore::content`] has older versions of their keys.
    pub fn gaps(&self) -> Vec<TokenRange> {
        let state = self.state();
        let limits = PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX };
        let page = state.directory.inspect(|| state.runs.scan(TokenRange::ALL, limits, false));
        page.expect("no read of a checker fails").gaps.iter().map(Wound::tokens).collect()
    }

    pub fn is_compaction_due(&self) -> bool {
        self.state().is_compaction_due
    }

    /// Does one step of compaction, and a backup if one is due. `None`: the disk has failed.
    ///
    /// # Errors
    /// Describes what either has done wrong.
    pub fn compact(&self) -> Result<Option<Compacted>, String> {
        let state = &mut *self.state();
        let (before, had_gaps) = (state.content(), state.has_gaps());
        let is_outdated = state.begun_step.is_some();
        let step = state.compact_step().ok();
        state.is_compaction_due = is_outdated || step != Some(Compacted::Idle);
        if step.is_none_or(|step| step == Compacted::Piece) {
            state.content = None;
            let after = state.content();
            // A failed read hides records in the middle of a step, and their repair uncovers them.
            if !state.directory.has_failed_read() || !had_gaps && !state.has_gaps() {
                runs::check_compaction(&before, &after, &state.runs.losses())?;
            }
        }
        if state.directory.has_unreadable_files() || state.directory.has_failed_read() && state.has_gaps() {
            state.backups = BackupChain::default();
        } else if BACKUP_EVERY <= state.changes_since_backup {
            state.changes_since_backup = 0;
            let content = state.content();
            runs::check_digests(&state.runs, &content)?;
            let lost =
                state.backups.back_up(&state.runs, &RunDirectory::default()).map_err(|error| error.to_string())?;
            runs::check_backup(&state.runs, &state.backups)?;
            if !lost.is_empty() {
                state.backups = BackupChain::default();
            }
        }
        Ok(step)
    }

    /// Lets the next change overtake a merge.
    fn begin_step_if_due(&self) {
        let mut state = self.state();
        if state.is_compaction_due && state.begun_step.is_none() {
            state.begun_step = Some(Box::new(state.runs.begin_compact_step()));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the task that `begin` returns count as `changes` changes when it ends.
    fn task(&self, changes: u32, begin: impl FnOnce(&mut RunStore<RunDirectory>) -> FlushTask) -> FlushTask {
        let (task, store) = (begin(&mut self.state().runs), self.clone());
        Box::new(move || {
            if changes == BACKUP_EVERY {
                store.begin_step_if_due();
            }
            let outcome = task();
            let mut state = store.state();
            (state.changes_since_backup, state.is_compaction_due) = (state.changes_since_backup + changes, true);
            outcome
        })
    }
}

impl SortedStore for SharedStore {
    fn get(&self, token: Token, routed: &[u8]) -> Result<Option<Stored>, SortedStoreError> {
        self.state().runs.get(token, routed)
    }
    fn scan(&self, tokens: TokenRange, limits: PageLimits, whole: bool) -> Result<ScanPage, SortedStoreError> {
        self.state().runs.scan(tokens, limits, whole)
    }
    fn scan_since(
        &self,
        tokens: TokenRange,
        limits: PageLimits,
        whole: bool,
        since: Lsn,
    ) -> Result<ScanPage, SortedStoreError> {
        self.state().runs.scan_since(tokens, limits, whole, since)
    }
    fn export(&self, export: &RangeExport) -> Result<ExportedPage, SortedStoreError> {
        self.state().runs.export(&RangeExport { bytes_max: probe::small(export.bytes_max), ..export.clone() })
    }
    fn checkpoint(&mut self, table: &Arc<FrozenMemtable>) -> FlushTask {
        self.task(1, |runs| runs.checkpoint(table))
    }
    fn import(&mut self, import: Import) -> FlushTask {
        self.task(if import.placed_at.is_some() { BACKUP_EVERY } else { 0 }, |runs| runs.import(import))
    }
    fn drop_ranges(&mut self, ranges: &[TokenRange]) -> FlushTask {
        self.task(BACKUP_EVERY, |runs| runs.drop_ranges(ranges))
    }
    fn withdraw_failed_change(&mut self) -> Result<(), SortedStoreError> {
        self.state().runs.withdraw_failed_change()
    }

    fn filter(&self) -> KeyFilter {
        self.state().runs.filter()
    }
    fn durable_upto(&self) -> Result<Lsn, SortedStoreError> {
        self.state().runs.durable_upto()
    }
    fn set_horizon(&mut self, horizon: u64) {
        let mut state = self.state();
        (state.horizon, state.is_compaction_due) = (state.horizon.max(horizon), true);
        state.runs.set_horizon(horizon);
    }
    fn set_full(&mut self, is_full: bool) {
        self.state().runs.set_full(is_full);
    }
    fn set_compression(&mut self, settings: CompressionSettings) {
        let mut state = self.state();
        state.is_compaction_due = true;
        state.runs.set_compression(settings);
    }
    fn compressed_bytes(&self) -> BTreeMap<Vec<u8>, CompressedBytes> {
        self.state().runs.compressed_bytes()
    }
    fn mark_dropped(&mut self, keyspaces: &[String]) -> Result<(), SortedStoreError> {
        self.state().runs.mark_dropped(keyspaces)
    }
    fn check_dictionaries(&mut self) {
        let mut state = self.state();
        state.is_compaction_due = true;
        state.runs.check_dictionaries();
    }
    fn losses(&self) -> Vec<Wound> {
        self.state().runs.losses()
    }
    fn forget_losses(&mut self) -> Result<(), SortedStoreError> {
        self.state().runs.forget_losses()
    }
    fn take_findings(&self) -> Option<rondo_storage::Findings> {
        self.state().runs.take_findings()
    }

    fn remove_unreadable(&mut self) -> Result<(), SortedStoreError> {
        let mut state = self.state();
        state.is_compaction_due = true;
        state.runs.remove_unreadable()
    }

    fn sizes(&self) -> StoreSizes {
        self.state().runs.sizes()
    }
}
