//! Chooses the number of vnodes for a new cluster, so that all shards of a node store about the same number.
//!
//! A shard stores whole vnodes, so too few vnodes load the shards unevenly: with 1,024 vnodes on 15 nodes of 16 shards,
//! the fullest shard has 1.4 times the mean. More vnodes mean a larger topology and more repair comparisons, so the
//! smallest sufficient number is chosen.

use core::num::NonZeroU16;

use super::{Ring, RingNode, VNode, VNodeBits};

/// The limit on shard imbalance within a node: the load of its fullest shard, in thousandths of its mean shard load.
/// Imbalance between nodes can add another 4 % at most.
const FULLEST_PERMILLE_MAX: usize = 1100;

/// Returns the smallest number of vnode bits, at least `least`, with which a new ring of `nodes` loads the shards
/// evenly. `copies` is the replication factor. If no number is even enough, returns the one that gives the most even
/// load.
pub fn bits_for_even_shards(least: VNodeBits, nodes: &[RingNode], shards: NonZeroU16, copies: u8) -> VNodeBits {
    let mut best = (usize::MAX, least);
    for bits in (least.get()..).map_while(VNodeBits::new) {
        // Skip this size if no ring can be built. Either there are more nodes than vnodes, or a name is invalid.
        // Cluster creation reports an invalid name later.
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

/// Returns the number of vnodes that each shard stores, as a flat list with the shards of each node next to each other.
fn held_by_shards(ring: &Ring, shards: NonZeroU16, copies: u8) -> Vec<usize> {
    let count = usize::from(shards.get());
    let mut held = vec![0; ring.nodes().len() * count];
    for vnode in (0..ring.bits().count()).map(|vnode| VNode(vnode as u16)) {
        for node in ring.preference_list(vnode).iter().take(copies.into()).filter_map(|id| ring.place(*id)) {
            held[node * count + usize::from(ring.bits().shard_of(vnode, shards).0)] += 1;
        }
    }
    held
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::plan::tests::nodes_in_racks;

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
