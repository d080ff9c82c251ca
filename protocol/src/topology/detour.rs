//! Reorders a blocked move, so that only the keys that need the blocking members wait for them.
//!
//! Each step has work for most members, so skipping one does not help. A *detour* is a new first step, made of those
//! changes of owners in the next steps that can end. An owner also decides the replicas of some vnodes before it, so
//! changes are taken back until no group is unfit.
//!
//! 1. The last ring stays the same.
//! 2. In the detour, each group gets at most one new replica, which it would also get in one of the original steps.
//! 3. No group has fewer replicas afterwards.
//!
//! A detour is an ordinary `Begin`, as from an operator. The safety of the data does not depend on this module.

use std::collections::BTreeSet;

use super::blocked::awaited;
use super::{Goal, Member, Topology};
use crate::node::NodeId;
use crate::ring::{ReplicaGroup, VNode};
use crate::view::{ClusterView, Placement};

/// How often changes are taken back before a detour is given up. Each round builds two rings.
const ROUNDS_MAX: usize = 32;

/// The members that a detour avoids.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MoveObstacles {
    pub absent: BTreeSet<NodeId>,
    /// These members answer, but have no space for new copies.
    pub full: BTreeSet<NodeId>,
}

impl MoveObstacles {
    fn block(&self, placement: Placement<'_>) -> bool {
        !awaited(placement, &self.absent).is_empty() || receivers(placement).any(|node| self.full.contains(&node))
    }
}

impl Topology {
    /// Returns the move in progress with a first step that avoids the `obstacles`. Returns `None` if the current step
    /// avoids them, if it changes racks or replication factors, or if no copy can move. May take seconds in a large ring.
    pub fn detour(&self, obstacles: &MoveObstacles) -> Option<Goal> {
        let (goal, standing) = (self.next.as_ref()?, self.standing());
        let current = self.view(self.members[0].id()).ok()?;
        let is_blocked = groups(&current).any(|group| obstacles.block(current.placement(group)));
        if !is_blocked || (&goal.racks, &goal.replicas) != (&standing.racks, &standing.replicas) {
            return None;
        }
        // The detour reaches as far ahead as it must to be about as large as the blocked step.
        let part = |step: &Vec<u16>| self.unblocked_part(&standing, step, obstacles);
        let (last, earlier) = goal.steps.split_last()?;
        let wanted = part(last)?.1.min(new_copies(&current));
        let reach = earlier.partition_point(|step| part(step).is_none_or(|(_, copies)| copies < wanted));
        let (first, _) = part(&goal.steps[reach])?;
        let mut steps = goal.steps.clone();
        for vnode in (0..first.len()).filter(|vnode| first[*vnode] != self.owners[*vnode]) {
            steps[..reach].iter_mut().for_each(|step| step[vnode] = first[vnode]);
        }
        steps.insert(0, first);
        steps.dedup();
        debug_assert_eq!(steps.last(), Some(last), "invariant 1");
        Some(Goal { steps, ..goal.clone() })
    }

    /// Returns the ring with those owners of `target` that can take over, and the number of copies that it moves.
    fn unblocked_part(&self, goal: &Goal, target: &[u16], obstacles: &MoveObstacles) -> Option<(Vec<u16>, usize)> {
        let planned = self.view_of_step(goal, target).ok()?;
        let is_avoided =
            |member: &Member| obstacles.absent.contains(&member.id()) || obstacles.full.contains(&member.id());
        let is_avoided: Vec<bool> = self.members.iter().map(is_avoided).collect();
        let owner = |(now, then): (&u16, &u16)| if is_avoided[usize::from(*then)] { *now } else { *then };
        let mut step: Vec<u16> = self.owners.iter().zip(target).map(owner).collect();
        for _ in 0..ROUNDS_MAX {
            let view = self.view_of_step(goal, &step).ok()?;
            let is_unfit = |group: &ReplicaGroup| {
                let placement = view.placement(*group);
                obstacles.block(placement)
                    || placement.next.count() < placement.ring.count()
                    || 1 < receivers(placement).count()
                    || receivers(placement).any(|node| planned.replicas(*group).all(|replica| replica != node))
            };
            let unfit: Vec<VNode> = groups(&view).filter(is_unfit).map(|group| group.vnode).collect();
            if unfit.is_empty() {
                return Some((step, new_copies(&view))).filter(|(_, copies)| 0 < *copies);
            }
            let changed: Vec<usize> = (0..step.len()).filter(|vnode| step[*vnode] != self.owners[*vnode]).collect();
            for VNode(vnode) in unfit {
                let nearest = *changed.get(changed.partition_point(|at| *at < vnode.into())).or(changed.first())?;
                step[nearest] = self.owners[nearest];
            }
        }
        None
    }
}

fn groups(view: &ClusterView) -> impl Iterator<Item = ReplicaGroup> {
    view.ring.bits().vnodes().flat_map(|vnode| view.copies().map(move |copies| ReplicaGroup { vnode, copies }))
}

fn receivers(Placement { nodes, ring, next }: Placement<'_>) -> impl Iterator<Item = NodeId> {
    next.without(ring).places().map(|place| nodes[place])
}

fn new_copies(view: &ClusterView) -> usize {
    groups(view).map(|group| receivers(view.placement(group)).count()).sum()
}
