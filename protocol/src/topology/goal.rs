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
    /// same rack, no other data move. The steps of a move in progress follow, because `old` is usually dead.
    ///
    /// # Errors
    /// `old` or `new` is not a member, `old` owns nothing, or `new` has a share of its own or is planned to.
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
        if !owns(&goal, from) {
            return Err(ChangeError::OwnsNothing { name: old.to_owned() });
        }
        if self.is_replacing(&goal, from as u16, to as u16) {
            return Ok(goal);
        }
        if owns(&goal, to) && !self.have_one_share(&goal, from, to) {
            return Err(ChangeError::KeepsKeys { name: new.to_owned() });
        }
        goal.steps.insert(0, self.owners.clone());
        for owner in goal.steps.iter_mut().flatten().filter(|owner| usize::from(**owner) == from) {
            *owner = to as u16;
        }
        goal.steps.dedup();
        goal.weights[to] = match core::mem::take(&mut goal.weights[from]) {
            0 => self.members[from].weight.max(1),
            weight => weight,
        };
        Ok(goal)
    }

    /// True if `goal` already gives all vnodes of the member `from` to the member `to`.
    fn is_replacing(&self, goal: &Goal, from: u16, to: u16) -> bool {
        let heir = |vnode: usize| goal.steps.iter().map(|step| step[vnode]).find(|owner| *owner != from);
        let mut owned = (0..self.owners.len()).filter(|vnode| self.owners[*vnode] == from).peekable();
        owned.peek().is_some() && owned.all(|vnode| heir(vnode) == Some(to))
    }

    /// True if the members `from` and `to` together own about the share of one, as an aborted replacement leaves them.
    /// The topology does not record that command. The limit is half-way between one share and two.
    fn have_one_share(&self, goal: &Goal, from: usize, to: usize) -> bool {
        let mut owned = vec![0_u64; self.members.len()];
        goal.steps.last().into_iter().flatten().for_each(|owner| owned[usize::from(*owner)] += 1);
        let weight = |member: usize| u64::from(goal.weights[member]);
        let is_alike = |other: usize| 2 * (owned[from] + owned[to]) * weight(other) < 3 * owned[other] * weight(from);
        let mut others = (0..owned.len()).filter(|other| ![from, to].contains(other) && 0 < owned[*other]).peekable();
        from != to && 0 < self.members[to].since && (others.peek().is_none() || others.any(is_alike))
    }

    /// Returns a first step for `goal` that only takes the members `gone` out of the ring, which restores their copies.
    /// Returns `None` if that is most of the move anyway, or would leave fewer owners than copies.
    pub fn restoring_step(&self, goal: &Goal, gone: &BTreeSet<NodeId>) -> Option<Vec<u16>> {
        let last = goal.steps.last()?;
        let is_gone: Vec<bool> = self.members.iter().map(|member| gone.contains(&member.id())).collect();
        let owner = |(now, then): (&u16, &u16)| if is_gone[usize::from(*now)] { *then } else { *now };
        let step: Vec<u16> = self.owners.iter().zip(last).map(owner).collect();
        let changes = |step: &[u16]| self.owners.iter().zip(step).filter(|(now, then)| now != then).count();
        let most = usize::from(*goal.replicas.iter().max()?);
        let copies = |step: &[u16]| step.iter().collect::<BTreeSet<_>>().len().min(most);
        ((1..changes(last) * 2 / 3).contains(&changes(&step)) && copies(last) <= copies(&step)).then_some(step)
    }

    /// Returns `goal` with the step `first`, followed by a new plan from there.
    pub fn beginning_with(&self, first: Vec<u16>, goal: Goal, shards: &[NonZeroU16]) -> Goal {
        let mut steps = Topology { owners: first.clone(), ..self.clone() }.plan(&goal, shards).steps;
        steps.insert(0, first);
        Goal { steps, ..goal }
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
