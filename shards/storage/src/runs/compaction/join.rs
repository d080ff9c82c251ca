//! Selects small neighbouring runs that compaction joins into one.
//!
//! Size-tiered merges combine runs of different ages, but never runs that lie side by side. Fills of small virtual nodes
//! and dropped ranges leave many of those, and each costs an open file.
//!
//! ```text
//! position   before                                     after
//!    3     │ checkpoint                        │      │ checkpoint                        │
//!    2     │ checkpoint                        │      │ checkpoint                        │
//!    1     │ 0.1 │ 0.2 │ 0.1 │ 0.2 │    0.9    │      │          0.6          │    0.9    │
//!          ╰─────── window ────────╯
//! ```
//! Positions order the runs by age, and 1 is the oldest ([`crate::runs::layout`]). The numbers are sizes as *fullness*:
//! 1 is the largest file that a merge writes. A *window* is a sequence of small neighbours at position 1.
//!
//! If a run in the window has more positions than its neighbours, the join must take these positions in the whole
//! window. It then copies parts of newer runs that reach beyond the window. Their files stay, so that work gains
//! nothing, and is limited.

use super::choice::{INPUTS_MAX, Merge, Reason, Segment};
use super::usage::Weight;
use crate::runs::name::Area;
use rondo_protocol::ring::TokenRange;
use std::collections::BTreeMap;

/// A run is small below this fullness.
const SMALL: f64 = 0.25;
/// The largest fullness of a join's output. It is then never cut into small runs again.
const OUTPUT_MAX: f64 = 0.8;
/// The fewest runs that a join must replace completely.
const RUNS_MIN: usize = 4;
/// The fewest if its output is small again, unless the runs have a mean fullness below [`TINY`]. A run that grows by one
/// piece after another would otherwise be written again for every three.
const GROWING_RUNS_MIN: usize = 32;
const TINY: f64 = 1.0 / 512.0;
/// For each run that it replaces, a join may copy this fullness from runs that stay.
const COPIED_PER_RUN: f64 = 1.0 / 32.0;

/// The part of one run that a join reads.
struct JoinInput {
    fullness: f64,
    /// True if the run is live only within the window, so that the join frees its file.
    is_replaced: bool,
}

/// Returns the first join that is due. `weigh` returns the bytes of a run in a token range.
pub(super) fn due_join(segments: &[Segment], weigh: impl Fn(usize, TokenRange) -> Weight) -> Option<Merge> {
    let mut oldest: Vec<&Segment> = segments.iter().filter(|segment| segment.area.first == 1).collect();
    oldest.sort_unstable_by_key(|segment| segment.area.tokens);
    let mut rest = &oldest[..];
    while RUNS_MIN <= rest.len() {
        let longest = longest_window(rest);
        // The newer runs in the window may make it too large, so shorter windows are tried too.
        let mut length = longest;
        while RUNS_MIN <= length {
            if let Some(join) = join_of(&rest[..length], segments, &weigh) {
                return Some(join);
            }
            length /= 2;
        }
        // The windows overlap by half. A step of one segment would make the search quadratic.
        rest = &rest[(longest / 2).max(1)..];
    }
    None
}

/// The number of segments at the start of `segments` that are small, and fit into one output together.
fn longest_window(segments: &[&Segment]) -> usize {
    let mut total = 0.0;
    for (index, segment) in segments.iter().enumerate() {
        total += segment.fullness;
        let fits = segment.fullness < SMALL && total <= OUTPUT_MAX;
        if !fits {
            return index;
        }
    }
    segments.len()
}

/// Returns the merge of the adjacent segments in `window`, if it is worth its cost.
fn join_of(window: &[&Segment], all: &[Segment], weigh: impl Fn(usize, TokenRange) -> Weight) -> Option<Merge> {
    let tokens = TokenRange { first: window.first()?.area.tokens.first, last: window.last()?.area.tokens.last };
    let mut merged: Vec<&Segment> =
        all.iter().filter(|segment| segment.area.tokens.intersection(tokens).is_some()).collect();
    let last = last_position(&merged);
    merged.retain(|segment| segment.area.first <= last);

    // A run may have several segments, so the inputs are summed by run.
    let mut inputs = BTreeMap::<usize, JoinInput>::new();
    for segment in &merged {
        let part = segment.area.tokens.intersection(tokens)?;
        let share =
            weigh(segment.run, part).total() as f64 / weigh(segment.run, segment.area.tokens).total().max(1) as f64;
        let input = inputs.entry(segment.run).or_insert(JoinInput { fullness: 0.0, is_replaced: true });
        input.fullness += segment.fullness * share;
        input.is_replaced &= part == segment.area.tokens;
    }
    for outside in all.iter().filter(|segment| segment.area.tokens.intersection(tokens).is_none()) {
        inputs.entry(outside.run).and_modify(|input| input.is_replaced = false);
    }

    let replaced = inputs.values().filter(|input| input.is_replaced).count();
    let copied: f64 = inputs.values().filter(|input| !input.is_replaced).map(|input| input.fullness).sum();
    let total: f64 = inputs.values().map(|input| input.fullness).sum();
    let runs_min = if total < SMALL && TINY * (replaced as f64) < total { GROWING_RUNS_MIN } else { RUNS_MIN };
    let is_worthwhile = runs_min <= replaced && copied <= COPIED_PER_RUN * replaced as f64 && total <= OUTPUT_MAX;
    // Each run that a merge reads at the same token needs buffers of its own.
    let depth_at = |token| merged.iter().filter(|segment| segment.area.tokens.contains(token)).count();
    if !is_worthwhile || window.iter().any(|segment| INPUTS_MAX < depth_at(segment.area.tokens.first)) {
        return None;
    }
    let weight = inputs.keys().map(|run| weigh(*run, tokens)).sum();
    Some(Merge { area: Area { first: 1, last, tokens }, weight, reason: Reason::Join })
}

/// The last position that a merge from position 1 must take of `segments`, because it cannot split a run by age.
///
/// With segments at the positions 1 to 2, 1, 2 to 3 and 4, that is 3: the first one needs position 2, and with it the
/// third one.
fn last_position(segments: &[&Segment]) -> u32 {
    let mut last = 1;
    loop {
        let taken = segments.iter().filter(|segment| segment.area.first <= last);
        match taken.map(|segment| segment.area.last).max() {
            Some(higher) if last < higher => last = higher,
            Some(_) | None => return last,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// True if neighbours of these sizes are joined. The unit is a thousandth of the largest run.
    fn are_joined(sizes: &[u16]) -> bool {
        let segment = |(run, size): (usize, &u16)| Segment {
            area: Area { first: 1, last: 1, tokens: TokenRange::new(run as u128, run as u128) },
            run,
            is_remainder: false,
            lacks_filter: false,
            awaits_encryption: false,
            awaits_compression: false,
            fullness: f64::from(*size) / 1000.0,
        };
        let segments: Vec<Segment> = sizes.iter().enumerate().map(segment).collect();
        due_join(&segments, |run, _| Weight { live: sizes[run].into(), dead: 0 }).is_some()
    }

    #[test]
    fn a_growing_run_waits_for_many_pieces_unless_all_are_tiny_or_it_becomes_large() {
        assert_eq!([&[100, 10, 10, 10][..], &[5; 31]].map(are_joined), [false; 2]);
        assert_eq!([&[5; 32][..], &[1; 4], &[220, 10, 10, 20]].map(are_joined), [true; 3]);
    }
}
