//! Computes the digests of selected nodes of a replica group's Merkle tree, in steps of bounded time and memory.
//!
//! Each step combines the leaves whose hashes are cached, and returns the token ranges of the other leaves. The caller
//! reads those ranges from the store and passes their objects to this module before the next step. The tree may get
//! leaves of a different size between two steps. So progress is kept as a position in the virtual node's token range,
//! not as a leaf index.
//!
//! A leaf that a computation does not [`Trust`] is read again, which checks the cached one.

use std::collections::VecDeque;

use super::fingerprints::{Fingerprints, Leaf, Reading, Tree};
use super::tree_node::{CHILDREN, NodeDigest, TreeNode, part_of, place_of};
use crate::causality::Hlc;
use crate::event::ScannedPage;
use crate::limits::{LEAVES_READ_MAX, LEAVES_SUMMED_MAX, PART_LEVEL_MAX};
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::ring::{ReplicaGroup, Token, TokenRange, VNodeBits};
use crate::view::ClusterView;

/// The cached leaves that a computation may use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Trust {
    AllLeaves,
    /// Those that were read since the last request for a comparison, so that its sources share one read of this store.
    CheckedLeaves,
    NoLeaf,
}

/// An incremental computation of the digests of some Merkle tree nodes.
#[derive(Debug)]
pub(crate) struct DigestSums {
    group: ReplicaGroup,
    /// The tree nodes to digest, disjoint and in token order.
    parts: Vec<TreeNode>,
    digests: Vec<NodeDigest>,
    /// The progress of the digest computation: the first position that is still unprocessed. A position is a node index
    /// at the deepest possible level of the Merkle tree.
    covered: u64,
    /// The Merkle tree leaves whose hashes are being recomputed from the store in the current step, in token order.
    readings: VecDeque<Reading>,
    /// The generation of the tree in which the current step was planned.
    generation: u32,
    has_read_page: bool,
    /// The number of names that were read, and the width of their token ranges in units of 2^64 tokens.
    read: (u64, u128),
    /// The estimated number of keys in the virtual node; 0 without an estimate.
    estimate: u64,
    /// If set, the computation stops once the estimate is higher.
    estimate_max: Option<u64>,
    trust: Trust,
}

impl DigestSums {
    pub(super) fn new(
        group: ReplicaGroup,
        parts: Vec<TreeNode>,
        estimate_max: Option<u64>,
        trust: Trust,
    ) -> DigestSums {
        DigestSums {
            group,
            digests: vec![NodeDigest::default(); parts.len()],
            parts,
            covered: 0,
            readings: VecDeque::new(),
            generation: 0,
            has_read_page: false,
            read: (0, 0),
            estimate: 0,
            estimate_max,
            trust,
        }
    }

    pub(super) fn estimate(&self) -> u64 {
        self.estimate
    }

    /// True if the computation has stopped, because its tree nodes have too many keys.
    pub(super) fn is_oversized(&self) -> bool {
        self.estimate_max.is_some_and(|most| most < self.estimate)
    }

    /// Updates the estimate with a page that has read `names` names of any keyspace in the ranges `read`. Fewer than
    /// `names_min` names in all say too little.
    pub(super) fn count_page(
        &mut self,
        (names, names_min): (usize, usize),
        read: impl Iterator<Item = TokenRange>,
        bits: VNodeBits,
    ) {
        let width = |range: TokenRange| ((range.last.0 - range.first.0) >> 64) + 1;
        self.read = (self.read.0 + names as u64, self.read.1 + read.map(width).sum::<u128>());
        if names_min as u64 <= self.read.0 {
            let estimate = u128::from(self.read.0) * width(bits.tokens(self.group.vnode)) / self.read.1.max(1);
            self.estimate = u64::try_from(estimate).unwrap_or(u64::MAX);
        }
    }

    pub(super) fn group(&self) -> ReplicaGroup {
        self.group
    }

    pub(super) fn reads_store(&self) -> bool {
        self.trust != Trust::AllLeaves
    }

