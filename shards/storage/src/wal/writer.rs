//! Writes the log: one batch at a time, each durable before the next begins.
//!
//! ```text
//! write ──fits──► write_durable_at ──► durable
//!   ├─full───► new segment: create, preallocate, header, sync_data, rename, sync_dir ──► write
//!   └─error──► the segment is abandoned; the same batch, passed in again, begins a new one
//! ```
//! One old segment is kept as the *spare*, and recycled as the next segment. Its blocks are already allocated and
//! written, so a sync has no metadata to update and takes about two thirds of the usual time. Recovery recognises the
//! stale batches in it by their different checksum salt, and a page of zeros marks the end of the new batches. In a new
//! file, zeros are written ahead of small batches, so that one metadata update serves many syncs.
//!
//! Each startup begins a new segment, so data logged before a restart is never overwritten. That segment is short,
//! because a node may have hundreds of idle shards.
//!
//! After a failed write or sync the content of the file is uncertain, and a later successful sync would prove nothing.
//! The file is therefore never written again, and the next segment's header says that it replaces the uncertain tail.

use super::batch::Batch;
use super::format::{DATA_AT, SegmentHeader};
use super::housekeeper::{SharedLogFiles, Spare, WalHousekeeper};
use super::marks::SegmentMark;
use super::reserve::{create_anew, make_reserve};
use super::{NEW_PATH, RESERVE_PATH, SPARE_PATH, SegmentId, WAL_DIR};
use crate::disk::{Disk, DiskFile};
use crate::error::{DiskTrouble, StorageError};
use crate::limits::{
    AHEAD_BATCH_BYTES_MAX, AHEAD_BYTES, FIRST_SEGMENT_BYTES, PAGE_BYTES, RESERVE_KEPT_PART, SPARE_WANTED_PART,
    WalLimits,
};
use crate::planted::{StorageBug, is_planted};
use crate::record::Lsn;

/// The state that a writer needs to continue a write-ahead log. Recovery produces it. The writer need not use the same
/// `Disk` value as recovery did.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WalPosition {
    /// The shard that the segments belong to.
    pub shard: u16,
    /// The salt for the checksums of new segments, so that old or foreign bytes are never mistaken for a batch.
    pub salt: u64,
    pub next_lsn: Lsn,
    /// The segments on disk, ascending.
    pub segments: Vec<SegmentId>,
    /// The size in bytes of the reserve, a file preallocated for use on a full disk. 0 if there is none.
    pub reserve_bytes: u64,
}

/// The error of a failed log write. It returns the batch, which is not durable, so that the caller can retry it.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct WriteFailure {
    /// The batch that failed, unchanged, for the retry.
    pub batch: Batch,
    pub error: StorageError,
}

#[derive(Debug)]
struct OpenSegment<F> {
    file: F,
    path: String,
    salt: u64,
    /// The file offset at which the next batch is written to the segment.
    offset: u64,
    bytes: u64,
    /// The offset up to which the file's blocks have been written: by batches, by zeros or by an earlier use of the
    /// file.
    written: u64,
    is_reused: bool,
}

impl<F> OpenSegment<F> {
    /// Returns how many zero bytes to write after a batch. In a recycled segment, the zeros mark the end of the log. In
    /// a new segment, they initialize blocks ahead of time, which speeds up later syncs.
    fn zeros_behind(&self, batch_bytes: u64) -> usize {
        let end = self.offset + batch_bytes;
        let wanted = if self.is_reused {
            PAGE_BYTES as u64
        } else if self.written < end && batch_bytes <= AHEAD_BATCH_BYTES_MAX {
            AHEAD_BYTES
        } else {
            0
        };
        usize::try_from(wanted.min(self.bytes - end)).expect("a buffer fits into memory")
    }
}

