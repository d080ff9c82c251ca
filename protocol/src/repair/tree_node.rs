//! The nodes of a virtual node's Merkle tree, called *parts*. The virtual node's token range is split into eight parts,
//! each of these into eight more, and so on.
//!
//! A part's fingerprint is the XOR of the hashes of its objects, where each hash covers the key and the object. If two
//! replicas have equal fingerprints for a part, they hold the same objects in it. A part's fingerprint also equals the
//! XOR of its eight children's fingerprints, regardless of how deep each replica has split the tree.

use core::fmt;

use crate::encoding::{DecodeError, Field, Reader, fields};
use crate::limits::PART_LEVEL_MAX;
use crate::ring::{ObjectKey, Token, TokenRange, VNode, VNodeBits};

pub const CHILDREN: usize = 8;
/// The number of token bits that select a child at each level of the Merkle tree.
const LEVEL_BITS: u32 = CHILDREN.ilog2();

/// A position in the Merkle tree of one vnode, also called a "part". It is encoded as the path from the root: a leading
/// 1 bit, then three bits per level.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct TreeNode(u64);

impl TreeNode {
    /// The root, which covers the whole virtual node.
    pub const WHOLE: TreeNode = TreeNode(1);

    /// The depth of this tree node; the root has level 0.
    pub fn level(self) -> u32 {
        self.0.ilog2() / LEVEL_BITS
    }

    /// The index of this tree node among all nodes of its level.
    pub fn place(self) -> u64 {
        self.0 ^ (1 << (self.level() * LEVEL_BITS))
    }

    pub fn at(level: u32, place: u64) -> TreeNode {
        TreeNode((1 << (level * LEVEL_BITS)) | place)
    }

    /// The child of this tree node with the given `index`, from 0 to 7.
    #[must_use]
    pub fn child(self, index: usize) -> TreeNode {
        TreeNode((self.0 << LEVEL_BITS) | index as u64)
    }

    pub fn tokens(self, vnode: VNode, bits: VNodeBits) -> TokenRange {
        let cut = u32::from(bits.get()) + self.level() * LEVEL_BITS;
        let path = (u128::from(vnode.0) << (self.level() * LEVEL_BITS)) | u128::from(self.place());
        let first = path << (128 - cut);
        TokenRange { first: Token(first), last: Token(first | (u128::MAX >> cut)) }
    }

    /// Returns the half-open range of this tree node's descendants, as indexes into the deepest level of the tree.
    pub fn span(self) -> (u64, u64) {
        let finer = (PART_LEVEL_MAX - self.level()) * LEVEL_BITS;
        (self.place() << finer, (self.place() + 1) << finer)
    }
}

/// The index of the tree node at `level` that contains `token`, within the token's virtual node.
pub fn place_of(token: Token, bits: VNodeBits, level: u32) -> u64 {
    let inside = token.0 << bits.get();
    if level == 0 { 0 } else { (inside >> (128 - level * LEVEL_BITS)) as u64 }
}

/// Finds the Merkle tree node that contains `token`, and returns its index in `parts`. `parts` must be sorted by token.
pub(super) fn part_of<T>(parts: &[T], part: impl Fn(&T) -> TreeNode, token: Token, bits: VNodeBits) -> Option<usize> {
    let wanted = place_of(token, bits, PART_LEVEL_MAX);
    let place = parts.partition_point(|one| part(one).span().0 <= wanted).checked_sub(1)?;
    (wanted < part(&parts[place]).span().1).then_some(place)
}

/// The hash of a key and its object's digest. Merkle tree fingerprints are the XOR of these hashes.
pub fn mark_of(key: &ObjectKey, digest: u64) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(key.routed(), digest)
}

impl fmt::Debug for TreeNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{:o}", self.level(), self.place())
    }
}

impl Field for TreeNode {
    fn append(&self, out: &mut Vec<u8>) {
        self.0.append(out);
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<TreeNode, DecodeError> {
        let found: u64 = reader.read(what)?;
        let is_part = found.checked_ilog2().is_some_and(|bits| bits % LEVEL_BITS == 0);
        if is_part && TreeNode(found).level() <= PART_LEVEL_MAX {
            return Ok(TreeNode(found));
        }
        Err(DecodeError::BadValue { what, found })
    }
}

/// A replica's digest of one Merkle tree node: its object count and the fingerprints of its children.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NodeDigest {
    pub objects: u32,
    /// The fingerprints of the eight children.
    pub parts: [u64; CHILDREN],
}

fields!(NodeDigest: objects, parts);

const _: () = assert!(16 + PART_LEVEL_MAX * LEVEL_BITS < 64);

#[cfg(test)]
mod tests {
    use super::*;

    const VNODE: VNode = VNode(5);

    fn bits() -> VNodeBits {
        VNodeBits::new(4).expect("few")
    }

    #[test]
    fn the_parts_of_a_part_lie_side_by_side_and_fill_it() {
        for part in [TreeNode::WHOLE, TreeNode::WHOLE.child(7).child(0).child(3)] {
            let TokenRange { first, last } = part.tokens(VNODE, bits());
            let children: Vec<TokenRange> =
                (0..CHILDREN).map(|index| part.child(index).tokens(VNODE, bits())).collect();
            assert_eq!((children[0].first, children[CHILDREN - 1].last), (first, last));
            assert!(children.windows(2).all(|pair| pair[0].last.0 + 1 == pair[1].first.0));
        }
        assert_eq!(TreeNode::WHOLE.tokens(VNODE, bits()).first, Token(5 << 124));
    }

    #[test]
    fn a_token_lies_in_the_part_that_it_names() {
        let token = Token((5 << 124) | (0b101_011 << 118) | 99);
        assert_eq!((place_of(token, bits(), 0), place_of(token, bits(), 2)), (0, 0o53));
        let part = TreeNode::WHOLE.child(5).child(3);
        let TokenRange { first, last } = part.tokens(VNODE, bits());
        assert!((first..=last).contains(&token));
        assert_eq!(part, TreeNode::at(2, 0o53));
    }
}
