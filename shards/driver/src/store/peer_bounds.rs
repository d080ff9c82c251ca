//! Saves the clock bounds that the peers have announced, so that they reveal a rollback after a restart of this shard too.

use std::collections::BTreeMap;

use bytes::Bytes;
use rondo_protocol::ShardCore;
use rondo_protocol::now::Instant;
use rondo_storage::StoreJob;

use super::thread::StoreThread;
use crate::limits::PEER_BOUNDS_SAVE_INTERVAL;

const NAME: &str = "peer-bounds";

#[derive(Debug)]
pub(crate) struct BoundSaver {
    saved: Bytes,
    looked_at: Instant,
}

impl BoundSaver {
    pub(crate) fn load(values: &BTreeMap<String, Bytes>, now: Instant) -> BoundSaver {
        BoundSaver { saved: values.get(NAME).cloned().unwrap_or_default(), looked_at: now }
    }

    pub(crate) fn saved(&self) -> Bytes {
        self.saved.clone()
    }

    /// Saves the bounds if they have changed and the last look is long enough ago. Called on every tick.
    pub(crate) fn save_if_due(&mut self, now: Instant, core: &ShardCore, thread: &mut StoreThread) {
        if PEER_BOUNDS_SAVE_INTERVAL <= now - self.looked_at {
            self.looked_at = now;
            if core.saved_bounds() != self.saved {
                self.save(core, thread);
            }
        }
    }

    /// A stop saves unchanged bounds too, because a start discards the values of a catalogue that a fill has changed.
    pub(crate) fn save(&mut self, core: &ShardCore, thread: &mut StoreThread) {
        self.saved = core.saved_bounds().into();
        if !self.saved.is_empty() {
            thread.run(StoreJob::keep_value(NAME, self.saved()));
        }
    }
}