/// Writes batches, one at a time, each durable before the next.
#[derive(Debug)]
pub struct WalWriter<D: Disk> {
    disk: D,
    limits: WalLimits,
    shard: u16,
    salt: u64,
    reserve_bytes: u64,
    files: SharedLogFiles,
    open: Option<OpenSegment<D::File>>,
    /// The size of the next segment, unless a batch needs more.
    segment_bytes: u64,
    /// True if the writer has abandoned a segment after an error. The records of the next segment then supersede any
    /// records with the same LSNs at the end of the abandoned one.
    replaces: bool,
    /// True while a write is in progress. If it is still set when the next write starts, the previous write's future
    /// was dropped, and its batch was lost.
    is_writing: bool,
}

impl<D: Disk> WalWriter<D> {
    /// Creates a writer that continues the log at `position`. The first batch starts a new segment.
    pub fn resume(disk: D, position: WalPosition, limits: WalLimits) -> WalWriter<D> {
        let WalPosition { shard, salt, next_lsn, segments, reserve_bytes } = position;
        let (files, open, replaces, is_writing) = (SharedLogFiles::new(segments, next_lsn), None, false, false);
        let segment_bytes = limits.segment_bytes.min(FIRST_SEGMENT_BYTES);
        WalWriter { disk, limits, shard, salt, reserve_bytes, files, open, segment_bytes, replaces, is_writing }
    }

    /// Creates the housekeeper of this log, which may work at the same time as the writer. `disk` is a handle on the
    /// same directory. A log must not have two housekeepers at work.
    pub fn housekeeper(&self, disk: D) -> WalHousekeeper<D> {
        WalHousekeeper { disk, segment_bytes: self.limits.segment_bytes, files: self.files.clone(), keeps_spare: true }
    }

    /// Writes and syncs the batch. Returns the LSN of its last record, up to which the log is then durable. After a
    /// failure, pass in the same batch again; it goes to a new segment. If the future is dropped before it completes,
    /// the batch is lost, and the writer fails all further writes.
    ///
    /// # Panics
    /// If the batch does not follow the last one.
    pub async fn write(&mut self, batch: Batch) -> Result<Lsn, WriteFailure> {
        self.write_with(batch, false).await
    }

    /// Like [`WalWriter::write`], for records that must not wait for disk space (deletes). If there is no space for a
    /// new segment, the preallocated reserve becomes the segment.
    pub async fn write_from_reserve(&mut self, batch: Batch) -> Result<Lsn, WriteFailure> {
        self.write_with(batch, true).await
    }

    async fn write_with(&mut self, batch: Batch, may_use_reserve: bool) -> Result<Lsn, WriteFailure> {
        assert_eq!(batch.first_lsn(), self.files.lock().next_lsn, "batches are written in order");
        if core::mem::replace(&mut self.is_writing, true) {
            let error = StorageError::Poisoned { first: "an earlier write to the log was interrupted".to_owned() };
            return Err(WriteFailure { batch, error });
        }
        self.files.lock().is_in_use = true;
        let outcome = self.write_synced(&batch, may_use_reserve).await;
        if outcome.is_err() {
            self.give_up_segment().await;
        }
        self.is_writing = false;
        self.files.lock().is_in_use = self.open.is_some();
        match outcome {
            Ok(()) => {
                self.files.lock().next_lsn = batch.last_lsn().next();
                Ok(batch.last_lsn())
            }
            Err(error) => Err(WriteFailure { batch, error }),
        }
    }

    async fn write_synced(&mut self, batch: &Batch, may_use_reserve: bool) -> Result<(), StorageError> {
        let bytes = batch.encoded_bytes() as u64;
        let has_room = self.open.as_ref().is_some_and(|open| open.offset + bytes <= open.bytes);
        if !has_room {
            self.begin_segment(bytes, may_use_reserve).await?;
        }
        let open = self.open.as_mut().expect("a segment with room is open");
        let encoded_bytes = batch.encoded_bytes();
        let mut buffer = self.disk.buffer(encoded_bytes + open.zeros_behind(bytes));
        let (encoded, zeros) = buffer.split_at_mut(encoded_bytes);
        batch.encode(open.salt, encoded);
        zeros.fill(0);
        let end = open.offset + buffer.len() as u64;
        write_batch(&open.file, buffer, open.offset).await.map_err(StorageError::io("write", &open.path))?;
        open.offset += bytes;
        open.written = open.written.max(end);
        let segments = if has_room { Vec::new() } else { self.files.lock().segments.clone() };
        if let Some(&id) = segments.last() {
            SegmentMark { id, salt: open.salt }.set(&self.disk, &segments).await;
        }
        Ok(())
    }

