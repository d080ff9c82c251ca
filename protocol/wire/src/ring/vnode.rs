//! Virtual nodes: equal slices of the ring.

use core::num::NonZeroU16;

use super::{Token, TokenRange};
use crate::encoding::{DecodeError, Field, Reader, newtypes};
use crate::limits::SPLIT_BITS_MAX;
use crate::node::ShardIndex;

const BITS_MAX: u8 = 16;

/// A virtual node: the top b bits of a token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct VNode(pub u16);

/// The number of token bits, b, that select a virtual node; the ring has 2^b virtual nodes. The value is from 1 to 16.
///
/// A *split* adds bits. The bits with which the cluster was created still select the shard of a key, so that no key
/// changes its shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct VNodeBits {
    bits: u8,
    /// How many of `bits` were added by splits.
    split: u8,
}

newtypes!(VNode);

impl VNode {
    /// The virtual nodes that this one becomes when the ring gains `split` bits.
    #[inline]
    pub fn parts(self, split: u8) -> impl Iterator<Item = VNode> + Clone {
        (0..1 << split).map(move |part: u32| VNode(((u32::from(self.0) << split) | part) as u16))
    }

    /// The virtual node that this one was part of before the ring gained `split` bits.
    #[must_use]
    #[inline]
    pub fn whole(self, split: u8) -> VNode {
        VNode(self.0 >> split)
    }
}

impl VNodeBits {
    /// The default: 10 bits, or 1,024 virtual nodes.
    pub const DEFAULT: VNodeBits = VNodeBits { bits: 10, split: 0 };

    /// The bits of a ring that was never split; `None` unless `bits` is from 1 to 16.
    pub fn new(bits: u8) -> Option<VNodeBits> {
        (1..=BITS_MAX).contains(&bits).then_some(VNodeBits { bits, split: 0 })
    }

    /// The bits after a further split; `None` if they would be too many.
    pub fn split_by(self, more: u8) -> Option<VNodeBits> {
        let bits = self.bits.checked_add(more).filter(|bits| *bits <= self.most_split().bits)?;
        Some(VNodeBits { bits, split: self.split + more })
    }

    /// The same number of bits, of which `split` were added by splits; `None` if that is impossible.
    pub fn with_split(self, split: u8) -> Option<VNodeBits> {
        VNodeBits::new(self.bits.checked_sub(split)?)?.split_by(split)
    }

    /// The bits with which the cluster was created. Data directories and backups have these.
    #[must_use]
    #[inline]
    pub fn unsplit(self) -> VNodeBits {
        VNodeBits { bits: self.bits - self.split, split: 0 }
    }

    /// The bits after all splits that are possible.
    #[must_use]
    pub fn most_split(self) -> VNodeBits {
        let first = self.unsplit().bits;
        let split = SPLIT_BITS_MAX.min(BITS_MAX - first);
        VNodeBits { bits: first + split, split }
    }

    #[inline]
    pub fn get(self) -> u8 {
        self.bits
    }

    #[inline]
    pub fn split(self) -> u8 {
        self.split
    }

    /// The shard that owns `vnode` in a node with `shards` shards. The unsplit virtual nodes are assigned round-robin.
    #[inline]
    pub fn shard_of(self, vnode: VNode, shards: NonZeroU16) -> ShardIndex {
        ShardIndex(vnode.whole(self.split).0 % shards)
    }

    /// The shard that owns the key with `token`.
    #[inline]
    pub fn shard_at(self, token: Token, shards: NonZeroU16) -> ShardIndex {
        self.shard_of(self.vnode(token), shards)
    }

    #[inline]
    pub fn vnodes(self) -> impl ExactSizeIterator<Item = VNode> + Clone {
        (0..self.count()).map(|vnode| VNode(vnode as u16))
    }

    /// The virtual nodes that overlap `ranges`.
    pub fn vnodes_in(self, ranges: &[TokenRange]) -> impl Iterator<Item = VNode> {
        ranges.iter().flat_map(move |range| self.vnode(range.first).0..=self.vnode(range.last).0).map(VNode)
    }

    /// The virtual nodes of the shard `own`, in ascending order.
    pub fn vnodes_of(self, own: ShardIndex, shards: NonZeroU16) -> impl Iterator<Item = VNode> + Clone {
        let unsplit = (usize::from(own.0)..self.unsplit().count()).step_by(shards.get().into());
        unsplit.flat_map(move |vnode| VNode(vnode as u16).parts(self.split))
    }

    /// The index of `vnode` among the virtual nodes of its shard.
    #[inline]
    pub fn place_in_shard(self, vnode: VNode, shards: NonZeroU16) -> usize {
        let part = usize::from(vnode.0) & ((1 << self.split) - 1);
        (usize::from(vnode.whole(self.split).0 / shards) << self.split) | part
    }

    /// The number of virtual nodes, 2^b.
    #[inline]
    pub fn count(self) -> usize {
        1 << self.bits
    }

    /// The virtual node of a token.
    #[inline]
    pub fn vnode(self, token: Token) -> VNode {
        VNode((token.0 >> (128 - u32::from(self.bits))) as u16)
    }

    /// The tokens of a virtual node.
    #[inline]
    pub fn tokens(self, vnode: VNode) -> TokenRange {
        let first = u128::from(vnode.0) << (128 - u32::from(self.bits));
        TokenRange { first: Token(first), last: Token(first | (u128::MAX >> self.bits)) }
    }
}

impl Default for VNodeBits {
    fn default() -> VNodeBits {
        VNodeBits::DEFAULT
    }
}

/// Encoded as one byte, from 1 to 16, without the split.
impl Field for VNodeBits {
    fn append(&self, out: &mut Vec<u8>) {
        out.push(self.get());
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<VNodeBits, DecodeError> {
        let bits: u8 = reader.read(what)?;
        VNodeBits::new(bits).ok_or(DecodeError::BadValue { what, found: bits.into() })
    }
}
