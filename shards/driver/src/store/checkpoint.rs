//! Checkpoints: flushing the memtable to runs.
//!
//! When a checkpoint is due, the memtable is frozen and the store thread writes it. The checkpoint is finished once the
//! log's manifest records it.
//!
//! ```text
//! due ──frozen──► wanted ──taken by the store thread──► being written ──applied──► named by the log's manifest ──► finished
//! ```
//! On a full disk every delete makes a checkpoint due, because only a checkpoint frees the space of deleted data. If
//! there is no space for the whole memtable, only the deletes are written ([`Checkpoint::write_deletes`]).
//!
//! The next memtable fills during a checkpoint, and writes are refused once it is full. To avoid that,
//! [`crate::log::write_throttle`] slows writers down while they outpace the checkpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rondo_protocol::causality::Hlc;
use rondo_protocol::now::Instant;
use rondo_storage::{FrozenMemtable, Lsn, ShardStore, StoreJob, StoreRequest};

use super::overwrites::Floor;
use super::thread::StoreThread;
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
    /// On a full disk, deletes are flushed to the sorted store ahead of the rest of the memtable, in order to free
    /// space. This is the log sequence number up to which they have been flushed.
    deletes_written: Arc<AtomicU64>,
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
        if self.wanted.is_some() || !may_checkpoint(store, disk) {
            return;
        }
        self.wanted = store.freeze();
        self.begun_at = now;
        if self.wanted.is_some() {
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
        let is_due = is_idle && RELIEF_INTERVAL <= now - self.relieved_at && self.would_free_room(store);
        if is_due {
            self.relieved_at = now;
        }
        is_due
    }

    /// Makes the store thread write only the deletes of the memtable, unless the whole memtable is about to be written.
    pub(crate) fn write_deletes(&self, store: &ShardStore, thread: &mut StoreThread) {
        if self.wanted.is_none()
            && let Some((deletes, upto)) = store.deletes_since(self.deletes_written())
        {
            let deletes_written = Arc::clone(&self.deletes_written);
            thread.run(StoreJob::new(move |store| match store.write_deletes(&deletes) {
                Ok(()) => drop(deletes_written.fetch_max(upto.0, Ordering::Release)),
                Err(error) => tracing::warn!(
                    %error,
                    "cannot flush deletes to the data files early; the next regular flush writes them"
                ),
            }));
        }
    }

    /// True if flushing the in-memory records to the sorted store would free disk space.
    pub(crate) fn would_free_room(&self, store: &ShardStore) -> bool {
        store.would_free_room(self.deletes_written())
    }

    fn deletes_written(&self) -> Lsn {
        Lsn(self.deletes_written.load(Ordering::Acquire))
    }
}

fn may_checkpoint(store: &ShardStore, disk: &DiskMonitor) -> bool {
    let stats = store.stats();
    disk.may_checkpoint(stats.memtable_active_bytes + stats.memtable_frozen_bytes)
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
