//! Determines which keys belong to a shard when several shards share a run.
//!
//! Virtual nodes are assigned to a node's shards round-robin. When the number of shards changes, the runs are not
//! rewritten. Instead, each new shard gets hard links to them. The link names say which virtual nodes belong to the
//! shard, and it ignores the keys of all other virtual nodes.

use super::file::format::{entries, write_entry};
use crate::keys::token_at;
use rondo_protocol::ring::{Token, TokenRange};

/// The shard that stores a token.
pub(crate) fn shard_of(token: Token, vnode_bits: u8, shards: u16) -> u16 {
    ((token.0 >> (u128::BITS - u32::from(vnode_bits))) % u128::from(shards)) as u16
}

/// The maximum number of virtual nodes in a ring.
const VNODES_MAX: u32 = 1 << 16;

/// The virtual nodes that one shard owns in a run shared by several shards. They are those for which `vnode % of ==
/// rest`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Share {
    /// The ring has `2^vnode_bits` virtual nodes. This field ranges from 1 to 16.
    pub(super) vnode_bits: u8,
    pub(super) of: u32,
    pub(super) rest: u32,
}

impl Share {
    /// Returns the set of virtual nodes that shard number `shard` owns on a node with `shards` shards.
    pub(crate) fn of_shard(vnode_bits: u8, shard: u16, shards: u16) -> Share {
        Share { vnode_bits, of: shards.into(), rest: shard.into() }
    }

    fn has(&self, vnode: u32) -> bool {
        vnode % self.of == self.rest
    }

    pub(crate) fn has_token(&self, token: Token) -> bool {
        let vnode = token.0 >> (u128::BITS - u32::from(self.vnode_bits));
        self.has(vnode as u32)
    }

    /// Returns the virtual nodes that are in both sets, or `None` if there are none.
    pub(crate) fn and(&self, other: &Share) -> Option<Share> {
        // Each set is defined by a modulus, so their intersection repeats with any common multiple of the two. Find the
        // least one.
        let of = (1..VNODES_MAX).find(|of| of % self.of == 0 && of % other.of == 0).unwrap_or(VNODES_MAX);
        let rest = (0..of.min(1 << self.vnode_bits)).find(|&vnode| self.has(vnode) && other.has(vnode))?;
        Some(Share { of, rest, ..*self })
    }

    /// Returns the token range of each virtual node in this set.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = TokenRange> {
        let shift = u128::BITS - u32::from(self.vnode_bits);
        let vnodes = (self.rest..1 << self.vnode_bits).step_by(self.of as usize);
        vnodes.map(move |vnode| {
            TokenRange::new(u128::from(vnode) << shift, (u128::from(vnode) << shift) | ((1 << shift) - 1))
        })
    }

    /// Filters the encoded key index `summary`, keeping only the entries whose tokens fall into this set of virtual
    /// nodes.
    pub(super) fn filter(&self, summary: &[u8]) -> Vec<u8> {
        let mut own = Vec::with_capacity(summary.len());
        let is_own = |key: &[u8]| self.has_token(token_at(key));
        entries(summary).filter(|(key, _)| is_own(key)).for_each(|(key, entry)| write_entry(&mut own, key, &entry));
        own
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_two_shares_have_in_common_is_a_share_again() {
        let of_shard = |shard, shards| Share::of_shard(10, shard, shards);
        for (one, other) in
            [((1, 2), (2, 3)), ((0, 1), (6, 7)), ((3, 4), (1, 2)), ((0, 2), (1, 4)), ((900, 1000), (5, 999))]
        {
            let (one, other) = (of_shard(one.0, one.1), of_shard(other.0, other.1));
            let common: Vec<u32> = (0..1024).filter(|&vnode| one.has(vnode) && other.has(vnode)).collect();
            let found = one.and(&other);
            let own = |share: Share| (0..1024).filter(|&vnode| share.has(vnode)).collect::<Vec<_>>();
            assert_eq!(found.map_or_else(Vec::new, own), common, "{one:?}, {other:?}");
            assert_eq!(found.map_or(0, |share| share.ranges().count()), common.len());
        }
        assert_eq!(of_shard(0, 1).ranges().last(), Some(TokenRange::new(1023 << 118, u128::MAX)));
    }
}
