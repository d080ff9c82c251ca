//! Checks that a full comparison after a fill would find nothing: when a fill has ended by cursor, its receiver has all
//! that the source had at the first request.

use std::collections::BTreeMap;

use rondo_protocol::node::PeerShard;
use rondo_protocol::object::{ConflictPolicy, EncodedObject};
use rondo_protocol::ring::{ReplicaGroup, TokenRange, VNode};
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::PeerMessage;
use rondo_storage::SortedStore;

use super::{ShardLife, World};
use crate::checkers::shortcuts::includes;
use crate::fault::Seat;
use crate::history::Key;

/// The fills that may still end, by their receiver.
#[derive(Debug, Default)]
pub(crate) struct BegunFills(BTreeMap<PeerShard, ReceivedFills>);

#[derive(Debug, Default)]
struct ReceivedFills {
    /// The epoch whose groups are the keys of `by_group`.
    epoch: u64,
    /// The latest fill from each source. One can begin while the pull that closes another runs, and either can end first.
    by_group: BTreeMap<ReplicaGroup, Vec<BegunFill>>,
}

#[derive(Clone, Debug)]
struct BegunFill {
    receiver: ShardLife,
    source: ShardLife,
    tokens: TokenRange,
    keyspaces: Vec<String>,
    /// The source's objects at the first request.
    objects: Vec<(Key, EncodedObject)>,
}

impl BegunFills {
    /// The fills of `receiver` by the groups of its `view`. After a split or a change of N, a fill ends separately in each
    /// group that has some of its keys.
    fn of(&mut self, receiver: PeerShard, view: &ClusterView) -> &mut BTreeMap<ReplicaGroup, Vec<BegunFill>> {
        let fills = self.0.entry(receiver).or_default();
        if fills.epoch == view.epoch {
            return &mut fills.by_group;
        }
        fills.epoch = view.epoch;
        for fill in core::mem::take(&mut fills.by_group).into_values().flatten() {
            for vnode in (view.ring.vnode(fill.tokens.first).0..=view.ring.vnode(fill.tokens.last).0).map(VNode) {
                for group in view.copies().map(|copies| ReplicaGroup { vnode, copies }) {
                    let part = fill.within(group, view);
                    if !part.keyspaces.is_empty() {
                        fills.by_group.entry(group).or_default().push(part);
                    }
                }
            }
        }
        &mut fills.by_group
    }
}

impl BegunFill {
    fn within(&self, group: ReplicaGroup, view: &ClusterView) -> BegunFill {
        let mut part = BegunFill { tokens: view.ring.bits().tokens(group.vnode), ..self.clone() };
        part.keyspaces.retain(|name| has_keyspace(group, name.as_bytes(), view));
        part.objects.retain(|(key, _)| has_key(group, *key, view));
        part
    }
}

fn has_keyspace(group: ReplicaGroup, name: &[u8], view: &ClusterView) -> bool {
    view.place(name).is_some_and(|(_, copies)| copies == group.copies)
}

fn has_key(group: ReplicaGroup, key: Key, view: &ClusterView) -> bool {
    let key = key.object_key();
    view.ring.vnode(key.token()) == group.vnode && has_keyspace(group, key.keyspace(), view)
}

impl World {
    /// Notes the objects of `source` if `message` begins a fill of `receiver`.
    pub(super) fn note_fill(&mut self, receiver: ShardLife, source: ShardLife, message: &PeerMessage) {
        let PeerMessage::WantPage { group, ask, .. } = message else { return };
        let (group, tokens) = (*group, ask.tokens);
        let place = self.place(receiver);
        let Some(shard) = self.nodes[receiver.seat.0].shards().get(usize::from(receiver.shard.0)) else { return };
        let view = shard.driver.view().clone();
        if tokens != view.ring.bits().tokens(group.vnode) {
            return;
        }
        let keys = self.history.keys().into_iter().filter(|key| has_key(group, *key, &view));
        let objects = keys.filter_map(|key| Some((key, self.sound_copy(source, key)??))).collect();
        let names = view.keyspaces.iter().map(|keyspace| &keyspace.name);
        let keyspaces = names.filter(|name| has_keyspace(group, name.as_bytes(), &view)).cloned().collect();
        let fills = self.begun_fills.of(place, &view).entry(group).or_default();
        fills.retain(|fill| fill.receiver == receiver && fill.source.seat != source.seat);
        fills.push(BegunFill { receiver, source, tokens, keyspaces, objects });
    }

    /// Checks the fill from `source`, which has just ended.
    pub(super) fn check_fill(&mut self, receiver: ShardLife, group: ReplicaGroup, source: Seat) {
        let place = self.place(receiver);
        let Some(shard) = self.nodes[receiver.seat.0].shards().get(usize::from(receiver.shard.0)) else { return };
        let Some(fills) = self.begun_fills.of(place, shard.driver.view()).get_mut(&group) else { return };
        let ended = fills.extract_if(.., |fill| fill.source.seat == source).last();
        let Some(BegunFill { source, objects, .. }) = ended else { return };
        self.coverage.checked_fills += 1;
        let swept = self.cluster.latest().sweeps.horizon.time;
        for (key, object) in objects {
            // The receiver's copy may be corrupt without its knowledge.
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
