//! Chooses the number of vnodes of a new cluster, so that the shards of each node keep about equally many.
//!
//! A shard keeps whole vnodes, so few vnodes make uneven shards: with 1,024 on 15 nodes of 16 shards, the fullest one
//! has 1.4 times the mean. More vnodes cost a larger topology and more comparisons, so the smallest sufficient number
//! is taken.

use core::num::NonZeroU16;

use super::{Ring, RingNode, VNode, VNodeBits, shard_of};

/// The maximum load of a node's fullest shard, in thousandths of the mean of its shards. Nodes differ by up to 4 %
/// more.
const FULLEST_PERMILLE_MAX: usize = 1100;

/// The smallest number of vnode bits, from `least` on, with which a new ring of `nodes` loads the shards evenly, for
/// keys with `copies` copies. If there is none, the number that gives the most even load.
pub fn bits_for_even_shards(least: VNodeBits, nodes: &[RingNode], shards: NonZeroU16, copies: u8) -> VNodeBits {
    let mut best = (usize::MAX, least);
    for bits in (least.get()..).map_while(VNodeBits::new) {
        // Fails with more nodes than vnodes, or with names that the founding refuses.
        let Ok(ring) = Ring::lay_out(bits, nodes.to_vec()) else { continue };
        let of_node = |held: &[usize]| {
            let (fullest, all) = (held.iter().max().unwrap_or(&0), held.iter().sum::<usize>());
            fullest * held.len() * 1000 / all.max(1)
        };
        let fullest = held_by_shards(&ring, shards, copies).chunks(shards.get().into()).map(of_node).max();
        match fullest.unwrap_or_default() {
            ..=FULLEST_PERMILLE_MAX => return bits,
            fullest if fullest < best.0 => best = (fullest, bits),
            _ => {}
        }
    }
    best.1
}

/// The number of vnodes that each shard keeps, node by node.
fn held_by_shards(ring: &Ring, shards: NonZeroU16, copies: u8) -> Vec<usize> {
    let count = usize::from(shards.get());
    let mut held = vec![0; ring.nodes().len() * count];
    for vnode in (0..ring.bits().count()).map(|vnode| VNode(vnode as u16)) {
        for node in ring.preference_list(vnode).iter().take(copies.into()).filter_map(|id| ring.place(*id)) {
            held[node * count + usize::from(shard_of(vnode, shards).0)] += 1;
        }
    }
    held
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::topology::tests::nodes_in_racks;

    /// The chosen bits for racks of these sizes, and the fullest shard relative to the mean of the cluster.
    fn founded(racks: &[usize], shards: u16) -> (u8, f64) {
        let racks: Vec<_> = ["a", "b", "c", "d", "e"].into_iter().zip(racks.iter().copied()).collect();
        let (nodes, shards) = (nodes_in_racks(&racks), NonZeroU16::new(shards).expect("not 0"));
        let bits = bits_for_even_shards(VNodeBits::DEFAULT, &nodes, shards, 3);
        let held = held_by_shards(&Ring::lay_out(bits, nodes).expect("a ring"), shards, 3);
        let mean = held.iter().sum::<usize>() as f64 / held.len() as f64;
        (bits.get(), held.into_iter().max().expect("there are shards") as f64 / mean)
    }

    #[test]
    fn the_fullest_shard_of_a_new_cluster_keeps_at_most_15_percent_more_than_the_mean() {
        let of_15_nodes = [&[5, 5, 5][..], &[15], &[3; 5]].map(|racks| (racks, 16));
        for (racks, shards) in of_15_nodes.into_iter().chain([(&[4, 4, 4][..], 32), (&[5, 5, 5], 12), (&[6], 8)]) {
            let (bits, fullest) = founded(racks, shards);
            assert!(fullest <= 1.15, "{racks:?} of {shards} shards: {fullest} with {bits} bits");
        }
        assert_eq!(founded(&[5, 5, 5], 16).0, 13);
    }

    #[test]
    fn small_clusters_keep_the_default() {
        for (racks, shards) in [(&[1][..], 64), (&[1, 1, 1], 16), (&[1; 5], 2), (&[5, 5, 5], 1)] {
            assert_eq!(founded(racks, shards).0, VNodeBits::DEFAULT.get(), "{racks:?} of {shards} shards");
        }
    }
}
