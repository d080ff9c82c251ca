//! Counts the vnodes that each shard of each node keeps in a draft ring, and prices their imbalance.

use core::num::NonZeroU16;

use super::draft::Price;
use super::quota::{Quota, UNIT};
use crate::ring::{VNode, VNodeBits};

#[derive(Clone, Debug)]
pub(super) struct ShardLoads {
    bits: VNodeBits,
    nodes: Vec<NodeLoad>,
}

#[derive(Clone, Debug)]
struct NodeLoad {
    shards: NonZeroU16,
    /// The share of each shard, in [`UNIT`]s.
    share: i64,
    kept: Vec<i64>,
}

impl NodeLoad {
    /// The fewest and the most vnodes that a shard keeps without a cost. A share is rounded either way for free.
    fn bounds(&self, price: Price) -> (i64, i64) {
        let slack = self.share * price.shard_slack / UNIT;
        let least = (self.share / UNIT).min((self.share - slack + UNIT - 1) / UNIT);
        (least, ((self.share + UNIT - 1) / UNIT).max((self.share + slack) / UNIT))
    }
}

impl ShardLoads {
    /// `shards` and `quotas` are indexed by node.
    pub(super) fn new(bits: VNodeBits, shards: &[NonZeroU16], quotas: &[Quota]) -> ShardLoads {
        let load = |(shards, quota): (&NonZeroU16, &Quota)| {
            // Shards beyond the ring's size at its founding keep nothing.
            let used = usize::from(shards.get()).min(bits.unsplit().count());
            NodeLoad { shards: *shards, share: quota.held / used as i64, kept: vec![0; used] }
        };
        ShardLoads { bits, nodes: shards.iter().zip(quotas).map(load).collect() }
    }

    pub(super) fn shard_of(&self, node: u16, vnode: usize) -> usize {
        self.bits.shard_of(VNode(vnode as u16), self.nodes[usize::from(node)].shards).0.into()
    }

    pub(super) fn add(&mut self, node: u16, vnode: usize, change: i64) {
        let shard = self.shard_of(node, vnode);
        self.nodes[usize::from(node)].kept[shard] += change;
    }

    /// Returns how the cost changes if `shard` of `node` keeps `change` more vnodes. A leaving node has no such cost.
    pub(super) fn cost(&self, node: u16, shard: usize, change: i64, price: Price) -> i64 {
        let load = &self.nodes[usize::from(node)];
        let (least, most) = load.bounds(price);
        let cost = |kept: i64| (kept - most).max(0) * price.shard_over + (least - kept).max(0) * price.shard_under;
        if load.share == 0 { 0 } else { cost(load.kept[shard] + change) - cost(load.kept[shard]) }
    }

    /// The number of vnodes by which the shards of `node` exceed their bound.
    pub(super) fn excess(&self, node: u16, price: Price) -> i64 {
        let load = &self.nodes[usize::from(node)];
        let (_, most) = load.bounds(price);
        if load.share == 0 { 0 } else { load.kept.iter().map(|kept| (kept - most).max(0)).sum() }
    }

    /// The load of the fullest shard, in thousandths of its share.
    pub(super) fn fullest_permille(&self) -> usize {
        let of_node = |load: &NodeLoad| (load.kept.iter().max()? * UNIT * 1000).checked_div(load.share);
        self.nodes.iter().filter_map(of_node).max().unwrap_or(0) as usize
    }

    /// The smallest share of a shard, in whole vnodes.
    pub(super) fn smallest_share(&self) -> usize {
        let shares = self.nodes.iter().map(|load| load.share).filter(|share| 0 < *share);
        (shares.min().unwrap_or(0) / UNIT) as usize
    }
}
