//! Routes between the parts that make writes durable: the log, checkpoints, and the disk that they share.

use core::time::Duration;

use rondo_protocol::Event;
use rondo_protocol::now::Now;
use rondo_storage::{Attempt, DeviceOperation, Limiters, ShardSizes, StoreJob, WriteFailure};

use super::Shard;
use crate::background::TurnCpu;
use crate::disk::DiskAssessment;
use crate::log::tasks::{HousekeeperInputs, WriterInputs};
use crate::log::{LogDone, LogTask};
use crate::output::{Output, Outputs};
use crate::phase::ShardPhase;

/// The log.
impl Shard {
    /// Starts the next task of the writer and of the housekeeper, if they are idle.
    pub(super) fn begin_log_task(&mut self, now: Now, out: &mut Outputs) {
        let may_write = !self.has_unrecorded_rollback();
        let Shard { log, store, checkpoint, throttle, disk, background, .. } = self;
        let phase = self.phase;
        if log.is_sealing() || log.give_up(now.instant, phase) {
            return;
        }
        if may_write
            && let Some(task) =
                log.begin_writer_task(now, &mut WriterInputs { phase, store, checkpoint, throttle, disk, background })
        {
            out.push(Output::Log(LogTask::Writer(task)));
        }
        self.counters.writes_delayed_micros = throttle.delayed_micros();
        if let Some(task) = log.begin_housekeeping_task(now, HousekeeperInputs { phase, store, disk }) {
            out.push(Output::Log(LogTask::Housekeeping(task)));
        }
    }

    /// Handles the result of an operation of the log writer. Call [`Shard::end_turn`] afterwards.
    pub fn log_done(&mut self, now: Now, done: LogDone, out: &mut Outputs) {
        self.log.end_task(&done);
        match done {
            LogDone::Written { upto, bytes, attempt, ending } => {
                let took = self.log.written(now.instant, ending);
                self.disk.written(attempt);
                self.look_at_disk(now, out);
                self.throttle.written(now.instant);
                self.background.note_operation(DeviceOperation::LogSync, took);
                self.counters.wal_syncs += 1;
                self.counters.wal_bytes += bytes as u64;
                self.store.committed(upto);
                let bound = self.core.durable_bound();
                self.handle(now, Event::Durable { upto }, out);
                if bound != self.core.durable_bound() {
                    self.inform_partners(now);
                }
            }
            LogDone::Refused(WriteFailure { batch, error }, attempt) => {
                self.log.refused(batch);
                self.counters.wal_refusals += 1;
                self.disk.refused(now, attempt, &error);
                self.look_at_disk(now, out);
            }
            LogDone::CheckpointFinished(table) => {
                self.disk.written(Attempt::Checkpoint);
                self.look_at_disk(now, out);
                self.checkpoint.finish(now.instant, &table, &mut self.store);
                self.jobs.checkpointed(&table);
                self.maintenance.mark_stale();
            }
            LogDone::CheckpointRefused(error) => {
                tracing::warn!(shard = self.index.0, %error, "cannot finish flushing recent writes to the data files; \
                    retrying");
                self.store.checkpoint_failed();

                self.disk.refused(now, Attempt::Checkpoint, &error);
                self.look_at_disk(now, out);
            }
            LogDone::WoundsNoted(Ok(count)) => {
                self.cursor_saver.set_wounds_noted(count);
                self.store.wounds_recorded();
            }
            LogDone::WoundsNoted(Err(error)) => {
                tracing::warn!(
                    shard = self.index.0,
                    %error,
                    "cannot record on disk which key ranges this replica has lost; retrying"
                );
                self.log.note_later(now.instant);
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
                self.disk.refilled(now, matches!(refilled, Ok(true)));
                self.look_at_disk(now, out);
            }
            LogDone::ReservedForCheckpoints(Ok(())) | LogDone::SparePrepared(Ok(())) => {}
            LogDone::ReservedForCheckpoints(Err(error)) => {
                tracing::debug!(shard = self.index.0, %error, "cannot set disk space aside for checkpoints; retrying");
                self.log.checkpoint_reserve().retry_later(now.instant);
            }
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
                self.log.sealed();
            }
        }
    }

    /// True if everything appended is durable and no task of the log is in progress.
    pub fn is_log_idle(&self) -> bool {
        self.log.is_idle(&self.store)
    }
}

