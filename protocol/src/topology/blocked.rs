//! Finds the absent members for which a move has to wait.
//!
//! A step ends when each group that changes has answers from a majority of its current replicas, from a majority of its
//! next ones, and from all new ones ([`ClusterView::may_replace_ring`]). That holds for empty keyspaces too: only the
//! absent member could tell that they are empty.

use std::collections::BTreeSet;

use super::{Goal, Topology};
use crate::node::NodeId;
use crate::ring::replica_set::ReplicaSet;
use crate::ring::{ReplicaGroup, RingError};
use crate::view::{ClusterView, Placement};

/// The members without which a move cannot end, and the keyspaces that need them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MoveBlockers {
    pub members: BTreeSet<NodeId>,
    pub keyspaces: BTreeSet<String>,
}

impl Topology {
    /// Returns those of the `absent` members that block a step of `goal`, or `None` if it can end without them.
    ///
    /// # Errors
    /// A step of `goal` does not form a valid ring.
    pub fn blockers(&self, goal: &Goal, absent: &BTreeSet<NodeId>) -> Result<Option<MoveBlockers>, RingError> {
        if absent.is_empty() {
            return Ok(None);
        }
        let (mut found, mut before) = (MoveBlockers::default(), self.clone());
        for step in &goal.steps {
            let view = before.view_of_step(goal, step)?;
            for copies in view.copies() {
                let placements = view.ring.bits().vnodes().map(|vnode| view.placement(ReplicaGroup { vnode, copies }));
                let members: BTreeSet<NodeId> = placements.flat_map(|placement| awaited(placement, absent)).collect();
                let has_copies = |name: &&String| view.place(name.as_bytes()).is_some_and(|(_, own)| own == copies);
                if !members.is_empty() {
                    found.keyspaces.extend(self.keyspaces.iter().map(|known| &known.name).filter(has_copies).cloned());
                    found.members.extend(members);
                }
            }
            before.take_step(goal, step.clone());
        }
        Ok(Some(found).filter(|found| !found.members.is_empty()))
    }

    /// The view during a step to the owners `step`, with the racks and replication factors of `goal`.
    pub(super) fn view_of_step(&self, goal: &Goal, step: &[u16]) -> Result<ClusterView, RingError> {
        let next = Some(Goal { steps: vec![step.to_vec()], ..goal.clone() });
        let mut topology = Topology { next, ..self.clone() };
        topology.options.move_suspended_in = None;
        topology.view(self.members[0].id())
    }
}

/// The `absent` members that keep one group from changing its replicas.
pub(super) fn awaited(Placement { nodes, ring, next }: Placement<'_>, absent: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let absent_of = |side: ReplicaSet| side.places().map(|place| nodes[place]).filter(|node| absent.contains(node));
    let lacks_majority = |side: &ReplicaSet| ring != next && usize::from(side.count()) <= 2 * absent_of(*side).count();
    [ring, next].into_iter().filter(lacks_majority).chain([next.without(ring)]).flat_map(absent_of).collect()
}
