//! Relates the replica groups of two cluster views to each other.

use std::collections::BTreeSet;

use super::messages::RepairCursor;
use crate::ring::{Copies, ReplicaGroup};
use crate::view::ClusterView;

#[derive(Debug)]
pub(crate) struct ViewChange<'a> {
    pub(crate) before: &'a ClusterView,
    pub(crate) view: &'a ClusterView,
    /// The number of bits that the virtual nodes have gained.
    pub(crate) split: u8,
    /// The former and the current replication factor of each keyspace that both views have.
    factors: BTreeSet<(Copies, Copies)>,
    /// True if a keyspace has another replication factor.
    pub(super) is_regrouped: bool,
    /// False if any group has other keyspaces or tokens than before.
    has_same_groups: bool,
}

impl<'a> ViewChange<'a> {
    pub(crate) fn new(before: &'a ClusterView, view: &'a ClusterView) -> ViewChange<'a> {
        let split = view.ring.bits().get().saturating_sub(before.ring.bits().get());
        let factors = view.regrouped(before);
        let is_regrouped = factors.iter().any(|(was, is)| was != is);
        ViewChange {
            before,
            view,
            split,
            factors,
            is_regrouped,
            has_same_groups: split == 0 && !view.has_regrouped(before),
        }
    }

    /// The groups of the former view that had keys of `group`. There are none if all its keyspaces are new.
    pub(crate) fn origins(&self, group: ReplicaGroup) -> impl Iterator<Item = ReplicaGroup> {
        let vnode = group.vnode.whole(self.split);
        self.factors
            .iter()
            .filter(move |(_, is)| *is == group.copies)
            .map(move |(was, _)| ReplicaGroup { vnode, copies: *was })
    }

    /// The groups that have the keys of the former group `was`.
    pub(super) fn successors(&self, was: ReplicaGroup) -> impl Iterator<Item = ReplicaGroup> {
        let factors = self.factors.iter().filter(move |(before, _)| *before == was.copies);
        factors.flat_map(move |(_, copies)| {
            was.vnode.parts(self.split).map(|vnode| ReplicaGroup { vnode, copies: *copies })
        })
    }

    /// True if `group` exists in both views, with the same keys and the same replicas in both rings.
    pub(super) fn keeps_replicas(&self, group: ReplicaGroup) -> bool {
        if !self.has_same_groups || self.origins(group).next().is_none() {
            return false;
        }
        let (was, is) = (self.before.placement(group), self.view.placement(group));
        [(was.ring, is.ring), (was.next, is.next)].into_iter().all(|(earlier, later)| {
            let stays = |place: usize| is.place(was.nodes[place]).is_some_and(|place| later.has(place));
            earlier.count() == later.count() && earlier.places().all(stays)
        })
    }

    /// True if the pulls of `group` from the former view still count. A group that moves needs pulls of this epoch.
    pub(super) fn keeps(&self, group: ReplicaGroup) -> bool {
        self.keeps_replicas(group) && !self.view.is_to_change(group)
    }

    /// True if this node is a replica of `group`, and was none of some of its keys.
    pub(super) fn gains(&self, group: ReplicaGroup) -> bool {
        self.view.is_replica(group) && self.origins(group).any(|was| !self.before.is_replica(was))
    }

    /// The form in which another replica recognises its `cursor` in the new view.
    pub(super) fn carried(&self, cursor: RepairCursor) -> RepairCursor {
        RepairCursor { lineage: self.carried_lineage(cursor.lineage), ..cursor }
    }

    /// A change of a replication factor moves old records into another group, where a cursor does not cover them. So the
    /// source changes each lineage in a known way. A holder that has adapted its cursors does the same.
    pub(super) fn carried_lineage(&self, lineage: u64) -> u64 {
        if self.is_regrouped { xxhash_rust::xxh3::xxh3_64(&lineage.to_le_bytes()) } else { lineage }
    }
}
