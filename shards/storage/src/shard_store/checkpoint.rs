//! Moves the memtable into the sorted store: decides when a checkpoint is due, freezes the table, and moves its entries
//! into the cache afterwards. Writes are refused when checkpoints cannot keep up, so that memory stays bounded.

use super::ShardStore;
use crate::limits::{
    CHECKPOINT_RESERVE_STEP_BYTES_MAX, CHECKPOINT_RESERVE_STEPS, PAGE_BYTES, RETIRED_ENTRIES, SETTLE_ENTRIES,
};
use crate::memory::frozen::FrozenMemtable;
use crate::memory::memtable::Memtable;
use crate::record::Lsn;
use std::sync::Arc;

/// The state of the frozen memtable during a checkpoint.
#[derive(Debug)]
pub(super) enum Frozen {
    None,
    /// The memtable is durable in the sorted store, but may be outdated. It answers nothing, and is freed in steps.
    Retired(Arc<FrozenMemtable>),
    /// The memtable waits until all its records are durable in the log.
    Waiting(Arc<FrozenMemtable>),
    /// The store thread is writing the memtable to the sorted store.
    Writing(Arc<FrozenMemtable>),
    /// The memtable is durable in the sorted store, and its entries are moving into the cache.
    Settling(Arc<FrozenMemtable>),
}

impl Frozen {
    /// The frozen memtable, if it answers reads.
    pub(super) fn table(&self) -> Option<&Memtable> {
        match self {
            Frozen::None | Frozen::Retired(_) => None,
            Frozen::Waiting(frozen) | Frozen::Writing(frozen) | Frozen::Settling(frozen) => Some(&frozen.table),
        }
    }

    /// The memory of the memtable, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Frozen::None => 0,
            Frozen::Retired(frozen) | Frozen::Waiting(frozen) | Frozen::Writing(frozen) | Frozen::Settling(frozen) => {
                frozen.bytes()
            }
        }
    }

    /// The frozen memtable, if the sorted store does not have it yet.
    fn unwritten(&self) -> Option<&Arc<FrozenMemtable>> {
        match self {
            Frozen::Waiting(frozen) | Frozen::Writing(frozen) => Some(frozen),
            Frozen::None | Frozen::Retired(_) | Frozen::Settling(_) => None,
        }
    }

    pub(super) fn is_writing(&self) -> bool {
        matches!(self, Frozen::Writing(_))
    }
}

impl ShardStore {
    /// True if a memtable should be flushed. The caller starts the flush with [`freeze`](ShardStore::freeze).
    pub fn checkpoint_due(&self) -> bool {
        match &self.frozen {
            Frozen::Waiting(frozen) => frozen.last_lsn <= self.committed,
            Frozen::Writing(_) => false,
            Frozen::None | Frozen::Retired(_) | Frozen::Settling(_) => self.active_is_full() && !self.awaits_manifest(),
        }
    }

    /// Freezes the active memtable, and returns it for a checkpoint to write. It can be called before a checkpoint is
    /// due, for example at shutdown.
    ///
    /// Returns `None` if an earlier checkpoint is unfinished, or if there is nothing to write. It also returns `None`
    /// while some records are not yet durable in the log, or a bulk change comes first. The checkpoint is due afterwards.
    pub fn freeze(&mut self) -> Option<Arc<FrozenMemtable>> {
        if self.owed_table().is_none() {
            self.rotate();
        }
        let Frozen::Waiting(frozen) = &self.frozen else { return None };
        if frozen.last_lsn > self.committed || self.is_change_ahead() {
            return None;
        }
        let frozen = frozen.clone();
        self.frozen = Frozen::Writing(frozen.clone());
        self.sorted_is_empty = false;
        Some(frozen)
    }

    /// Freezes the active memtable and starts an empty one. Does nothing if no record was appended since the last
    /// freeze.
    fn rotate(&mut self) {
        if self.last_lsn == self.frozen_upto {
            return;
        }
        let keys = self.active.len().max(self.limits.memtable_keys());
        let room = self.room.take().unwrap_or_else(|| Memtable::with_room_for(keys));
        let table = core::mem::replace(&mut self.active, room);
        // Discard the previous frozen memtable, even if some of its entries have not moved into the cache yet. The
        // sorted store already has them.
        let leftover = match core::mem::replace(&mut self.frozen, Frozen::None) {
            Frozen::Retired(leftover) | Frozen::Settling(leftover) => Some(leftover),
            Frozen::None => None,
            Frozen::Waiting(_) | Frozen::Writing(_) => {
                panic!("internal error: a memtable was frozen before the previous one was flushed")
            }
        };
        let frozen = FrozenMemtable::new(table, self.last_lsn, self.hlc_bound, leftover);
        self.frozen = Frozen::Waiting(Arc::new(frozen));
        self.frozen_upto = self.last_lsn;
        self.log_bytes = 0;
    }

