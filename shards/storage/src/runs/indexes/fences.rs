//! The sparse index of a run. It has about one entry, called a *fence*, per page of records. A fence holds the file
//! offset of a record and 32 bits of that record's token.
//!
//! A get finds the last fence at or below the token that it looks for, and reads the file from there up to the next
//! fence. Tokens are hashes, so 32 of their bits are enough to tell the pages of a run apart, regardless of the length
//! of the keys.

use crate::limits::PAGE_BYTES;
use core::ops::Range;
use rondo_protocol::ring::{Token, TokenRange};
use std::sync::Arc;

use crate::runs::file::record::Spot;

const PAGE: u64 = PAGE_BYTES as u64;
/// The size of a fence, in memory and in a file.
pub(in crate::runs) const FENCE_BYTES: usize = size_of::<Fence>();

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::runs) struct Fence {
    /// The search key of this sparse index entry: a token shortened to 32 bits, relative to the file's token range.
    /// Records before `offset` have a lower search key. Records from `offset` on have this search key or a higher one.
    pub(in crate::runs) key: u32,
    pub(in crate::runs) offset: u32,
}

/// The sparse index of one run; its entries are called fences. Clones share their memory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Fences {
    /// A token range that contains all records of the run.
    pub(in crate::runs) tokens: TokenRange,
    /// The file offset just after the run's last record.
    pub(in crate::runs) end: u64,
    /// The entries of the sparse index, sorted by their 32-bit search key, which is 0 for the first entry. Empty if the
    /// indexed file has no records.
    pub(in crate::runs) fences: Arc<[Fence]>,
    /// How many times this sparse index has been halved to save memory. Each halving drops every second entry.
    pub(in crate::runs) thinning: u8,
}

/// Shortens `token` to the 32-bit search key that the sparse index uses. Takes the token's offset within the range
/// `tokens`, and drops low bits until any offset in that range fits into 32 bits.
fn key_of(tokens: TokenRange, token: Token) -> u32 {
    let shift = (u128::BITS - (tokens.last.0 - tokens.first.0).leading_zeros()).saturating_sub(u32::BITS);
    ((token.0 - tokens.first.0) >> shift) as u32
}

/// Returns the index of the first fence whose key is greater than `key`.
///
/// Keys are evenly distributed, so two steps of interpolation search land within a few fences of the result. That costs
/// two cache misses, compared with a dozen for a binary search. An exponential search continues from there, which
/// bounds the cost for any other distribution.
fn first_above(fences: &[Fence], key: u32) -> usize {
    let Some(last) = fences.last().filter(|last| key < last.key) else { return fences.len() };
    let fences_a_key = (fences.len() - 1) as f64 / f64::from(last.key);
    let guess_from = |index: usize, its_key: u32| {
        let guess = index as f64 + (f64::from(key) - f64::from(its_key)) * fences_a_key;
        (guess as usize).min(fences.len() - 1)
    };
    let first = guess_from(0, 0);
    let guess = guess_from(first, fences[first].key);
    let (mut low, mut high, mut step) = (guess, guess, 4);
    while 0 < low && key < fences[low].key {
        high = low;
        low = low.saturating_sub(step);
        step *= 2;
    }
    while fences[high].key <= key {
        low = high;
        high = (high + step).min(fences.len() - 1);
        step *= 2;
    }
    low + fences[low..high].partition_point(|fence| fence.key <= key)
}

impl Fences {
    /// The byte range of the run to read for `token`, aligned to record boundaries. `None` if the run has no record
    /// with this token.
    pub(crate) fn window(&self, token: Token) -> Option<Range<u64>> {
        let key = self.tokens.contains(token).then(|| key_of(self.tokens, token))?;
        let next = first_above(&self.fences, key);
        let end = self.fences.get(next).map_or(self.end, |next| next.offset.into());
        Some(self.fences[next.checked_sub(1)?].offset.into()..end)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.fences)
    }

    /// Returns a smaller copy of the sparse index. Every second entry is dropped repeatedly, until the index has been
    /// halved `thinning` times in total.
    pub(in crate::runs) fn thinned(&self, thinning: u8) -> Fences {
        if thinning == self.thinning {
            return self.clone();
        }
        let fences = self.fences.iter().copied().step_by(1 << (thinning - self.thinning)).collect();
        Fences { fences, thinning, ..*self }
    }
}

