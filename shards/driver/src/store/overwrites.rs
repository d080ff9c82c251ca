//! Lets a replica overwrite a key of a last-write-wins keyspace without reading the old object from the disk.
//!
//! The *floor* is a time that is not before any object outside the memtables. A copy that is later than the floor wins
//! against whatever the runs have of its key, so it is appended at once. Hints and pulled objects keep their look-up.
//!
//! | Objects reach the runs by | The floor rises to |
//! |---|---|
//! | a checkpoint | the shard's clock when the memtable is frozen; the clock has passed every logged object |
//! | a fill | the latest time that the fill accepts, before it begins |
//! | an earlier life of the process | the clock bound in the log, which is above both; also to the latest time that a replica accepts at the start, because a loss may have taken that bound |

use rondo_protocol::ShardCore;
use rondo_protocol::causality::Hlc;
use rondo_protocol::limits::CLOCK_SKEW_MAX;
use rondo_protocol::now::Now;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::planted::{Planted, is_planted};
use rondo_protocol::ring::ObjectKey;

use super::shortcuts::{Shortcut, ShortcutRecorder};

#[derive(Debug, Default)]
pub(crate) struct Floor {
    time: Hlc,
    /// False until the first tick, which brings the wall clock.
    is_known: bool,
}

impl Floor {
    pub(crate) fn raise(&mut self, time: Hlc) {
        self.time = self.time.max(time);
    }

    /// Sets the floor for the objects from before the start, unless that is done. `latest` is the shard's clock.
    pub(crate) fn begin(&mut self, now: Now, latest: Hlc) {
        if !core::mem::replace(&mut self.is_known, true) {
            self.raise(latest.max(now.wall.plus(CLOCK_SKEW_MAX)));
        }
    }

    /// True if `object` wins against any stored object of `key`, which must not be in memory.
    #[inline]
    pub(crate) fn overwrites(
        &self,
        key: &ObjectKey,
        object: &EncodedObject,
        core: &ShardCore,
        shortcuts: &mut ShortcutRecorder,
    ) -> bool {
        let mut is_later = self.is_known && self.time < object.newest().hlc;
        if is_planted(Planted::FloorIgnored) {
            is_later = true;
        }
        let wins = is_later && core.is_lww_replica(key.borrowed());
        if wins {
            shortcuts.note(|| Shortcut::Overwritten { key: key.clone(), object: object.clone(), floor: self.time });
        }
        wins
    }
}