    /// Abandons the open segment after an error. Tries to remove it if it contains nothing durable.
    async fn give_up_segment(&mut self) {
        let Some(open) = self.open.take() else { return };
        self.replaces = true;
        let _ = open.file.close().await;
        if open.offset == DATA_AT as u64 && self.disk.remove(&open.path).await.is_ok() {
            self.files.lock().segments.pop();
        }
    }

    /// Opens a new segment with space for at least `bytes`. Its header and name are durable when this returns.
    async fn begin_segment(&mut self, bytes: u64, may_use_reserve: bool) -> Result<(), StorageError> {
        if let Some(full) = self.open.take() {
            // The segment is already durable, so an error of the close does not matter.
            let _ = full.file.close().await;
            self.segment_bytes = self.limits.segment_bytes;
            if full.bytes == self.limits.segment_bytes {
                let files = &mut *self.files.lock();
                files.filled.extend(files.segments.last());
            }
        }
        let needed = bytes + DATA_AT as u64;
        let wanted = self.segment_bytes.max(needed);
        match self.make_segment(wanted).await {
            Err(error) if may_use_reserve && error.trouble() == DiskTrouble::NoSpace => {
                // The reserve may be used up before the deletes in it have freed the space of a whole segment.
                if self.reserve_bytes < needed {
                    let small = FIRST_SEGMENT_BYTES.max(needed);
                    return if small < wanted { self.make_segment(small).await } else { Err(error) };
                }
                let bytes = core::mem::take(&mut self.reserve_bytes);
                let file = self.disk.open(RESERVE_PATH).await.map_err(StorageError::io("open", RESERVE_PATH))?;
                self.name_segment(file, RESERVE_PATH, bytes, false).await
            }
            outcome => outcome,
        }
    }

    async fn make_segment(&mut self, bytes: u64) -> Result<(), StorageError> {
        if bytes == self.limits.segment_bytes
            && let Some(is_reused) = self.files.claim_ready_spare()
        {
            let outcome = match self.disk.open(SPARE_PATH).await {
                Ok(file) => self.name_segment(file, SPARE_PATH, bytes, is_reused).await,
                Err(error) => Err(StorageError::io("open", SPARE_PATH)(error)),
            };
            self.files.lock().spare = Spare::Absent;
            return outcome;
        }
        let file = create_anew(&self.disk, NEW_PATH).await?;
        let outcome = match file.preallocate(bytes).await {
            Ok(()) => self.name_segment(file, NEW_PATH, bytes, false).await,
            Err(error) => {
                let _ = file.close().await;
                Err(StorageError::io("allocate space for", NEW_PATH)(error))
            }
        };
        if outcome.is_err() {
            // Remove the temporary file, which would only waste space. Ignore errors, because it may already have been
            // renamed.
            let _ = self.disk.remove(NEW_PATH).await;
        }
        outcome
    }

