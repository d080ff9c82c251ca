//! Removes old log segments, keeping one as a spare for reuse.
//!
//! On a full disk no spare is kept. If a checkpoint still has no space for its files, the log also releases part of its
//! reserve (space preallocated for a full disk).

use super::{RESERVE_PATH, SPARE_PATH, SegmentId, WAL_DIR, WalWriter, make_reserve};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::limits::{PAGE_BYTES, RESERVE_KEPT_PART};
use crate::record::Lsn;

impl<D: Disk> WalWriter<D> {
    /// Sets whether an obsolete log segment can be kept as a spare for reuse instead of being deleted. Applies to later
    /// removals, and defaults to true.
    pub fn keep_spare(&mut self, is_kept: bool) {
        self.keeps_spare = is_kept;
    }

    /// Frees disk space by deleting the spare log segment. If there is no spare and `lends_reserve` is true, halves the
    /// log's preallocated reserve instead. Returns true if the reserve has shrunk.
    pub async fn give_room(&mut self, lends_reserve: bool) -> Result<bool, StorageError> {
        if core::mem::take(&mut self.has_spare) {
            self.disk.remove(SPARE_PATH).await.map_err(StorageError::io("remove", SPARE_PATH))?;
            return Ok(false);
        }
        let before = self.position.reserve_bytes;
        let kept = (before / 2).next_multiple_of(PAGE_BYTES as u64);
        if !lends_reserve || before <= kept || kept < self.limits.reserve_bytes / RESERVE_KEPT_PART {
            return Ok(false);
        }
        self.position.reserve_bytes = 0;
        self.disk.remove(RESERVE_PATH).await.map_err(StorageError::io("remove", RESERVE_PATH))?;
        let is_there = make_reserve(&self.disk, kept).await?;
        self.position.reserve_bytes = if is_there { kept } else { 0 };
        Ok(true)
    }

    /// Removes the log segments whose records all precede `lsn`, oldest first, and returns their count. The segment
    /// being written is never removed. One of the removed segments may be renamed and kept as a spare for reuse. After
    /// an error, the next call or the next startup removes the remaining segments.
    pub async fn remove_before(&mut self, lsn: Lsn) -> Result<usize, StorageError> {
        let removable = self.removable_before(lsn);
        let mut is_spared = false;
        for _ in 0..removable {
            let id = self.position.segments[0];
            is_spared |= self.let_go(id, self.keeps_spare && !self.has_spare && !is_spared).await?;
            self.position.segments.remove(0);
        }
        if removable > 0 {
            self.disk.sync_dir(WAL_DIR).await.map_err(StorageError::io("sync", WAL_DIR))?;
            // Allow reuse of the spare only after the directory is synced. Until then a power cut can restore the
            // file's old name, so the file must keep its old content.
            self.has_spare |= is_spared;
        }
        Ok(removable)
    }

    /// Deletes a log segment, or renames it to keep it as the spare for reuse. Returns true if it became the spare.
    async fn let_go(&mut self, id: SegmentId, wants_spare: bool) -> Result<bool, StorageError> {
        let path = id.path();
        let filled = self.filled.iter().position(|filled| *filled == id).map(|at| self.filled.swap_remove(at));
        if wants_spare && filled.is_some() {
            self.disk.rename(&path, SPARE_PATH).await.map_err(StorageError::io("set aside", &path))?;
            return Ok(true);
        }
        self.disk.remove(&path).await.map_err(StorageError::io("remove", &path))?;
        Ok(false)
    }

    /// Predicts where the log would begin after `remove_before(lsn)`. Returns the first LSN of the oldest remaining
    /// segment, or `None` if no segment would remain.
    pub fn first_segment_after(&self, lsn: Lsn) -> Option<Lsn> {
        self.position.segments.get(self.removable_before(lsn)).map(|id| id.first)
    }

    /// The number of leading segments whose records all precede `lsn`.
    fn removable_before(&self, lsn: Lsn) -> usize {
        let segments = &self.position.segments;
        let ended = segments.iter().skip(1).take_while(|next| next.first <= lsn).count();
        let is_last_ended = self.open.is_none() && self.position.next_lsn <= lsn && ended + 1 == segments.len();
        ended + usize::from(is_last_ended)
    }
}
