//! Schedules the tasks of the log's writer and of its housekeeper ([`crate::log`]), and tracks their progress.
//!
//! ```text
//! writer:      idle ──records, space to release or to reserve──► busy ──done──► idle
//! housekeeper: idle ──wounds, an applied checkpoint, a segment that ends──► busy ──done──► idle
//! both idle, stopping, and everything is durable (or the disk has refused for 3 s) ──► sealed ──► store thread ends
//! ```
//! Records that arrive while a batch is being written form the next batch (group commit). So an idle shard commits each
//! record immediately, and a busy one commits hundreds together. After a batch the writer's other tasks take
//! precedence, so that a shard under load still manages its reserve.

use crate::log::checkpoint_reserve::CheckpointReserve;
use core::time::Duration;

use rondo_protocol::now::{Instant, Now};
use rondo_storage::{Attempt, Batch, DiskCondition, SegmentId, ShardStore};

use super::write_throttle::WriteThrottle;
use super::{HousekeepingTask, LogDone, WriterTask};
use crate::background::BackgroundShare;
use crate::disk::DiskMonitor;
use crate::limits::{NOTE_AGAIN_AFTER, STOP_TRIES_FOR};
use crate::phase::ShardPhase;
use crate::store::checkpoint::Checkpoint;

#[derive(Debug, Default)]
pub(crate) struct LogState {
    is_busy: bool,
    is_housekeeping: bool,
    /// The open segment, if it is nearly full and has no successor.
    ending: Option<SegmentId>,
    /// The last segment for which a successor was requested. A failed request is not repeated.
    prepared_after: Option<SegmentId>,
    /// True if the log writer's last operation was to write a batch of records.
    has_just_written: bool,
    /// When the write of the last batch began.
    began_at: Instant,
    /// A batch that the disk has refused, kept until it is retried.
    held: Option<Batch>,
    /// True once the shard has tried to preallocate the log's emergency disk space. The shard serves even if that
    /// failed, because the space is needed only when the disk is full.
    has_looked_for_reserve: bool,
    /// True if the disk is full and the log should release some space, so that deletes can still be written.
    gives_room: bool,
    checkpoint_reserve: CheckpointReserve,
    /// The earliest time to write the wounds again after a failure.
    note_not_before: Instant,
    stopping_since: Option<Instant>,
    /// True once the log is being sealed (closed for shutdown). From then on the protocol core receives no event that
    /// could make it append to the log.
    is_sealing: bool,
    end: End,
}

/// How far the shutdown of a shard's log and store thread has progressed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum End {
    #[default]
    No,
    /// The log is closed for new records. The store thread has not been told to stop yet.
    Sealed { is_durable: bool },
    /// The store thread has been sent the stop command.
    Told { is_durable: bool },
}

/// The parts of a shard that the tasks of the log's writer depend on.
pub(crate) struct WriterInputs<'a> {
    pub(crate) phase: ShardPhase,
    pub(crate) store: &'a mut ShardStore,
    pub(crate) checkpoint: &'a Checkpoint,
    pub(crate) throttle: &'a mut WriteThrottle,
    pub(crate) disk: &'a mut DiskMonitor,
    pub(crate) background: &'a mut BackgroundShare,
}

/// The parts of a shard that the tasks of the log's housekeeper depend on.
pub(crate) struct HousekeeperInputs<'a> {
    pub(crate) phase: ShardPhase,
    pub(crate) store: &'a mut ShardStore,
    pub(crate) disk: &'a DiskMonitor,
}

/// The tasks of the writer.
impl LogState {
    /// Starts the writer's next task, if the writer is idle.
    #[inline]
    pub(crate) fn begin_writer_task(&mut self, now: Now, inputs: &mut WriterInputs<'_>) -> Option<WriterTask> {
        if self.is_busy {
            return None;
        }
        let writes_first = !self.has_just_written;
        let task = (if writes_first { self.next_write(now, inputs) } else { None })
            .or_else(|| self.next_give(now, inputs))
            .or_else(|| self.next_refill(now, inputs.disk))
            .or_else(|| if writes_first { None } else { self.next_write(now, inputs) })?;
        self.is_busy = true;
        self.has_just_written = matches!(task, WriterTask::Write { .. });
        Some(task)
    }

