//! Finds the pairs of a virtual node or a replica group in the scheduler's list.
//!
//! Each quorum get looks up a cursor. A binary search of the list would miss the CPU cache at most of its steps.

use core::ops::Range;

use super::RepairScheduler;
use super::pair::Pair;
use crate::node::NodeId;
use crate::ring::{ReplicaGroup, VNode};

/// For each virtual node up to the last one that has pairs, the index after its last pair.
#[derive(Debug, Default)]
pub(super) struct VNodeEnds(Vec<u32>);

impl VNodeEnds {
    /// `pairs` must be sorted by group.
    pub(super) fn of(pairs: &[Pair]) -> VNodeEnds {
        let mut ends = Vec::new();
        for (place, pair) in (0..).zip(pairs) {
            let vnode = usize::from(pair.group.vnode.0);
            ends.resize(vnode + 1, place);
            ends[vnode] = place + 1;
        }
        VNodeEnds(ends)
    }

    #[inline]
    fn places(&self, vnode: VNode) -> Range<usize> {
        let vnode = usize::from(vnode.0);
        let Some(end) = self.0.get(vnode) else { return 0..0 };
        vnode.checked_sub(1).map_or(0, |before| self.0[before] as usize)..*end as usize
    }
}

impl RepairScheduler {
    pub(super) fn places_of(&self, vnode: VNode) -> Range<usize> {
        self.vnode_ends.places(vnode)
    }

    pub(super) fn pairs_of(&self, group: ReplicaGroup) -> impl Iterator<Item = &Pair> {
        self.pairs[self.places_of(group.vnode)].iter().filter(move |pair| pair.group == group)
    }

    #[inline]
    pub(super) fn place(&self, group: ReplicaGroup, source: NodeId) -> Option<usize> {
        self.places_of(group.vnode)
            .find(|place| self.pairs[*place].group == group && self.pairs[*place].source == source)
    }
}
