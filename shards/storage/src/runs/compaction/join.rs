//! Selects small neighbouring runs that compaction joins into one.
//!
//! Size-tiered merges combine runs of different ages, but never runs that lie side by side. Fills of small virtual nodes
//! and dropped ranges leave many of those, and each costs an open file.

use super::choice::{INPUTS_MAX, Merge, Reason, Segment};
use super::usage::Weight;
use crate::runs::name::Area;
use rondo_protocol::ring::TokenRange;
use std::collections::BTreeMap;

/// A run is small below this part of a piece.
const SMALL: f64 = 0.25;
/// The largest part of a piece that a join may write. Its output is then never cut into small runs again.
const OUTPUT_MAX: f64 = 0.8;
/// The fewest runs that a join must replace completely.
const RUNS_MIN: usize = 4;
/// For each run that it replaces, a join may copy this part of a piece from runs that stay.
const COPIED_PER_RUN: f64 = 1.0 / 32.0;

/// Returns the first join that is due. `weigh` returns the bytes of a run in a token range.
pub(super) fn due_join(segments: &[Segment], weigh: impl Fn(usize, TokenRange) -> Weight) -> Option<Merge> {
    let mut oldest: Vec<&Segment> = segments.iter().filter(|segment| segment.area.first == 1).collect();
    oldest.sort_unstable_by_key(|segment| segment.area.tokens);
    let mut rest = &oldest[..];
    while RUNS_MIN <= rest.len() {
        let mut fill = 0.0;
        let fits = |segment: &&&Segment| {
            fill += segment.fill;
            segment.fill < SMALL && fill <= OUTPUT_MAX
        };
        let count = rest.iter().take_while(fits).count();
        // The newer runs in the window may make it too large, so shorter windows are tried too.
        let lengths = core::iter::successors(Some(count), |count| Some(count / 2));
        let join =
            lengths.take_while(|count| RUNS_MIN <= *count).find_map(|count| join_of(&rest[..count], segments, &weigh));
        if join.is_some() {
            return join;
        }
        rest = &rest[(count / 2).max(1)..];
    }
    None
}

/// Returns the merge of the adjacent segments in `window`, if it is worth its cost.
fn join_of(window: &[&Segment], all: &[Segment], weigh: impl Fn(usize, TokenRange) -> Weight) -> Option<Merge> {
    let tokens = TokenRange { first: window.first()?.area.tokens.first, last: window.last()?.area.tokens.last };
    let overlapping: Vec<&Segment> =
        all.iter().filter(|segment| segment.area.tokens.intersection(tokens).is_some()).collect();
    // A merge takes whole runs of each column.
    let mut last = 1;
    let inputs = |last: u32| overlapping.iter().filter(move |segment| segment.area.first <= last);
    while let Some(higher) = inputs(last).map(|segment| segment.area.last).max().filter(|higher| last < *higher) {
        last = higher;
    }
    // The fill of each input within the window, and whether the whole run is there.
    let mut runs = BTreeMap::<usize, (f64, bool)>::new();
    for segment in inputs(last) {
        let part = segment.area.tokens.intersection(tokens)?;
        let share =
            weigh(segment.run, part).total() as f64 / weigh(segment.run, segment.area.tokens).total().max(1) as f64;
        let (fill, is_inside) = runs.entry(segment.run).or_insert((0.0, true));
        *fill += segment.fill * share;
        *is_inside &= part == segment.area.tokens;
    }
    for outside in all.iter().filter(|segment| segment.area.tokens.intersection(tokens).is_none()) {
        runs.entry(outside.run).and_modify(|(_, is_inside)| *is_inside = false);
    }
    let replaced = runs.values().filter(|(_, is_inside)| *is_inside).count();
    let copied: f64 = runs.values().filter(|(_, is_inside)| !is_inside).map(|(fill, _)| fill).sum();
    let total: f64 = runs.values().map(|(fill, _)| fill).sum();
    let depth_at = |token| inputs(last).filter(|segment| segment.area.tokens.contains(token)).count();
    let is_worthwhile = RUNS_MIN <= replaced && copied <= COPIED_PER_RUN * replaced as f64 && total <= OUTPUT_MAX;
    let is_due = is_worthwhile && window.iter().all(|segment| depth_at(segment.area.tokens.first) <= INPUTS_MAX);
    let weight = || runs.keys().map(|run| weigh(*run, tokens)).sum();
    is_due.then(|| Merge { area: Area { first: 1, last, tokens }, weight: weight(), reason: Reason::Join })
}
