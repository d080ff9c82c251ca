//! Schedules the tasks of the log's writer and of its housekeeper ([`crate::log`]), and handles their results.
//!
//! ```text
//! writer:      idle ──records, space to release or to reserve──► busy ──done──► idle
//! housekeeper: idle ──wounds, an applied checkpoint, a segment that ends──► busy ──done──► idle
//! both idle, stopping, and everything is durable (or the disk has refused for 3 s) ──► sealed ──► store thread ends
//! ```
//! Records that arrive while a batch is being written form the next batch (group commit). So an idle shard commits each
//! record immediately, and a busy one commits hundreds together. After a batch the writer's other tasks take
//! precedence, so that a shard under load still manages its reserve.

use core::time::Duration;

use rondo_protocol::Event;
use rondo_protocol::now::{Instant, Now};
use rondo_storage::{Attempt, Batch, DeviceOperation, DiskCondition, SegmentId, StoreJob, StoreRequest, WriteFailure};

use crate::limits::{NOTE_AGAIN_AFTER, STOP_TRIES_FOR};
use crate::log::{HousekeepingTask, LogDone, LogTask, WriterTask};
use crate::output::{Output, Outputs};
use crate::shard::{Shard, ShardPhase};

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
    /// When the last batch became durable.
    pub(crate) written_at: Instant,
    /// A batch that the disk has refused, kept until it is retried.
    held: Option<Batch>,
    /// True once the shard has tried to preallocate the log's emergency disk space. The shard serves even if that
    /// failed, because the space is needed only when the disk is full.
    has_looked_for_reserve: bool,
    /// True if the disk is full and the log should release some space, so that deletes can still be written.
    pub(crate) gives_room: bool,
    /// True if the set of wounds (ranges with lost data) has changes that are not yet recorded durably.
    pub(crate) owes_wounds: bool,
    /// True if a newly found data loss is not yet recorded durably. Until then the damaged object must not be
    /// overwritten: after a crash, it would be the only evidence of the loss.
    pub(crate) has_unrecorded_loss: bool,
    note_not_before: Instant,
    stopping_since: Option<Instant>,
    /// True once the log is being sealed (closed for shutdown). From then on the protocol core receives no event that
    /// could make it append to the log.
    pub(crate) is_sealing: bool,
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

impl Shard {
    /// Starts the next task of the writer and of the housekeeper, if they are idle.
    pub(crate) fn begin_log_task(&mut self, now: Now, out: &mut Outputs) {
        if self.log.is_sealing || self.give_up_log(now) {
            return;
        }
        if !self.log.is_busy
            && let Some(task) = self.next_of_writer(now)
        {
            self.log.is_busy = true;
            self.log.has_just_written = matches!(task, WriterTask::Write { .. });
            out.push(Output::Log(LogTask::Writer(task)));
        }
        if !self.log.is_housekeeping
            && let Some(task) = self.next_of_housekeeper(now)
        {
            self.log.is_housekeeping = true;
            out.push(Output::Log(LogTask::Housekeeping(task)));
        }
    }

    fn next_of_writer(&mut self, now: Now) -> Option<WriterTask> {
        let writes_first = !self.log.has_just_written;
        (if writes_first { self.next_write(now) } else { None })
            .or_else(|| self.next_give(now))
            .or_else(|| self.next_refill(now))
            .or_else(|| if writes_first { None } else { self.next_write(now) })
    }

    fn next_of_housekeeper(&mut self, now: Now) -> Option<HousekeepingTask> {
        self.next_note(now).or_else(|| self.next_finish(now)).or_else(|| self.next_spare()).or_else(|| self.next_seal())
    }

    /// Returns the next batch to write to the log. A batch that the disk has refused comes first, as soon as it may be
    /// retried. A new batch is formed only if there is no refused one.
    fn next_write(&mut self, now: Now) -> Option<WriterTask> {
        if self.log.held.is_some() && !self.disk.may_try(since_start(now)) {
            return None;
        }
        let batch = self.log.held.take().or_else(|| self.take_throttled_batch(now.instant))?;
        debug_assert!(
            batch.first_lsn() <= self.store.committed_lsn().next(),
            "invariant 3 of the turn: a batch begins before the previous one is durable"
        );
        self.disk.began(since_start(now));
        self.log.began_at = now.instant;
        let attempt = if self.disk.uses_reserve() { Attempt::CommitFromReserve } else { Attempt::Commit };
        Some(WriterTask::Write { batch, attempt })
    }

