//! The current set of runs, shared by the store, its flushes and compaction. Publishes new runs and deletes replaced
//! ones.
//!
//! ```text
//! written ──listed in the inventory────► published ──replaced──► file removed ──no reader left──► closed
//!                                            └──partly replaced──no reader of an older set left──► holes
//! ```
//! The diagram shows the life of a run. If a merge replaces only a part of a run, holes are punched over that part once
//! no reader needs it.
//!
//! Closing a removed file blocks, so a shard's executor thread must never drop the last handle of a run. This module
//! therefore keeps every set that it has published until nothing else refers to it.

use super::RunDisk;
use super::compaction::replaced::{Replaced, read_replaced};
use super::compaction::room::MERGE_FREE_BYTES;
use super::compaction::signal::CompactionSignal;
use super::compression::{Compressor, Library};
use super::directory::open_runs;
use super::dropped::SharedDropMarks;
use super::file::read_ahead::ReadAhead;
use super::file::record::Record;
use super::file::run::Run;
use super::file::writer::{RunWriter, WrittenRun};
use super::findings::FindingQueue;
use super::indexes::index_files::{index_files, write_filter, write_outline};
use super::journal::purge_list::PurgeList;
use super::journal::recorder::{JournalRecorder, RunEffect};
use super::name::{Area, RunName};
use super::publication::InventoryFile;
use super::rate_limit::throttle::ShardThrottle;
use super::run_set::{Part, RunIndex, RunSet};
use super::side_file::remove_file;
use crate::planted::{StorageBug, is_planted};
use rondo_protocol::repair::{FailedCheck, SelfCheck};
use rondo_protocol::ring::TokenRange;

use crate::keys::token_at;
use crate::limits::{AMPLE_FREE_BYTES, FREE_STEP_BYTES, RunLimits};
use crate::panics::lock;
use crate::record::Lsn;

use core::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

/// The charge for freeing [`FREE_STEP_BYTES`], in bytes. A trim transfers no data, so it costs less than a write.
const FREE_STEP_COST_BYTES: u64 = FREE_STEP_BYTES / 16;

pub(super) struct StoreState<D: RunDisk> {
    pub(super) disk: D,
    pub(super) limits: RunLimits,
    /// The memory limit for the runs' block directories, Bloom filters and sparse indexes, in bytes.
    pub(super) index_bytes_max: usize,
    run_set: Mutex<Arc<RunSet<D>>>,
    retired: Mutex<Retired<D>>,
    /// The last sequence number assigned to a run. The mutex also serializes all changes to the set of runs.
    changing: Mutex<u32>,
    pub(super) signal: CompactionSignal,
    /// The total size in bytes of all runs written since the store was opened.
    pub(super) written_bytes: AtomicU64,
    /// The part of `written_bytes` that compaction has written.
    pub(super) merged_bytes: AtomicU64,
    /// The time up to which purging is allowed. Compaction may drop a deleted or expired object whose purge time is at
    /// or before this time. A purge time of 0 means never.
    pub(super) horizon: AtomicU64,
    /// True if the disk is full and accepts no puts.
    pub(super) is_full: AtomicBool,
    /// The free disk space that the operator requires for puts, in bytes.
    pub(super) free_min_bytes: AtomicU64,
    /// True while records that should be plain stay compressed, for lack of disk space.
    pub(super) is_expansion_paused: AtomicBool,
    /// True if the last merge was discarded, because a fill or a drop had changed the runs meanwhile.
    pub(super) was_merge_overtaken: AtomicBool,
    /// True while the merge that follows a discarded one is running.
    pub(super) is_repeating_merge: AtomicBool,
    pub(super) drop_marks: SharedDropMarks,
    /// True if a keyspace was marked as dropped after the last merge had begun.
    pub(super) has_mark_since_merge: AtomicBool,
    pub(super) findings: Arc<FindingQueue>,
    /// The number of superseded bytes in each run, as last saved to disk.
    pub(super) replaced: Mutex<Replaced>,
    pub(super) inventory: Mutex<InventoryFile<D>>,
    journal: Mutex<JournalRecorder>,
    pub(super) library: Library,
    /// The unfinished piece of each fill slot.
    pub(super) pieces: Mutex<BTreeMap<u8, RunWriter<D>>>,
}

