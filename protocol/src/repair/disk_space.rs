//! Decides which pulls run on a disk with little free space.
//!
//! 1. Below the reserve, pulls that bring the data of a future replica pause, so that the node keeps accepting puts.
//! 2. Pulls for a current replica never pause. Neither do pulls of a wounded or non-voting vnode, because all its
//!    replica groups wait for them.
//! 3. A step that relieves this node does not pause: the node frees space only after the step has ended.

use std::collections::{BTreeMap, BTreeSet};

use super::state::RepairState;
use crate::ring::{ReplicaGroup, VNode};
use crate::view::ClusterView;

impl RepairState {
    pub(crate) fn set_below_reserve(&mut self, is_below: bool) {
        self.is_below_reserve = is_below;
    }

    /// True if the ring change waits for disk space on this shard.
    pub(crate) fn is_move_paused(&self, view: &ClusterView) -> bool {
        self.is_below_reserve && self.incomplete.groups().any(|group| self.waits_for_space(view, group))
    }

    /// True if pulls of `group` are paused.
    pub(super) fn waits_for_space(&self, view: &ClusterView, group: ReplicaGroup) -> bool {
        self.is_below_reserve
            && self.incomplete.has(group)
            && !view.is_present(group)
            && !self.wounds.touch(group.vnode)
            && self.scheduler.votes(group.vnode)
            && !self.is_relieved
    }
}

/// True if the current step takes more copies from this node than it brings, or only adds other nodes.
pub(super) fn is_relieved(view: &ClusterView) -> bool {
    if view.next.is_none() {
        return false;
    }
    // The copies that each node holds, now and in the next ring.
    let mut held = BTreeMap::<_, (usize, usize)>::new();
    let factors: BTreeSet<_> = view.copies().collect();
    for vnode in (0..view.ring.bits().count()).map(|vnode| VNode(vnode as u16)) {
        for copies in &factors {
            let placement = view.placement(ReplicaGroup { vnode, copies: *copies });
            for (index, node) in placement.nodes.iter().enumerate() {
                let (now, then) = held.entry(*node).or_default();
                *now += usize::from(placement.ring.has(index));
                *then += usize::from(placement.next.has(index));
            }
        }
    }
    let only_adds = held.values().any(|&(now, then)| now == 0 && 0 < then)
        && held.values().all(|&(now, then)| now == 0 || 0 < then)
        && factors.iter().all(|copies| copies.next <= copies.ring);
    held.get(&view.me).is_some_and(|&(now, then)| then < now || only_adds && 0 < now)
}