    /// True if the digest computation has reached the end of the requested Merkle tree nodes, so it needs no further
    /// step.
    pub(super) fn is_covered(&self) -> bool {
        self.is_oversized() || self.parts.last().is_none_or(|part| part.span().1 <= self.covered)
    }

    /// Performs one step of the digest computation, over the next Merkle tree leaves. Leaves with cached hashes are
    /// added to the digests directly. For the others, returns the token ranges to read from the store, sorted and with
    /// adjacent ranges joined.
    pub(super) fn step(&mut self, tree: &mut Tree, view: &ClusterView) -> Vec<TokenRange> {
        let (vnode, bits) = (self.group.vnode, view.ring.bits());
        self.generation = tree.generation;
        let leaf_span = TreeNode::at(tree.level, 0).span().1;
        if self.parts == [TreeNode::WHOLE] && self.covered == 0 && !self.has_read_page {
            self.estimate = tree.objects_min();
        }
        if self.is_oversized() {
            return Vec::new();
        }
        let (mut unread, mut summed) = (Vec::<TokenRange>::new(), 0);
        for (part, digest) in self.parts.iter().zip(&mut self.digests) {
            let (first, end) = part.span();
            let child_span = (end - first).div_ceil(CHILDREN as u64);
            while self.covered < end {
                if LEAVES_SUMMED_MAX <= summed || LEAVES_READ_MAX <= self.readings.len() {
                    return unread;
                }
                summed += 1;
                let from = self.covered.max(first);
                let place = from >> leaf_span.ilog2();
                self.covered = end.min((place + 1) * leaf_span);
                let is_trusted = match self.trust {
                    Trust::AllLeaves => true,
                    Trust::CheckedLeaves => tree.is_checked(place),
                    Trust::NoLeaf => false,
                };
                let leaf = &mut tree.leaves[place as usize];
                // Use a cached leaf only if it is empty or lies within one child of the requested tree node. The hash
                // of a larger leaf cannot be split among the children.
                let is_summand = leaf_span <= child_span && self.covered - from == leaf_span;
                if !is_trusted && !is_summand {
                    // This read does not renew the leaf, and the descent must not use it unchecked.
                    leaf.change();
                }
                if is_trusted && leaf.is_known(view) && (is_summand || leaf.objects == 0) {
                    digest.parts[((from - first) >> child_span.ilog2()) as usize] ^= leaf.fingerprint;
                    digest.objects = digest.objects.saturating_add(leaf.objects);
                    continue;
                }
                let tokens = |place| TreeNode::at(PART_LEVEL_MAX, place).tokens(vnode, bits);
                let tokens = TokenRange { first: tokens(from).first, last: tokens(self.covered - 1).last };
                if is_summand {
                    let leaf = Leaf { fingerprint: 0, objects: 0, writes: leaf.writes, purge_at: Hlc::default() };
                    self.readings.push_back(Reading { generation: tree.generation, place: place as u32, tokens, leaf });
                }
                match unread.last_mut() {
                    Some(before) if before.last.0 + 1 == tokens.first.0 => before.last = tokens.last,
                    Some(_) | None => unread.push(tokens),
                }
            }
        }
        unread
    }

