//! Plans how the ring grows with the cluster: whether its vnodes are split, and the small steps of a move.
//!
//! A *split* repeats each owner, which leaves the replicas and the shard of every key as they are. So no key moves.

use core::num::NonZeroU16;
use std::collections::BTreeSet;

use super::{ChangeError, Goal, Topology};
use crate::limits::{GOAL_BYTES_MAX, RING_STEPS_MAX, SHARD_UNEVEN_PERMILLE, SHARD_VNODES_MIN};
use crate::ring::{RingPlan, small_steps};

impl Topology {
    /// Divides each vnode into 2^`split` parts. Each step of a move in progress grows with the ring, so later steps are
    /// joined until they fit.
    pub(super) fn split(&mut self, split: u8) -> Result<(), ChangeError> {
        let too_many = ChangeError::TooMany { what: "virtual nodes", max: self.vnode_bits.most_split().count() };
        if split == 0 {
            return Err(too_many);
        }
        self.vnode_bits = self.vnode_bits.split_by(split).ok_or(too_many)?;
        let repeat = |owners: &mut Vec<u16>| {
            *owners = owners.iter().flat_map(|owner| core::iter::repeat_n(*owner, 1 << split)).collect();
        };
        repeat(&mut self.owners);
        let steps_max = GOAL_BYTES_MAX / size_of_val(self.owners.as_slice());
        if let Some(Goal { steps, .. }) = &mut self.next {
            if steps_max < steps.len() {
                let kept = (0..steps_max).map(|index| index * (steps.len() - 1) / (steps_max - 1));
                *steps = kept.map(|index| steps[index].clone()).collect();
            }
            steps.iter_mut().for_each(repeat);
        }
        Ok(())
    }

    /// Returns the number of bits by which the ring should be split before the change of `plan`, which leads to `aim`,
    /// and the plan for the split ring. A split is due if a shard would keep few vnodes, and more of them load the shards
    /// more evenly.
    pub fn due_split(&self, aim: &Goal, plan: &RingPlan, shards: &[NonZeroU16]) -> Option<(u8, RingPlan)> {
        if plan.fullest_shard_permille <= SHARD_UNEVEN_PERMILLE {
            return None;
        }
        let possible = self.vnode_bits.most_split().get() - self.vnode_bits.get();
        let needed = (0..possible).find(|split| SHARD_VNODES_MIN <= plan.smallest_shard_share << split);
        let split = needed.unwrap_or(possible);
        let mut finer = self.clone();
        finer.split(split).ok()?;
        let better = finer.plan(aim, shards);
        (better.fullest_shard_permille < plan.fullest_shard_permille).then_some((split, better))
    }

    /// Divides the steps of `goal`, so that each brings a shard about `per_shard` vnodes. They are larger where the
    /// topology would have too many. A step that changes racks or replication factors stays whole.
    pub fn in_small_steps(&self, goal: Goal, shards: &[NonZeroU16], per_shard: usize) -> Goal {
        let standing = self.standing();
        let factors: Vec<u8> = goal.replicas.iter().copied().collect::<BTreeSet<_>>().into_iter().collect();
        let mut received = vec![0_usize; self.members.len()];
        self.moves(&goal).into_iter().flatten().for_each(|moved| received[usize::from(moved.to)] += 1);
        let steps_max = RING_STEPS_MAX.min(GOAL_BYTES_MAX / size_of_val(self.owners.as_slice()));
        let nodes = self.nodes_at(&goal);
        // Several nodes may end steps in turn, so the first attempt can have too many.
        for scale in (0..usize::BITS / 2).map(|doublings| 1_usize << doublings) {
            let budget = |(shards, all): (&NonZeroU16, &usize)| {
                per_shard
                    .saturating_mul(shards.get().into())
                    .max(all.div_ceil(steps_max))
                    .saturating_mul(scale)
                    .min(*all + 1)
            };
            let budgets: Vec<usize> = shards.iter().zip(&received).map(budget).collect();
            let mut steps = Vec::new();
            let mut before = &self.owners;
            for after in &goal.steps {
                let is_whole =
                    steps.is_empty() && (&goal.racks, &goal.replicas) != (&standing.racks, &standing.replicas);
                steps.extend(if is_whole {
                    vec![after.clone()]
                } else {
                    small_steps(&nodes, before, after, &factors, &budgets)
                });
                before = after;
            }
            if steps.len() <= steps_max.max(goal.steps.len()) {
                return Goal { steps, ..goal };
            }
        }
        goal
    }

    /// True between two steps of a move, and while a step is suspended. The next ring then equals the current one, so
    /// that tombstones can be swept and the cursors of feeds advance.
    pub fn is_resting(&self) -> bool {
        self.is_suspended() || self.begins_with_rest()
    }

    pub fn is_suspended(&self) -> bool {
        self.options.move_suspended_in.is_some()
    }

    /// The number of steps that the move in progress has left, without a rest.
    pub fn steps_left(&self) -> usize {
        self.next.as_ref().map_or(0, |goal| goal.steps.len()) - usize::from(self.begins_with_rest())
    }

    fn begins_with_rest(&self) -> bool {
        let Goal { racks, replicas, .. } = self.standing();
        let rests = |goal: &Goal| {
            matches!(&goal.steps[..], [first, _, ..] if *first == self.owners)
                && (&goal.racks, &goal.replicas) == (&racks, &replicas)
        };
        self.next.as_ref().is_some_and(rests)
    }
}