    /// Lifts the rate limit of the checkpoint in progress, if there is one, because something waits for it.
    pub fn hurry_checkpoint(&self) {
        if let Some(frozen) = self.frozen.unwritten() {
            frozen.set_awaited();
        }
    }

    /// Records that the frozen memtable is in the sorted store, and waits only for the manifest.
    pub fn checkpoint_written(&mut self) {
        if let Frozen::Writing(frozen) = &self.frozen {
            debug_assert!(frozen.last_lsn <= self.committed, "invariant 1 of the store: a run is ahead of the log");
            debug_assert!(self.written.is_none(), "invariant 1 of the store: a checkpoint passes the previous one");
            self.written = Some(Arc::clone(frozen));
            self.frozen = Frozen::Settling(Arc::clone(frozen));
        }
    }

    /// True while a memtable is frozen, and not yet in the sorted store.
    pub fn has_unwritten_memtable(&self) -> bool {
        self.frozen.unwritten().is_some()
    }

    /// True between [`checkpoint_written`](ShardStore::checkpoint_written) and [`checkpointed`](ShardStore::checkpointed).
    #[inline]
    pub fn awaits_manifest(&self) -> bool {
        self.written.is_some()
    }

    /// The memtable that [`crate::finish_checkpoint`] may record in the manifest. New wounds are recorded first, because
    /// the end of a checkpoint deletes log segments, which may have the only intact copy of a damaged record.
    #[inline]
    pub fn checkpoint_to_finish(&self) -> Option<Arc<FrozenMemtable>> {
        if self.wound_record.has_changes() { None } else { self.written.clone() }
    }

    /// Records that the checkpoint up to `lsn` is in the sorted store and in the manifest. The frozen entries may then
    /// move into the cache.
    pub fn checkpointed(&mut self, lsn: Lsn) {
        self.checkpoint_written();
        let written = self.written.take().map(|table| table.last_lsn);
        assert_eq!(written, Some(lsn), "the checkpoint that ended is not the one that began");
        self.checkpointed = lsn;
        self.stats.checkpoints_total += 1;
    }

    /// The frozen memtable, if its checkpoint has not ended. A start would replay its records.
    #[inline]
    pub(super) fn owed_table(&self) -> Option<&Memtable> {
        self.frozen.unwritten().or(self.written.as_ref()).map(|frozen| &frozen.table)
    }

    /// The memtables that are not yet checkpointed, the older one first.
    pub(super) fn tables(&self) -> impl Iterator<Item = &Memtable> {
        self.owed_table().into_iter().chain([&self.active])
    }

    /// Counts a failed checkpoint. The entries stay frozen and readable, and writes are refused once the active table
    /// is full.
    pub fn checkpoint_failed(&mut self) {
        self.stats.checkpoints_failed_total += 1;
    }

    /// Moves a few entries of the checkpointed memtable into the cache, skipping those that were never read.
    pub(super) fn settle(&mut self) {
        let Frozen::Settling(frozen) = &mut self.frozen else { return };
        // If the store thread still holds a reference to the memtable, try again on the next append.
        let Some(frozen) = Arc::get_mut(frozen) else { return };
        for _ in 0..SETTLE_ENTRIES {
            let Some(entry) = frozen.table.pop() else {
                self.room = Some(core::mem::take(&mut frozen.table).into_room());
                self.frozen = Frozen::None;
                return;
            };
            let (key, is_doubtful) = (entry.key(), self.wounds.doubt(entry.token, entry.lsn));
            if entry.was_read() && entry.is_valid(self.check) && self.active.find(&key).is_none() && !is_doubtful {
                self.cache.insert(&key, entry.routed.clone(), entry.object.clone());
            }
        }
    }

    /// Stops using the frozen memtable if the sorted store has it already. Otherwise it would keep answering reads and
    /// filling the cache with stale entries.
    pub(super) fn retire_written_table(&mut self) {
        if let Frozen::Settling(frozen) = &self.frozen {
            self.frozen = Frozen::Retired(Arc::clone(frozen));
        }
    }

