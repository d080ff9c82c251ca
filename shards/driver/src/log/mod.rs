//! Performs the disk operations on a shard's log and manifest.
//!
//! The *writer* appends batches. The *housekeeper* is the only writer of the manifest, and removes and prepares segments.
//! Each performs one task at a time, and the two may work at the same time, so that no batch waits for housekeeping.
//!
//! The writer makes no decisions. A batch that the disk refuses goes back to the shard, which retries it in a new
//! segment until the disk accepts it. Until then the batch counts neither as durable nor as lost.

pub(crate) mod checkpoint_reserve;
pub(crate) mod tasks;
pub(crate) mod write_throttle;

use std::sync::Arc;

use rondo_storage::{
    Attempt, Batch, Disk, FrozenMemtable, Lsn, Manifest, Recovered, SegmentId, StorageError, WalHousekeeper, WalLimits,
    WalWriter, Wounds, WriteFailure, finish_checkpoint, seal_log,
};

#[derive(Debug)]
pub enum LogTask {
    Writer(WriterTask),
    Housekeeping(HousekeepingTask),
}

#[derive(Debug)]
pub enum WriterTask {
    /// Make a batch of records durable.
    Write {
        batch: Batch,
        /// Whether the write may use the disk space that the log reserves for when the disk is full.
        attempt: Attempt,
    },
    /// Release some of the log's disk space, because the disk is full.
    GiveRoom {
        /// Whether to also release part of the space that the log preallocates for when the disk is full.
        lends_reserve: bool,
    },
    /// Allocate the disk space that the log keeps in reserve for when the disk is full. This is done at the start, and
    /// again after the reserve was used.
    RefillReserve,
}

#[derive(Debug)]
pub enum HousekeepingTask {
    /// Finish a memtable flush: record in the manifest that `table` is durable in the sorted store, and remove obsolete
    /// log segments.
    FinishCheckpoint {
        table: Arc<FrozenMemtable>,
        /// True if one of the obsolete log segment files may be kept for reuse instead of being deleted.
        keeps_spare: bool,
    },
    /// Record the wounds durably in the manifest.
    NoteWounds(Wounds),
    /// Preallocate the file of the next segment.
    PrepareSpare,
    /// Set so many bytes of disk space aside for checkpoints.
    ReserveForCheckpoints(u64),
    /// Record where the log ends. This is the last operation before shutdown. Without this record the next start
    /// recovers as after a crash, which loses nothing.
    Seal,
}

#[derive(Debug)]
pub enum LogDone {
    /// A batch was written: all log records up to the sequence number `upto` are durable.
    Written {
        upto: Lsn,
        /// The size in bytes of the batch of log records that was written.
        bytes: usize,
        attempt: Attempt,
        /// The open segment, if it is nearly full and has no successor.
        ending: Option<SegmentId>,
    },
    /// Writing a batch of log records failed. The `WriteFailure` holds the batch for a retry.
    Refused(WriteFailure, Attempt),
    /// The checkpoint is recorded in the manifest.
    CheckpointFinished(Arc<FrozenMemtable>),
    /// The manifest could not be written, so the checkpoint is not finished.
    CheckpointRefused(StorageError),
    /// The result of recording data losses in the manifest. On success, it holds the new value of the counter
    /// [`Manifest::wounds_noted`].
    WoundsNoted(Result<u64, StorageError>),
    /// The result of freeing log space on a full disk: true if the log's preallocated reserve has shrunk.
    RoomGiven(Result<bool, StorageError>),
    /// The result of allocating the log's reserve: true if it exists, false if the disk has no space for it.
    Refilled(Result<bool, StorageError>),
    SparePrepared(Result<(), StorageError>),
    ReservedForCheckpoints(Result<(), StorageError>),
    /// Whether the end of the log was recorded.
    Sealed(Result<(), StorageError>),
}

/// The log of a shard and its manifest.
pub struct ShardLog<D: Disk> {
    writer: LogWriter<D>,
    housekeeper: LogHousekeeper<D>,
}

/// The half of a [`ShardLog`] that writes batches.
pub struct LogWriter<D: Disk>(WalWriter<D>);