    fn next_note(&mut self, now: Now) -> Option<HousekeepingTask> {
        if !self.log.owes_wounds || now.instant < self.log.note_not_before {
            return None;
        }
        self.log.owes_wounds = false;
        Some(HousekeepingTask::NoteWounds(self.store.wounds().clone()))
    }

    /// Returns the operation that records a finished checkpoint (memtable flush) in the manifest, if there is one.
    /// Returns `None` while data losses are waiting to be recorded, because they must come first.
    fn next_finish(&mut self, now: Now) -> Option<HousekeepingTask> {
        let is_ready = !self.log.owes_wounds && self.disk.may_try(since_start(now));
        let table = self.checkpoint.applied.take_if(|_| is_ready)?;
        let keeps_spare = self.disk.condition() != DiskCondition::Full;
        Some(HousekeepingTask::FinishCheckpoint { table, keeps_spare })
    }

    fn next_spare(&mut self) -> Option<HousekeepingTask> {
        let ending = self.log.ending.take()?;
        let is_wanted = self.disk.condition() == DiskCondition::Writable && self.phase != ShardPhase::Stopping;
        (is_wanted && self.log.prepared_after.replace(ending) != Some(ending)).then_some(HousekeepingTask::PrepareSpare)
    }

    /// Waits for the housekeeper, which may be creating the spare segment that this task deletes.
    fn next_give(&mut self, now: Now) -> Option<WriterTask> {
        if self.log.is_housekeeping || !core::mem::take(&mut self.log.gives_room) {
            return None;
        }
        self.disk.began(since_start(now));
        let lends_reserve = self.disk.needs_reserve_for_relief() && self.would_free_room();
        Some(WriterTask::GiveRoom { lends_reserve })
    }

    fn next_refill(&mut self, now: Now) -> Option<WriterTask> {
        let is_first = !self.log.has_looked_for_reserve && !self.room.is_little();
        if !is_first && !self.disk.may_refill(since_start(now)) {
            return None;
        }
        self.log.has_looked_for_reserve = true;
        self.disk.began(since_start(now));
        Some(WriterTask::RefillReserve)
    }

    /// During shutdown, returns the operation that records the end of the log, once all records are durable.
    fn next_seal(&mut self) -> Option<HousekeepingTask> {
        self.log.is_sealing = self.phase == ShardPhase::Stopping && !self.log.is_busy && self.is_durable();
        self.log.is_sealing.then_some(HousekeepingTask::Seal)
    }

    /// Ends the log without a seal if the disk has refused a stopping shard's last records for [`STOP_TRIES_FOR`].
    /// Returns true in that case.
    fn give_up_log(&mut self, now: Now) -> bool {
        if self.phase != ShardPhase::Stopping || self.log.held.is_none() {
            return false;
        }
        let since = *self.log.stopping_since.get_or_insert(now.instant);
        if STOP_TRIES_FOR <= now.instant - since && !self.log.is_housekeeping && !self.log.is_busy {
            self.log.is_sealing = true;
            self.log.end = End::Sealed { is_durable: false };
        }
        self.log.is_sealing
    }

    /// True if everything appended is durable.
    fn is_durable(&self) -> bool {
        self.store.committed_lsn() == self.store.last_lsn()
    }

    /// Tells the store thread to stop once the log is sealed.
    pub(crate) fn end_store_thread(&mut self, out: &mut Outputs) {
        if let End::Sealed { is_durable } = self.log.end {
            self.log.end = End::Told { is_durable };
            if !self.cold_reads.has_ended {
                out.push(Output::Store(StoreRequest::Stop));
            }
        }
    }

    /// Sends the stop command again, because the store thread's queue was full.
    pub(crate) fn notify_end_again(&mut self) {
        if let End::Told { is_durable } = self.log.end {
            self.log.end = End::Sealed { is_durable };
        }
    }

    /// Returns whether the shard has stopped cleanly, or `None` if it has not finished stopping. A stop is clean if all
    /// log records are durable and no data was lost. Only then may the restarted node reuse its incarnation number,
    /// which is part of its version IDs.
    pub fn ended(&self) -> Option<bool> {
        match self.log.end {
            End::Told { is_durable } if self.cold_reads.has_ended => Some(is_durable && self.core.may_keep_actor()),
            End::No | End::Sealed { .. } | End::Told { .. } => None,
        }
    }