/// Superseded run sets and runs, kept because readers may still be using them.
struct Retired<D: RunDisk> {
    /// Earlier snapshots of the run set, oldest first.
    sets: Vec<Arc<RunSet<D>>>,
    /// Runs that have been replaced, but that readers may still be using.
    runs: Vec<Arc<Run<D>>>,
}

/// Says whether a new run adds to the store's existing runs or replaces some of them.
pub(super) enum Placement<D: RunDisk> {
    /// The new run adds records on top of all existing runs, and replaces none of them.
    Newest,
    /// The new run is the output of a compaction. It replaces the runs in the given age and token range, without
    /// changing the store's content, apart from the purged keys.
    Merged(Area, Box<PurgeList<D>>),
    /// The new run replaces the runs in the given age and token range, and changes the store's content, as in an
    /// import. It has the records of those runs in the listed ranges.
    Rewritten(Area, Vec<TokenRange>),
}

/// Says how a new run stores the compressed records of keyspaces whose compression is off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Expansion {
    /// The records are decompressed, so the data grows.
    Now,
    /// The records stay compressed until a later merge.
    Deferred,
}

impl<D: RunDisk> StoreState<D> {
    /// Opens the runs on `disk`. `device` limits the rate of checkpoints and compaction; it is `None` if compaction has
    /// no thread of its own. `home` is the directory that holds the inventory.
    pub(super) fn open(
        disk: D,
        home: D,
        limits: RunLimits,
        index_bytes_max: usize,
        throttle: Option<ShardThrottle>,
    ) -> io::Result<StoreState<D>> {
        let replaced = read_replaced(&disk);
        let inventory = InventoryFile::open(home, &disk, &replaced)?;
        let (run_set, newest) = open_runs(&disk, inventory.content())?;
        let drop_marks = inventory.content().apply_drop_marks(run_set.parts.iter().map(|part| &*part.run));
        let newest = drop_marks.read().values().copied().fold(newest, u32::max);
        let findings = Arc::default();
        for Part { run, live, .. } in &run_set.parts {
            run.report_to(&findings);
            // Measure the file's live token ranges before restoring its saved garbage count, which refers only to those
            // ranges. If measuring fails, compaction does it later.
            if let (Ok(()), Some(bytes)) = (run.measure(live), replaced.get(&run.name.to_string())) {
                let mut usage = run.usage();
                usage.dead_bytes = *bytes;
                usage.is_counted = true;
            }
        }
        let journal = Mutex::new(JournalRecorder::open(&disk)?);
        let signal = CompactionSignal::new(throttle);
        let (written_bytes, merged_bytes, horizon, is_full) = Default::default();
        let state = StoreState {
            disk,
            limits,
            index_bytes_max,
            run_set: Mutex::new(Arc::new(run_set)),
            retired: Mutex::new(Retired { sets: Vec::new(), runs: Vec::new() }),
            changing: Mutex::new(newest),
            signal,
            written_bytes,
            merged_bytes,
            horizon,
            is_full,
            free_min_bytes: AtomicU64::new(MERGE_FREE_BYTES),
            is_expansion_paused: AtomicBool::new(false),
            was_merge_overtaken: AtomicBool::new(false),
            is_repeating_merge: AtomicBool::new(false),
            drop_marks,
            has_mark_since_merge: AtomicBool::new(false),
            findings,
            replaced: Mutex::new(replaced),
            inventory: Mutex::new(inventory),
            journal,
            library: Library::default(),
            pieces: Mutex::default(),
        };
        state.update_inventory()?;
        for wound in state.disorder() {
            // Recovery records the wound, before the shard serves.
            state.findings.add_failed_check(FailedCheck { check: SelfCheck::RunOrder, tokens: wound.tokens() }, None);
        }
        state.fit_indexes(false)?;
        Ok(state)
    }

    pub(super) fn run_set(&self) -> Arc<RunSet<D>> {
        lock(&self.run_set).clone()
    }

    pub(super) fn change(&self) -> MutexGuard<'_, u32> {
        lock(&self.changing)
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// True if the disk has `bytes` bytes free, or if the file system does not report its free space.
    pub(super) fn has_room(&self, bytes: u64) -> bool {
        self.disk.space().is_none_or(|space| bytes <= space.free_bytes)
    }

    /// True if this is the store of a node, and its disk has ample space beside `bytes` more bytes.
    pub(super) fn has_ample_room(&self, bytes: u64) -> bool {
        self.signal.throttle.is_some() && !self.is_full() && self.has_room(bytes + AMPLE_FREE_BYTES)
    }

