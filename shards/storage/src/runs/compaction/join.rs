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
    let is_worthwhile = RUNS_MIN <= replaced && copied <= COPIED_PER_RUN * replaced as f64 && total <= OUTPUT_MAX;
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