    /// True if everything appended is durable and no task of the log is in progress.
    pub fn is_log_idle(&self) -> bool {
        !self.log.is_busy && !self.log.is_housekeeping && self.is_durable()
    }

    /// Handles the result of an operation of the log writer. Call [`Shard::end_turn`] afterwards.
    pub fn log_done(&mut self, now: Now, done: LogDone, out: &mut Outputs) {
        let is_busy = if done.is_of_housekeeping() { &mut self.log.is_housekeeping } else { &mut self.log.is_busy };
        debug_assert!(*is_busy, "invariant 3 of the turn: a log task ends, but none is in progress");
        *is_busy = false;
        match done {
            LogDone::Written { upto, bytes, attempt, ending } => {
                self.log.ending = ending;
                self.disk.written(attempt);
                self.look_at_disk(now, out);
                self.log.written_at = now.instant;
                self.device.meter.note_operation(DeviceOperation::LogSync, now.instant - self.log.began_at);
                self.counters.wal_syncs += 1;
                self.counters.wal_bytes += bytes as u64;
                self.store.committed(upto);
                self.handle(now, Event::Durable { upto }, out);
            }
            LogDone::Refused(WriteFailure { batch, error }, attempt) => {
                self.log.held = Some(batch);
                self.counters.wal_refusals += 1;
                self.disk.refused(attempt, error.trouble(), error.to_string(), since_start(now));
                self.look_at_disk(now, out);
            }
            LogDone::CheckpointFinished(table) => {
                self.disk.written(Attempt::Checkpoint);
                self.look_at_disk(now, out);
                self.take_checkpointed(now, &table);
                self.maintenance.is_stale = true;
            }
            LogDone::CheckpointRefused { table, error } => {
                tracing::warn!(shard = self.index.0, %error, "cannot finish flushing recent writes to the data files; \
                    retrying");
                self.store.checkpoint_failed();
                self.checkpoint.applied = Some(table);
                self.disk.refused(Attempt::Checkpoint, error.trouble(), error.to_string(), since_start(now));
                self.look_at_disk(now, out);
            }
            LogDone::WoundsNoted(Ok((wounds, count))) => {
                self.cursor_saver.wounds_noted = count;
                // Clear the flag, unless more damage was found while the manifest was being written.
                self.log.has_unrecorded_loss &= self.log.owes_wounds;
                out.push(Output::Store(StoreRequest::Run(StoreJob::losses_noted(wounds))));
            }
            LogDone::WoundsNoted(Err(error)) => {
                tracing::warn!(
                    shard = self.index.0,
                    %error,
                    "cannot record on disk which key ranges this replica has lost; retrying"
                );
                self.log.owes_wounds = true;
                self.log.note_not_before = now.instant + NOTE_AGAIN_AFTER;
            }
            LogDone::RoomGiven(given) => {
                if let Err(error) = &given {
                    tracing::warn!(
                        shard = self.index.0,
                        %error,
                        "cannot release the disk space reserved for the write-ahead log"
                    );
                }
                self.disk.gave_room(!matches!(given, Ok(false)));
                self.look_at_disk(now, out);
            }
            LogDone::Refilled(refilled) => {
                if let Err(error) = &refilled {
                    tracing::warn!(shard = self.index.0, %error, "cannot reserve disk space for the write-ahead log");
                }
                self.disk.refilled(matches!(refilled, Ok(true)), since_start(now));
                self.look_at_disk(now, out);
            }
            LogDone::SparePrepared(Ok(())) => {}
            LogDone::SparePrepared(Err(error)) => {
                tracing::debug!(shard = self.index.0, %error, "cannot prepare the next log segment in advance");
            }
            LogDone::Sealed(sealed) => {
                if let Err(error) = sealed {
                    tracing::warn!(
                        shard = self.index.0,
                        %error,
                        "cannot record the end position of the write-ahead log at shutdown; shutting down anyway"
                    );
                }
                self.log.end = End::Sealed { is_durable: true };
            }
        }
    }
}

/// Converts `now` to a duration since the start, the time format that [`DiskHealth`](rondo_storage::DiskHealth) uses.
pub(crate) fn since_start(now: Now) -> Duration {
    now.instant - Instant::default()
}
