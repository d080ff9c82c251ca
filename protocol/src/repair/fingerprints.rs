//! Caches the Merkle tree leaves of the local objects in memory, so that a comparison reads each object once.
//!
//! A leaf is a token range with about [`LEAF_OBJECTS`] objects, and holds their fingerprint. A write marks its leaf as
//! unknown. That costs one memory write, and no read of the old object. Reading the objects of the leaf restores the
//! fingerprint, unless another write has arrived meanwhile.
//!
//! A known leaf equals what a read finds, so a difference is a failed self-check. The exceptions make a tree *excused*:
//! objects may appear or vanish without a write when the epoch changes, during a bulk change, and while data is damaged.
//!
//! All leaves of a shard take at most [`FINGERPRINT_BYTES_MAX`]. If a replica group needs more, unused trees are
//! evicted first. If that is not enough, the group gets larger leaves, which only cause more reads.

use core::num::NonZeroU16;

use super::digest_sums::DigestSums;
use super::tree_node::{CHILDREN, TreeNode, place_of};
use crate::causality::Hlc;
use crate::limits::{FINGERPRINT_BYTES_MAX, LEAF_LEVEL_MAX, LEAF_OBJECTS, LEAVES_UNUSED_AFTER};
use crate::node::ShardIndex;
use crate::now::Instant;
use crate::planted::{Planted, is_planted};
use crate::ring::{Copies, ReplicaGroup, Token, TokenRange, VNode, VNodeBits};
use crate::view::ClusterView;

/// The minimum depth of a tree. A digest holds the fingerprints of a node's eight children, so a tree needs at least
/// eight leaves.
const LEVEL_MIN: u32 = 1;
/// A sentinel for the object count of a Merkle tree leaf. It means that the leaf's fingerprint is invalid and must be
/// recomputed from the store.
const UNKNOWN: u32 = u32::MAX;

/// A Merkle tree leaf: the cached fingerprint of the objects in one token range.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leaf {
    pub(super) fingerprint: u64,
    /// The number of objects in the Merkle tree leaf, or [`UNKNOWN`] if the leaf must be recomputed.
    pub(super) objects: u32,
    /// The number of writes to this Merkle tree leaf. If it changes while the leaf's fingerprint is being recomputed
    /// from the store, the result is discarded.
    pub(super) writes: u32,
    /// The earliest time at which a deleted or expired object in this Merkle tree leaf can be purged; 0 if the leaf has
    /// none.
    pub(super) purge_at: Hlc,
}

/// The cached Merkle tree of one replica group. It has 8^`level` leaves, or none while repair does not need it.
#[derive(Clone, Debug, Default)]
pub(super) struct Tree {
    pub(super) level: u32,
    /// Incremented whenever the Merkle tree's leaves are replaced, so that fingerprints computed for the old leaves are
    /// discarded.
    pub(super) generation: u32,
    pub(super) leaves: Vec<Leaf>,
    used_at: Instant,
    /// True if a leaf may differ from the store without any fault.
    is_excused: bool,
    /// Each known leaf before this place was read after the last request for a comparison.
    checked_until: usize,
}

/// The cached Merkle tree leaves of all replica groups of a shard.
#[derive(Debug)]
pub(crate) struct Fingerprints {
    bits: VNodeBits,
    own: ShardIndex,
    shards: NonZeroU16,
    /// For each replication factor in use, one Merkle tree per vnode of the shard, in vnode order.
    trees: Vec<(Copies, Vec<Tree>)>,
    /// The memory used by all cached Merkle tree leaves, in bytes.
    bytes: usize,
}

/// A Merkle tree leaf whose fingerprint is being recomputed from the store.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub(super) generation: u32,
    pub(super) place: u32,
    pub(super) tokens: TokenRange,
    /// The Merkle tree leaf being rebuilt, with the hash of the objects read so far. Its write counter keeps the value
    /// from the start of the rebuild, to detect concurrent writes.
    pub(super) leaf: Leaf,
}

