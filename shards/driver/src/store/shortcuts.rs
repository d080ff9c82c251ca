//! Records the decisions that a shard takes without reading a key from the disk, so that the simulator can check each
//! against the stored object.

use rondo_protocol::causality::Hlc;
use rondo_protocol::node::PeerShard;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::repair::EndedPull;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::shard_core::CountedCover;
use rondo_protocol::ticket::Ticket;

#[derive(Clone, Debug)]
pub enum Shortcut {
    /// This shard has answered the fetch `ticket` of `peer` with `Covered`.
    Covered { peer: PeerShard, ticket: Ticket, key: ObjectKey },
    /// A get of this shard has counted such an answer.
    Counted(CountedCover),
    /// A pull has succeeded, perhaps without a comparison.
    Pulled(EndedPull),
    /// This shard has taken `object` as later than its stored object of `key`, because it is later than `floor`.
    Overwritten { key: ObjectKey, object: EncodedObject, floor: Hlc },
}

/// Holds `None` until [`ShortcutRecorder::take`] starts the recording.
#[derive(Debug, Default)]
pub(crate) struct ShortcutRecorder(Option<Vec<Shortcut>>);

impl ShortcutRecorder {
    #[inline]
    pub(crate) fn note(&mut self, shortcut: impl FnOnce() -> Shortcut) {
        if let Some(shortcuts) = &mut self.0 {
            shortcuts.push(shortcut());
        }
    }

    pub(crate) fn take(&mut self) -> Vec<Shortcut> {
        self.0.replace(Vec::new()).unwrap_or_default()
    }
}