    /// Charges compaction for `bytes` bytes; see [`CompactionSignal::spend`]. A full disk has no rate limit.
    pub(super) fn spend(&self, bytes: u64) -> io::Result<bool> {
        self.signal.spend(if self.is_full() { 0 } else { bytes })
    }

    /// Reads the record of `key` by searching the full key indexes of the runs. Returns `None` if the key is absent or
    /// removed.
    ///
    /// # Errors
    /// `InvalidData` if the record exists but is damaged.
    pub(super) fn get(&self, key: &[u8]) -> io::Result<Option<Record>> {
        for (_, run) in self.run_set().with(token_at(key)) {
            if let Some(entry) = run.find(key)? {
                return run.object(key, run.unless_dropped(key, entry).spot, &mut ReadAhead::default());
            }
        }
        Ok(None)
    }

    /// Calls `write` with a run writer for the temporary file `name`, then removes that file if it still exists.
    /// Records that are copied from other runs stay compressed, because only compaction checks that plain ones fit.
    pub(super) fn write_run<T>(&self, name: &str, write: impl FnOnce(RunWriter<D>) -> io::Result<T>) -> io::Result<T> {
        self.write_run_with(name, Expansion::Deferred, write)
    }

    /// Like [`StoreState::write_run`], with a choice of whether records are decompressed.
    pub(super) fn write_run_with<T>(
        &self,
        name: &str,
        expansion: Expansion,
        write: impl FnOnce(RunWriter<D>) -> io::Result<T>,
    ) -> io::Result<T> {
        let has_compressed = || self.run_set().parts.iter().any(|part| !part.run.table().is_empty());
        let compressor = match expansion {
            Expansion::Deferred if has_compressed() => {
                Some(Compressor::never_expanding(&self.library, self.limits.dictionaries))
            }
            Expansion::Deferred | Expansion::Now => Compressor::new(&self.library, self.limits.dictionaries),
        };
        let writer = RunWriter::create(&self.disk, name, &self.limits);
        let outcome = writer.and_then(|writer| write(writer.with_compressor(compressor)));
        if let Err(error) = remove_file(&self.disk, name) {
            tracing::debug!(name, %error, "cannot delete a partially written data file; it stays until the next start");
        }
        outcome
    }

    /// Finishes a run and adds it as the newest one.
    pub(super) fn add(&self, name: &str, writer: RunWriter<D>, upto: Lsn) -> io::Result<()> {
        let run_set = self.run_set();
        let written = writer.finish(run_set.upto(), upto.max(run_set.upto()))?;
        self.place(name, written, Placement::Newest, &run_set).map(drop)
    }