    /// Makes the file at `path` the current log segment: writes and syncs its header, and only then renames the file to
    /// the segment's name. The file must be `bytes` bytes long. It contains zeros, or old content if `is_reused` is
    /// true.
    async fn name_segment(
        &mut self,
        file: D::File,
        path: &str,
        bytes: u64,
        is_reused: bool,
    ) -> Result<(), StorageError> {
        let first = self.files.lock().next_lsn;
        let same_first = self.files.lock().segments.last().copied().filter(|last| last.first == first);
        let id = SegmentId { first, attempt: same_first.map_or(0, |last| last.attempt.wrapping_add(1)) };
        // Give each segment its own salt, even within one writer, because a later segment may reuse the file of an
        // earlier one.
        let salt = self.salt.wrapping_add(first.0).wrapping_add(u64::from(id.attempt) << 48);
        let (shard, replaces) = (self.shard, self.replaces);
        let header = SegmentHeader { shard, first_lsn: first, salt, bytes, replaces, is_reused };
        let mut pages = self.disk.buffer(DATA_AT + PAGE_BYTES);
        let (head, terminator) = pages.split_at_mut(DATA_AT);
        header.encode(head);
        terminator.fill(0);
        let written = if is_reused { bytes } else { pages.len() as u64 };
        file.write_at(pages, 0).await.map_err(StorageError::io("write", path))?;
        file.sync_data().await.map_err(StorageError::io("sync", path))?;
        let name = id.path();
        self.disk.rename(path, &name).await.map_err(StorageError::io("name", &name))?;
        // Register the segment immediately: its file name is now in use, even if the next steps fail.
        self.files.lock().segments.push(id);
        self.disk.sync_dir(WAL_DIR).await.map_err(StorageError::io("sync the directory of", &name))?;
        self.replaces = false;
        self.open = Some(OpenSegment { file, path: name, salt, offset: DATA_AT as u64, bytes, written, is_reused });
        Ok(())
    }

    /// Preallocates the log's reserve for a full disk, if it is missing or too small. Returns true if a reserve exists
    /// afterwards. Lack of space is not an error.
    pub async fn refill_reserve(&mut self) -> Result<bool, StorageError> {
        let bytes = self.limits.reserve_bytes;
        if bytes == 0 || self.reserve_bytes >= bytes {
            return Ok(self.reserve_bytes > 0);
        }
        self.reserve_bytes = 0;
        let is_there = make_reserve(&self.disk, bytes).await?;
        self.reserve_bytes = if is_there { bytes } else { 0 };
        Ok(is_there)
    }

    /// Frees disk space by deleting the spare log segment. If there is no spare and `lends_reserve` is true, halves the
    /// log's preallocated reserve instead. Returns true if the reserve has shrunk.
    pub async fn give_room(&mut self, lends_reserve: bool) -> Result<bool, StorageError> {
        if self.files.claim_ready_spare().is_some() {
            let removed = self.disk.remove(SPARE_PATH).await;
            self.files.lock().spare = Spare::Absent;
            return removed.map(|()| false).map_err(StorageError::io("remove", SPARE_PATH));
        }
        let before = self.reserve_bytes;
        let kept = (before / 2).next_multiple_of(PAGE_BYTES as u64);
        if !lends_reserve || before <= kept || kept < self.limits.reserve_bytes / RESERVE_KEPT_PART {
            return Ok(false);
        }
        self.reserve_bytes = 0;
        self.disk.remove(RESERVE_PATH).await.map_err(StorageError::io("remove", RESERVE_PATH))?;
        let is_there = make_reserve(&self.disk, kept).await?;
        self.reserve_bytes = if is_there { kept } else { 0 };
        Ok(true)
    }

    /// The open segment, if it is nearly full and no spare is ready to follow it. The caller should then call
    /// [`WalHousekeeper::prepare_spare`].
    pub fn ending_segment(&self) -> Option<SegmentId> {
        self.open.as_ref().filter(|open| open.bytes - open.offset <= open.bytes / SPARE_WANTED_PART)?;
        let files = self.files.lock();
        if files.spare == Spare::Absent { files.segments.last().copied() } else { None }
    }

    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// The LSN of the last durable record.
    pub fn last_lsn(&self) -> Lsn {
        Lsn(self.files.lock().next_lsn.0.saturating_sub(1))
    }

    pub fn segments(&self) -> usize {
        self.files.lock().segments.len()
    }
}

/// Writes a batch durably, unless a test has planted a bug.
async fn write_batch<F: DiskFile>(file: &F, buffer: F::Buffer, offset: u64) -> std::io::Result<()> {
    if is_planted(StorageBug::SkipSync) {
        return file.write_at(buffer, offset).await;
    }
    file.write_durable_at(buffer, offset).await
}
