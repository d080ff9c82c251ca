//! Makes the initial assignment of vnodes for a new ring, before the ring is balanced.
//!
//! In each round every node gets one vnode, in a different order each time. So a node has varying neighbours, and if it
//! fails, its requests spread over many other nodes.
//!
//! Within a node, a vnode's shard is its number modulo the shard count. To load the shards equally, each vnode goes to
//! a node that has few vnodes whose numbers leave the same remainder.

use crate::ring::VNodeBits;

/// Each node's vnodes are spread over so many remainders. Any shard count that divides this number gets an even load.
const REMAINDERS: usize = 48;

/// Returns the initial owner of each vnode. Nodes with weight 0 get no vnodes, and all other nodes get equal shares.
pub(super) fn deal(bits: VNodeBits, weights: &[u16]) -> Vec<u16> {
    let members: Vec<u16> = (0..).zip(weights).filter(|(_, weight)| **weight > 0).map(|(node, _)| node).collect();
    let mut remainders = vec![[0_u16; REMAINDERS]; weights.len()];
    let mut chance = 0_u64;
    let mut waiting = Vec::new();
    let deal_one = |vnode: usize| {
        if waiting.is_empty() {
            waiting.clone_from(&members);
        }
        // Knuth's linear congruential generator (MMIX). Only its upper bits are random enough to use.
        chance = chance.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let first = (chance >> 33) as usize % waiting.len();
        let crowd = |place: &usize| remainders[usize::from(waiting[*place])][vnode % REMAINDERS];
        let place = (first..waiting.len()).chain(0..first).min_by_key(crowd).expect("somebody waits");
        let owner = waiting.swap_remove(place);
        remainders[usize::from(owner)][vnode % REMAINDERS] += 1;
        owner
    };
    (0..bits.count()).map(deal_one).collect()
}
