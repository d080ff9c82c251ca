//! Size-tiered compaction by token range: selects the runs and ranges to merge next. The choice depends only on the
//! runs' names and sizes, and needs no I/O.
//!
//! Each run holds the data of consecutive checkpoints. Within a token range, runs whose checkpoint ranges overlap form
//! one *layer*. A merge takes layers that are adjacent in age.
//!
//! A merge always covers the whole token range of its newest input run. Otherwise that run would be merged in several
//! parts at different times, which would multiply the number of files.

use super::usage::Weight;
use crate::limits::RunLimits;
use crate::runs::name::Area;
use rondo_protocol::ring::TokenRange;
use std::collections::BTreeSet;

/// The maximum number of input runs that a merge reads at the same time, that is, for any one token. This bounds
/// memory, because each run being read needs two buffers.
pub(super) const INPUTS_MAX: usize = 64;
/// The minimum number of bytes that rewriting a run must free to be worthwhile on a full disk.
const GAIN_MIN_BYTES: u64 = 64 << 10;
/// The limit on write amplification when compaction frees space on a full disk: the most bytes rewritten per byte
/// freed. At this limit, compaction rewrites a gigabyte to free four megabytes.
const LIVE_MOVED_MAX: u64 = 256;

/// A token range of a run that is still live: compaction has not replaced this part of the file.
#[derive(Clone, Copy, Debug)]
pub(in crate::runs) struct Segment {
    /// The age and token range of this live part of a run. The age is the range of checkpoints whose data the run
    /// holds.
    pub(in crate::runs) area: Area,
    /// The index of the run in the caller's list of runs. It is passed to the `weigh` callback to get the run's size.
    pub(in crate::runs) run: usize,
    /// True if the run is partly compacted: a merge has already replaced some of its other token ranges.
    pub(in crate::runs) is_remainder: bool,
    /// True if the Bloom filter of the run is not loaded, for lack of memory.
    pub(in crate::runs) lacks_filter: bool,
    /// True if the run's file is unencrypted although new files are encrypted.
    pub(in crate::runs) awaits_encryption: bool,
    /// True if the run does not match the compression settings, or has damaged dictionaries. On a full disk it is
    /// true only if compression may shrink the run.
    pub(in crate::runs) awaits_compression: bool,
    /// The size of the segment's records and their entries, as a fraction of the largest file that a merge writes.
    pub(in crate::runs) fullness: f64,
}

/// The reason why a merge is due. Variants are ordered most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::runs) enum Reason {
    /// The runs to be merged contain only garbage in this token range.
    Spent,
    /// The token range has accumulated many runs of similar size, or a lot of overwritten or expired data.
    Tier,
    /// Too many runs overlap in the token range, although their sizes differ too much for a size-tiered merge.
    Crowded,
    /// The disk is full, and the merge frees space.
    FullDisk,
    /// The Bloom filters of some runs do not fit in memory, which costs every get an extra disk read.
    Memory,
    Encryption,
    Compression,
    /// Several small runs lie side by side.
    Join,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::runs) struct Merge {
    pub(in crate::runs) area: Area,
    pub(in crate::runs) weight: Weight,
    pub(in crate::runs) reason: Reason,
}

#[derive(Clone, Copy, Debug)]
struct Layer {
    first: u32,
    last: u32,
    weight: Weight,
    /// The maximum number of runs in this layer (group of runs of the same age) that cover any one token.
    depth: usize,
    /// Set if this layer consists of a single run whose live token range is exactly the range under consideration. A
    /// layer is a group of runs of the same age. Only a layer with this field set can be the newest input of a merge.
    own: Option<Segment>,
}

/// Returns the merges that are due, most urgent first. `weigh` returns the live and dead bytes of a run in a token
/// range.
pub(in crate::runs) fn due_merges(
    segments: &[Segment],
    weigh: impl Fn(usize, TokenRange) -> Weight,
    limits: &RunLimits,
    is_full: bool,
) -> Vec<Merge> {
    let mut merges = Vec::new();
    for tokens in segments.iter().map(|segment| segment.area.tokens).collect::<BTreeSet<_>>() {
        let layers = layers_of(segments, tokens, &weigh);
        let depth: usize = layers.iter().map(|layer| layer.depth).sum();
        let mut add = |window: &[Layer], reason| {
            let area = Area { first: window[0].first, last: window[window.len() - 1].last, tokens };
            let weight: Weight = window.iter().map(|layer| layer.weight).sum();
            merges.push(Merge { area, weight, reason: if weight.live == 0 { Reason::Spent } else { reason } });
        };
        let own = || layers.iter().enumerate().rev().filter_map(|(top, layer)| Some((&layers[..=top], layer.own?)));
        let similar = own().find_map(|(stack, segment)| similar(stack, segment.is_remainder, limits));
        let spent = own().find_map(|(stack, _)| spent(stack, tokens));
        similar.into_iter().chain(spent).for_each(|window| add(window, Reason::Tier));
        for (stack, segment) in own() {
            let (top, older) = (&stack[stack.len() - 1..], stack[0].weight.live);
            let Weight { live, dead } = top[0].weight;
            if 4 * limits.runs_merged <= depth && limits.runs_merged.div_ceil(2) <= stack.len() {
                add(&stack[stack.len() - limits.runs_merged.div_ceil(2)..], Reason::Crowded);
            }
            if is_full && GAIN_MIN_BYTES <= dead && live / LIVE_MOVED_MAX <= dead {
                add(top, Reason::FullDisk);
            }
            let newer: u64 = stack[1..].iter().map(|layer| layer.weight.live).sum();
            if !is_full && segment.lacks_filter && 1 < stack.len() && stack.len() <= INPUTS_MAX && older <= 8 * newer {
                add(stack, Reason::Memory);
            }
            if !is_full && segment.awaits_encryption {
                add(top, Reason::Encryption);
            }
            if segment.awaits_compression {
                add(top, Reason::Compression);
            }
        }
    }
    merges.sort_by_key(|merge| (merge.reason, cost(merge), merge.area));
    merges
}