/// Checkpoints.
impl Shard {
    /// Freezes the memtable and passes it to the store thread, if a checkpoint is due.
    pub(super) fn begin_checkpoint_if_due(&mut self, now: Now, out: &mut Outputs) {
        if self.store.checkpoint_due() || self.jobs.want_checkpoint() {
            self.checkpoint.begin(now.instant, &mut self.store, &self.disk, &mut self.floor, self.core.latest_time());
        }
        if self.store.has_unwritten_memtable() && self.is_checkpoint_urgent(now) {
            self.store.hurry_checkpoint();
        }
        self.checkpoint.flush(out);
    }

    fn is_checkpoint_urgent(&self, now: Now) -> bool {
        let is_awaited = self.phase != ShardPhase::Serving;
        let is_short_of_space = self.store.is_overloaded() || self.disk.is_full();
        is_awaited || is_short_of_space || self.checkpoint.is_outpaced(now.instant, &self.store)
    }

    /// While the disk is full, periodically checkpoints deletes, so that the space of the deleted data can be freed.
    pub(super) fn relieve_disk(&mut self, now: Now) {
        let is_wanted = self.disk.is_full() && !self.store_thread.has_ended() && self.phase != ShardPhase::Stopping;
        if is_wanted && self.checkpoint.begin_relief(now.instant, &self.store) {
            self.log.give_room();
            self.checkpoint.begin(now.instant, &mut self.store, &self.disk, &mut self.floor, self.core.latest_time());
        }
    }

    /// Adapts the disk space that is set aside for checkpoints. Called on each tick.
    pub(super) fn reserve_for_checkpoints(&mut self, now: Now) {
        let is_awaited = self.jobs.want_checkpoint() || self.store_thread.trouble().is_some();
        self.log.checkpoint_reserve().plan(now.instant, &mut self.store, &self.disk, is_awaited);
    }

    /// Handles the result of measuring the shard's file sizes. `None` means that the measurement failed.
    pub fn measured(&mut self, sizes: Option<ShardSizes>) {
        if let Some(sizes) = &sizes {
            self.throttle.set_delay(sizes.store.write_delay_per_mib);
        }
        self.maintenance.measured(sizes);
    }
}

/// The disk.
impl Shard {
    /// Reassesses the disk's condition. Notifies the protocol core if this changes which kinds of writes are accepted.
    pub(super) fn look_at_disk(&mut self, now: Now, out: &mut Outputs) {
        let DiskAssessment { has_new_condition, new_state } =
            self.disk.assess(now, self.device_reads.unanswered_since());
        if has_new_condition {
            self.counters.disk_changes += 1;
            self.disk.log_condition(self.index);
            let is_full = self.disk.is_full();
            if is_full {
                self.log.give_room();
            }
            self.store_thread.run(StoreJob::new(move |store| store.set_full(is_full)));
        }
        if let Some(state) = new_state {
            self.handle(now, Event::DiskChanged { state }, out);
        }
    }
}

/// The limits of background work.
impl Shard {
    /// Records that a timer of `slept` has woken the shard `delay` late.
    pub fn note_timer(&mut self, slept: Duration, delay: Duration) {
        self.background.note_timer(slept, delay);
    }

    /// True if the caller should call [`Shard::share_limiters`]. Ask after each turn. The call may be left to a later turn.
    #[inline]
    pub fn wants_limiters(&self, now: Now) -> bool {
        self.background.is_due(now.instant, &self.core)
    }

    /// Charges the recent work of repair to the limiters, and reports the load if that is due.
    pub fn share_limiters(&mut self, now: Now, turn: TurnCpu, limiters: Limiters<'_>) {
        self.background.share(now.instant, &mut self.core, self.admission.is_overloaded(), turn, limiters);
    }
}
