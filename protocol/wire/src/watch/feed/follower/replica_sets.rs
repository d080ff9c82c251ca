//! The sets of members that replicate a feed's keys. They decide which members the feed can do without.
//!
//! Every majority of a set includes a working member if at most N/2 of the set fail. That member reports the changes.
//! The rule applies to each set, not to the cluster: a rack of many members holds one replica of each key.

use std::collections::{BTreeMap, BTreeSet};

use crate::node::NodeId;
use crate::ring::{Ring, TokenRange};

#[derive(Debug, Default)]
pub(super) struct ReplicaSets {
    /// The distinct sets, one after the other, each of `width` members.
    members: Vec<NodeId>,
    width: usize,
    /// The number of members of each set that may fail.
    tolerated: usize,
}

impl ReplicaSets {
    /// Collects the sets of `copies` replicas that hold keys within `tokens`.
    pub(super) fn new(ring: &Ring, copies: u8, tokens: TokenRange) -> ReplicaSets {
        let set_of =
            |vnode| -> BTreeSet<NodeId> { ring.preference_list(vnode).iter().take(copies.into()).copied().collect() };
        let sets: BTreeSet<BTreeSet<NodeId>> = ring.bits().vnodes_in(&[tokens]).map(set_of).collect();
        let width = sets.first().map_or(0, BTreeSet::len);
        ReplicaSets { members: sets.into_iter().flatten().collect(), width, tolerated: usize::from(copies / 2) }
    }

    /// Returns a failing member of a set that has too many of them, or `None` if the feed can proceed.
    pub(super) fn blocking(&self, is_failing: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        self.sets().find_map(|set| set.iter().copied().filter(|node| is_failing(*node)).nth(self.tolerated))
    }

    /// Returns the highest value that enough members of every set have reached.
    pub(super) fn reached<T: Ord + Copy>(&self, progress: &BTreeMap<NodeId, T>) -> Option<T> {
        let mut values = Vec::with_capacity(self.width);
        let of_set = |set: &[NodeId]| {
            values.clear();
            values.extend(set.iter().map(|node| progress.get(node).copied()));
            values.sort_unstable();
            values.get(self.tolerated).copied().flatten()
        };
        self.sets().map(of_set).min().flatten()
    }

    fn sets(&self) -> impl Iterator<Item = &[NodeId]> {
        self.members.chunks(self.width.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::{RingNode, VNodeBits};

    #[test]
    fn a_whole_rack_may_fail_but_not_members_of_two_racks_that_share_keys() {
        let nodes = (0..9).map(|number| RingNode::new(&format!("n{number}"), &format!("r{}", number % 3)));
        let ring = Ring::lay_out(VNodeBits::new(8).expect("a number of bits"), nodes.collect()).expect("a ring");
        let sets = ReplicaSets::new(&ring, 3, TokenRange::ALL);
        let rack = ["n0", "n3", "n6"].map(NodeId::of_name);
        let outside = sets.members.iter().copied().find(|node| !rack.contains(node)).expect("there are other racks");
        for (failing, can_proceed) in [(rack.to_vec(), true), ([&rack[..], &[outside]].concat(), false)] {
            let progress = ring.nodes().iter().map(|node| (node.id, !failing.contains(&node.id))).collect();
            assert_eq!(sets.blocking(|node| failing.contains(&node)).is_none(), can_proceed);
            assert_eq!(sets.reached(&progress), Some(can_proceed));
        }
    }
}
