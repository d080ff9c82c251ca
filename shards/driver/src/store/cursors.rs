//! Saves the repair cursors in the shard's metadata store, and loads them at the next start. A repair cursor is a
//! position in another replica's log: this shard has merged everything up to it.
//!
//! After a power cut, the metadata store may return older cursors. These are invalid if the shard has lost data since
//! they were saved. To detect this, the saved value starts with two numbers: the ID of the shard's log history and its
//! count of data losses. The value is ignored unless both match the manifest.

use std::collections::BTreeMap;

use bytes::Bytes;
use rondo_protocol::ShardCore;
use rondo_protocol::now::Instant;
use rondo_storage::{Manifest, StoreJob};

use super::thread::StoreThread;
use crate::limits::{CURSORS_LOOK_INTERVAL, CURSORS_SAVE_INTERVAL};

/// The key under which the repair cursors are stored in the shard's metadata store.
const NAME: &str = "cursors";

/// Tracks when the repair cursors were last saved, and what was saved.
#[derive(Debug)]
pub(crate) struct CursorSaver {
    lineage: u64,
    /// The number of data losses that the shard has durably recorded in its manifest.
    wounds_noted: u64,
    looked_at: Instant,
    saved_at: Instant,
    /// The shard's state when its repair cursors were last saved: topology version, count of data losses, and whether
    /// it was in sync. A change of any of these makes most saved cursors obsolete, and triggers a new save.
    saved_in: Option<(u64, u64, bool)>,
    /// The encoded repair cursors as last saved. Unchanged cursors are not saved again, so an idle shard writes
    /// nothing.
    saved: Bytes,
}

impl CursorSaver {
    pub(crate) fn new(manifest: &Manifest, now: Instant) -> CursorSaver {
        let Manifest { lineage, wounds_noted, .. } = *manifest;
        CursorSaver { lineage, wounds_noted, looked_at: now, saved_at: now, saved_in: None, saved: Bytes::new() }
    }

    /// Returns the repair cursors that were saved before the shard restarted. Returns an empty buffer if no valid ones
    /// were saved.
    pub(crate) fn find(&self, values: &BTreeMap<String, Bytes>) -> Bytes {
        let header = self.header();
        let value = values.get(NAME).filter(|value| value.starts_with(&header));
        value.map(|value| value.slice(header.len()..)).unwrap_or_default()
    }

    pub(crate) fn set_wounds_noted(&mut self, count: u64) {
        self.wounds_noted = count;
    }

    /// Saves the repair cursors if a save is due. Called on every tick.
    pub(crate) fn save_if_due(&mut self, now: Instant, core: &ShardCore, thread: &mut StoreThread) {
        if now - self.looked_at < CURSORS_LOOK_INTERVAL {
            return;
        }
        self.looked_at = now;
        let stats = core.stats();
        let state = Some((core.epoch(), self.wounds_noted, stats.pairs_behind == stats.pairs_put_off));
        if state != self.saved_in || CURSORS_SAVE_INTERVAL <= now - self.saved_at {
            self.saved_in = state;
            self.saved_at = now;
            self.save(core, thread);
        }
    }

    /// Asks the store thread to save the repair cursors, if they have changed.
    pub(crate) fn save(&mut self, core: &ShardCore, thread: &mut StoreThread) {
        let value = Bytes::from([self.header(), core.saved_cursors()].concat());
        if value != self.saved {
            self.saved = value.clone();
            thread.run(StoreJob::keep_value(NAME, value));
        }
    }

    fn header(&self) -> Vec<u8> {
        [self.lineage, self.wounds_noted].map(u64::to_le_bytes).concat()
    }
}

#[cfg(test)]
mod tests {
    use rondo_storage::Lsn;

    use super::*;

    #[test]
    fn cursors_that_were_saved_before_a_wound_or_in_another_lineage_are_ignored() {
        let manifest = Manifest::new(0, 7, Lsn(0));
        let saver = |manifest: &Manifest| CursorSaver::new(manifest, Instant(0));
        let values = [(NAME.to_owned(), [saver(&manifest).header(), vec![1, 2]].concat().into())].into();
        assert_eq!(saver(&manifest).find(&values), [1, 2][..]);
        assert!(saver(&Manifest { wounds_noted: 1, ..manifest.clone() }).find(&values).is_empty());
        assert!(saver(&Manifest { lineage: 8, ..manifest }).find(&values).is_empty());
    }
}
