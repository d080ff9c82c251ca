//! Writes deletes ahead of their checkpoint, to free space on a full disk.
//!
//! A deleted value's disk space can be freed only after the delete has reached the sorted store. If there is no space
//! for a whole checkpoint, only the deletes are written, because they are small. They also stay in memory and in the
//! log, so nothing depends on this early copy.

use super::ShardStore;
use crate::limits::SEGMENT_BYTES;
use crate::memory::frozen::FrozenMemtable;
use crate::memory::memtable::Memtable;
use crate::planted::{StorageBug, is_planted};
use crate::record::Lsn;
use std::sync::Arc;

impl ShardStore {
    /// True if a flush to the sorted store could free disk space. Either the memtables hold deletes newer than the LSN
    /// `since`, or a checkpoint would make whole log segments obsolete.
    pub fn would_free_room(&self, since: Lsn) -> bool {
        since < self.last_delete() || SEGMENT_BYTES <= self.log_bytes
    }

    /// The LSN of the last delete that waits for a checkpoint; `Lsn(0)` if there is none.
    pub fn last_delete(&self) -> Lsn {
        self.tables().map(|table| table.last_delete).max().unwrap_or_default()
    }

    pub(super) fn is_checkpointed(&self, lsn: Lsn) -> bool {
        lsn <= self.checkpointed
    }

    /// Makes a checkpoint due if the memtable holds deletes. Returns false and does nothing while a checkpoint is in
    /// progress, because writes are refused while a second one is due.
    pub fn flush_deletes(&mut self) -> bool {
        let has_deletes = self.frozen_upto < self.active.last_delete && !is_planted(StorageBug::IdleShardKeepsDeletes);
        if self.owed_table().is_none() && has_deletes {
            self.want_checkpoint();
        }
        self.owed_table().is_none()
    }

    /// Collects the deletes newer than the LSN `since` into a memtable for [`SortedStore::write_deletes`]. Also returns
    /// the last LSN that is durable in the log. Returns `None` if there are no such deletes.
    ///
    /// [`SortedStore::write_deletes`]: crate::SortedStore::write_deletes
    pub fn deletes_since(&self, since: Lsn) -> Option<(Arc<FrozenMemtable>, Lsn)> {
        let mut deletes = Memtable::default();
        for table in self.tables() {
            for entry in table.deletes(since, self.committed) {
                deletes.put(&entry.key(), entry.object.as_deref(), entry.lsn);
            }
        }
        let deletes = Arc::new(FrozenMemtable::new(deletes, Lsn(0), 0, None));
        (!deletes.is_empty()).then_some((deletes, self.committed))
    }
}
