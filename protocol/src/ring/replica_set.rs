//! A set of nodes, each identified by its index in a key's preference list.

use crate::encoding::newtypes;

/// A bit set of indexes into a key's preference list. It is wide enough for a ring change, when the list holds the
/// replicas of both the current and the next ring.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReplicaSet(u32);

const _: () = assert!(2 * crate::limits::REPLICAS_MAX <= u32::BITS as usize);

newtypes!(ReplicaSet);

impl FromIterator<usize> for ReplicaSet {
    fn from_iter<I: IntoIterator<Item = usize>>(places: I) -> ReplicaSet {
        ReplicaSet(places.into_iter().fold(0, |set, place| set | 1 << place))
    }
}

impl ReplicaSet {
    pub const NONE: ReplicaSet = ReplicaSet(0);

    /// The set of the first `count` nodes of the preference list.
    pub fn first(count: u8) -> ReplicaSet {
        ReplicaSet(((1u64 << count) - 1) as u32)
    }

    #[inline]
    pub fn set(&mut self, place: usize) {
        self.0 |= 1 << place;
    }

    #[inline]
    pub fn clear(&mut self, place: usize) {
        self.0 &= !(1 << place);
    }

    #[inline]
    pub fn has(self, place: usize) -> bool {
        self.0 & (1 << place) != 0
    }

    #[inline]
    pub fn count(self) -> u8 {
        // The count is at most 32, so it fits in a `u8`.
        // The baseline of x86-64 has no instruction that counts bits, and the usual sets have up to three members.
        if self.0 < 8 { [0, 1, 1, 2, 1, 2, 2, 3][self.0 as usize] } else { self.0.count_ones() as u8 }
    }

    /// The preference list indexes in the set, in ascending order.
    pub fn places(self) -> impl Iterator<Item = usize> {
        let mut rest = self.0;
        core::iter::from_fn(move || {
            let place = rest.trailing_zeros();
            // Clears the lowest bit.
            rest &= rest.wrapping_sub(1);
            (place < u32::BITS).then_some(place as usize)
        })
    }

    #[inline]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn is_subset(self, other: ReplicaSet) -> bool {
        self.without(other).is_empty()
    }

    /// The intersection of the two sets.
    #[must_use]
    pub fn and(self, other: ReplicaSet) -> ReplicaSet {
        ReplicaSet(self.0 & other.0)
    }

    /// The union of the two sets.
    #[must_use]
    pub fn or(self, other: ReplicaSet) -> ReplicaSet {
        ReplicaSet(self.0 | other.0)
    }

    /// The positions in `self` that are not in `other`.
    #[must_use]
    pub fn without(self, other: ReplicaSet) -> ReplicaSet {
        ReplicaSet(self.0 & !other.0)
    }
}