/// Builds the fences of a run from its entries, which must be added in order.
pub(in crate::runs) struct FenceBuilder {
    tokens: TokenRange,
    fences: Vec<Fence>,
    /// The previous record's 32-bit search key, and the file offset at which that record ends. `None` if the record is
    /// unknown.
    previous: Option<(u32, u64)>,
}

impl FenceBuilder {
    /// Creates a builder for a run whose records are all within `tokens`.
    pub(in crate::runs) fn new(tokens: TokenRange) -> FenceBuilder {
        FenceBuilder { tokens, fences: Vec::new(), previous: None }
    }

    pub(in crate::runs) fn add(&mut self, token: Token, spot: Spot) {
        let (key, last) = (key_of(self.tokens, token), self.last());
        // Start a new index entry at each new page, and at each large record, so that gets of its neighbours do not
        // have to read it.
        let is_due = u64::from(last.offset) / PAGE < spot.offset / PAGE || PAGE < spot.bytes.into();
        let is_border = self.previous.is_some_and(|(previous, _)| previous < key);
        if let Ok(offset) = u32::try_from(spot.offset)
            && is_due
            && is_border
        {
            self.fences.push(Fence { key, offset });
        }
        self.previous = Some((key, spot.offset + u64::from(spot.bytes)));
    }

    /// Tells the builder that the caller is skipping some records of the file, because their keys are unknown. The
    /// previous sparse index entry then covers those records too.
    pub(in crate::runs) fn skip(&mut self) {
        self.last();
        self.previous = None;
    }

    fn last(&mut self) -> Fence {
        if self.fences.is_empty() {
            self.fences.push(Fence { key: 0, offset: PAGE as u32 });
        }
        self.fences[self.fences.len() - 1]
    }

    /// Completes the sparse index. `summary_at` is the file offset of the full key index, which follows the records.
    pub(in crate::runs) fn finish(self, summary_at: u64) -> Fences {
        let end = self.previous.map_or(summary_at, |(_, end)| end);
        Fences { tokens: self.tokens, end, fences: self.fences.into(), thinning: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runs::file::record::Kind;
    use proptest::prelude::*;

    fn fences_of(records: &[(u128, u32)]) -> (Fences, Vec<Range<u64>>) {
        let mut builder = FenceBuilder::new(TokenRange::new(records[0].0, records[records.len() - 1].0));
        let (mut offset, mut places) = (PAGE, Vec::new());
        for &(token, bytes) in records {
            builder.add(Token(token), Spot { kind: Kind::Object, bytes, offset });
            places.push(offset..offset + u64::from(bytes));
            offset += u64::from(bytes);
        }
        (builder.finish(offset), places)
    }

    #[test]
    fn a_get_of_a_kilobyte_reads_two_pages_and_never_a_large_neighbour() {
        let records: Vec<_> = (0..4000).map(|n| (n << 110, if n % 500 == 7 { 1 << 20 } else { 1133 })).collect();
        let (fences, _) = fences_of(&records);
        for (token, _) in records.iter().filter(|(_, bytes)| *bytes == 1133) {
            let window = fences.window(Token(*token)).expect("it is there");
            assert!(window.end.div_ceil(PAGE) - window.start / PAGE <= 2, "{window:?}");
        }
        assert!(fences.memory_bytes() * 10 < records.len() * 23, "{} bytes", fences.memory_bytes());
    }

    proptest! {
        #[test]
        fn interpolation_finds_the_same_fence_as_a_binary_search(
            keys in prop::collection::btree_set(prop_oneof![any::<u32>(), 0u32..500], 0..300),
            wanted in prop_oneof![any::<u32>(), 0u32..500],
        ) {
            let fences: Vec<Fence> = keys.into_iter().map(|key| Fence { key, offset: 0 }).collect();
            prop_assert_eq!(first_above(&fences, wanted), fences.partition_point(|fence| fence.key <= wanted));
        }

        #[test]
        fn the_window_of_a_token_has_its_records_and_ends_between_records(
            mut records in prop::collection::vec((prop_oneof![any::<u128>(), 0u128..50], 36u32..9000), 1..200),
            thinning in 0u8..5,
        ) {
            records.sort_unstable();
            let (fences, places) = fences_of(&records);
            let fences = fences.thinned(thinning);
            for ((token, _), place) in records.iter().zip(&places) {
                let window = fences.window(Token(*token)).expect("it is there");
                prop_assert!(window.start <= place.start && place.end <= window.end);
                prop_assert!(places.iter().any(|place| place.start == window.start));
                prop_assert!(places.iter().any(|place| place.end == window.end));
            }
        }
    }
}