    /// Resizes the Merkle tree to suit the replica group's object count. The count is estimated from `page`, the first
    /// page of a scan of all requested tree nodes. Returns true if the tree was resized. The digest computation then
    /// restarts, but can reuse `page`.
    pub(super) fn fit_leaves(
        &mut self,
        (page, view): (&ScannedPage, &ClusterView),
        unread: Option<&TokenRange>,
        fingerprints: &mut Fingerprints,
        now: Instant,
    ) -> bool {
        let is_first = !core::mem::replace(&mut self.has_read_page, true);
        // A page of an earlier tree may lack the keys of a fill. New leaves would cache that gap, and hide those keys from
        // every later comparison.
        let mut is_outdated = self.generation != fingerprints.generation(self.group);
        if is_planted(Planted::OutdatedPageCached) {
            is_outdated = false;
        }
        if is_outdated {
            return false;
        }
        let bits = view.ring.bits();
        let tokens = |part: Option<&TreeNode>| Some(part?.tokens(self.group.vnode, bits));
        let asked = tokens(self.parts.first()).zip(tokens(self.parts.last()));
        let asked = asked.map(|(first, last)| TokenRange { first: first.first, last: last.last });
        let Some(asked) = asked.filter(|asked| is_first && unread == Some(asked)) else { return false };
        // A slice sizes only a tree that has no size yet, and only if it has a page full of keys. A read of the store
        // keeps the size too, because new leaves would leave the old ones unchecked.
        let (is_slice, is_fitted) = (self.parts != [TreeNode::WHOLE], fingerprints.is_fitted(self.group));
        if is_slice && page.upto.is_none() || (is_slice || self.reads_store()) && is_fitted {
            return false;
        }
        let whole = bits.tokens(self.group.vnode);
        let seen = page.upto.map_or(u128::MAX, |upto| upto.0.saturating_sub(asked.first.0)) >> 32;
        let all = (whole.last.0 - whole.first.0) >> 32;
        let objects = page.objects.len() as u128 * all / seen.clamp(1, all.max(1));
        let is_split = fingerprints.fit(self.group, u64::try_from(objects).unwrap_or(u64::MAX), now);
        if is_split {
            self.covered = 0;
            self.readings = VecDeque::new();
        }
        is_split
    }

    /// Keeps the leaves of the current step out of the cache, because a page of it has gaps. The missing keys can return
    /// without a write, and those leaves would hide them from every later comparison.
    pub(super) fn cache_nothing(&mut self) {
        self.readings.clear();
    }

    /// Adds the hash `mark` of a scanned object to the Merkle tree node and the leaf that contain its `token`.
    /// `purge_at` is the time from which the object can be purged; see [`crate::event::ScannedObject::purge_at`].
    pub(super) fn add(&mut self, token: Token, mark: u64, purge_at: Hlc, bits: VNodeBits) {
        // Skip objects beyond the current step's token range; a later step reads them again. Such objects occur only in
        // the page that triggered a resize of the Merkle tree.
        if self.covered <= place_of(token, bits, PART_LEVEL_MAX) {
            return;
        }
        if let Some(place) = part_of(&self.parts, |part| *part, token, bits) {
            let child = place_of(token, bits, self.parts[place].level() + 1) as usize % CHILDREN;
            let digest = &mut self.digests[place];
            digest.parts[child] ^= mark;
            digest.objects = digest.objects.saturating_add(1);
        }
        let place = self.readings.partition_point(|reading| reading.tokens.last < token);
        if let Some(Reading { leaf, .. }) = self.readings.get_mut(place).filter(|found| found.tokens.contains(token)) {
            leaf.fingerprint ^= mark;
            leaf.objects += 1;
            leaf.purge_at = [leaf.purge_at, purge_at]
                .into_iter()
                .filter(|purge_at| *purge_at != Hlc::default())
                .min()
                .unwrap_or_default();
        }
    }

    /// Caches the hashes of the Merkle tree leaves that the scan has read completely. `unread` is the next token to be
    /// read, or `None` if nothing is left. Returns true if a cached leaf has proved wrong.
    pub(super) fn finish_leaves(&mut self, unread: Option<Token>, fingerprints: &mut Fingerprints) -> bool {
        let mut was_wrong = false;
        while let Some(reading) = self.readings.front()
            && unread.is_none_or(|unread| reading.tokens.last < unread)
        {
            was_wrong |= fingerprints.read(self.group, reading);
            self.readings.pop_front();
        }
        was_wrong
    }

    pub(super) fn into_digests(self) -> Vec<NodeDigest> {
        self.digests
    }
}

#[cfg(test)]
mod tests {
    use core::num::NonZeroU16;

    use super::*;
    use crate::node::{NodeId, ShardIndex};
    use crate::ring::{Copies, Ring, RingNode, VNode};

    const GROUP: ReplicaGroup = ReplicaGroup { vnode: VNode(0), copies: Copies::steady(1) };

