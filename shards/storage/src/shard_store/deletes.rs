//! Brings deletes to the sorted store early. The disk space of a deleted value is freed only after that.

use super::ShardStore;
use crate::limits::SEGMENT_BYTES;

use crate::record::Lsn;

impl ShardStore {
    /// True if a checkpoint could free disk space, because it has deletes or makes whole log segments obsolete.
    pub fn would_free_room(&self) -> bool {
        self.last_delete() != Lsn(0) || SEGMENT_BYTES <= self.log_bytes
    }

    /// The LSN of the last delete that waits for a checkpoint; `Lsn(0)` if there is none.
    pub(super) fn last_delete(&self) -> Lsn {
        self.tables().map(|table| table.last_delete).max().unwrap_or_default()
    }

    pub(super) fn is_checkpointed(&self, lsn: Lsn) -> bool {
        lsn <= self.checkpointed
    }

    /// Makes a checkpoint due if the memtable holds deletes. Returns false and does nothing while a checkpoint is in
    /// progress, because writes are refused while a second one is due.
    pub fn flush_deletes(&mut self) -> bool {
        let has_deletes = self.frozen_upto < self.active.last_delete;
        if self.owed_table().is_none() && has_deletes {
            self.want_checkpoint();
        }
        self.owed_table().is_none()
    }
}
