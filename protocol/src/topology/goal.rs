//! The targets of ring changes. An operator plans a target, and the members then agree on it.

use super::{ChangeError, Topology, ring_nodes};
use crate::encoding::{fields, optional};
use crate::node::NodeId;
use crate::ring::{CopyMove, NextRing, Ring, RingError, RingNode, RingPlan, VNode};
use core::num::NonZeroU16;
use std::collections::{BTreeMap, BTreeSet};

/// The target of a ring change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Goal {
    /// The rings to pass through in order, each in the format of [`Topology::owners`]. There is at least one. A change
    /// is split into steps so that at most one copy of a key moves at a time.
    pub steps: Vec<Vec<u16>>,
    /// The final weight of each member.
    pub weights: Vec<u16>,
    /// The new rack of each member. The new racks apply from the first step of the ring change.
    pub racks: Vec<String>,
    /// The new replication factor of each keyspace. The new factors apply from the first step of the ring change.
    pub replicas: Vec<u8>,
}

fields!(Goal: steps, weights, racks, replicas);
optional!(Goal);

impl Topology {
    /// Returns the target of the ring change in progress, or the current ring if there is no such change.
    pub fn goal(&self) -> Goal {
        self.next.clone().unwrap_or_else(|| self.standing())
    }

    /// Returns a `Goal` that describes the current ring, so that reaching it moves no keys.
    pub fn standing(&self) -> Goal {
        Goal {
            steps: vec![self.owners.clone()],
            weights: self.members.iter().map(|member| member.weight).collect(),
            racks: self.members.iter().map(|member| member.rack.clone()).collect(),
            replicas: self.keyspaces.iter().map(|keyspace| keyspace.replicas).collect(),
        }
    }

    /// Plans the ring change to the weights, racks and replication factors of `goal`. The steps of `goal` are ignored.
    /// `shards` has the shard count of each member.
    pub fn plan(&self, goal: &Goal, shards: &[NonZeroU16]) -> RingPlan {
        let copies = goal.replicas.iter().copied().max().unwrap_or(1);
        crate::ring::plan(self.vnode_bits, &self.nodes_at(goal), &goal.weights, shards, &self.owners, copies)
    }

    /// Returns the ring change in which the member `new` takes over the vnodes and weight of `old`. If both are in the
    /// same rack, no other data move.
    ///
    /// # Errors
    /// `old` or `new` is not a member, `old` owns nothing, or `new` owns vnodes or is planned to.
    pub fn replaced(&self, old: &str, new: &str) -> Result<Goal, ChangeError> {
        let place = |name: &str| {
            let place = self.members.iter().position(|member| member.name == name);
            place.ok_or_else(|| ChangeError::UnknownMember { name: name.to_owned() })
        };
        let (from, to) = (place(old)?, place(new)?);
        let mut goal = self.goal();
        let owns = |goal: &Goal, place: usize| {
            let owners = self.owners.iter().chain(goal.steps.iter().flatten());
            owners.into_iter().any(|owner| usize::from(*owner) == place)
        };
        if owns(&goal, to) {
            return Err(ChangeError::KeepsKeys { name: new.to_owned() });
        }
        if !owns(&goal, from) {
            return Err(ChangeError::NothingMoves);
        }
        for owner in goal.steps.iter_mut().flatten().filter(|owner| usize::from(**owner) == from) {
            *owner = to as u16;
        }
        goal.weights[to] = self.members[from].weight.max(1);
        goal.weights[from] = 0;
        Ok(goal)
    }

    /// Returns the data transfers needed to reach `goal`, one per vnode copy. If keyspaces differ, the result is for
    /// the one that needs the most transfers.
    ///
    /// # Errors
    /// A step of `goal` does not form a valid ring.
    pub fn moves(&self, goal: &Goal) -> Result<Vec<CopyMove>, RingError> {
        let mut rings = vec![Ring::from_owners(self.vnode_bits, ring_nodes(&self.members), &self.owners)?];
        for step in &goal.steps {
            rings.push(Ring::from_owners(self.vnode_bits, self.nodes_at(goal), step)?);
        }
        let places: BTreeMap<NodeId, u16> = self.members.iter().map(super::Member::id).zip(0..).collect();
        let copies = self.keyspaces.iter().map(|keyspace| keyspace.replicas).zip(goal.replicas.iter().copied());
        let all = copies.collect::<BTreeSet<_>>().into_iter().map(|(now, then)| {
            let mut moves = Vec::new();
            for (step, pair) in rings.windows(2).enumerate() {
                let (old, new) = (if step == 0 { now } else { then }, then);
                for vnode in (0..self.vnode_bits.count()).map(|vnode| VNode(vnode as u16)) {
                    let first = |ring: &Ring, copies: u8| {
                        let list = ring.preference_list(vnode);
                        list[..list.len().min(copies.into())].to_vec()
                    };
                    let (old, new) = (first(&pair[0], old), first(&pair[1], new));
                    let mut gone = old.iter().filter(|node| !new.contains(node));
                    let come = new.iter().filter(|node| !old.contains(node));
                    moves.extend(come.map(|to| CopyMove {
                        vnode,
                        from: gone.next().map(|from| places[from]),
                        to: places[to],
                    }));
                }
            }
            moves
        });
        Ok(all.max_by_key(Vec::len).unwrap_or_default())
    }

    /// Makes `step` the current ring, with the racks and replication factors of `goal`.
    pub(super) fn take_step(&mut self, goal: &Goal, step: Vec<u16>) {
        self.owners = step;
        self.members.iter_mut().zip(&goal.racks).for_each(|(member, rack)| member.rack.clone_from(rack));
        self.keyspaces.iter_mut().zip(&goal.replicas).for_each(|(known, copies)| known.replicas = *copies);
    }

    /// Builds the next ring from the first step of `goal`.
    pub(super) fn next_ring(&self, ring: &Ring, goal: &Goal) -> Result<NextRing, RingError> {
        let owners = goal.steps.first().map_or(&[][..], Vec::as_slice);
        let next = Ring::from_owners(self.vnode_bits, self.nodes_at(goal), owners)?;
        let replicas = self.keyspaces.iter().enumerate();
        let replicas = replicas.map(|(place, known)| goal.replicas.get(place).copied().unwrap_or(known.replicas));
        Ok(NextRing::new(ring, next, replicas.collect()))
    }

    pub(super) fn nodes_at(&self, goal: &Goal) -> Vec<RingNode> {
        let mut nodes = ring_nodes(&self.members);
        nodes.iter_mut().zip(&goal.racks).for_each(|(node, rack)| node.rack.clone_from(rack));
        nodes
    }
}
