//! The bookkeeping of a shard's hints: their size, and how far each replica has pulled them.

use core::num::NonZeroU16;
use std::collections::BTreeMap;

use super::foreign_keys::ForeignKeys;
use crate::encoding::fields;
use crate::limits::{HINT_VNODE_PART, HINTS_OVERDUE_AFTER, SAVED_HINT_GROUPS_MAX};
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::probe::{self, Probe};
use crate::repair::messages::HintMark;
use crate::repair::view_change::ViewChange;
use crate::ring::{ReplicaGroup, VNode, VNodeBits};
use crate::ticket::Lsn;
use crate::view::ClusterView;
use crate::wire::reply::Refusal;

/// The bookkeeping for the hints of one replica group.
#[derive(Debug, Default)]
pub(super) struct Held {
    pub(super) bytes: u64,
    /// The sequence number of the latest hint stored for this replica group. 0 if there is nothing to hand over.
    pub(super) last: u64,
    /// For each replica, the sequence number of the last hint that it has fetched.
    pub(super) handed: BTreeMap<NodeId, u64>,
    /// A log record before all these hints, so that scans for them skip older runs. `None` if that is unknown.
    pub(super) since: Option<Lsn>,
    /// The number of the scan that removes these hints. A new hint cancels the removal.
    pub(super) removal: Option<u64>,
    /// True if these hints are data left over from when this node was a replica. The store may then still hold all keys
    /// of the replica group.
    pub(super) is_former_copy: bool,
}

impl Held {
    pub(super) fn is_handed_to(&self, node: NodeId) -> bool {
        self.last <= self.handed.get(&node).copied().unwrap_or(0)
    }

