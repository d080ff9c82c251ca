//! Divides the comparison of a virtual node into slices, and follows their progress.
//!
//! A *slice* is a row of neighbouring Merkle tree nodes with a bounded number of keys. Tokens are hashes, so the keys of one
//! slice predict those of the next. Without such an estimate the first slice is all that is left. A side that finds it too
//! large reports its own estimate, and the slice is divided.
//!
//! Both sides read a slice at the same time, so it differs in few of the writes that arrive meanwhile.

use crate::limits::{PART_LEVEL_MAX, SLICE_PART_OBJECTS_MAX, SLICE_TIMES};
use crate::now::Instant;
use crate::probe::{self, Probe};
use crate::repair::scheduler::WalkPace;
use crate::repair::tree_node::{TreeNode, place_of};
use crate::ring::{Token, VNode, VNodeBits};

/// The level of the finest tree nodes of a slice. It leaves room for the descent into one.
const LEVEL_MAX: u32 = PART_LEVEL_MAX - 3;
/// The number of tree nodes of that level. Positions count in them.
const END: u64 = 1 << (3 * LEVEL_MAX);
/// The first slice aims at this part of the limit, and the smallest at the second.
const PARTS_OF_LIMIT: [u64; 2] = [8, 128];
/// A slice is divided if it has this many times the keys that it was meant to have.
const OVERSIZE: u64 = 4;

#[derive(Debug)]
pub(super) struct Walk {
    vnode: VNode,
    bits: VNodeBits,
    /// The current slice is `first..end`. All before it is compared, and its differences are merged.
    first: u64,
    end: u64,
    begun: Instant,
    /// The estimated number of keys in the whole virtual node; 0 without an estimate.
    estimate: u64,
    /// The number of keys that the next slice should have, and its limit.
    objects: u64,
    objects_max: u64,
}

impl Walk {
    /// A walk from the token `from` to the end of its virtual node.
    pub(super) fn new(
        from: Token,
        bits: VNodeBits,
        WalkPace { estimate, objects }: WalkPace,
        objects_max: u32,
    ) -> Walk {
        let (first, objects_max) = (place_of(from, bits, LEVEL_MAX), probe::small(objects_max as usize) as u64);
        let objects = objects.unwrap_or(objects_max / PARTS_OF_LIMIT[0]).max(1);
        Walk { vnode: bits.vnode(from), bits, first, end: first, begun: Instant(0), estimate, objects, objects_max }
    }

    /// The first token of the current slice; `None` at the end of the virtual node.
    pub(super) fn position(&self) -> Option<Token> {
        (self.first < END).then(|| TreeNode::at(LEVEL_MAX, self.first).tokens(self.vnode, self.bits).first)
    }

    pub(super) fn pace(&self) -> WalkPace {
        WalkPace { estimate: self.estimate, objects: Some(self.objects) }
    }

    /// Halves the next slices.
    pub(super) fn slow_down(&mut self) {
        self.objects = (self.objects / 2).max(self.objects_max / PARTS_OF_LIMIT[1]).max(1);
    }

    /// Begins the next slice, and returns its tree nodes in ascending order. `None` at the end of the virtual node.
    pub(super) fn begin_slice(&mut self, now: Instant) -> Option<Vec<TreeNode>> {
        let span_of = |level: u32| END >> (3 * level);
        let part_objects = self.objects.min(SLICE_PART_OBJECTS_MAX);
        let level = (0..LEVEL_MAX).find(|level| self.estimate >> (3 * level) <= part_objects).unwrap_or(LEVEL_MAX);
        let count = (self.objects / (self.estimate >> (3 * level)).max(1)).clamp(1, 64);
        self.end = END.min((self.first / span_of(level) + count) * span_of(level));
        self.begun = now;
        let (mut parts, mut at) = (Vec::new(), self.first);
        while at < self.end {
            let level = (level..LEVEL_MAX).find(|level| at.is_multiple_of(span_of(*level))).unwrap_or(LEVEL_MAX);
            parts.push(TreeNode::at(level, at / span_of(level)));
            at += span_of(level);
        }
        Some(parts).filter(|parts| !parts.is_empty())
    }

