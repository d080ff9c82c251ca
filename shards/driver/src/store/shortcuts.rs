//! Records the decisions that a shard takes without reading a key from the disk, so that the simulator can check each
//! against the stored object.

use rondo_protocol::causality::Hlc;
use rondo_protocol::node::PeerShard;
use rondo_protocol::now::Now;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::shard_core::CountedCover;
use rondo_protocol::ticket::Ticket;

use crate::shard::Shard;

#[derive(Clone, Debug)]
pub enum Shortcut {
    /// This shard has answered the fetch `ticket` of `peer` with `Covered`.
    Covered { peer: PeerShard, ticket: Ticket, key: ObjectKey },
    /// A get of this shard has counted such an answer.
    Counted(CountedCover),
    /// This shard has taken `object` as later than its stored object of `key`, because it is later than `floor`.
    Overwritten { key: ObjectKey, object: EncodedObject, floor: Hlc },
}

impl Shard {
    /// Returns the shortcuts since the last call. The first call starts the recording.
    pub fn take_shortcuts(&mut self) -> Vec<Shortcut> {
        let mut shortcuts = self.shortcuts.replace(Vec::new()).unwrap_or_default();
        shortcuts.extend(self.core.take_counted_covers().into_iter().map(Shortcut::Counted));
        shortcuts
    }

    /// See [`rondo_protocol::ShardCore::pull_early`].
    pub fn pull_early(&mut self, now: Now, key: &ObjectKey) {
        self.core.pull_early(key, now.instant);
    }

    pub(crate) fn note_shortcut(&mut self, shortcut: impl FnOnce() -> Shortcut) {
        if let Some(shortcuts) = &mut self.shortcuts {
            shortcuts.push(shortcut());
        }
    }
}