    /// Frees some entries of a retired memtable. Returns false if there is none.
    pub(super) fn free_retired_entries(&mut self) -> bool {
        let Frozen::Retired(frozen) = &mut self.frozen else { return false };
        // If the store thread still holds a reference to the memtable, try again in the next step.
        let Some(frozen) = Arc::get_mut(frozen) else { return self.written.is_none() };
        if (0..RETIRED_ENTRIES).map_while(|_| frozen.table.pop()).count() < RETIRED_ENTRIES {
            self.room = Some(core::mem::take(&mut frozen.table).into_room());
            self.frozen = Frozen::None;
        }
        true
    }

    /// True if writes must be refused with `Busy`: a checkpoint or the log cannot keep up.
    pub fn is_overloaded(&self) -> bool {
        let is_behind = self.owed_table().is_some() && (self.active_is_full() || self.tables_are_full());
        let is_forgotten = self.active.bytes() >= 2 * self.limits.memtable_bytes_max;
        is_behind || is_forgotten || self.pending_bytes >= self.limits.pending_bytes_max
    }

    /// Returns the fill level of the active memtable while the previous one is being flushed, where 1 means full.
    /// Returns 0 if no flush is in progress.
    pub fn fill_beside_checkpoint(&self) -> f64 {
        if self.owed_table().is_some() {
            self.active.bytes() as f64 / self.limits.memtable_bytes_max as f64
        } else {
            0.0
        }
    }

    /// The disk space that the next checkpoint needs, in bytes.
    pub fn checkpoint_bytes(&self) -> u64 {
        self.frozen.unwritten().map_or(self.active.bytes() as u64, |frozen| frozen.bytes())
    }

    /// The disk space to set aside, in bytes, so that all memtables can be checkpointed if the disk fills up. It is one
    /// or two steps ahead of them. A store without keys needs none.
    pub fn checkpoint_reserve_bytes(&self) -> u64 {
        let step =
            (self.limits.memtable_bytes_max as u64 / CHECKPOINT_RESERVE_STEPS).min(CHECKPOINT_RESERVE_STEP_BYTES_MAX);
        let step = step.max(1).next_multiple_of(PAGE_BYTES as u64);
        let unwritten = self.active.bytes() as u64 + self.frozen.unwritten().map_or(0, |frozen| frozen.bytes());
        if self.sorted_is_empty && unwritten == 0 { 0 } else { unwritten.next_multiple_of(step) + step }
    }

    /// The bytes that the active memtable can still take before it is full.
    pub fn memtable_free_bytes(&self) -> usize {
        self.limits.memtable_bytes_max.saturating_sub(self.active.bytes())
    }

    /// True if the active and frozen memtables together have reached their combined size limit. After a recovery, the
    /// frozen one may be larger than usual.
    fn tables_are_full(&self) -> bool {
        let frozen = self.owed_table().map_or(0, Memtable::bytes);
        self.active.bytes() + frozen >= 2 * self.limits.memtable_bytes_max
    }

    fn active_is_full(&self) -> bool {
        self.active.bytes() >= self.limits.memtable_bytes_max || self.log_bytes >= self.limits.log_bytes_max
    }

    /// Removes and returns the active memtable if it fills up during log replay. This lets a log larger than memory be
    /// recovered. The caller must write the memtable to the sorted store immediately.
    ///
    /// Here, full means twice the normal memtable size. That is enough for both memtables from before the restart, so
    /// startup normally writes nothing. The first checkpoint writes their data later, while the shard already serves
    /// requests.
    pub(crate) fn spill_if_full(&mut self) -> Option<FrozenMemtable> {
        (2 * self.limits.memtable_bytes_max <= self.active.bytes()).then(|| self.spill())
    }

    /// Removes and returns the active memtable during log replay, even if it is not full. See
    /// [`ShardStore::spill_if_full`].
    pub(crate) fn spill(&mut self) -> FrozenMemtable {
        let table = core::mem::take(&mut self.active);
        self.checkpointed = self.last_lsn;
        self.frozen_upto = self.last_lsn;
        self.log_bytes = 0;
        self.sorted_is_empty = false;
        FrozenMemtable::new(table, self.last_lsn, self.hlc_bound, None)
    }

    /// Counts the existing log files, `bytes` in total, towards the log size that triggers a checkpoint. Each startup
    /// leaves a log file behind, which later startups must read in full even if it holds little data. Counting these
    /// files triggers a checkpoint after several restarts, and that checkpoint removes them.
    pub(crate) fn count_log_files(&mut self, bytes: u64) {
        if self.last_lsn != self.frozen_upto {
            self.log_bytes = self.log_bytes.max(bytes);
        }
    }

    /// Makes a checkpoint due as soon as the next record is appended. The checkpoint allows the current log files to be
    /// deleted.
    pub fn want_checkpoint(&mut self) {
        self.log_bytes = self.limits.log_bytes_max;
    }
}
