//! Virtual nodes: equal slices of the ring.

use super::{Token, TokenRange};
use crate::encoding::{DecodeError, Field, Reader, newtypes};

/// A virtual node: the top b bits of a token.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct VNode(pub u16);

/// The number of token bits, b, that select a virtual node; the ring has 2^b virtual nodes. The value is from 1 to 16,
/// and is fixed when the cluster is created.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub struct VNodeBits(u8);

newtypes!(VNode);

impl VNodeBits {
    /// The default: 10 bits, or 1,024 virtual nodes.
    pub const DEFAULT: VNodeBits = VNodeBits(10);

    /// Wraps `bits`; `None` unless it is from 1 to 16.
    pub fn new(bits: u8) -> Option<VNodeBits> {
        (1..=16).contains(&bits).then_some(VNodeBits(bits))
    }

    pub fn get(self) -> u8 {
        self.0
    }

    /// The number of virtual nodes, 2^b.
    pub fn count(self) -> usize {
        1 << self.0
    }

    /// The virtual node of a token.
    pub fn vnode(self, token: Token) -> VNode {
        VNode((token.0 >> (128 - u32::from(self.0))) as u16)
    }

    /// The tokens of a virtual node.
    pub fn tokens(self, vnode: VNode) -> TokenRange {
        let first = u128::from(vnode.0) << (128 - u32::from(self.0));
        TokenRange { first: Token(first), last: Token(first | (u128::MAX >> self.0)) }
    }
}

/// Encoded as one byte, from 1 to 16.
impl Field for VNodeBits {
    fn append(&self, out: &mut Vec<u8>) {
        out.push(self.get());
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<VNodeBits, DecodeError> {
        let bits: u8 = reader.read(what)?;
        VNodeBits::new(bits).ok_or(DecodeError::BadValue { what, found: bits.into() })
    }
}
