//! Fingerprints of the own objects in memory, so that most comparisons need not read the store.
//!
//! A leaf is a part of about [`LEAF_OBJECTS`] objects, with their fingerprint. A write marks its leaf as unknown. That
//! costs one store to memory, and no read of the old object. Reading the objects of the leaf restores the fingerprint,
//! unless another write came meanwhile.

use core::num::NonZeroU16;

use super::tree_node::{CHILDREN, NodeDigest, TreeNode, place_of};
use crate::causality::Hlc;
use crate::limits::{LEAF_OBJECTS, PART_LEVEL_MAX};
use crate::node::ShardIndex;
use crate::ring::{Copies, ReplicaGroup, Token, TokenRange, VNode, VNodeBits, shard_of};

/// A digest covers the children of a part, so there are at least eight leaves.
const LEVEL_MIN: u32 = 1;
/// Marks a leaf that has to be read.
const UNKNOWN: u32 = u32::MAX;

/// A part that is not split further in memory.
#[derive(Clone, Copy, Debug)]
struct Leaf {
    fingerprint: u64,
    /// Number of objects, or [`UNKNOWN`].
    objects: u32,
    /// Counts the writes: a result that was read before the last one is discarded.
    writes: u32,
    /// The earliest time at which one of its objects may be removed; 0: never.
    gone: Hlc,
}

/// The leaves of one replica group: 8^level of them, or none before its first comparison.
#[derive(Clone, Debug, Default)]
struct Tree {
    level: u32,
    leaves: Vec<Leaf>,
}

/// The leaves of all replica groups of a shard.
#[derive(Debug)]
pub(crate) struct Fingerprints {
    bits: VNodeBits,
    own: ShardIndex,
    shards: NonZeroU16,
    /// For each N in use, the trees of the shard's vnodes in their order.
    trees: Vec<(Copies, Vec<Tree>)>,
}

/// A leaf that is being read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    place: u32,
    writes: u32,
    pub(crate) tokens: TokenRange,
    pub(crate) fingerprint: u64,
    pub(crate) objects: u32,
    pub(crate) gone: Hlc,
}

/// The known digests of some parts, and what must be read for the rest.
#[derive(Debug, Default)]
pub(crate) struct Known {
    pub(crate) summaries: Vec<NodeDigest>,
    /// Ascending; adjacent ranges are joined.
    pub(crate) unread: Vec<TokenRange>,
    /// The leaves that these ranges fill, ascending.
    pub(crate) readings: Vec<Reading>,
}

impl Fingerprints {
    pub(crate) fn new(bits: VNodeBits, own: ShardIndex, shards: NonZeroU16) -> Fingerprints {
        Fingerprints { bits, own, shards, trees: Vec::new() }
    }

    #[inline]
    pub(crate) fn write(&mut self, group: ReplicaGroup, token: Token) {
        let bits = self.bits;
        let Some(tree) = self.tree(group) else { return };
        if !tree.leaves.is_empty() {
            tree.leaves[place_of(token, bits, tree.level) as usize].change();
        }
    }

    /// Prefetches the leaves of these tokens, which will be written.
    pub(crate) fn prefetch(&self, tokens: impl Iterator<Item = Token> + Clone) {
        for (_, trees) in &self.trees {
            for token in tokens.clone() {
                let tree = trees.get(usize::from(self.bits.vnode(token).0 / self.shards));
                let leaf = tree.and_then(|tree| tree.leaves.get(place_of(token, self.bits, tree.level) as usize));
                leaf.into_iter().for_each(rondo_prefetch::for_write);
            }
        }
    }

    /// Marks the leaves of a range within a vnode as unknown, because something was lost there.
    pub(crate) fn forget(&mut self, vnode: VNode, range: TokenRange) {
        if shard_of(vnode, self.shards) != self.own {
            return;
        }
        let (bits, place) = (self.bits, usize::from(vnode.0 / self.shards));
        for tree in self.trees.iter_mut().filter_map(|(_, trees)| trees.get_mut(place)) {
            if !tree.leaves.is_empty() {
                let place = |token| place_of(token, bits, tree.level) as usize;
                tree.leaves[place(range.first)..=place(range.last)].iter_mut().for_each(Leaf::change);
            }
        }
    }

    /// Marks all leaves as unknown, because keys belong to other replica groups than before.
    pub(crate) fn forget_all(&mut self) {
        let trees = self.trees.iter_mut().flat_map(|(_, trees)| trees);
        trees.filter(|tree| !tree.leaves.is_empty()).for_each(|tree| tree.cut(LEVEL_MIN));
    }

    /// The known digests of `parts`, which are of that group, ascending and disjoint.
    pub(crate) fn look(&mut self, group: ReplicaGroup, parts: &[TreeNode]) -> Known {
        let bits = self.bits;
        let tree = self.tree_or_new(group);
        if tree.leaves.is_empty() {
            tree.cut(LEVEL_MIN);
        }
        let mut known = Known::default();
        for part in parts {
            let mut summary = NodeDigest::default();
            if tree.level <= part.level() {
                // Children of a leaf are read each time: few comparisons go so deep.
                match (tree.level == part.level()).then(|| &tree.leaves[part.place() as usize]) {
                    // The children of an empty leaf are empty too.
                    Some(leaf) if leaf.objects == 0 => {}
                    _ => known.read(part.tokens(group.vnode, bits)),
                }
            } else {
                tree.sum_up(*part, group.vnode, bits, &mut summary, &mut known);
            }
            known.summaries.push(summary);
        }
        known
    }

