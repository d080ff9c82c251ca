//! Removes old log segments and prepares the next one, while the writer continues with batches.
//!
//! Writer and housekeeper share only [`LogFiles`], which neither locks across a disk operation. Invariants:
//!
//! 1. The manifest names only a segment with a durable batch. The writer may be creating the newest segment, whose name
//!    is then not durable, and it removes that segment again after an error.
//! 2. A segment is removed only after a durable manifest has ceased to require it.
//! 3. At most one of the two works on the spare file at a time ([`Spare::Claimed`]).

use super::reserve::make_file;
use super::reserve::resize_checkpoint_reserve;
use super::{SPARE_PATH, SegmentId, WAL_DIR};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::record::Lsn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The state of the file at [`SPARE_PATH`], which becomes the next segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Spare {
    Absent,
    /// The writer or the housekeeper is changing the file or its name.
    Claimed,
    /// `is_reused` is true for an old segment, and false for a file of zeros.
    Ready {
        is_reused: bool,
    },
}

/// The files of a log, as its writer and its housekeeper know them.
#[derive(Debug)]
pub(super) struct LogFiles {
    /// The segments on disk, ascending.
    pub(super) segments: Vec<SegmentId>,
    /// The segments that can be recycled once they are obsolete. A segment qualifies if it has the standard length, and
    /// this writer has filled it without errors.
    pub(super) filled: Vec<SegmentId>,
    pub(super) spare: Spare,
    /// The LSN after the last durable record.
    pub(super) next_lsn: Lsn,
    /// True while the writer has an open segment or is beginning one.
    pub(super) is_in_use: bool,
}

#[derive(Clone, Debug)]
pub(super) struct SharedLogFiles(Arc<Mutex<LogFiles>>);

impl SharedLogFiles {
    pub(super) fn new(segments: Vec<SegmentId>, next_lsn: Lsn) -> SharedLogFiles {
        let files = LogFiles { segments, filled: Vec::new(), spare: Spare::Absent, next_lsn, is_in_use: false };
        SharedLogFiles(Arc::new(Mutex::new(files)))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, LogFiles> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Claims the spare file if it is ready. Returns whether it is an old segment.
    pub(super) fn claim_ready_spare(&self) -> Option<bool> {
        let mut files = self.lock();
        let Spare::Ready { is_reused } = files.spare else { return None };
        files.spare = Spare::Claimed;
        Some(is_reused)
    }

    /// Claims the name of the spare file. Returns false if it is in use.
    fn claim_absent_spare(&self) -> bool {
        let mut files = self.lock();
        let is_absent = files.spare == Spare::Absent;
        if is_absent {
            files.spare = Spare::Claimed;
        }
        is_absent
    }
}

/// The part of a log that a checkpoint makes obsolete.
#[derive(Debug)]
pub(crate) struct Obsolete {
    segments: Vec<SegmentId>,
    /// The first LSN of the oldest segment that must remain; `Lsn(0)` if none must.
    pub(crate) first_kept: Lsn,
}

/// Performs the work on a log's files for which no batch has to wait. See [`super::WalWriter::housekeeper`].
#[derive(Debug)]
pub struct WalHousekeeper<D: Disk> {
    pub(super) disk: D,
    pub(super) segment_bytes: u64,
    pub(super) files: SharedLogFiles,
    pub(super) keeps_spare: bool,
}

impl<D: Disk> WalHousekeeper<D> {
    /// Sets whether an obsolete segment can be kept as the spare instead of being deleted. Defaults to true.
    pub fn keep_spare(&mut self, is_kept: bool) {
        self.keeps_spare = is_kept;
    }

    /// Sets `bytes` of disk space aside for checkpoints, or releases that space if `bytes` is 0.
    pub async fn reserve_for_checkpoints(&self, bytes: u64) -> Result<(), StorageError> {
        let resized = resize_checkpoint_reserve(&self.disk, bytes).await;
        resized.map_err(StorageError::io("resize", super::CHECKPOINT_RESERVE_PATH))
    }

    /// Preallocates the file for the next segment, unless there is a spare. After an error the writer creates the file
    /// itself.
    pub async fn prepare_spare(&self) -> Result<(), StorageError> {
        if !self.files.claim_absent_spare() {
            return Ok(());
        }
        let made = make_file(&self.disk, SPARE_PATH, self.segment_bytes).await;
        if made.is_err() {
            // Best effort: the incomplete file only takes space.
            let _ = self.disk.remove(SPARE_PATH).await;
        }
        self.files.lock().spare = if made.is_ok() { Spare::Ready { is_reused: false } } else { Spare::Absent };
        made
    }

    /// Selects the leading segments whose records all precede `lsn`.
    pub(crate) fn obsolete_before(&self, lsn: Lsn) -> Obsolete {
        let files = self.files.lock();
        if !files.is_in_use && files.next_lsn <= lsn {
            return Obsolete { segments: files.segments.clone(), first_kept: Lsn(0) };
        }
        let has_batch = |id: &&SegmentId| id.first < files.next_lsn;
        let ended = files.segments.iter().skip(1).take_while(|next| next.first <= lsn && has_batch(next)).count();
        let first_kept = files.segments.get(ended).filter(has_batch).map_or(Lsn(0), |id| id.first);
        Obsolete { segments: files.segments[..ended].to_vec(), first_kept }
    }

    /// Removes obsolete segments, oldest first. One of them may be kept as the spare. After an error, the next
    /// checkpoint or the next startup removes the rest.
    pub(crate) async fn remove(&self, obsolete: &Obsolete) -> Result<(), StorageError> {
        let recyclable = |id: &&SegmentId| self.keeps_spare && self.files.lock().filled.contains(id);
        let spared = match obsolete.segments.iter().find(recyclable) {
            Some(segment) if self.files.claim_absent_spare() => Some(segment),
            Some(_) | None => None,
        };
        let removed = self.remove_except(&obsolete.segments, spared).await;
        if spared.is_some() {
            // Allow reuse only after the directory is synced. Until then a power cut can restore the file's old name,
            // so the file must keep its old content.
            self.files.lock().spare = if removed.is_ok() { Spare::Ready { is_reused: true } } else { Spare::Absent };
        }
        removed
    }

    async fn remove_except(&self, segments: &[SegmentId], spared: Option<&SegmentId>) -> Result<(), StorageError> {
        for id in segments {
            let path = id.path();
            self.files.lock().filled.retain(|filled| filled != id);
            if spared == Some(id) {
                self.disk.rename(&path, SPARE_PATH).await.map_err(StorageError::io("set aside", &path))?;
            } else {
                self.disk.remove(&path).await.map_err(StorageError::io("remove", &path))?;
            }
            self.files.lock().segments.retain(|segment| segment != id);
        }
        if segments.is_empty() {
            return Ok(());
        }
        self.disk.sync_dir(WAL_DIR).await.map_err(StorageError::io("sync", WAL_DIR))
    }

    pub fn disk(&self) -> &D {
        &self.disk
    }

    /// The LSN of the last durable record.
    pub fn last_lsn(&self) -> Lsn {
        Lsn(self.files.lock().next_lsn.0.saturating_sub(1))
    }
}
