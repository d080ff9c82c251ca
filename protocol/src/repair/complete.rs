//! Tracks whether this shard has received the data that it must hold after a ring change.
//!
//! The new ring may take over only when its replicas have every acknowledged write. So for each replica group whose
//! replicas change, each replica in the new ring pulls the data from a majority of the current replicas. If it is a
//! current replica itself, it counts as one of that majority. Any write acknowledged by a quorum is on at least one of
//! those replicas.
//!
//! A pull counts only if its source had no lost data when it answered. The pull must also have run in the current
//! topology epoch, because only then has the source stopped accepting writes from older epochs.
//!
//! A current replica whose disk refuses puts cannot fetch the writes that it has missed, and would block the move that
//! relieves it. It need not, if the group keeps at least as many replicas: each replica that leaves is then replaced by
//! one that has every acknowledged write, so a write on a majority of the current replicas is on a majority of the next.

use std::collections::BTreeSet;

use super::disk_space::is_relieved;
use super::state::RepairState;
use crate::ring::{ReplicaGroup, VNode};
use crate::view::ClusterView;

/// The replica groups whose data this shard must still pull before the next ring can take over.
#[derive(Debug, Default)]
pub(crate) struct Incomplete(BTreeSet<ReplicaGroup>);

impl Incomplete {
    pub(super) fn has(&self, group: ReplicaGroup) -> bool {
        self.0.contains(&group)
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = ReplicaGroup> {
        self.0.iter().copied()
    }
}

impl RepairState {
    /// Recomputes which replica groups this shard must still fetch before a ring change can complete. Called after a
    /// topology change, because only fetches made in the current topology epoch count.
    pub(super) fn begin_to_complete(&mut self, view: &ClusterView) {
        self.incomplete = Incomplete::default();
        self.is_relieved = is_relieved(view);
        if view.next.is_some() {
            let changing: Vec<ReplicaGroup> =
                self.scheduler.groups().filter(|group| view.is_to_change(*group)).collect();
            self.incomplete.0 = changing.into_iter().filter(|group| !self.is_complete(view, *group)).collect();
        }
    }

    /// Rechecks whether this shard must still fetch data of `vnode` before a ring change can complete. Called after a
    /// repair or a data loss.
    pub(super) fn recheck_complete(&mut self, view: &ClusterView, vnode: VNode) {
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

    /// The number of replica groups that this shard must still pull before the next ring can take over. `is_full` is
    /// true if its disk refuses puts.
    pub(crate) fn incomplete_groups(&self, view: &ClusterView, is_full: bool) -> usize {
        if !is_full {
            return self.incomplete.0.len();
        }
        self.incomplete.groups().filter(|group| !self.may_stay_behind(view, *group)).count()
    }

    /// True if the next ring has every acknowledged write of `group` on a majority without a pull by this shard. After
    /// the loss of a replica, a write may be on less than a majority of the remaining ones.
    fn may_stay_behind(&self, view: &ClusterView, group: ReplicaGroup) -> bool {
        let placement = view.placement(group);
        view.is_present(group)
            && !self.wounds.touch(group.vnode)
            && placement.ring.count() == group.copies.ring
            && placement.ring.count() <= placement.next.count()
    }

    fn is_complete(&self, view: &ClusterView, group: ReplicaGroup) -> bool {
        let placement = view.placement(group);
        let is_present = |node| placement.place(node).is_some_and(|place| placement.ring.has(place));
        let own = is_present(view.me) && !self.wounds.touch(group.vnode);
        let others = self.scheduler.heard_whole(group).filter(|source| is_present(*source)).count();
        usize::from(placement.ring.count()) / 2 < usize::from(own) + others
    }
}