    /// Stores the fingerprint of a leaf that was read to its end, unless it was written to meanwhile.
    pub(crate) fn read(&mut self, group: ReplicaGroup, reading: &Reading) {
        let Some(tree) = self.tree(group) else { return };
        // The group may have been split anew.
        if let Some(leaf) = tree.leaves.get_mut(reading.place as usize)
            && leaf.writes == reading.writes
        {
            (leaf.fingerprint, leaf.objects, leaf.gone) = (reading.fingerprint, reading.objects, reading.gone);
        }
    }

    /// Marks leaves as unknown that have objects which may be removed at `horizon` or earlier: those are left out of digests.
    pub(crate) fn forget_purged(&mut self, horizon: Hlc) {
        let trees = self.trees.iter_mut().flat_map(|(_, trees)| trees);
        let has_dead = |leaf: &&mut Leaf| leaf.gone != Hlc::default() && leaf.gone <= horizon;
        trees.flat_map(|tree| &mut tree.leaves).filter(has_dead).for_each(Leaf::change);
    }

    /// Splits the group into leaves that match an estimated number of objects. Returns true if that has changed them:
    /// then all are unknown.
    pub(crate) fn fit(&mut self, group: ReplicaGroup, objects: u64) -> bool {
        let tree = self.tree_or_new(group);
        let level = level_for(objects);
        let fits = tree.level == level;
        if !fits {
            tree.cut(level);
        }
        !fits
    }

    /// Memory of the leaves, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let trees = self.trees.iter().flat_map(|(_, trees)| trees);
        trees.map(|tree| tree.leaves.capacity() * size_of::<Leaf>()).sum()
    }

    fn tree(&mut self, group: ReplicaGroup) -> Option<&mut Tree> {
        let place = usize::from(group.vnode.0 / self.shards);
        let (_, trees) = self.trees.iter_mut().find(|(copies, _)| *copies == group.copies)?;
        trees.get_mut(place)
    }

    fn tree_or_new(&mut self, group: ReplicaGroup) -> &mut Tree {
        let place = usize::from(group.vnode.0 / self.shards);
        let of_copies = match self.trees.iter().position(|(copies, _)| *copies == group.copies) {
            Some(found) => found,
            None => {
                self.trees.push((group.copies, Vec::new()));
                self.trees.len() - 1
            }
        };
        let trees = &mut self.trees[of_copies].1;
        if trees.len() <= place {
            trees.resize(place + 1, Tree::default());
        }
        &mut trees[place]
    }
}

impl Leaf {
    #[inline]
    fn change(&mut self) {
        (self.objects, self.writes) = (UNKNOWN, self.writes.wrapping_add(1));
    }
}

impl Tree {
    fn cut(&mut self, level: u32) {
        // Greater than the counts of all former leaves, so that reads of those in progress are discarded.
        let writes = self.leaves.iter().map(|leaf| leaf.writes).max().map_or(0, |writes| writes.wrapping_add(1));
        let leaf = Leaf { fingerprint: 0, objects: UNKNOWN, writes, gone: Hlc::default() };
        *self = Tree { level, leaves: vec![leaf; CHILDREN.pow(level)] };
    }

    /// Adds up the leaves below `part`, and notes those that must be read.
    fn sum_up(&self, part: TreeNode, vnode: VNode, bits: VNodeBits, summary: &mut NodeDigest, known: &mut Known) {
        let below = CHILDREN.pow(self.level - part.level() - 1);
        let first = part.place() as usize * CHILDREN * below;
        for (index, fingerprint) in summary.parts.iter_mut().enumerate() {
            for place in (first + index * below..).take(below) {
                let leaf = self.leaves[place];
                if leaf.objects != UNKNOWN {
                    *fingerprint ^= leaf.fingerprint;
                    summary.objects = summary.objects.saturating_add(leaf.objects);
                    continue;
                }
                let tokens = TreeNode::at(self.level, place as u64).tokens(vnode, bits);
                let (place, writes) = (place as u32, leaf.writes);
                known.readings.push(Reading {
                    place,
                    writes,
                    tokens,
                    fingerprint: 0,
                    objects: 0,
                    gone: Hlc::default(),
                });
                known.read(tokens);
            }
        }
    }
}

impl Known {
    fn read(&mut self, tokens: TokenRange) {
        match self.unread.last_mut() {
            Some(before) if before.last.0.checked_add(1) == Some(tokens.first.0) => before.last = tokens.last,
            Some(_) | None => self.unread.push(tokens),
        }
    }
}

fn level_for(objects: u64) -> u32 {
    let mut level = LEVEL_MIN;
    while LEAF_OBJECTS < objects >> (3 * level) && level < PART_LEVEL_MAX / 2 {
        level += 1;
    }
    level
}
