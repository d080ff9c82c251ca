//! Sets of token ranges. Both bounds of a range are inclusive.

use crate::limits::{CATALOGUE_CHANGE_RANGES_MAX, CATALOGUE_STALE_RANGES_MAX};
use crate::memory::frozen::FrozenMemtable;
use core::cmp::Reverse;
use serde::{Deserialize, Serialize};

pub(crate) const WHOLE_RING: (u128, u128) = (0, u128::MAX);

/// A set of token ranges, ascending and neither overlapping nor adjacent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct TokenRanges(Vec<(u128, u128)>);

impl TokenRanges {
    /// Adds a range. Beyond [`CATALOGUE_STALE_RANGES_MAX`] ranges, the two closest ones are merged.
    pub(super) fn add(&mut self, (first, last): (u128, u128)) {
        let begin = self.0.partition_point(|range| range.1 < first.saturating_sub(1));
        let end = self.0.partition_point(|range| range.0 <= last.saturating_add(1));
        let joined = self.0[begin..end].iter().fold((first, last), |all, one| (all.0.min(one.0), all.1.max(one.1)));
        self.0.splice(begin..end, [joined]);
        if CATALOGUE_STALE_RANGES_MAX < self.0.len() {
            self.0 = join_nearest(&self.0, CATALOGUE_STALE_RANGES_MAX);
        }
    }

    pub(super) fn union(&self, other: &TokenRanges) -> TokenRanges {
        let mut both = self.clone();
        other.0.iter().for_each(|range| both.add(*range));
        both
    }

    pub(super) fn remove(&mut self, (first, last): (u128, u128)) {
        let rest = |&(from, to): &(u128, u128)| {
            let before = (from < first).then(|| (from, to.min(first - 1)));
            before.into_iter().chain((last < to).then(|| (from.max(last + 1), to)))
        };
        self.0 = self.0.iter().flat_map(rest).collect();
    }

    /// True if the ranges are sorted and disjoint, which is always the case unless they were read from a damaged
    /// header.
    pub(super) fn is_in_order(&self) -> bool {
        self.0.iter().all(|(first, last)| first <= last) && self.0.is_sorted_by(|one, next| one.1 < next.0)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn covers(&self, (first, last): (u128, u128)) -> bool {
        self.0.iter().any(|range| range.0 <= first && last <= range.1)
    }

    /// The first range that ends at or after `token`, clipped so that it does not begin before `token`.
    pub(super) fn next_from(&self, token: u128) -> Option<(u128, u128)> {
        let range = self.0.get(self.0.partition_point(|range| range.1 < token))?;
        Some((range.0.max(token), range.1))
    }

    /// Returns the last token of the gap between ranges that contains `token`, or `None` if `token` is inside a range.
    pub(super) fn free_upto(&self, token: u128) -> Option<u128> {
        self.next_from(token).map_or(Some(u128::MAX), |(first, _)| (token < first).then(|| first - 1))
    }
}

/// Returns a small number of token ranges that together cover all keys of a frozen memtable.
pub(super) fn ranges_of(table: &FrozenMemtable) -> Vec<(u128, u128)> {
    let mut points: Vec<_> = table.table.entries().iter().map(|entry| (entry.token, entry.token)).collect();
    points.sort_unstable();
    points.dedup();
    join_nearest(&points, CATALOGUE_CHANGE_RANGES_MAX)
}

/// Closes the narrowest gaps between ascending ranges until at most `ranges_max` are left.
fn join_nearest(ranges: &[(u128, u128)], ranges_max: usize) -> Vec<(u128, u128)> {
    if ranges.len() <= ranges_max {
        return ranges.to_vec();
    }
    let mut cuts: Vec<usize> = (1..ranges.len()).collect();
    cuts.select_nth_unstable_by_key(ranges_max - 1, |&at| Reverse(ranges[at].0 - ranges[at - 1].1));
    cuts.truncate(ranges_max - 1);
    cuts.extend([0, ranges.len()]);
    cuts.sort_unstable();
    cuts.windows(2).map(|pair| (ranges[pair[0]].0, ranges[pair[1] - 1].1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn ranges_hold_what_a_set_holds(steps in prop::collection::vec((any::<bool>(), 0..40u128, 0..8u128), 0..30)) {
            let (mut ranges, mut model) = (TokenRanges::default(), [false; 50]);
            for (is_added, first, length) in steps {
                let range = (first, first + length);
                if is_added { ranges.add(range) } else { ranges.remove(range) }
                model[range.0 as usize..=range.1 as usize].fill(is_added);
                for (token, is_in) in (0..).zip(model) {
                    prop_assert_eq!(ranges.covers((token, token)), is_in);
                    let next = (token..50).find(|next| model[*next as usize]);
                    let free_upto = (!is_in).then(|| next.map_or(u128::MAX, |next| next - 1));
                    prop_assert_eq!(ranges.free_upto(token), free_upto);
                }
            }
        }
    }

    #[test]
    fn the_widest_gaps_stay_open() {
        let ranges = [(0, 1), (3, 3), (50, 60), (62, 70), (u128::MAX, u128::MAX)];
        assert_eq!(join_nearest(&ranges, 3), [(0, 3), (50, 70), (u128::MAX, u128::MAX)]);
        assert_eq!(join_nearest(&ranges, 1), [WHOLE_RING]);
    }
}
