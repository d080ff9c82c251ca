//! Assigns the replica groups that need a fill to the lanes, so that each lane writes few large pieces.
//!
//! A piece covers one token range, and its records ascend. So a lane continues with the next virtual node of the shard.
//! If that needs no fill, the lane ends its piece and starts again far from the other lanes.
//!
//! ```text
//! waiting groups   0 ────────── 16 ────────── 32 ────────── 48 ────────── 63
//! four writers     ├──piece──►  ├──piece──►   ├──piece──►   ├──piece──►
//! ```
//! If they took the groups 0, 1, 2 and 3 instead, each would find its neighbour taken, and write a file for each group.

use std::collections::BTreeSet;

use crate::limits::{FILL_LANES, FILL_PIECE_AGE_MAX};
use crate::now::Instant;
use crate::ring::{ReplicaGroup, TokenRange, VNode};
use crate::ticket::Ticket;

#[derive(Debug, Default)]
pub(crate) struct Lanes {
    lanes: [Lane; FILL_LANES],
    /// The groups whose pulls wait for a lane.
    waiting: BTreeSet<ReplicaGroup>,
}

#[derive(Debug, Default)]
struct Lane {
    /// The pull that uses the lane.
    pull: Option<Ticket>,
    /// The group of that pull, or of the lane's last one if another fill may continue behind it.
    group: Option<ReplicaGroup>,
    piece: Option<Piece>,
}

/// A piece to which pages may still be added.
#[derive(Debug)]
pub(super) struct Piece {
    /// Distinguishes the piece from all others of this shard.
    pub(super) number: u64,
    pub(super) tokens: TokenRange,
    pub(super) begun: Instant,
    /// The groups that have records in the piece.
    pub(super) groups: Vec<ReplicaGroup>,
}

impl Lanes {
    pub(crate) fn wait(&mut self, group: ReplicaGroup) {
        self.waiting.insert(group);
    }

    pub(crate) fn occupy(&mut self, lane: usize, pull: Ticket, group: ReplicaGroup) {
        self.lanes[lane].pull = Some(pull);
        self.lanes[lane].group = Some(group);
    }

    /// Frees `lane`. `may_continue` is false if its pull may have left records in its group that are not in the piece.
    pub(crate) fn release(&mut self, lane: usize, may_continue: bool) {
        self.lanes[lane].pull = None;
        if !may_continue {
            self.lanes[lane].group = None;
        }
    }

    pub(super) fn is_free(&self, lane: usize) -> bool {
        self.lanes[lane].pull.is_none()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.lanes.iter().all(|lane| lane.piece.is_none())
    }

    /// The pulls that use a lane.
    pub(crate) fn pulls(&self) -> impl Iterator<Item = Ticket> + use<> {
        self.lanes.each_ref().map(|lane| lane.pull).into_iter().flatten()
    }

    pub(super) fn piece(&mut self, lane: usize) -> &mut Option<Piece> {
        &mut self.lanes[lane].piece
    }

    /// Takes the waiting group that continues the piece of `lane`. `next_kept` returns the next virtual node of which the
    /// shard is a replica. An old piece is not continued, because its virtual nodes wait for it.
    pub(super) fn take_neighbour(
        &mut self,
        lane: usize,
        next_kept: impl Fn(VNode) -> Option<VNode>,
        now: Instant,
    ) -> Option<ReplicaGroup> {
        let Lane { group, piece, .. } = &mut self.lanes[lane];
        let last = group.take()?;
        if piece.as_ref().is_some_and(|piece| piece.begun + FILL_PIECE_AGE_MAX <= now) {
            return None;
        }
        self.waiting.take(&ReplicaGroup { vnode: next_kept(last.vnode)?, ..last })
    }

    /// Takes the waiting group at which a lane has the longest way before it meets another one.
    pub(super) fn take_distant(&mut self) -> Option<ReplicaGroup> {
        let waiting: Vec<ReplicaGroup> = self.waiting.iter().copied().collect();
        let busy = self.lanes.iter().filter(|lane| lane.pull.is_some()).filter_map(|lane| lane.group);
        // The indexes in `waiting` from which the busy ones work upwards, and the end.
        let mut starts: Vec<usize> = busy.map(|busy| waiting.partition_point(|group| *group < busy)).collect();
        starts.sort_unstable();
        starts.push(waiting.len());
        // A candidate is the number of groups that it offers, and its index. No lane approaches the groups before the
        // first lane, so they are all on offer. Between two starts, the lower lane keeps the first half.
        let before_first = (starts[0], 0);
        let second_halves = starts.windows(2).map(|gap| ((gap[1] - gap[0]).div_ceil(2), gap[0].midpoint(gap[1])));
        let (_, index) = second_halves.chain([before_first]).max_by_key(|(length, _)| *length)?;
        self.waiting.take(waiting.get(index)?)
    }

    /// Forgets the waiting groups, and where the lanes were.
    pub(super) fn forget_order(&mut self) {
        self.waiting.clear();
        for lane in self.lanes.iter_mut().filter(|lane| lane.pull.is_none()) {
            lane.group = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::Copies;

    #[test]
    fn the_lanes_divide_the_waiting_groups_into_equal_ways() {
        let mut lanes = Lanes::default();
        (0..64).for_each(|vnode| lanes.wait(ReplicaGroup { vnode: VNode(vnode), copies: Copies::steady(3) }));
        let mut starts = Vec::new();
        for lane in 0..FILL_LANES {
            let group = lanes.take_distant().expect("many wait");
            lanes.occupy(lane, Ticket::from_u64(lane as u64), group);
            starts.push(group.vnode.0);
        }
        starts.sort_unstable();
        assert_eq!(starts, [0, 16, 32, 48]);
        lanes.release(0, true);
        let neighbour = lanes.take_neighbour(0, |vnode| Some(VNode(vnode.0 + 1)), Instant(0));
        assert_eq!(neighbour.map(|group| group.vnode), Some(VNode(1)));
    }
}
