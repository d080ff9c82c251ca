//! Moves the memtable into the sorted store: decides when a checkpoint is due, freezes the table, and moves its entries
//! into the cache afterwards. Writes are refused when checkpoints cannot keep up, so that memory stays bounded.

use super::ShardStore;
use crate::limits::{RETIRED_ENTRIES, SETTLE_ENTRIES};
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
    /// The memtable is durable in the sorted store. Until the manifest records that, a start would replay its records.
    Written(Arc<FrozenMemtable>),
    /// Like `Written`, but the memtable may be outdated. It answers nothing, and is retired when the checkpoint ends.
    Outdated(Arc<FrozenMemtable>),
    /// The memtable is durable in the sorted store, and its entries are moving into the cache.
    Settling(Arc<FrozenMemtable>),
}

impl Frozen {
    /// The frozen memtable, if it answers reads.
    pub(super) fn table(&self) -> Option<&Memtable> {
        match self {
            Frozen::None | Frozen::Retired(_) | Frozen::Outdated(_) => None,
            Frozen::Waiting(frozen) | Frozen::Writing(frozen) | Frozen::Written(frozen) | Frozen::Settling(frozen) => {
                Some(&frozen.table)
            }
        }
    }

    /// The memory of the memtable, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Frozen::None => 0,
            Frozen::Retired(frozen)
            | Frozen::Waiting(frozen)
            | Frozen::Writing(frozen)
            | Frozen::Written(frozen)
            | Frozen::Outdated(frozen)
            | Frozen::Settling(frozen) => frozen.bytes(),
        }
    }

    /// The frozen memtable, if its checkpoint has not ended.
    pub(super) fn owed_table(&self) -> Option<&Memtable> {
        match self {
            Frozen::Waiting(frozen) | Frozen::Writing(frozen) | Frozen::Written(frozen) | Frozen::Outdated(frozen) => {
                Some(&frozen.table)
            }
            Frozen::None | Frozen::Retired(_) | Frozen::Settling(_) => None,
        }
    }

    pub(super) fn is_owed(&self) -> bool {
        self.owed_table().is_some()
    }
}

impl ShardStore {
    /// True if a memtable should be flushed. The caller starts the flush with [`freeze`](ShardStore::freeze).
    pub fn checkpoint_due(&self) -> bool {
        match &self.frozen {
            Frozen::Waiting(frozen) => frozen.last_lsn <= self.committed,
            Frozen::Writing(_) | Frozen::Written(_) | Frozen::Outdated(_) => false,
            Frozen::None | Frozen::Retired(_) | Frozen::Settling(_) => self.active_is_full(),
        }
    }

    /// Freezes the active memtable, and returns it for a checkpoint to write. It can be called before a checkpoint is
    /// due, for example at shutdown.
    ///
    /// Returns `None` if an earlier checkpoint is unfinished, if there is nothing to write, or if some records are not
    /// yet durable in the log. In the last case, call it again after [`committed`](ShardStore::committed).
    pub fn freeze(&mut self) -> Option<Arc<FrozenMemtable>> {
        if !self.frozen.is_owed() {
            self.rotate();
        }
        let Frozen::Waiting(frozen) = &self.frozen else { return None };
        if frozen.last_lsn > self.committed {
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
            Frozen::Waiting(_) | Frozen::Writing(_) | Frozen::Written(_) | Frozen::Outdated(_) => {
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
        match &self.frozen {
            Frozen::Waiting(frozen) | Frozen::Writing(frozen) => frozen.set_awaited(),
            Frozen::None | Frozen::Retired(_) | Frozen::Written(_) | Frozen::Outdated(_) | Frozen::Settling(_) => {}
        }
    }

    /// Records that the frozen memtable is in the sorted store, and waits only for the manifest.
    pub fn checkpoint_written(&mut self) {
        if let Frozen::Writing(frozen) = &self.frozen {
            self.frozen = Frozen::Written(Arc::clone(frozen));
        }
    }

    /// True between [`checkpoint_written`](ShardStore::checkpoint_written) and [`checkpointed`](ShardStore::checkpointed).
    pub fn awaits_manifest(&self) -> bool {
        matches!(self.frozen, Frozen::Written(_) | Frozen::Outdated(_))
    }

    /// Records that the checkpoint up to `lsn` is in the sorted store and in the manifest. The frozen entries may then
    /// move into the cache.
    pub fn checkpointed(&mut self, lsn: Lsn) {
        let (last_lsn, next) = match core::mem::replace(&mut self.frozen, Frozen::None) {
            Frozen::Writing(frozen) | Frozen::Written(frozen) => (frozen.last_lsn, Frozen::Settling(frozen)),
            Frozen::Outdated(frozen) => (frozen.last_lsn, Frozen::Retired(frozen)),
            Frozen::None | Frozen::Retired(_) | Frozen::Waiting(_) | Frozen::Settling(_) => {
                panic!("internal error: a memtable flush up to {lsn} finished but was never started")
            }
        };
        assert_eq!(last_lsn, lsn, "the checkpoint that ended is not the one that began");
        self.frozen = next;
        self.checkpointed = lsn;
        self.stats.checkpoints_total += 1;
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
        match &self.frozen {
            Frozen::Written(frozen) => self.frozen = Frozen::Outdated(Arc::clone(frozen)),
            Frozen::Settling(frozen) => self.frozen = Frozen::Retired(Arc::clone(frozen)),
            Frozen::None | Frozen::Retired(_) | Frozen::Waiting(_) | Frozen::Writing(_) | Frozen::Outdated(_) => {}
        }
    }

    /// Frees some entries of a retired memtable. Returns false if there is none.
    pub(super) fn free_retired_entries(&mut self) -> bool {
        let Frozen::Retired(frozen) = &mut self.frozen else { return false };
        // If the store thread still holds a reference to the memtable, try again in the next step.
        let Some(frozen) = Arc::get_mut(frozen) else { return true };
        if (0..RETIRED_ENTRIES).map_while(|_| frozen.table.pop()).count() < RETIRED_ENTRIES {
            self.room = Some(core::mem::take(&mut frozen.table).into_room());
            self.frozen = Frozen::None;
        }
        true
    }

    /// True if writes must be refused with `Busy`: a checkpoint or the log cannot keep up.
    pub fn is_overloaded(&self) -> bool {
        let is_behind = self.frozen.is_owed() && (self.active_is_full() || self.tables_are_full());
        let is_forgotten = self.active.bytes() >= 2 * self.limits.memtable_bytes_max;
        is_behind || is_forgotten || self.pending_bytes >= self.limits.pending_bytes_max
    }

    /// Returns the fill level of the active memtable while the previous one is being flushed, where 1 means full.
    /// Returns 0 if no flush is in progress.
    pub fn fill_beside_checkpoint(&self) -> f64 {
        if self.frozen.is_owed() { self.active.bytes() as f64 / self.limits.memtable_bytes_max as f64 } else { 0.0 }
    }

    /// The bytes that the active memtable can still take before it is full.
    pub fn memtable_free_bytes(&self) -> usize {
        self.limits.memtable_bytes_max.saturating_sub(self.active.bytes())
    }

    /// True if the active and frozen memtables together have reached their combined size limit. After a recovery, the
    /// frozen one may be larger than usual.
    fn tables_are_full(&self) -> bool {
        let frozen = self.frozen.owed_table().map_or(0, Memtable::bytes);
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
    pub(crate) fn want_checkpoint(&mut self) {
        self.log_bytes = self.limits.log_bytes_max;
    }
}
