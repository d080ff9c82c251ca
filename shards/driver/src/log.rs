//! The only writer of a shard's log and manifest. It performs one operation at a time, such as writing a batch of
//! records.
//!
//! The writer makes no decisions. A batch that the disk refuses goes back to the shard, which retries it in a new
//! segment until the disk accepts it. Until then the batch counts neither as durable nor as lost.

use std::sync::Arc;

use rondo_storage::{
    Attempt, Batch, Disk, FrozenMemtable, Lsn, Manifest, Recovered, StorageError, WalLimits, WalWriter, Wounds,
    WriteFailure, finish_checkpoint, seal_log,
};

#[derive(Debug)]
pub enum LogTask {
    /// Make a batch of records durable.
    Write {
        batch: Batch,
        /// Whether the write may use the disk space that the log reserves for when the disk is full.
        attempt: Attempt,
    },
    /// Finish a memtable flush: record in the manifest that `table` is durable in the sorted store, and remove obsolete
    /// log segments.
    FinishCheckpoint {
        table: Arc<FrozenMemtable>,
        /// True if one of the obsolete log segment files may be kept for reuse instead of being deleted.
        keeps_spare: bool,
    },
    /// Release some of the log's disk space, because the disk is full.
    GiveRoom {
        /// Whether to also release part of the space that the log preallocates for when the disk is full.
        lends_reserve: bool,
    },
    /// Record the wounds (ranges with lost data) durably in the manifest.
    NoteWounds(Wounds),
    /// Allocate the disk space that the log keeps in reserve for when the disk is full. This is done at the start, and
    /// again after the reserve was used.
    RefillReserve,
    /// Record where the log ends. This is the log writer's last operation before shutdown. Without this record the next
    /// start recovers as after a crash, which loses nothing.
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
    },
    /// Writing a batch of log records failed. The `WriteFailure` holds the batch for a retry.
    Refused(WriteFailure, Attempt),
    /// The checkpoint is recorded in the manifest.
    CheckpointFinished(Arc<FrozenMemtable>),
    /// The manifest could not be written, so the checkpoint is not finished.
    CheckpointRefused { table: Arc<FrozenMemtable>, error: StorageError },
    /// The result of recording data losses in the manifest. On success, it holds the recorded losses and the new value
    /// of the counter [`Manifest::wounds_noted`].
    WoundsNoted(Result<(Wounds, u64), StorageError>),
    /// The result of freeing log space on a full disk: true if the log's preallocated reserve has shrunk.
    RoomGiven(Result<bool, StorageError>),
    /// The result of allocating the log's reserve: true if it exists, false if the disk has no space for it.
    Refilled(Result<bool, StorageError>),
    /// Whether the end of the log was recorded.
    Sealed(Result<(), StorageError>),
}

/// The log of a shard and its manifest.
pub struct ShardLog<D: Disk> {
    writer: WalWriter<D>,
    manifest: Manifest,
}

impl<D: Disk> ShardLog<D> {
    /// Continues the log at the position that recovery found.
    pub fn resume(disk: D, recovered: &Recovered, limits: WalLimits) -> ShardLog<D> {
        let writer = WalWriter::resume(disk, recovered.position.clone(), limits);
        ShardLog { writer, manifest: recovered.manifest.clone() }
    }

    pub async fn perform(&mut self, task: LogTask) -> LogDone {
        let ShardLog { writer, manifest } = self;
        match task {
            LogTask::Write { batch, attempt } => {
                let bytes = batch.encoded_bytes();
                let written = match attempt {
                    Attempt::CommitFromReserve => writer.write_from_reserve(batch).await,
                    Attempt::Commit | Attempt::Checkpoint => writer.write(batch).await,
                };
                match written {
                    Ok(upto) => LogDone::Written { upto, bytes, attempt },
                    Err(failure) => LogDone::Refused(failure, attempt),
                }
            }
            LogTask::FinishCheckpoint { table, keeps_spare } => {
                writer.keep_spare(keeps_spare);
                match finish_checkpoint(writer, manifest, &table).await {
                    Ok(()) => LogDone::CheckpointFinished(table),
                    Err(error) => LogDone::CheckpointRefused { table, error },
                }
            }
            LogTask::GiveRoom { lends_reserve } => LogDone::RoomGiven(writer.give_room(lends_reserve).await),
            LogTask::NoteWounds(wounds) => {
                let noted = wounds.note(writer.disk(), manifest).await;
                LogDone::WoundsNoted(noted.map(|()| (wounds, manifest.wounds_noted)))
            }
            LogTask::RefillReserve => LogDone::Refilled(writer.refill_reserve().await),
            LogTask::Seal => LogDone::Sealed(seal_log(writer, manifest).await),
        }
    }
}
