//! Checks that a full comparison after a fill would find nothing: when a fill has ended by cursor, its receiver has all
//! that the source had at the first request.

use std::collections::BTreeMap;

use rondo_protocol::node::PeerShard;
use rondo_protocol::object::{ConflictPolicy, EncodedObject};
use rondo_protocol::ring::{ObjectKey, ReplicaGroup};
use rondo_protocol::wire::peer::PeerMessage;
use rondo_storage::SortedStore;

use super::{ShardLife, World};
use crate::checkers::shortcuts::includes;
use crate::history::Key;

/// The fills of each receiver and group that may still end, oldest first. A fill from another source can begin while the
/// pull that closes the previous one runs.
#[derive(Debug, Default)]
pub(crate) struct BegunFills(BTreeMap<(PeerShard, ReplicaGroup), Vec<BegunFill>>);

#[derive(Debug)]
struct BegunFill {
    receiver: ShardLife,
    source: ShardLife,
    /// The source's objects at the first request.
    objects: Vec<(Key, EncodedObject)>,
    /// True once the receiver has asked for the changes since the fill.
    is_closing: bool,
}

impl World {
    /// Notes the objects of `source` if `message` begins a fill of `receiver`.
    pub(super) fn note_fill(&mut self, receiver: ShardLife, source: ShardLife, message: &PeerMessage) {
        if let PeerMessage::WantChanges { group, .. } = message {
            let place = self.place(receiver);
            let fills = self.begun_fills.0.get_mut(&(place, *group));
            fills.into_iter().flatten().for_each(|fill| fill.is_closing |= fill.source == source);
        }
        let PeerMessage::WantPage { group, ask, .. } = message else { return };
        let Some(shard) = self.nodes[receiver.seat.0].shards_mut().get(usize::from(receiver.shard.0)) else { return };
        let view = shard.driver.view().clone();
        if ask.tokens != view.ring.bits().tokens(group.vnode) {
            return;
        }
        let is_of_group = |key: &ObjectKey| {
            ask.tokens.contains(key.token()) && view.place(key.keyspace()).is_some_and(|place| place.1 == group.copies)
        };
        let keys = self.history.keys().into_iter().filter(|key| is_of_group(&key.object_key()));
        let objects = keys.filter_map(|key| Some((key, self.sound_copy(source, key)??))).collect();
        let place = self.place(receiver);
        let fills = self.begun_fills.0.entry((place, *group)).or_default();
        fills.retain(|fill| fill.is_closing && fill.receiver == receiver && fill.source != source);
        fills.push(BegunFill { receiver, source, objects, is_closing: false });
    }

    /// Checks the latest fill that can have ended.
    pub(super) fn check_fill(&mut self, receiver: ShardLife, group: ReplicaGroup) {
        let Some(mut fills) = self.begun_fills.0.remove(&(self.place(receiver), group)) else { return };
        let ended = fills.iter().rposition(|fill| fill.is_closing).unwrap_or(fills.len() - 1);
        let later = fills.split_off(ended + 1);
        if !later.is_empty() {
            self.begun_fills.0.insert((self.place(receiver), group), later);
        }
        let BegunFill { source, objects, .. } = fills.swap_remove(ended);
        self.coverage.checked_fills += 1;
        let swept = self.cluster.latest().sweeps.horizon.time;
        for (key, object) in objects {
            // The receiver's copy may have rotted without its notice.
            if self.has_rotten_copy(receiver, key) {
                continue;
            }
            let policy = if key.lww { ConflictPolicy::Lww } else { ConflictPolicy::Siblings };
            // The source may have lost the object since, and a sweep may have ended it.
            let kept = self.sound_copy(source, key).flatten().filter(|kept| includes(kept, &object, policy));
            let is_due = [kept.as_ref(), Some(&object)]
                .iter()
                .all(|copy| copy.is_some_and(|copy| copy.purge_at().is_none_or(|purge_at| swept < purge_at)));
            let Some(shard) = self.nodes[receiver.seat.0].shards_mut().get_mut(usize::from(receiver.shard.0)) else {
                return;
            };
            let copy = shard.copy_of(&key.object_key());
            if is_due && copy.is_none_or(|copy| !includes(&copy, &object, policy)) {
                return self.broken(
                    "fills",
                    format!("{} lacks a write on {key} after its fill from {}", receiver.seat, source.seat),
                );
            }
        }
    }

    fn has_rotten_copy(&self, of: ShardLife, key: Key) -> bool {
        let key = key.object_key();
        self.nodes[of.seat.0].sorted[usize::from(of.shard.0)].get(key.token(), key.routed()).is_err()
    }

    /// The copy of a shard. `None` if the shard has ended, or has lost the key.
    fn sound_copy(&mut self, of: ShardLife, key: Key) -> Option<Option<EncodedObject>> {
        let (node, key) = (&mut self.nodes[of.seat.0], key.object_key());
        let is_same = node.life == of.life;
        let shard = node.shards_mut().get_mut(usize::from(of.shard.0)).filter(|_| is_same)?;
        (!shard.is_wounded_at(&key)).then(|| shard.copy_of(&key))
    }
}