/// A known leaf, as a checker sees it.
#[derive(Clone, Copy, Debug)]
pub struct CachedLeaf {
    pub tokens: TokenRange,
    pub fingerprint: u64,
    pub objects: u32,
    /// True if objects may have vanished from the leaf without a write.
    pub is_excused: bool,
}

impl Fingerprints {
    pub(crate) fn new(bits: VNodeBits, own: ShardIndex, shards: NonZeroU16) -> Fingerprints {
        Fingerprints { bits, own, shards, trees: Vec::new(), bytes: 0 }
    }

    #[inline]
    pub(crate) fn write(&mut self, group: ReplicaGroup, token: Token) {
        let bits = self.bits;
        let Some(tree) = self.tree(group) else { return };
        if is_planted(Planted::WriteKeepsLeaf) {
            return;
        }
        if !tree.leaves.is_empty() {
            tree.leaves[place_of(token, bits, tree.level) as usize].change();
        }
    }

    /// Prefetches the Merkle tree leaves of these tokens into the CPU cache, because their keys are about to be
    /// written.
    pub(crate) fn prefetch(&self, tokens: impl Iterator<Item = Token> + Clone) {
        for (_, trees) in &self.trees {
            for token in tokens.clone() {
                let tree = trees.get(self.bits.place_in_shard(self.bits.vnode(token), self.shards));
                let leaf = tree.and_then(|tree| tree.leaves.get(place_of(token, self.bits, tree.level) as usize));
                leaf.into_iter().for_each(rondo_prefetch::for_write);
            }
        }
    }

    /// Invalidates the cached Merkle tree leaves for `range` in `vnode`. Called when the store has changed there
    /// without a log record.
    pub(super) fn forget(&mut self, vnode: VNode, range: TokenRange) {
        if self.bits.shard_of(vnode, self.shards) != self.own {
            return;
        }
        let (bits, place) = (self.bits, self.bits.place_in_shard(vnode, self.shards));
        for tree in self.trees.iter_mut().filter_map(|(_, trees)| trees.get_mut(place)) {
            if range == bits.tokens(vnode) {
                // Drop the whole tree, so that the next comparison sizes its leaves for the new number of objects.
                self.bytes -= tree.clear();
            } else if !tree.leaves.is_empty() {
                let place = |token| place_of(token, bits, tree.level) as usize;
                tree.leaves[place(range.first)..=place(range.last)].iter_mut().for_each(Leaf::change);
            }
        }
    }

    /// Drops all cached Merkle tree leaves. Called when keys move to other replica groups. The ring has `bits` afterwards.
    pub(super) fn forget_all(&mut self, bits: VNodeBits) {
        self.bits = bits;
        self.clear_where(|_| true);
    }

    /// Excuses all trees, because the epoch has changed.
    pub(super) fn excuse_all(&mut self) {
        let trees = self.trees.iter_mut().flat_map(|(_, trees)| trees);
        trees.for_each(|tree| tree.is_excused = true);
    }

    /// Counts all leaves as unchecked, because a comparison is requested.
    pub(super) fn uncheck_all(&mut self) {
        let trees = self.trees.iter_mut().flat_map(|(_, trees)| trees);
        trees.for_each(|tree| tree.checked_until = 0);
    }

    pub(super) fn excuse(&mut self, group: ReplicaGroup) {
        self.tree(group).into_iter().for_each(|tree| tree.is_excused = true);
    }

    /// Invalidates the leaves of an excused tree, so that those which are read from here on can be checked.
    pub(super) fn renew_if_excused(&mut self, group: ReplicaGroup) {
        if let Some(tree) = self.tree(group).filter(|tree| tree.is_excused) {
            tree.leaves.iter_mut().for_each(Leaf::change);
            tree.is_excused = false;
        }
    }

    /// Drops the cached Merkle tree leaves of a replica group if no comparison has used them for a while.
    pub(super) fn release(&mut self, group: ReplicaGroup, now: Instant) {
        self.bytes -= self.tree(group).filter(|tree| tree.is_unused(now)).map_or(0, Tree::clear);
    }

