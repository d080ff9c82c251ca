//! Checks the reads of a run against the writes that the same thread has had acknowledged.
//!
//! Each key has one slot in a table of fixed size, and takes it from any other key. A read is checked if the slot has a
//! write of its key that was acknowledged before the read began. The read must then not find a value that this write
//! has replaced for certain, which is one of these:
//!
//! 1. an earlier write of the thread, acknowledged at its first attempt before this write began;
//! 2. a write that began so much earlier that it cannot have been in progress.
//!
//! The table does not prove that nothing is lost: `verify --record` does that.

use crate::limits::RECENT_WRITES_MAX;
use crate::plan::expectations::WriteOrder;

/// All times are nanoseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub(super) struct AcknowledgedWrite {
    pub(super) key_index: u64,
    pub(super) began_at: u64,
    pub(super) acknowledged_at: u64,
    /// False if an attempt with an unknown outcome may still take effect.
    pub(super) is_settled: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct RecentWrite {
    write: AcknowledgedWrite,
    /// The start of a write of case 1.
    replaced: u64,
}

#[derive(Debug)]
pub(super) struct RecentWrites {
    order: WriteOrder,
    slots: Box<[RecentWrite; RECENT_WRITES_MAX]>,
}

const NONE: u64 = u64::MAX;

impl RecentWrites {
    pub(super) fn new(order: WriteOrder) -> RecentWrites {
        let write = AcknowledgedWrite { key_index: NONE, began_at: 0, acknowledged_at: 0, is_settled: false };
        RecentWrites { order, slots: Box::new([RecentWrite { write, replaced: NONE }; RECENT_WRITES_MAX]) }
    }

    pub(super) fn add(&mut self, write: AcknowledgedWrite) {
        let slot = &mut self.slots[write.key_index as usize % RECENT_WRITES_MAX];
        let last = slot.write;
        if last.key_index != write.key_index {
            *slot = RecentWrite { write, replaced: NONE };
        } else if last.began_at < write.began_at {
            let is_replaced = last.is_settled && last.acknowledged_at + self.order.of_own <= write.began_at;
            *slot = RecentWrite { write, replaced: if is_replaced { last.began_at } else { slot.replaced } };
        }
    }

    /// The write that a read which began at `began_at` must see.
    #[inline]
    pub(super) fn before(&self, key_index: u64, began_at: u64) -> Option<&RecentWrite> {
        let slot = &self.slots[key_index as usize % RECENT_WRITES_MAX];
        (slot.write.key_index == key_index && slot.write.acknowledged_at <= began_at).then_some(slot)
    }

    /// True if `recent` has replaced the write that began at `found`. The command began at `started_at`.
    #[inline]
    pub(super) fn has_replaced(&self, recent: &RecentWrite, found: u64, started_at: u64) -> bool {
        let margin = if found < started_at { self.order.of_earlier } else { self.order.of_other };
        found == recent.replaced || margin < recent.write.began_at.saturating_sub(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each write has its start, its acknowledgement, and whether it is settled. The command begins at 100.
    fn is_stale(writes: &[(u64, u64, bool)], read_at: u64, found: u64) -> bool {
        let mut recent = RecentWrites::new(WriteOrder { of_own: 2, of_earlier: 20, of_other: 50 });
        for &(began_at, acknowledged_at, is_settled) in writes {
            recent.add(AcknowledgedWrite { key_index: 7, began_at, acknowledged_at, is_settled });
        }
        assert!(recent.before(7 + RECENT_WRITES_MAX as u64, u64::MAX).is_none());
        recent.before(7, read_at).is_some_and(|write| recent.has_replaced(write, found, 100))
    }

    #[test]
    fn only_a_value_that_is_replaced_for_certain_is_stale() {
        assert!(is_stale(&[(110, 111, true), (113, 114, true)], 114, 110));
        assert!(!is_stale(&[(110, 111, true), (113, 114, true)], 113, 110), "the read overlaps");
        assert!(!is_stale(&[(110, 111, true), (112, 114, true)], 200, 110), "the clocks of nodes may differ");
        assert!(!is_stale(&[(113, 114, true), (110, 120, true)], 200, 110), "the writes overlap");
        assert!(!is_stale(&[(110, 111, false), (113, 114, true)], 200, 110), "an attempt may arrive late");
        assert!(is_stale(&[(110, 111, true)], 200, 89) && !is_stale(&[(110, 111, true)], 200, 90));
        assert!(is_stale(&[(170, 171, true)], 200, 119) && !is_stale(&[(170, 171, true)], 200, 120));
    }
}