    /// The estimate for the virtual node above which the current slice is divided. `None` if it cannot be.
    pub(super) fn estimate_max(&self) -> Option<u64> {
        (self.first + 1 < self.end).then(|| self.estimate_from(OVERSIZE * self.objects))
    }

    /// The estimate for the virtual node, given that the current slice has `objects` keys.
    pub(super) fn estimate_from(&self, objects: u64) -> u64 {
        let estimate = u128::from(objects) * u128::from(END) / u128::from(self.end - self.first).max(1);
        u64::try_from(estimate).unwrap_or(u64::MAX)
    }

    /// Gives up the current slice. The next one begins at the same token, with the new `estimate`.
    pub(super) fn repeat(&mut self, estimate: u64) {
        probe::reach(Probe::SliceDivided);
        self.end = self.first;
        self.estimate = estimate;
    }

    /// Sizes the next slice by the `estimate` that the digests of the current one give, and by the time that they took.
    pub(super) fn on_compared(&mut self, estimate: u64, now: Instant) {
        let [quick, slow] = SLICE_TIMES;
        // An empty slice counts as a fraction of a key, so that the next one is wider even if it aims at a single key.
        self.estimate = estimate.max(self.estimate_from(1) / 8);
        if now - self.begun < quick {
            self.objects = (2 * self.objects).min(self.objects_max);
        } else if slow < now - self.begun {
            self.slow_down();
        }
    }

    /// Ends the current slice, and returns its first token. `None` if no slice has begun.
    pub(super) fn end_slice(&mut self) -> Option<Token> {
        if self.end <= self.first {
            return None;
        }
        let first = self.position()?;
        self.first = self.end;
        Some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{COMPARE_PARTS_MAX, SLICE_OBJECTS};

    const NOW: Instant = Instant(0);

    /// Walks a virtual node with `keys` even keys from the token `from`, and returns the keys of each slice.
    fn slices(from: Token, keys: u64) -> Vec<u64> {
        let bits = VNodeBits::DEFAULT;
        let (mut walk, mut sizes) = (Walk::new(from, bits, WalkPace::default(), SLICE_OBJECTS), Vec::new());
        let mut next = walk.position().expect("the walk has not ended");
        assert!(next <= from);
        while let Some(parts) = walk.begin_slice(NOW) {
            if walk.estimate_max().is_some_and(|most| most < keys) {
                walk.repeat(keys);
                continue;
            }
            assert!(parts.len() <= COMPARE_PARTS_MAX);
            for tokens in parts.iter().map(|part| part.tokens(bits.vnode(from), bits)) {
                assert_eq!(tokens.first, next);
                next = Token(tokens.last.0 + 1);
            }
            sizes.push((u128::from(keys) * u128::from(walk.end - walk.first) / u128::from(END)) as u64);
            walk.on_compared(keys, NOW);
            walk.end_slice();
        }
        assert_eq!(next, bits.tokens(VNode(bits.vnode(from).0 + 1)).first);
        sizes
    }

    #[test]
    fn slices_cover_the_rest_of_the_virtual_node_once_and_are_bounded() {
        for keys in [0, 1, 20_000, 10_000_000, 1_000_000_000] {
            for from in [Token(0), Token(0x1234_5678_9abc_def1 << 48)] {
                let sizes = slices(from, keys);
                assert!(sizes.iter().all(|size| *size <= 2 * u64::from(SLICE_OBJECTS)), "{sizes:?}");
                assert!(sizes.len() as u64 <= 6 + 2 * keys / u64::from(SLICE_OBJECTS), "{} slices", sizes.len());
            }
        }
    }

    #[test]
    fn empty_slices_correct_an_estimate_that_is_too_high() {
        let mut walk = Walk::new(Token(0), VNodeBits::DEFAULT, WalkPace { estimate: 1 << 30, objects: None }, 1);
        for _ in 0..20 {
            if walk.begin_slice(NOW).is_some() {
                walk.on_compared(0, NOW);
                walk.end_slice();
            }
        }
        assert_eq!(walk.position(), None);
    }

    #[test]
    fn a_small_virtual_node_is_one_slice() {
        assert_eq!(slices(Token(0), 10_000), [10_000]);
    }
}