    /// Runs one step of `sums`, a computation of Merkle tree digests. Returns the token ranges that must be read from
    /// the store, because their leaves have no cached fingerprint.
    pub(super) fn sum(&mut self, sums: &mut DigestSums, view: &ClusterView, now: Instant) -> Vec<TokenRange> {
        if self.tree_or_new(sums.group()).leaves.is_empty() {
            self.split(sums.group(), LEVEL_MIN);
        }
        let tree = self.tree_or_new(sums.group());
        tree.used_at = now;
        sums.step(tree, view)
    }

    /// Caches the fingerprint of a leaf whose objects have all been read, unless the leaf was written to during the
    /// read. Returns true if that replaces a wrong one.
    pub(super) fn read(&mut self, group: ReplicaGroup, reading: &Reading) -> bool {
        let Some(tree) = self.tree(group).filter(|tree| tree.generation == reading.generation) else { return false };
        let leaf = tree.leaves.get_mut(reading.place as usize).filter(|leaf| leaf.writes == reading.leaf.writes);
        let Some(cached) = leaf.map(|leaf| core::mem::replace(leaf, reading.leaf)) else { return false };
        tree.note_read(reading.place as usize);
        let differs = (cached.fingerprint, cached.objects) != (reading.leaf.fingerprint, reading.leaf.objects);
        differs && cached.objects != UNKNOWN && !tree.is_excused
    }

    /// Resizes the replica group's Merkle tree to suit an estimated count of `objects`, as far as memory allows.
    /// Returns true if the size changed; all leaf hashes must then be recomputed.
    pub(super) fn fit(&mut self, group: ReplicaGroup, objects: u64, now: Instant) -> bool {
        let tree = self.tree_or_new(group);
        tree.used_at = now;
        let (before, own_bytes) = (tree.level, tree.bytes());
        let fits = |all: usize, level: u32| all - own_bytes + bytes_at(level) <= FINGERPRINT_BYTES_MAX;
        let wanted = level_for(objects);
        if !fits(self.bytes, wanted) {
            self.clear_where(|tree| tree.is_unused(now));
        }
        let level = (LEVEL_MIN..=wanted).rfind(|level| fits(self.bytes, *level)).unwrap_or(LEVEL_MIN);
        if level != before {
            self.split(group, level);
        }
        level != before
    }

    /// See [`Tree::generation`].
    pub(super) fn generation(&mut self, group: ReplicaGroup) -> u32 {
        self.tree_or_new(group).generation
    }

    /// True if the tree of `group` has more leaves than a new one.
    pub(super) fn is_fitted(&mut self, group: ReplicaGroup) -> bool {
        self.tree(group).is_some_and(|tree| LEVEL_MIN < tree.level)
    }

    pub(super) fn known_leaves(&self, group: ReplicaGroup, view: &ClusterView) -> Vec<CachedLeaf> {
        let trees = self.trees.iter().find(|(copies, _)| *copies == group.copies);
        let tree = trees.and_then(|(_, trees)| trees.get(self.bits.place_in_shard(group.vnode, self.shards)));
        let Some(&Tree { level, ref leaves, is_excused, .. }) = tree else { return Vec::new() };
        let cached = |(place, &Leaf { fingerprint, objects, .. })| {
            let tokens = TreeNode::at(level, place).tokens(group.vnode, self.bits);
            CachedLeaf { tokens, fingerprint, objects, is_excused }
        };
        (0..).zip(leaves).filter(|(_, leaf)| leaf.is_known(view)).map(cached).collect()
    }