    fn view_of(epoch: u64) -> ClusterView {
        let ring = Ring::lay_out(VNodeBits::DEFAULT, vec![RingNode::new("n1", "r")]).expect("one node makes a ring");
        ClusterView::new(epoch, 1, NodeId::of_name("n1"), ring, Vec::new())
    }

    /// Requests a page, and takes it after `meanwhile`. It is empty, which calls for a smaller tree. Returns true if the
    /// next comparison relies on that page alone.
    fn is_page_cached(meanwhile: impl FnOnce(&mut Fingerprints)) -> bool {
        let (view, now) = (view_of(1), Instant(0));
        let mut fingerprints = Fingerprints::new(view.ring.bits(), ShardIndex(0), NonZeroU16::MIN);
        assert!(fingerprints.fit(GROUP, 64 * crate::limits::LEAF_OBJECTS, now));
        let [mut sums, mut next] =
            [(); 2].map(|()| DigestSums::new(GROUP, vec![TreeNode::WHOLE], None, Trust::AllLeaves));
        let unread = fingerprints.sum(&mut sums, &view, now);
        meanwhile(&mut fingerprints);
        if sums.fit_leaves((&ScannedPage::default(), &view), unread.first(), &mut fingerprints, now) {
            fingerprints.sum(&mut sums, &view, now);
        }
        sums.finish_leaves(None, &mut fingerprints);
        fingerprints.sum(&mut next, &view, now).is_empty()
    }

    #[test]
    fn an_outdated_page_does_not_become_the_leaves_of_a_resized_tree() {
        let bits = VNodeBits::DEFAULT;
        assert!(is_page_cached(|_| {}));
        let change_of_n = is_page_cached(|leaves| leaves.forget_all(bits));
        let fill = is_page_cached(|leaves| leaves.forget(GROUP.vnode, bits.tokens(GROUP.vnode)));
        assert_eq!([change_of_n, fill], [false; 2]);
    }

    #[test]
    fn steps_are_bounded_and_their_sum_does_not_depend_on_the_leaves() {
        let (bits, view, group) = (VNodeBits::DEFAULT, view_of(1), GROUP);
        let token = |number: u64| Token(Token::of_routed(&number.to_le_bytes()).0 >> bits.get());
        let mut objects: Vec<(Token, u64)> = (1..=2000).map(|number| (token(number), number * 0x9e37_79b9)).collect();
        objects.sort_unstable();
        let mut expected = NodeDigest { objects: 2000, ..NodeDigest::default() };
        objects.iter().for_each(|(token, mark)| expected.parts[place_of(*token, bits, 1) as usize] ^= mark);

        // Returns the number of steps and of objects read. The leaves are dropped before the step `dropped_at`.
        let compute = |fingerprints: &mut Fingerprints, dropped_at: usize| {
            let (mut sums, mut steps, mut read) =
                (DigestSums::new(group, vec![TreeNode::WHOLE], None, Trust::AllLeaves), 0, 0);
            while !sums.is_covered() {
                if steps == dropped_at {
                    fingerprints.forget_all(bits);
                }
                for range in fingerprints.sum(&mut sums, &view, Instant(0)) {
                    for (token, mark) in objects.iter().filter(|(token, _)| range.contains(*token)) {
                        sums.add(*token, *mark, Hlc::default(), bits);
                        read += 1;
                    }
                }
                sums.finish_leaves(None, fingerprints);
                steps += 1;
            }
            assert_eq!(sums.into_digests(), [expected]);
            (steps, read)
        };
        let mut fingerprints = Fingerprints::new(bits, ShardIndex(0), NonZeroU16::MIN);
        fingerprints.fit(group, u64::MAX, Instant(0));
        let leaves = CHILDREN.pow(crate::limits::LEAF_LEVEL_MAX);
        assert_eq!(compute(&mut fingerprints, usize::MAX), (leaves / LEAVES_READ_MAX, 2000));
        assert_eq!(compute(&mut fingerprints, usize::MAX), (leaves / LEAVES_SUMMED_MAX, 0));
        assert_eq!(compute(&mut fingerprints, 1).0, 2, "the rest is read, from the middle of a larger leaf");
    }
}
