//! Tracks whether this shard has received the data that it must hold in the next ring.
//!
//! The next ring may take over only when it has every acknowledged write. So for each replica group whose replicas
//! change, a replica of the next ring pulls from a majority of the group's current replicas, counting itself if it is
//! one. That covers every write that was acknowledged by a quorum.
//!
//! A source counts only if it had no wound (range with lost data) when it answered. A pull counts only if it ran in the
//! current epoch, because a source that has adopted the epoch accepts no more writes from older ones.

use super::RepairState;
use crate::ring::{ReplicaGroup, VNode};
use crate::view::ClusterView;
use std::collections::BTreeSet;

/// The replica groups whose data this shard must still pull before the next ring can take over.
#[derive(Debug, Default)]
pub(crate) struct Incomplete(BTreeSet<ReplicaGroup>);

impl Incomplete {
    pub(super) fn has(&self, group: ReplicaGroup) -> bool {
        self.0.contains(&group)
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }
}

impl RepairState {
    /// Recomputes the incomplete replica groups after a view change. Pulls from earlier epochs do not count.
    pub(super) fn begin_to_complete(&mut self, view: &ClusterView) {
        self.incomplete = Incomplete::default();
        if view.next.is_some() {
            let changing: Vec<ReplicaGroup> = self.rounds.groups().filter(|group| view.is_to_change(*group)).collect();
            self.incomplete.0 = changing.into_iter().filter(|group| !self.is_complete(view, *group)).collect();
        }
    }

    /// Recomputes which replica groups of `vnode` are incomplete, after a pull or a loss of data.
    pub(super) fn look_whether_complete(&mut self, view: &ClusterView, vnode: VNode) {
        if view.next.is_none() {
            return;
        }
        for group in
            view.copies().map(|copies| ReplicaGroup { vnode, copies }).filter(|group| view.is_to_change(*group))
        {
            if self.is_complete(view, group) {
                self.incomplete.0.remove(&group);
            } else {
                self.incomplete.0.insert(group);
            }
        }
    }

    fn is_complete(&self, view: &ClusterView, group: ReplicaGroup) -> bool {
        let placement = view.placement(group);
        let is_present = |node| placement.place(node).is_some_and(|place| placement.ring.has(place));
        let own = is_present(view.me) && !self.wounds.touch(group.vnode);
        let others = self.rounds.heard_whole(group).filter(|source| is_present(*source)).count();
        usize::from(placement.ring.count()) / 2 < usize::from(own) + others
    }
}