    pub(super) fn is_handed_over(&self, group: ReplicaGroup, view: &ClusterView) -> bool {
        view.replicas(group).all(|node| self.is_handed_to(node))
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Count {
    /// The hints up to this record were saved, and are known already.
    Owed(Option<Lsn>),
    Begun(Instant),
    Done,
}

/// All hints of a shard, by replica group.
#[derive(Debug)]
pub(crate) struct Hints {
    pub(super) mark: HintMark,
    pub(super) held: BTreeMap<ReplicaGroup, Held>,
    pub(super) bytes: u64,
    bytes_max: u64,
    pub(super) offer_at: Instant,
    /// The time at which to drop the data of vnodes that this node has stopped replicating and has fully handed off.
    /// All such vnodes are dropped in one operation.
    pub(super) drop_at: Option<Instant>,
    /// The progress of the startup scan that counts the stored hints. The number of hints is unknown until that scan
    /// ends.
    pub(super) count: Count,
    /// The number of removals that have begun.
    pub(super) removals: u64,
    /// When each reachable replica was first offered hints that it has not confirmed.
    pub(super) unconfirmed: BTreeMap<(ReplicaGroup, NodeId), Instant>,
}

/// The hints of a shard up to a log record. A start then searches only the later records for hints.
#[derive(Debug)]
pub(crate) struct SavedHints {
    upto: Lsn,
    held: Vec<SavedHeld>,
}

#[derive(Debug)]
struct SavedHeld {
    group: ReplicaGroup,
    bytes: u64,
    since: Option<Lsn>,
    is_former_copy: bool,
}

fields!(SavedHints: upto, held);
fields!(SavedHeld: group, bytes, since, is_former_copy);

impl Hints {
    pub(crate) fn new(life: u64, bytes_max: u64) -> Hints {
        let mark = HintMark { life, taken: 0 };
        Hints {
            mark,
            held: BTreeMap::new(),
            bytes: 0,
            bytes_max,
            offer_at: Instant(0),
            drop_at: None,
            count: Count::Owed(None),
            removals: 0,
            unconfirmed: BTreeMap::new(),
        }
    }

    /// Lists the hints for the next start. `durable` is the last durable record. `None` if they are unknown or too many.
    pub(crate) fn save(&self, durable: Lsn) -> Option<SavedHints> {
        let saved = |(&group, held): (&ReplicaGroup, &Held)| {
            let since = held.since.map(|since| since.min(durable));
            SavedHeld { group, bytes: held.bytes, since, is_former_copy: held.is_former_copy }
        };
        let is_known = self.count == Count::Done && self.held.len() <= SAVED_HINT_GROUPS_MAX;
        is_known.then(|| SavedHints { upto: durable, held: self.held.iter().map(saved).collect() })
    }

    /// Restores the hints that were saved in this epoch.
    pub(crate) fn resume(&mut self, SavedHints { upto, held }: SavedHints) {
        self.count = Count::Owed(Some(upto));
        for SavedHeld { group, bytes, since, is_former_copy } in held {
            self.take(group, bytes, since.map_or(Lsn(0), |since| Lsn(since.0.saturating_add(1))));
            self.held.entry(group).or_default().is_former_copy = is_former_copy;
        }
    }

    /// A log record before all hints of `group`, if one is known.
    pub(crate) fn since(&self, group: ReplicaGroup) -> Option<Lsn> {
        if self.count != Count::Done {
            return None;
        }
        self.held.get(&group)?.since
    }

    /// True if a reachable replica has left its hints unfetched for too long, or if they are still unknown.
    pub(crate) fn are_overdue(&self, is_reachable: impl Fn(NodeId, VNode) -> bool, now: Instant) -> bool {
        let is_late = |since: Instant| since + HINTS_OVERDUE_AFTER <= now;
        matches!(self.count, Count::Begun(since) if is_late(since))
            || self.unconfirmed.iter().any(|((group, node), since)| is_late(*since) && is_reachable(*node, group.vnode))
    }

    /// True if the bytes of `group` are more than hints may take, so that they must be a former copy.
    pub(super) fn exceeds_hints(&self, group: ReplicaGroup) -> bool {
        self.held.get(&group).is_some_and(|held| self.bytes_max < held.bytes)
    }

    /// The groups with hints that `node` has not fetched, in ascending order. `None` until the hints are counted.
    pub(crate) fn unfetched_by(&self, node: NodeId) -> Option<impl Iterator<Item = ReplicaGroup>> {
        let unfetched = self.held.iter().filter(move |(_, held)| !held.is_handed_to(node));
        (self.count == Count::Done).then(|| unfetched.map(|(group, _)| *group))
    }

    pub(crate) fn mark(&self) -> HintMark {
        self.mark
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// `None` until the hints are counted after a start.
    pub(crate) fn foreign_keys(&self) -> Option<ForeignKeys> {
        let former_groups = self.held.values().filter(|held| held.is_former_copy).count() as u64;
        (self.count == Count::Done).then_some(ForeignKeys {
            groups: self.held.len() as u64,
            former_groups,
            bytes: self.bytes,
        })
    }

    /// True if there are certainly no hints.
    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.count == Count::Done
    }

    /// The limit on the total size of this shard's hints, in bytes.
    pub(crate) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Checks whether there is space for another hint of `bytes` bytes. Besides the shard's limit, each replica group
    /// has its own, so that hints for one dead replica cannot use up all the space.
    pub(crate) fn check_room(&self, group: ReplicaGroup, bytes: usize) -> Result<(), Refusal> {
        let of_group = self.held.get(&group).map_or(0, |held| held.bytes);
        let (bytes, bytes_max) = (bytes as u64, self.bytes_max);
        let is_full = bytes_max / HINT_VNODE_PART < of_group + bytes || bytes_max < self.bytes + bytes;
        if is_full {
            probe::reach(Probe::HintsFull);
        }
        if is_full || self.count != Count::Done { Err(Refusal::HintsFull) } else { Ok(()) }
    }

    /// Accounts for a hint in the record `lsn`, which is 0 if it has none. `grown` is the number of bytes by which the key's
    /// object has grown.
    pub(crate) fn take(&mut self, group: ReplicaGroup, grown: u64, lsn: Lsn) {
        self.mark.taken += 1;
        let since = lsn.0.checked_sub(1).map(Lsn);
        let held = self.held.entry(group).or_insert_with(|| Held { since, ..Held::default() });
        held.last = self.mark.taken;
        held.removal = None;
        held.since = held.since.min(since);
        held.bytes += grown;
        self.bytes += grown;
    }

    /// Has the keys of `group` removed again after a loss of data. The lost records may be removals, so that the objects
    /// of a former copy are back. These were handed over before, and may have been deleted since.
    pub(crate) fn remove_again(&mut self, group: ReplicaGroup) {
        let held = self.held.entry(group).or_default();
        held.removal = None;
        held.since = None;
    }

    /// When to next notify replicas of the hints that this shard holds for them.
    pub(crate) fn next_offer(&self) -> Option<Instant> {
        (!self.held.is_empty() || matches!(self.count, Count::Owed(_))).then_some(self.offer_at)
    }

    pub(crate) fn next_drop(&self) -> Option<Instant> {
        self.drop_at
    }

    /// Adapts the hints to a new cluster view. If this node leaves a replica group, its objects in that group become
    /// hints. If it joins a group, its hints for that group become ordinary copies. The handoff starts again where the
    /// replicas have changed. `own` are the shard's virtual nodes.
    pub(crate) fn adopt(&mut self, change: &ViewChange<'_>, own: impl Iterator<Item = VNode>) {
        let mut former = core::mem::take(&mut self.held);
        self.bytes = 0;
        self.unconfirmed.retain(|(group, _), _| change.keeps_replicas(*group));
        let factors: Vec<_> = change.view.copies().collect();
        let groups = own.flat_map(|vnode| factors.iter().map(move |copies| ReplicaGroup { vnode, copies: *copies }));
        for group in groups.filter(|group| !change.view.is_replica(*group)) {
            if change.keeps_replicas(group)
                && let Some(held) = former.get_mut(&group)
            {
                self.bytes += held.bytes;
                self.held.insert(group, core::mem::take(held));
                continue;
            }
            for was in change.origins(group) {
                if change.before.is_replica(was) {
                    self.take(group, 1, Lsn(0)); // The number of bytes is unknown.
                    self.held.entry(group).or_default().is_former_copy = true;
                    self.offer_at = Instant(0);
                } else if let Some(Held { bytes, last, since, is_former_copy, .. }) = former.get(&was) {
                    let bytes = bytes.div_ceil(1 << change.split);
                    let held = self.held.entry(group).or_insert_with(|| Held { since: *since, ..Held::default() });
                    held.since = held.since.min(*since);
                    held.is_former_copy |= is_former_copy;
                    held.last = held.last.max(*last);
                    held.bytes += bytes;
                    self.bytes += bytes;
                }
            }
        }
    }

    /// Offers all remaining hints immediately to a peer that is reachable again. That includes hints that the peer has
    /// pulled before, because it may have restarted with an empty disk. `shards` is the shard count of the peer's node.
    pub(crate) fn returned(&mut self, peer: PeerShard, shards: NonZeroU16, bits: VNodeBits) {
        for (_, held) in self.held.iter_mut().filter(|(group, _)| bits.shard_of(group.vnode, shards) == peer.shard) {
            held.handed.remove(&peer.node);
        }
        self.unconfirmed
            .retain(|(group, node), _| *node != peer.node || bits.shard_of(group.vnode, shards) != peer.shard);
        self.offer_at = Instant(0);
    }
}
