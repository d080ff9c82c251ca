//! Assigns the replica groups that need a fill to the slots, so that the shard writes few large pieces.
//!
//! A piece covers one token range, and its records ascend. So a slot takes the next virtual node of the shard.
//! If that needs no fill, its piece ends, and it takes a group far from those of the other slots.
//!
//! ```text
//! waiting groups   0 ────────── 16 ────────── 32 ────────── 48 ────────── 63
//! four slots       ├──piece──►  ├──piece──►   ├──piece──►   ├──piece──►
//! ```
//! If they took the groups 0, 1, 2 and 3 instead, each would find its neighbour taken, and write a file for each group.

use std::collections::BTreeSet;

use crate::limits::{FILL_PIECE_AGE_MAX, FILL_SLOTS};
use crate::now::Instant;
use crate::ring::{ReplicaGroup, TokenRange, VNode};
use crate::ticket::Ticket;

#[derive(Debug, Default)]
pub(crate) struct FillSlots {
    slots: [FillSlot; FILL_SLOTS],
    /// The groups whose pulls wait for a slot.
    waiting: BTreeSet<ReplicaGroup>,
}

#[derive(Debug, Default)]
struct FillSlot {
    /// The pull that uses the slot.
    pull: Option<Ticket>,
    /// The group of that pull, or of the slot's last one if another fill may continue behind it.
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

impl FillSlots {
    pub(crate) fn wait(&mut self, group: ReplicaGroup) {
        self.waiting.insert(group);
    }

    pub(crate) fn occupy(&mut self, slot: usize, pull: Ticket, group: ReplicaGroup) {
        self.slots[slot].pull = Some(pull);
        self.slots[slot].group = Some(group);
    }

    /// Frees `slot`. `may_continue` is false if its pull may have left records in its group that are not in the piece.
    pub(crate) fn release(&mut self, slot: usize, may_continue: bool) {
        self.slots[slot].pull = None;
        if !may_continue {
            self.slots[slot].group = None;
        }
    }

    pub(super) fn is_free(&self, slot: usize) -> bool {
        self.slots[slot].pull.is_none()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.slots.iter().all(|slot| slot.piece.is_none())
    }

    /// The pulls that use a slot.
    pub(crate) fn pulls(&self) -> impl Iterator<Item = Ticket> + use<> {
        self.slots.each_ref().map(|slot| slot.pull).into_iter().flatten()
    }

    pub(super) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.slots.iter().filter_map(|slot| slot.piece.as_ref())
    }

    pub(super) fn piece(&mut self, slot: usize) -> &mut Option<Piece> {
        &mut self.slots[slot].piece
    }

    /// Takes the waiting group that continues the piece of `slot`. `next_kept` returns the next virtual node of which
    /// the shard is a replica. An old piece is not continued, because its virtual nodes wait for it.
    pub(super) fn take_neighbour(
        &mut self,
        slot: usize,
        next_kept: impl Fn(VNode) -> Option<VNode>,
        now: Instant,
    ) -> Option<ReplicaGroup> {
        let FillSlot { group, piece, .. } = &mut self.slots[slot];
        let last = group.take()?;
        if piece.as_ref().is_some_and(|piece| piece.begun + FILL_PIECE_AGE_MAX <= now) {
            return None;
        }
        self.waiting.take(&ReplicaGroup { vnode: next_kept(last.vnode)?, ..last })
    }

    /// Takes the waiting group from which a piece can grow furthest before it meets that of another slot.
    pub(super) fn take_distant(&mut self) -> Option<ReplicaGroup> {
        let waiting: Vec<ReplicaGroup> = self.waiting.iter().copied().collect();
        let busy = self.slots.iter().filter(|slot| slot.pull.is_some()).filter_map(|slot| slot.group);
        // The indexes in `waiting` from which the busy ones work upwards, and the end.
        let mut starts: Vec<usize> = busy.map(|busy| waiting.partition_point(|group| *group < busy)).collect();
        starts.sort_unstable();
        starts.push(waiting.len());
        // A candidate is the number of groups that it offers, and its index. No slot approaches the groups before the
        // first slot, so they are all on offer. Between two starts, the lower slot keeps the first half.
        let before_first = (starts[0], 0);
        let second_halves = starts.windows(2).map(|gap| ((gap[1] - gap[0]).div_ceil(2), gap[0].midpoint(gap[1])));
        let (_, index) = second_halves.chain([before_first]).max_by_key(|(length, _)| *length)?;
        self.waiting.take(waiting.get(index)?)
    }

    /// Forgets the waiting groups, and the last group of each free slot.
    pub(super) fn forget_order(&mut self) {
        self.waiting.clear();
        for slot in self.slots.iter_mut().filter(|slot| slot.pull.is_none()) {
            slot.group = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::Copies;

    #[test]
    fn the_slots_divide_the_waiting_groups_equally() {
        let mut slots = FillSlots::default();
        (0..64).for_each(|vnode| slots.wait(ReplicaGroup { vnode: VNode(vnode), copies: Copies::steady(3) }));
        let mut starts = Vec::new();
        for slot in 0..FILL_SLOTS {
            let group = slots.take_distant().expect("many wait");
            slots.occupy(slot, Ticket::from_u64(slot as u64), group);
            starts.push(group.vnode.0);
        }
        starts.sort_unstable();
        assert_eq!(starts, [0, 16, 32, 48]);
        slots.release(0, true);
        let neighbour = slots.take_neighbour(0, |vnode| Some(VNode(vnode.0 + 1)), Instant(0));
        assert_eq!(neighbour.map(|group| group.vnode), Some(VNode(1)));
    }
}