    /// The memory used by all cached Merkle tree leaves, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    fn split(&mut self, group: ReplicaGroup, level: u32) {
        let tree = self.tree_or_new(group);
        let freed = tree.clear();
        let leaf = Leaf { fingerprint: 0, objects: UNKNOWN, writes: 0, purge_at: Hlc::default() };
        (tree.level, tree.leaves) = (level, vec![leaf; CHILDREN.pow(level)]);
        self.bytes = self.bytes - freed + bytes_at(level);
    }

    fn clear_where(&mut self, is_meant: impl Fn(&Tree) -> bool) {
        let trees = self.trees.iter_mut().flat_map(|(_, trees)| trees);
        self.bytes -= trees.filter(|tree| is_meant(tree)).map(Tree::clear).sum::<usize>();
    }

    fn tree(&mut self, group: ReplicaGroup) -> Option<&mut Tree> {
        let place = self.bits.place_in_shard(group.vnode, self.shards);
        let (_, trees) = self.trees.iter_mut().find(|(copies, _)| *copies == group.copies)?;
        trees.get_mut(place)
    }

    fn tree_or_new(&mut self, group: ReplicaGroup) -> &mut Tree {
        let place = self.bits.place_in_shard(group.vnode, self.shards);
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
    pub(super) fn change(&mut self) {
        self.objects = UNKNOWN;
        self.writes = self.writes.wrapping_add(1);
    }

    /// True if this Merkle tree leaf's cached fingerprint is still valid. A write to the leaf invalidates it. So does a
    /// tombstone that becomes purgeable, because fingerprints omit purgeable objects.
    pub(super) fn is_known(&self, view: &ClusterView) -> bool {
        self.objects != UNKNOWN && !view.is_gone(self.purge_at)
    }
}

impl Tree {
    /// The fewest objects for which the tree has got its size.
    pub(super) fn objects_min(&self) -> u64 {
        if self.level <= LEVEL_MIN { 0 } else { leaf_objects() << (3 * (self.level - 1)) }
    }

    /// True if the leaf at `place`, if it is known, agrees with a read since the last request for a comparison.
    pub(super) fn is_checked(&self, place: u64) -> bool {
        place < self.checked_until as u64 && !self.is_excused
    }

    /// Advances `checked_until` past the leaf at `place`, unless an unchecked leaf lies before it.
    fn note_read(&mut self, place: usize) {
        while self.checked_until == place
            || self.checked_until < place && self.leaves[self.checked_until].objects == UNKNOWN
        {
            self.checked_until += 1;
        }
    }

    /// Drops the Merkle tree's leaves, and returns the number of bytes freed.
    fn clear(&mut self) -> usize {
        let bytes = self.bytes();
        *self = Tree { generation: self.generation.wrapping_add(1), used_at: self.used_at, ..Tree::default() };
        bytes
    }

    fn bytes(&self) -> usize {
        size_of_val(self.leaves.as_slice())
    }

    fn is_unused(&self, now: Instant) -> bool {
        self.used_at + LEAVES_UNUSED_AFTER <= now
    }
}

fn bytes_at(level: u32) -> usize {
    CHILDREN.pow(level) * size_of::<Leaf>()
}

fn level_for(objects: u64) -> u32 {
    (LEVEL_MIN..LEAF_LEVEL_MAX).find(|level| objects >> (3 * level) <= leaf_objects()).unwrap_or(LEAF_LEVEL_MAX)
}

fn leaf_objects() -> u64 {
    crate::probe::small(LEAF_OBJECTS as usize) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(vnode: u16) -> ReplicaGroup {
        ReplicaGroup { vnode: VNode(vnode), copies: Copies::steady(3) }
    }

    #[test]
    fn leaves_stay_within_their_memory_and_unused_ones_make_way() {
        let mut fingerprints = Fingerprints::new(VNodeBits::DEFAULT, ShardIndex(0), NonZeroU16::MIN);
        for vnode in 0..12 {
            fingerprints.fit(group(vnode), 100_000_000, Instant(0));
            assert!(fingerprints.bytes() <= FINGERPRINT_BYTES_MAX);
        }
        assert_eq!(fingerprints.tree_or_new(group(0)).level, LEAF_LEVEL_MAX);
        assert!(fingerprints.tree_or_new(group(11)).level < LEAF_LEVEL_MAX);
        fingerprints.fit(group(11), 100_000_000, Instant(0) + LEAVES_UNUSED_AFTER);
        assert_eq!(fingerprints.bytes(), bytes_at(LEAF_LEVEL_MAX));
    }
}
