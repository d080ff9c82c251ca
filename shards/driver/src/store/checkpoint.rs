//! Checkpoints: flushing the memtable to sorted files (SSTables).
//!
//! When a checkpoint is due, the memtable is frozen and the store thread writes it. The checkpoint is finished once the
//! log's manifest records it.
//!
//! ```text
//! due ──frozen──► wanted ──taken by the store thread──► being written ──applied──► named by the log's manifest ──► finished
//! ```
//! On a full disk every delete makes a checkpoint due, because only a checkpoint frees the space of deleted data. If
//! there is no space for the whole memtable, only the deletes are written ([`Shard::relieve_disk`]).
//!
//! The next memtable fills during a checkpoint, and writes are refused once it is full. To avoid that,
//! [`crate::log::write_throttle`] slows writers down while they outpace the checkpoint.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rondo_protocol::now::{Instant, Now};
use rondo_storage::{DiskCondition, FrozenMemtable, Lsn, StoreJob, StoreRequest};

use crate::limits::{FILL_FREE, RELIEF_INTERVAL};
use crate::output::{Output, Outputs};
use crate::shard::{Shard, ShardPhase};

/// The state of the current checkpoint, and measurements of the last one.
#[derive(Debug, Default)]
pub(crate) struct Checkpoint {
    /// A frozen memtable that is waiting to be handed to the store thread, which flushes it to disk.
    pub(crate) wanted: Option<Arc<FrozenMemtable>>,
    /// A frozen memtable that has been flushed to disk, but whose flush the log's manifest does not record yet.
    pub(crate) applied: Option<Arc<FrozenMemtable>>,
    /// The time at which the last checkpoint finished, or the shard's start time if there has been none.
    pub(crate) finished_at: Instant,
    /// The time at which the last checkpoint started.
    pub(crate) begun_at: Instant,
    /// The speed of the last memtable flush (checkpoint), in seconds per memtable byte.
    pub(crate) seconds_a_byte: f64,
    /// When space was last freed on a full disk.
    pub(crate) relieved_at: Instant,
    /// On a full disk, deletes are flushed to the sorted store ahead of the rest of the memtable, in order to free
    /// space. This is the log sequence number up to which they have been flushed.
    pub(crate) deletes_written: Arc<AtomicU64>,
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

impl Shard {
    /// True if writes fill the new memtable faster than the checkpoint of the old one progresses.
    pub(crate) fn outpaces_checkpoint(&self, now: Instant) -> bool {
        let fill = self.store.fill_beside_checkpoint();
        if fill <= FILL_FREE {
            return false;
        }
        let expected = self.store.stats().memtable_frozen_bytes as f64 * self.checkpoint.seconds_a_byte;
        fill_allowed((now - self.checkpoint.begun_at).as_secs_f64(), expected) < fill
    }

    /// Freezes the memtable and passes it to the store thread, if a checkpoint is due.
    pub(crate) fn begin_checkpoint_if_due(&mut self, now: Now, out: &mut Outputs) {
        let is_due = self.store.checkpoint_due() || self.jobs.want_checkpoint();
        if self.checkpoint.wanted.is_none() && is_due && self.may_checkpoint() {
            self.freeze(now);
        }
        let is_awaited = self.jobs.want_checkpoint() || self.phase != ShardPhase::Serving;
        let is_short_of_space = self.store.is_overloaded() || self.disk.condition() == DiskCondition::Full;
        if is_awaited || is_short_of_space || self.outpaces_checkpoint(now.instant) {
            self.store.hurry_checkpoint();
        }
        if let Some(table) = self.checkpoint.wanted.take() {
            out.push(Output::Store(StoreRequest::Checkpoint(table)));
        }
    }

    fn freeze(&mut self, now: Now) {
        self.checkpoint.wanted = self.store.freeze();
        self.checkpoint.begun_at = now.instant;
        if self.checkpoint.wanted.is_some() {
            self.floor.raise(self.core.latest_time());
        }
    }

    /// While the disk is full, periodically writes deletes to the sorted store, so that the space of the deleted data
    /// can be freed.
    pub(crate) fn relieve_disk(&mut self, now: Now) {
        let is_idle =
            self.checkpoint.wanted.is_none() && self.checkpoint.applied.is_none() && !self.cold_reads.has_ended;
        let is_time = RELIEF_INTERVAL <= now.instant - self.checkpoint.relieved_at;
        if self.disk.condition() != DiskCondition::Full || !is_time || !is_idle || self.phase == ShardPhase::Stopping {
            return;
        }
        if !self.would_free_room() {
            return;
        }
        self.checkpoint.relieved_at = now.instant;
        self.log.gives_room = true;
        if self.may_checkpoint() {
            self.freeze(now);
        }
        if self.checkpoint.wanted.is_none()
            && let Some((deletes, upto)) = self.store.deletes_since(self.deletes_written())
        {
            let deletes_written = Arc::clone(&self.checkpoint.deletes_written);
            self.jobs.take_back(StoreJob::new(move |store| match store.write_deletes(&deletes) {
                Ok(()) => drop(deletes_written.fetch_max(upto.0, Ordering::Release)),
                Err(error) => tracing::warn!(
                    %error,
                    "cannot flush deletes to the data files early; the next regular flush writes them"
                ),
            }));
        }
    }

    /// True if flushing the in-memory records to the sorted store would free disk space.
    pub(crate) fn would_free_room(&self) -> bool {
        self.store.would_free_room(self.deletes_written())
    }

    fn deletes_written(&self) -> Lsn {
        Lsn(self.checkpoint.deletes_written.load(Ordering::Acquire))
    }

    fn may_checkpoint(&self) -> bool {
        let stats = self.store.stats();
        self.disk.may_checkpoint(stats.memtable_active_bytes + stats.memtable_frozen_bytes)
    }

    pub(crate) fn take_checkpointed(&mut self, now: Now, table: &FrozenMemtable) {
        let bytes = self.store.stats().memtable_frozen_bytes.max(1) as f64;
        self.checkpoint.seconds_a_byte = (now.instant - self.checkpoint.begun_at).as_secs_f64() / bytes;
        self.store.checkpointed(table.last_lsn());
        self.checkpoint.finished_at = now.instant;
        self.jobs.checkpointed(table);
    }

    /// Returns the time at which the last checkpoint finished, or the shard's start time if there has been none.
    pub fn checkpoint_at(&self) -> Instant {
        self.checkpoint.finished_at
    }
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