/// Returns the cost of a merge. Among merges that are due for the same reason, the one with the lowest cost runs first.
fn cost(Merge { area, weight, reason }: &Merge) -> u64 {
    match reason {
        // Prefer the merge that spans the fewest checkpoints. That is the lowest tier, to which checkpoints constantly
        // add files.
        Reason::Spent | Reason::Tier => (area.last - area.first).into(),
        Reason::Crowded | Reason::Encryption | Reason::Compression | Reason::Join => weight.live,
        // The cost is the number of bytes written per kilobyte freed.
        Reason::FullDisk => (weight.live << 10) / weight.dead,
        Reason::Memory => (u32::MAX - area.last).into(),
    }
}

/// Groups the runs that overlap `tokens` by age, and returns the groups (*layers*) oldest first. Each run holds the
/// data of consecutive checkpoints. Runs whose checkpoint ranges overlap form one layer.
fn layers_of(segments: &[Segment], tokens: TokenRange, weigh: impl Fn(usize, TokenRange) -> Weight) -> Vec<Layer> {
    let mut within: Vec<&Segment> =
        segments.iter().filter(|segment| segment.area.tokens.intersection(tokens).is_some()).collect();
    within.sort_unstable_by_key(|segment| (segment.area.first, segment.area.last, segment.run));
    within.dedup_by_key(|segment| segment.run);
    // `chains` is used to compute the current layer's depth: the most runs that can hold the same key. Such runs form a
    // chain with disjoint checkpoint ranges. Each element holds a run's last checkpoint number, and the length of the
    // longest chain that ends with that run.
    let (mut layers, mut chains): (Vec<Layer>, Vec<(u32, usize)>) = Default::default();
    for segment in within {
        let (Area { first, last, .. }, weight) = (segment.area, weigh(segment.run, tokens));
        let Some(layer) = layers.last_mut().filter(|layer| first <= layer.last) else {
            let own = (segment.area.tokens == tokens).then_some(*segment);
            layers.push(Layer { first, last, weight, depth: 1, own });
            chains = vec![(last, 1)];
            continue;
        };
        let depth = 1 + chains.iter().filter(|(end, _)| *end < first).map(|(_, depth)| *depth).max().unwrap_or(0);
        if !chains.contains(&(last, depth)) {
            chains.push((last, depth));
        }
        layer.last = layer.last.max(last);
        layer.depth = layer.depth.max(depth);
        layer.weight = [layer.weight, weight].into_iter().sum();
    }
    layers
}

/// Selects the inputs of a size-tiered merge. `stack` lists layers, which are groups of runs of the same age. Takes as
/// many of the newest layers as possible. Together they must have enough runs, and none may be much larger than the
/// others.
///
/// With this rule, a record is rewritten once each time its run grows ninefold.
fn similar<'a>(stack: &'a [Layer], is_remainder: bool, limits: &RunLimits) -> Option<&'a [Layer]> {
    // Allow the input sizes to differ more if the merge is already partly done, so that it is selected again and
    // finishes.
    let growth = (limits.runs_merged * if is_remainder { 2 } else { 3 }).div_ceil(4).max(2) as u64;
    let (mut depth, mut total, mut largest, mut window) = (0, 0, 0, None);
    for (bottom, layer) in stack.iter().enumerate().rev() {
        let bytes = layer.weight.live.max(limits.small_run_bytes());
        depth += layer.depth;
        total += bytes;
        largest = largest.max(bytes);
        if INPUTS_MAX < depth {
            break;
        }
        if limits.runs_merged <= depth && growth * largest <= total {
            window = Some(&stack[bottom..]);
        }
    }
    window
}