/// The half of a [`ShardLog`] that writes the manifest, and removes and prepares segments.
pub struct LogHousekeeper<D: Disk> {
    log: WalHousekeeper<D>,
    manifest: Manifest,
}

impl<D: Disk> ShardLog<D> {
    /// Continues the log at the position that recovery found.
    pub fn resume(disk: D, recovered: &Recovered, limits: WalLimits) -> ShardLog<D> {
        let writer = WalWriter::resume(disk.clone(), recovered.position.clone(), limits);
        let housekeeper = LogHousekeeper { log: writer.housekeeper(disk), manifest: recovered.manifest.clone() };
        ShardLog { writer: LogWriter(writer), housekeeper }
    }

    /// Separates the halves, so that they can work at the same time. The housekeeper uses `disk`, a handle on the same
    /// directory.
    pub fn split(self, disk: D) -> (LogWriter<D>, LogHousekeeper<D>) {
        let log = self.writer.0.housekeeper(disk);
        (self.writer, LogHousekeeper { log, ..self.housekeeper })
    }

    /// Performs a task of either half, for callers that do one thing at a time.
    pub async fn perform(&mut self, task: LogTask) -> LogDone {
        match task {
            LogTask::Writer(task) => self.writer.perform(task).await,
            LogTask::Housekeeping(task) => self.housekeeper.perform(task).await,
        }
    }
}

impl<D: Disk> LogWriter<D> {
    pub async fn perform(&mut self, task: WriterTask) -> LogDone {
        let writer = &mut self.0;
        match task {
            WriterTask::Write { batch, attempt } => {
                let bytes = batch.encoded_bytes();
                let written = match attempt {
                    Attempt::CommitFromReserve => writer.write_from_reserve(batch).await,
                    Attempt::Commit | Attempt::Checkpoint => writer.write(batch).await,
                };
                match written {
                    Ok(upto) => LogDone::Written { upto, bytes, attempt, ending: writer.ending_segment() },
                    Err(failure) => LogDone::Refused(failure, attempt),
                }
            }
            WriterTask::GiveRoom { lends_reserve } => LogDone::RoomGiven(writer.give_room(lends_reserve).await),
            WriterTask::RefillReserve => LogDone::Refilled(writer.refill_reserve().await),
        }
    }
}

impl<D: Disk> LogHousekeeper<D> {
    pub async fn perform(&mut self, task: HousekeepingTask) -> LogDone {
        let LogHousekeeper { log, manifest } = self;
        match task {
            HousekeepingTask::FinishCheckpoint { table, keeps_spare } => {
                log.keep_spare(keeps_spare);
                match finish_checkpoint(log, manifest, &table).await {
                    Ok(()) => LogDone::CheckpointFinished(table),
                    Err(error) => LogDone::CheckpointRefused(error),
                }
            }
            HousekeepingTask::NoteWounds(wounds) => {
                let noted = wounds.note(log.disk(), manifest).await;
                LogDone::WoundsNoted(noted.map(|()| manifest.wounds_noted))
            }
            HousekeepingTask::PrepareSpare => LogDone::SparePrepared(log.prepare_spare().await),
            HousekeepingTask::ReserveForCheckpoints(bytes) => {
                LogDone::ReservedForCheckpoints(log.reserve_for_checkpoints(bytes).await)
            }
            HousekeepingTask::Seal => LogDone::Sealed(seal_log(log, manifest).await),
        }
    }
}

impl LogDone {
    /// True if this is the result of a [`HousekeepingTask`].
    pub(crate) fn is_of_housekeeping(&self) -> bool {
        match self {
            LogDone::Written { .. } | LogDone::Refused(..) | LogDone::RoomGiven(_) | LogDone::Refilled(_) => false,
            LogDone::CheckpointFinished(_)
            | LogDone::CheckpointRefused(_)
            | LogDone::WoundsNoted(_)
            | LogDone::SparePrepared(_)
            | LogDone::ReservedForCheckpoints(_)
            | LogDone::Sealed(_) => true,
        }
    }
}