    /// Returns the next batch to write to the log. A batch that the disk has refused comes first, as soon as it may be
    /// retried. A new batch is formed only if there is no refused one.
    fn next_write(&mut self, now: Now, inputs: &mut WriterInputs<'_>) -> Option<WriterTask> {
        let WriterInputs { phase, store, checkpoint, throttle, disk, background } = inputs;
        if self.held.is_some() && !disk.may_try(now) {
            return None;
        }
        let batch = self.held.take().or_else(|| {
            let batch = throttle.take_batch(now.instant, *phase, store, checkpoint)?;
            background.note_logged(batch.payload_bytes() as u64);
            Some(batch)
        })?;
        debug_assert!(
            batch.first_lsn() <= store.committed_lsn().next(),
            "invariant 3 of the turn: a batch begins before the previous one is durable"
        );
        disk.began(now);
        self.began_at = now.instant;
        let attempt = if disk.uses_reserve() { Attempt::CommitFromReserve } else { Attempt::Commit };
        Some(WriterTask::Write { batch, attempt })
    }

    /// Waits for the housekeeper, which may be creating the spare segment that this task deletes.
    fn next_give(&mut self, now: Now, inputs: &mut WriterInputs<'_>) -> Option<WriterTask> {
        if self.is_housekeeping || !core::mem::take(&mut self.gives_room) {
            return None;
        }
        inputs.disk.began(now);
        let lends_reserve = inputs.disk.needs_reserve_for_relief() && inputs.store.would_free_room();
        Some(WriterTask::GiveRoom { lends_reserve })
    }

    fn next_refill(&mut self, now: Now, disk: &mut DiskMonitor) -> Option<WriterTask> {
        let is_first = !self.has_looked_for_reserve && !disk.has_little_space();
        if !is_first && !disk.may_refill(now) {
            return None;
        }
        self.has_looked_for_reserve = true;
        disk.began(now);
        Some(WriterTask::RefillReserve)
    }

    /// Makes the writer release some of the log's space, because the disk is full.
    pub(crate) fn give_room(&mut self) {
        self.gives_room = true;
    }
}

/// The tasks of the housekeeper.
impl LogState {
    /// Starts the housekeeper's next task, if the housekeeper is idle.
    #[inline]
    pub(crate) fn begin_housekeeping_task(
        &mut self,
        now: Now,
        inputs: HousekeeperInputs<'_>,
    ) -> Option<HousekeepingTask> {
        if self.is_housekeeping {
            return None;
        }
        let HousekeeperInputs { phase, store, disk } = inputs;
        let task = store
            .wounds_to_record()
            .filter(|_| self.note_not_before <= now.instant)
            .map(HousekeepingTask::NoteWounds)
            .or_else(|| next_finish(now, store, disk))
            .or_else(|| self.next_spare(phase, disk))
            .or_else(|| self.checkpoint_reserve.take_task())
            .or_else(|| self.next_seal(phase, store))?;
        self.is_housekeeping = true;
        Some(task)
    }

    pub(crate) fn checkpoint_reserve(&mut self) -> &mut CheckpointReserve {
        &mut self.checkpoint_reserve
    }

    fn next_spare(&mut self, phase: ShardPhase, disk: &DiskMonitor) -> Option<HousekeepingTask> {
        let ending = self.ending.take()?;
        let is_wanted = disk.condition() == DiskCondition::Writable && phase != ShardPhase::Stopping;
        (is_wanted && self.prepared_after.replace(ending) != Some(ending)).then_some(HousekeepingTask::PrepareSpare)
    }

