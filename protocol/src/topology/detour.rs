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
use crate::ring::ReplicaGroup;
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

/// A ring between the current one and that of a later step.
struct PartialStep {
    owners: Vec<u16>,
    /// The copies that must be made to reach it.
    new_copies: usize,
}

impl MoveObstacles {
    fn include(&self, member: &Member) -> bool {
        self.absent.contains(&member.id()) || self.full.contains(&member.id())
    }

    /// True if the step cannot end for a group with this `placement`.
    fn block(&self, placement: Placement<'_>) -> bool {
        !awaited(placement, &self.absent).is_empty() || receivers(placement).any(|node| self.full.contains(&node))
    }
}

impl Topology {
    /// Returns the move in progress with a first step that avoids the `obstacles`. Returns `None` if the current step
    /// avoids them, if it changes racks or replication factors, or if no copy can move. May take seconds in a large ring.
    pub fn detour(&self, obstacles: &MoveObstacles) -> Option<Goal> {
        let goal = self.next.as_ref()?;
        let standing = self.standing();
        if goal.racks != standing.racks || goal.replicas != standing.replicas {
            return None;
        }
        let current = self.view(self.members[0].id()).ok()?;
        if !groups(&current).any(|group| obstacles.block(current.placement(group))) {
            return None;
        }

        // The detour takes its owners from the earliest step that lets it move about as many copies as the blocked one.
        let unblocked = |step: &[u16]| self.unblocked_part(&standing, step, obstacles);
        let (last, earlier) = goal.steps.split_last()?;
        let copies_wanted = unblocked(last)?.new_copies.min(new_copies(&current));
        let is_too_small = |step: &Vec<u16>| unblocked(step).is_none_or(|part| part.new_copies < copies_wanted);
        let source = earlier.partition_point(is_too_small);
        let detour = unblocked(&goal.steps[source])?.owners;

        // The steps before that one must not undo the detour.
        let mut steps = goal.steps.clone();
        for vnode in self.vnodes_changed_by(&detour) {
            for step in &mut steps[..source] {
                step[vnode] = detour[vnode];
            }
        }
        steps.insert(0, detour);
        steps.dedup();
        debug_assert_eq!(steps.last(), Some(last), "invariant 1");
        Some(Goal { steps, ..goal.clone() })
    }

    /// Returns the part of the step to the owners `target` that the obstacles allow. `None` if it moves no copy.
    fn unblocked_part(&self, goal: &Goal, target: &[u16], obstacles: &MoveObstacles) -> Option<PartialStep> {
        let planned = self.view_of_step(goal, target).ok()?;
        let is_avoided: Vec<bool> = self.members.iter().map(|member| obstacles.include(member)).collect();
        let mut owners = self.owners.clone();
        for (owner, &next) in owners.iter_mut().zip(target) {
            if !is_avoided[usize::from(next)] {
                *owner = next;
            }
        }
        for _ in 0..ROUNDS_MAX {
            let view = self.view_of_step(goal, &owners).ok()?;
            let unfit: Vec<ReplicaGroup> =
                groups(&view).filter(|group| is_unfit(*group, &view, &planned, obstacles)).collect();
            if unfit.is_empty() {
                let new_copies = new_copies(&view);
                return if new_copies == 0 { None } else { Some(PartialStep { owners, new_copies }) };
            }
            // The replicas of a group are the owners from its vnode on, so the next change on the ring is taken back.
            let changed = self.vnodes_changed_by(&owners);
            for group in unfit {
                let next = changed.partition_point(|vnode| *vnode < usize::from(group.vnode.0));
                let vnode = *changed.get(next).or(changed.first())?;
                owners[vnode] = self.owners[vnode];
            }
        }
        None
    }

    /// The vnodes that have other `owners` than in the current ring, in ascending order.
    fn vnodes_changed_by(&self, owners: &[u16]) -> Vec<usize> {
        (0..owners.len()).filter(|vnode| owners[*vnode] != self.owners[*vnode]).collect()
    }
}

/// True if the step `view` is blocked in `group`, or breaks invariant 2 or 3 there. `planned` is the original step.
fn is_unfit(group: ReplicaGroup, view: &ClusterView, planned: &ClusterView, obstacles: &MoveObstacles) -> bool {
    let placement = view.placement(group);
    let is_unplanned = |node| planned.replicas(group).all(|replica| replica != node);
    obstacles.block(placement)
        || placement.next.count() < placement.ring.count()
        || 1 < receivers(placement).count()
        || receivers(placement).any(is_unplanned)
}

fn groups(view: &ClusterView) -> impl Iterator<Item = ReplicaGroup> {
    view.ring.bits().vnodes().flat_map(|vnode| view.copies().map(move |copies| ReplicaGroup { vnode, copies }))
}

/// The nodes that become replicas of a group.
fn receivers(Placement { nodes, ring, next }: Placement<'_>) -> impl Iterator<Item = NodeId> {
    next.without(ring).places().map(|place| nodes[place])
}

fn new_copies(view: &ClusterView) -> usize {
    groups(view).map(|group| receivers(view.placement(group)).count()).sum()
}
