//! Lets clients of protocol versions before 5 reach the right shard after the ring was split.
//!
//! Such a client takes `vnode % shards` for the shard of a key, where the node uses `(vnode >> split) % shards`. A request
//! would only take one more hop, but a watch must arrive at the shard that owns its keys. So each shard appears to the
//! client as 2^`split` shards, its *aliases*: `vnode % (shards << split)`, shifted right by `split`, is the real shard.

use core::num::NonZeroU16;

use super::{ServerHello, TopologyReply};
use crate::node::ShardIndex;
use crate::ring::{TokenRange, VNodeBits};
use crate::watch::feed::FeedFilter;

/// The first version of the client protocol in which a topology states its split.
pub const SPLIT_SINCE_VERSION: u8 = 5;

#[derive(Clone, Copy, Debug)]
pub struct ShardAliases {
    split: u8,
}

impl ShardAliases {
    /// Returns `None` if a client of protocol `version` sees the shards of a ring with `bits` as they are.
    pub fn of(version: u8, bits: VNodeBits) -> Option<ShardAliases> {
        (version < SPLIT_SINCE_VERSION && 0 < bits.split()).then_some(ShardAliases { split: bits.split() })
    }

    /// The bits of an alias that select it within its shard. A single shard needs no aliases.
    fn bits(self, shards: NonZeroU16) -> u32 {
        if shards.get() == 1 { 0 } else { u32::from(self.split).min(shards.leading_zeros()) }
    }

    fn count(self, shards: NonZeroU16) -> NonZeroU16 {
        NonZeroU16::new(shards.get() << self.bits(shards)).unwrap_or(shards)
    }

    /// The shard that `alias` stands for, in a node with `shards` shards.
    pub fn shard(self, alias: ShardIndex, shards: NonZeroU16) -> ShardIndex {
        ShardIndex(alias.0 >> self.bits(shards))
    }

    pub fn apply_to_topology(self, topology: &mut TopologyReply) {
        topology.vnode_bits = VNodeBits::new(topology.vnode_bits.get()).unwrap_or(topology.vnode_bits);
        for node in &mut topology.nodes {
            node.shards = node.shards.map(|shards| self.count(shards));
        }
    }

    /// `wanted` is the alias that the client has asked for.
    pub fn apply_to_hello(self, hello: &mut ServerHello, wanted: Option<ShardIndex>) {
        let shards = NonZeroU16::new(hello.shards).unwrap_or(NonZeroU16::MIN);
        let first = ShardIndex(hello.shard.0 << self.bits(shards));
        hello.shard = wanted.filter(|wanted| self.shard(*wanted, shards) == hello.shard).unwrap_or(first);
        hello.shards = self.count(shards).get();
        self.apply_to_topology(&mut hello.topology);
    }

    /// Makes the request of a feed one for the real shard. The first alias gets the shard's keys, and the others get only
    /// its watermarks. Returns false, and changes nothing, if the client does not use the current aliases.
    pub fn resolve(self, filter: &mut FeedFilter, shards: NonZeroU16) -> bool {
        if filter.shards != self.count(shards) {
            return false;
        }
        let shard = self.shard(ShardIndex(filter.shard), shards);
        if filter.shard != shard.0 << self.bits(shards) {
            let token = filter.selection.tokens.first;
            filter.selection.tokens = TokenRange { first: token, last: token };
        }
        (filter.shard, filter.shards) = (shard.0, shards);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::VNode;

    #[test]
    fn the_shard_that_an_old_client_computes_is_an_alias_of_the_right_one() {
        for (split, shards) in [(1, 2), (1, 3), (3, 16), (6, 12), (2, 1)] {
            let bits = VNodeBits::new(6).and_then(|bits| bits.split_by(split)).expect("they are in range");
            let shards = NonZeroU16::new(shards).expect("not zero");
            let aliases = ShardAliases::of(SPLIT_SINCE_VERSION - 1, bits).expect("the ring is split");
            for vnode in bits.vnodes() {
                let VNode(number) = vnode;
                let computed = ShardIndex(number % aliases.count(shards));
                assert_eq!(aliases.shard(computed, shards), bits.shard_of(vnode, shards), "{vnode:?} of {bits:?}");
            }
            assert!(ShardAliases::of(SPLIT_SINCE_VERSION, bits).is_none());
        }
    }
}