    /// During shutdown, returns the operation that records the end of the log, once all records are durable.
    fn next_seal(&mut self, phase: ShardPhase, store: &ShardStore) -> Option<HousekeepingTask> {
        self.is_sealing = phase == ShardPhase::Stopping && !self.is_busy && is_durable(store);
        self.is_sealing.then_some(HousekeepingTask::Seal)
    }
}

/// The results of tasks.
impl LogState {
    /// Marks the writer or the housekeeper as idle, whichever has returned `done`.
    pub(crate) fn end_task(&mut self, done: &LogDone) {
        let is_busy = if done.is_of_housekeeping() { &mut self.is_housekeeping } else { &mut self.is_busy };
        debug_assert!(*is_busy, "invariant 3 of the turn: a log task ends, but none is in progress");
        *is_busy = false;
    }

    /// Records that the batch is durable, and returns how long its write took. `ending` is the open segment, if it is
    /// nearly full and has no successor.
    pub(crate) fn written(&mut self, now: Instant, ending: Option<SegmentId>) -> Duration {
        self.ending = ending;
        now - self.began_at
    }

    /// Delays the next attempt to write the wounds, because this one has failed.
    pub(crate) fn note_later(&mut self, now: Instant) {
        self.note_not_before = now + NOTE_AGAIN_AFTER;
    }

    /// Keeps a batch that the disk has refused, for a retry.
    pub(crate) fn refused(&mut self, batch: Batch) {
        self.held = Some(batch);
    }

    /// True if everything appended is durable and no task of the log is in progress.
    pub(crate) fn is_idle(&self, store: &ShardStore) -> bool {
        !self.is_busy && !self.is_housekeeping && is_durable(store)
    }
}

/// The shutdown.
impl LogState {
    #[inline]
    pub(crate) fn is_sealing(&self) -> bool {
        self.is_sealing
    }

    /// Ends the log without a seal if the disk has refused a stopping shard's last records for [`STOP_TRIES_FOR`].
    /// Returns true in that case.
    #[inline]
    pub(crate) fn give_up(&mut self, now: Instant, phase: ShardPhase) -> bool {
        if phase != ShardPhase::Stopping || self.held.is_none() {
            return false;
        }
        let since = *self.stopping_since.get_or_insert(now);
        if STOP_TRIES_FOR <= now - since && !self.is_housekeeping && !self.is_busy {
            self.is_sealing = true;
            self.end = End::Sealed { is_durable: false };
        }
        self.is_sealing
    }

    /// Records that the task [`HousekeepingTask::Seal`] has ended.
    pub(crate) fn sealed(&mut self) {
        self.end = End::Sealed { is_durable: true };
    }

    /// Returns true once after the log is sealed. The caller must then tell the store thread to stop.
    #[inline]
    pub(crate) fn take_stop(&mut self) -> bool {
        let End::Sealed { is_durable } = self.end else { return false };
        self.end = End::Told { is_durable };
        true
    }

    /// Makes the stop command due again, because the store thread's queue was full.
    pub(crate) fn repeat_stop(&mut self) {
        if let End::Told { is_durable } = self.end {
            self.end = End::Sealed { is_durable };
        }
    }

    /// Returns whether all records are durable, or `None` until the store thread has been told to stop.
    pub(crate) fn ended(&self) -> Option<bool> {
        match self.end {
            End::Told { is_durable } => Some(is_durable),
            End::No | End::Sealed { .. } => None,
        }
    }
}

/// Returns the task that records a written checkpoint in the manifest, if one is due.
fn next_finish(now: Now, store: &ShardStore, disk: &DiskMonitor) -> Option<HousekeepingTask> {
    let table = store.checkpoint_to_finish().filter(|_| disk.may_try(now))?;
    Some(HousekeepingTask::FinishCheckpoint { table, keeps_spare: !disk.is_full() })
}

/// True if everything appended is durable.
fn is_durable(store: &ShardStore) -> bool {
    store.committed_lsn() == store.last_lsn()
}
