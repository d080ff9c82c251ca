//! Maps a vnode to the shard that owns it within a node. The mapping is computed, never sent. Data directories use the
//! same rule.

use core::num::NonZeroU16;

use super::VNode;
use crate::node::ShardIndex;

/// The shard that owns `vnode` in a node with `shards` shards. Vnodes are assigned round-robin.
pub fn shard_of(vnode: VNode, shards: NonZeroU16) -> ShardIndex {
    ShardIndex(vnode.0 % shards.get())
}
