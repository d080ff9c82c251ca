//! Checkpoints: flushing the memtable to runs.
//!
//! When a checkpoint is due, the memtable is frozen and the store thread writes it. The checkpoint is finished once the
//! log's manifest records it.
//!
//! ```text
//! due ──frozen──► wanted ──taken by the store thread──► being written ──applied──► named by the log's manifest ──► finished
//! ```
//! On a full disk every delete makes a checkpoint due, because only a checkpoint frees the space of deleted data. The
//! disk space for it was set aside in advance ([`crate::log::checkpoint_reserve`]).
//!
//! The next memtable fills during a checkpoint, and writes are refused once it is full. To avoid that,
//! [`crate::log::write_throttle`] slows writers down while they outpace the checkpoint.

use std::sync::Arc;

use rondo_protocol::causality::Hlc;
use rondo_protocol::now::Instant;
use rondo_protocol::probe::{self, Probe};
use rondo_storage::{FrozenMemtable, ShardStore, StoreRequest};

use super::overwrites::Floor;

use crate::disk::DiskMonitor;
use crate::limits::{FILL_FREE, RELIEF_INTERVAL};
use crate::output::{Output, Outputs};

/// The state of the current checkpoint, and measurements of the last one.
#[derive(Debug, Default)]
pub(crate) struct Checkpoint {
    /// A frozen memtable that is waiting to be handed to the store thread, which flushes it to disk.
    wanted: Option<Arc<FrozenMemtable>>,
    /// The time at which the last checkpoint finished, or the shard's start time if there has been none.
    finished_at: Instant,
    /// The time at which the last checkpoint started.
    begun_at: Instant,
    /// The speed of the last checkpoint, in seconds per memtable byte.
    seconds_a_byte: f64,
    /// When space was last freed on a full disk.
    relieved_at: Instant,
}

impl Checkpoint {
    pub(crate) fn new(now: Instant) -> Checkpoint {
        Checkpoint { finished_at: now, ..Checkpoint::default() }
    }

    /// Freezes the memtable, unless a frozen one is waiting or the disk has no space for it. `clock` is the latest time
    /// of the shard's clock.
    pub(crate) fn begin(
        &mut self,
        now: Instant,
        store: &mut ShardStore,
        disk: &DiskMonitor,
        floor: &mut Floor,
        clock: Hlc,
    ) {
        if self.wanted.is_some() || !disk.may_checkpoint(store.checkpoint_bytes()) {
            return;
        }
        self.wanted = store.freeze();
        self.begun_at = now;
        if self.wanted.is_some() {
            probe::reach(Probe::CheckpointBegun);
            floor.raise(clock);
        }
    }

    /// Passes the frozen memtable to the store thread, if one is waiting.
    #[inline]
    pub(crate) fn flush(&mut self, out: &mut Outputs) {
        if let Some(table) = self.wanted.take() {
            out.push(Output::Store(StoreRequest::Checkpoint(table)));
        }
    }

    /// Requeues a memtable that did not fit into the store thread's queue.
    pub(crate) fn take_back(&mut self, table: Arc<FrozenMemtable>) {
        self.wanted = Some(table);
    }

    /// Ends the checkpoint of `table`, which the manifest has recorded.
    pub(crate) fn finish(&mut self, now: Instant, table: &FrozenMemtable, store: &mut ShardStore) {
        let bytes = store.stats().memtable_frozen_bytes.max(1) as f64;
        self.seconds_a_byte = (now - self.begun_at).as_secs_f64() / bytes;
        store.checkpointed(table.last_lsn());
        self.finished_at = now;
    }

    pub(crate) fn finished_at(&self) -> Instant {
        self.finished_at
    }

    /// True if writes fill the new memtable faster than the checkpoint of the old one progresses.
    #[inline]
    pub(crate) fn is_outpaced(&self, now: Instant, store: &ShardStore) -> bool {
        let fill = store.fill_beside_checkpoint();
        if fill <= FILL_FREE {
            return false;
        }
        let expected = store.stats().memtable_frozen_bytes as f64 * self.seconds_a_byte;
        fill_allowed((now - self.begun_at).as_secs_f64(), expected) < fill
    }
}

/// Freeing space on a full disk.
impl Checkpoint {
    /// Returns true if an attempt to free space is due and can succeed. The caller must then make that attempt.
    pub(crate) fn begin_relief(&mut self, now: Instant, store: &ShardStore) -> bool {
        let is_idle = self.wanted.is_none() && !store.awaits_manifest();
        let is_due = is_idle && RELIEF_INTERVAL <= now - self.relieved_at && store.would_free_room();
        if is_due {
            self.relieved_at = now;
        }
        is_due
    }
}

/// Returns the fraction of the new memtable that writes may fill, unthrottled, while the old one is being flushed.
/// `taken` is the flush's elapsed time and `expected` its expected duration, both in seconds.
///
/// The fraction starts at `FILL_FREE`, and rises to 0.75 at the expected duration. After that it approaches 1 ever more
/// slowly.
fn fill_allowed(taken: f64, expected: f64) -> f64 {
    let part = taken / expected.max(f64::MIN_POSITIVE);
    FILL_FREE.max(if part <= 1.0 { 0.75 * part } else { 1.0 - 0.25 / part })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_keep_behind_a_checkpoint_and_stop_short_of_a_full_memtable_when_it_is_late() {
        let filled = [0.0, 0.2, 0.5, 1.0, 2.0, 10.0, 1e9].map(|taken| fill_allowed(taken, 1.0));
        assert!(filled.is_sorted() && filled[0] == FILL_FREE, "{filled:?}");
        assert!(filled[3] < 0.8 && filled[5] < 1.0, "{filled:?}");
        assert!(0.99 < fill_allowed(0.001, 0.0), "nothing is known before the first one");
    }
}