    /// Publishes a finished run by renaming the temporary file `name`. `base` is the snapshot of the store from which
    /// the run was built. Returns `None` and changes nothing if the runs on which it depends have changed since that
    /// snapshot.
    pub(super) fn place(
        &self,
        name: &str,
        written: WrittenRun<D>,
        placement: Placement<D>,
        base: &RunSet<D>,
    ) -> io::Result<Option<Arc<Run<D>>>> {
        let mut number = self.change();
        self.withdraw()?;
        let run_set = self.run_set();
        let area = match placement {
            Placement::Newest => Area::at(run_set.last_position() + 1),
            Placement::Merged(area, _) | Placement::Rewritten(area, _) => area,
        };
        let is_merged = matches!(placement, Placement::Merged(..));
        if is_merged && self.has_mark_since_merge.load(Ordering::SeqCst) {
            return Ok(None);
        }
        let copied = match &placement {
            Placement::Newest => &[],
            Placement::Merged(area, _) => core::slice::from_ref(&area.tokens),
            Placement::Rewritten(_, copied) => &copied[..],
        };
        if run_set.has_marks_in(area, copied) {
            return Ok(None);
        }
        // A merge purges a key only if no older run has it. A fill may have placed such a run since.
        let has_purged = matches!(&placement, Placement::Merged(_, purges) if purges.has_keys());
        let mut read = if has_purged { Area { first: 1, ..area } } else { area };
        if is_planted(StorageBug::MergePurgesAboveFill) {
            read = area;
        }
        if !base.within(read).map(|part| part.run.name).eq(run_set.within(read).map(|part| part.run.name)) {
            return Ok(None);
        }
        debug_assert!(
            run_set
                .within(area)
                .all(|part| area.first <= part.run.name.area.first && part.run.name.area.last <= area.last),
            "invariant 2 of the layout: a run replaces whole runs of each column"
        );
        // Use up the sequence number first. Even if the next steps fail, they may leave a file with this number behind.
        *number += 1;
        let WrittenRun { content, filter, outline, lsns, lowest_lsn } = written;
        let run = Arc::new(Run::new(RunName { area, number: *number, shared: None }, content));
        run.report_to(&self.findings);
        run.note_index(&filter, Some(&outline));
        run.usage().is_counted = !matches!(placement, Placement::Newest);
        self.write_index_file(|disk| write_filter(disk, &run, &filter));
        self.write_index_file(|disk| write_outline(disk, &run, &outline));
        let is_logged = run_set.upto() < lowest_lsn && lsns.after(run.footer().upto).next().is_none();
        let effect = match placement {
            Placement::Newest if is_logged => RunEffect::Logged,
            Placement::Newest => RunEffect::Unlogged(outline.fences.tokens),
            Placement::Merged(_, purges) => RunEffect::Merged(purges, lsns),
            Placement::Rewritten(area, _) => RunEffect::Unlogged(area.tokens),
        };
        let index = RunIndex { filter, fences: Some(outline.fences), is_filter_dropped: false };
        let next = run_set.with_run(run.clone(), index, !is_merged);
        lock(&self.journal).record(&self.disk, &run, effect, [&run_set, &next]);
        self.commit(name, run.name, &next)?;
        self.written_bytes.fetch_add(run.file_bytes(), Ordering::Relaxed);
        self.merged_bytes.fetch_add(u64::from(is_merged) * run.file_bytes(), Ordering::Relaxed);
        tracing::debug!(run = %run.name, bytes = run.file_bytes(), "a run was written");
        self.publish(next);

        Ok(Some(run))
    }

    /// Makes `run_set` the current set of runs, and removes the files of the runs that are not in it. The caller must
    /// hold the lock that serializes changes of the set.
    pub(super) fn publish(&self, run_set: RunSet<D>) {
        let numbers: BTreeSet<u32> = run_set.parts.iter().map(|part| part.run.name.number).collect();
        let before = core::mem::replace(&mut *lock(&self.run_set), Arc::new(run_set));
        before.view.set_outdated();
        let replaced = before.parts.iter().map(|part| &part.run).filter(|run| !numbers.contains(&run.name.number));
        let replaced: Vec<Arc<Run<D>>> = replaced.cloned().collect();
        replaced.iter().for_each(|run| run.usage().is_removed = true);
        for file in replaced.iter().flat_map(|run| [run.name.to_string()].into_iter().chain(index_files(&run.name))) {
            if let Err(error) = remove_file(&self.disk, &file) {
                tracing::debug!(
                    file,
                    %error,
                    "cannot delete a data file that compaction replaced; it stays until the next start"
                );
            }
        }
        let mut retired = lock(&self.retired);
        retired.runs.extend(replaced);
        retired.sets.push(before);
    }

    /// Frees the disk space of compacted runs once no reader needs them. Closes the fully replaced runs, and punches
    /// holes over the replaced parts of the others. Returns false if a reader still holds an old run or snapshot.
    pub(super) fn release(&self) -> bool {
        let (oldest, is_done, unused) = {
            let _changing = self.change();
            let mut retired = lock(&self.retired);
            let is_unused = |set: &mut Arc<RunSet<D>>| Arc::strong_count(set) == 1 && set.view.is_unshared();
            retired.sets.retain_mut(|set| !is_unused(set));
            let unused: Vec<_> = retired.runs.extract_if(.., |run| Arc::strong_count(run) == 1).collect();
            let is_done = retired.sets.is_empty() && retired.runs.is_empty();
            (retired.sets.first().cloned().unwrap_or_else(|| self.run_set()), is_done, unused)
        };
        let after_step = || self.has_ample_room(0) && self.spend(FREE_STEP_COST_BYTES).is_ok();
        for run in unused {
            if self.has_ample_room(0) {
                run.discard(&after_step);
            }
        }
        for part in &oldest.parts {
            if let Err(error) = part.run.punch(&part.live, &after_step) {
                tracing::trace!(run = %part.run.name, %error, "cannot free disk space after compaction");
            }
        }
        is_done
    }
}
