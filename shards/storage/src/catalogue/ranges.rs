//! Sets of token ranges.

use crate::limits::{CATALOGUE_CHANGE_RANGES_MAX, CATALOGUE_STALE_RANGES_MAX};
use crate::memory::frozen::FrozenMemtable;
use core::cmp::Reverse;
use rondo_protocol::ring::{Token, TokenRange};
use serde::{Deserialize, Serialize};

/// A set of token ranges, ascending and neither overlapping nor adjacent.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "StoredRanges", into = "StoredRanges")]
pub(super) struct TokenRanges(Vec<TokenRange>);

/// The form of [`TokenRanges`] in the catalogue's header: the first and the last token of each range.
#[derive(Serialize, Deserialize)]
struct StoredRanges(Vec<[u128; 2]>);

impl From<StoredRanges> for TokenRanges {
    fn from(stored: StoredRanges) -> TokenRanges {
        TokenRanges(stored.0.into_iter().map(|[first, last]| TokenRange::new(first, last)).collect())
    }
}

impl From<TokenRanges> for StoredRanges {
    fn from(ranges: TokenRanges) -> StoredRanges {
        StoredRanges(ranges.0.into_iter().map(|range| [range.first.0, range.last.0]).collect())
    }
}

impl TokenRanges {
    /// Adds a range. Beyond [`CATALOGUE_STALE_RANGES_MAX`] ranges, the two closest ones are merged.
    pub(super) fn add(&mut self, added: TokenRange) {
        let begin = self.0.partition_point(|range| range.last.0 < added.first.0.saturating_sub(1));
        let end = self.0.partition_point(|range| range.first.0 <= added.last.0.saturating_add(1));
        let join = |all: TokenRange, one: &TokenRange| TokenRange {
            first: all.first.min(one.first),
            last: all.last.max(one.last),
        };
        let joined = self.0[begin..end].iter().fold(added, join);
        self.0.splice(begin..end, [joined]);
        if CATALOGUE_STALE_RANGES_MAX < self.0.len() {
            self.0 = join_nearest(&self.0, CATALOGUE_STALE_RANGES_MAX);
        }
    }

    pub(super) fn remove(&mut self, removed: TokenRange) {
        self.0 = self.0.iter().flat_map(|range| range.without(&[removed])).collect();
    }

    /// True if the ranges are sorted and disjoint, which is always the case unless they were read from a damaged
    /// header.
    pub(super) fn is_in_order(&self) -> bool {
        self.0.iter().all(|range| range.first <= range.last) && self.0.is_sorted_by(|one, next| one.last < next.first)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn covers(&self, tokens: TokenRange) -> bool {
        self.0.iter().any(|range| range.first <= tokens.first && tokens.last <= range.last)
    }

    /// The first range that ends at or after `token`, clipped so that it does not begin before `token`.
    pub(super) fn next_from(&self, token: Token) -> Option<TokenRange> {
        let range = self.0.get(self.0.partition_point(|range| range.last < token))?;
        Some(TokenRange { first: range.first.max(token), last: range.last })
    }

    /// Returns the last token of the gap between ranges that contains `token`, or `None` if `token` is inside a range.
    pub(super) fn free_upto(&self, token: Token) -> Option<Token> {
        self.next_from(token).map_or(Some(Token::MAX), |next| (token < next.first).then(|| Token(next.first.0 - 1)))
    }
}

/// Returns a small number of token ranges that together cover all keys of a frozen memtable.
pub(super) fn ranges_of(table: &FrozenMemtable) -> Vec<TokenRange> {
    let mut points: Vec<_> = table.table.entries().iter().map(|entry| TokenRange::single(entry.token)).collect();
    points.sort_unstable();
    points.dedup();
    join_nearest(&points, CATALOGUE_CHANGE_RANGES_MAX)
}

/// Closes the narrowest gaps between ascending ranges until at most `ranges_max` are left.
fn join_nearest(ranges: &[TokenRange], ranges_max: usize) -> Vec<TokenRange> {
    if ranges.len() <= ranges_max {
        return ranges.to_vec();
    }
    let mut cuts: Vec<usize> = (1..ranges.len()).collect();
    cuts.select_nth_unstable_by_key(ranges_max - 1, |&at| Reverse(ranges[at].first.0 - ranges[at - 1].last.0));
    cuts.truncate(ranges_max - 1);
    cuts.extend([0, ranges.len()]);
    cuts.sort_unstable();
    cuts.windows(2).map(|pair| TokenRange { first: ranges[pair[0]].first, last: ranges[pair[1] - 1].last }).collect()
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
                let range = TokenRange::new(first, first + length);
                if is_added { ranges.add(range) } else { ranges.remove(range) }
                model[range.first.0 as usize..=range.last.0 as usize].fill(is_added);
                for (token, is_in) in (0..).zip(model) {
                    prop_assert_eq!(ranges.covers(TokenRange::new(token, token)), is_in);
                    let next = (token..50).find(|next| model[*next as usize]);
                    let free_upto = (!is_in).then(|| next.map_or(u128::MAX, |next| next - 1));
                    prop_assert_eq!(ranges.free_upto(Token(token)), free_upto.map(Token));
                }
            }
        }
    }

    #[test]
    fn the_widest_gaps_stay_open() {
        let range = |(first, last)| TokenRange::new(first, last);
        let ranges = [(0, 1), (3, 3), (50, 60), (62, 70), (u128::MAX, u128::MAX)].map(range);
        assert_eq!(join_nearest(&ranges, 3), [(0, 3), (50, 70), (u128::MAX, u128::MAX)].map(range));
        assert_eq!(join_nearest(&ranges, 1), [TokenRange::ALL]);
    }
}