/// Selects the inputs of a merge that reclaims garbage. `stack` lists layers, oldest first; a layer is a group of runs
/// of the same age. The candidates are the newest layers that are each at least 25 % garbage.
///
/// Returns the candidates if any of these holds:
/// - One candidate is at least half garbage.
/// - About a third of the whole stack is garbage.
/// - There are several candidates, and all are empty.
fn spent(stack: &[Layer], tokens: TokenRange) -> Option<&[Layer]> {
    let is_dead = |Weight { live, dead }: Weight, percent: u64| (live + dead) * percent <= dead * 100;
    let mut depth = 0;
    let joins = |layer: &&Layer| {
        depth += layer.depth;
        is_dead(layer.weight, 25) && depth <= INPUTS_MAX
    };
    let window = &stack[stack.len() - stack.iter().rev().take_while(joins).count()..];
    let dead = || window.iter().filter(|layer| 0 < layer.weight.dead);
    // Vary the garbage threshold by token range, so that the ranges do not all become due at the same time.
    let percent = 30 + xxhash_rust::xxh3::xxh3_64(&tokens.last.0.to_le_bytes()) % 8;
    let is_due = dead().any(|layer| is_dead(layer.weight, 50))
        || dead().next().is_some() && is_dead(stack.iter().map(|layer| layer.weight).sum(), percent)
        || 1 < window.len() && window.iter().all(|layer| layer.weight.total() == 0);
    is_due.then_some(window)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The merges for runs with these areas, and live and dead mebibytes.
    fn due(runs: &[(Area, u64, u64)], is_full: bool) -> Vec<Area> {
        let segment = |(run, (area, ..)): (usize, &(Area, u64, u64))| Segment {
            area: *area,
            run,
            is_remainder: false,
            lacks_filter: false,
            awaits_encryption: false,
            awaits_compression: false,
            fullness: 1.0,
        };
        let weigh = |run: usize, _| Weight { live: runs[run].1 * MIB, dead: runs[run].2 * MIB };
        let segments: Vec<Segment> = runs.iter().enumerate().map(segment).collect();
        due_merges(&segments, weigh, &RunLimits::default(), is_full).iter().map(|merge| merge.area).collect()
    }

    /// The positions of the first merge of runs for the whole ring.
    fn chosen(runs: &[(u64, u64)], is_full: bool) -> Option<(u32, u32)> {
        let runs: Vec<_> = (1..).zip(runs).map(|(at, &(live, dead))| (Area::at(at), live, dead)).collect();
        due(&runs, is_full).first().map(|area| (area.first, area.last))
    }

    #[test]
    fn neighbours_that_are_spent_are_merged_together() {
        assert_eq!(chosen(&[], false), None);
        assert_eq!(chosen(&[(300, 2), (30, 29), (0, 0)], false), None);
        assert_eq!(chosen(&[(300, 2), (10, 22), (0, 32), (30, 2)], false), Some((2, 3)));
        assert_eq!(chosen(&[(0, 0), (30, 2), (0, 0), (0, 0)], false), Some((3, 4)), "empty runs become one");
        assert_eq!(chosen(&[(600, 400), (30, 0)], false), Some((1, 1)), "a third of the range is dead");
        assert_eq!(chosen(&[(750, 250), (30, 0)], false), None);
    }

    #[test]
    fn many_small_runs_become_one_and_a_large_one_is_left_alone() {
        let (large, small) = ([(500, 0)], [(30, 1); 12]);
        assert_eq!(chosen(&small[..11], false), None);
        assert_eq!(chosen(&small, false), Some((1, 12)));
        assert_eq!(chosen(&[&large[..], &small[..11]].concat(), false), None);
        assert_eq!(chosen(&[&large[..], &small[..]].concat(), false), Some((2, 13)));
        assert_eq!(chosen(&[(450, 0); 600], false), Some((537, 600)), "a store of version 0.1.0");
    }

    #[test]
    fn on_a_full_disk_the_run_that_frees_most_for_each_byte_comes_first() {
        assert_eq!(chosen(&[(900, 124), (30, 2), (20, 6), (31, 0)], true), Some((3, 3)));
        assert_eq!(chosen(&[(900, 0), (31, 0)], true), None);
    }

    #[test]
    fn a_dead_piece_is_rewritten_without_the_wider_runs_above_it() {
        let piece = |from, to| Area { first: 1, last: 9, tokens: TokenRange::new(from, to) };
        let runs = [(piece(0, 99), 200, 200), (piece(100, u128::MAX), 4000, 0), (Area::at(10), 30, 0)];
        assert_eq!(due(&runs, false), [piece(0, 99)]);
    }

    #[test]
    fn loading_a_terabyte_keeps_few_runs_and_writes_each_byte_at_most_five_times() {
        let (mut runs, mut written, mut deepest) = (Vec::<(Area, u64, u64)>::new(), 0, 0);
        for position in 1..=10_000 {
            runs.push((Area::at(position), 100, 0));
            (written, deepest) = (written + 100, deepest.max(runs.len()));
            while let Some(&area) = due(&runs, false).first() {
                let live = runs.extract_if(.., |run| area.first <= run.0.first).map(|run| run.1).sum();
                runs.push((area, live, 0));
                written += live;
            }
        }
        assert!(deepest <= 40 && written <= 5 * 100 * 10_000, "{deepest} runs, {written} MiB");
    }
}
