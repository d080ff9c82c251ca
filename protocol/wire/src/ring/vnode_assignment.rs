//! Assigns the vnodes of a new ring to nodes.
//!
//! All nodes are arranged in one sequence, the *cycle*. It repeats around the ring, and gives each node one vnode per
//! repetition. The largest rack takes evenly spaced positions in the cycle first. The other racks take the free
//! positions in the same way. So a node is seldom next to a node of its own rack.
//!
//! Positions carry unequal load: a node next to a long stretch of nodes from one other rack replicates all their keys.
//! So the nodes of a rack rotate their positions from one repetition to the next.
//!
//! The cycle is also shifted by one vnode at several points around the ring. A vnode's shard is its number modulo the
//! shard count. Without the shifts, a node's vnodes would land on only some of its shards.
//!
//! The result must never change. A restore from backup creates the cluster again, and each data directory must get its
//! original vnodes. [`super::bits_for_even_shards`] evens out the load of the shards without changing this algorithm.

use super::{RingNode, VNodeBits};

/// The nodes of one rack, as indices.
type Rack = Vec<u16>;

/// One slot in the repeating pattern that assigns a new ring's vnodes to nodes. The pattern has one slot per node.
#[derive(Clone, Copy, Debug)]
struct Place {
    /// The index of the rack that fills this slot of the vnode assignment pattern.
    rack: usize,
    /// The index of this slot among its rack's slots in the vnode assignment pattern.
    member: usize,
}

/// The owner of each vnode, as index in `nodes`. Every node owns the same number, plus or minus one.
pub(super) fn assign_vnodes(bits: VNodeBits, nodes: &[RingNode]) -> Vec<u16> {
    let racks = nodes_by_rack(nodes);
    let places = order_cycle(&racks, nodes.len());
    let cycles = (bits.count() / places.len()).max(1);
    let moves = cycles.min(places.len());
    (0..bits.count())
        .map(|vnode| {
            let (cycle, place) = (vnode / places.len(), vnode % places.len());
            // Shift the node pattern as it repeats around the ring. An incomplete last repetition keeps the shift of
            // the previous one.
            let moved = cycle.min(cycles - 1) * moves / cycles;
            node_at(places[(place + moved) % places.len()], cycle, &racks)
        })
        .collect()
}

/// Returns the owner of one vnode in a new ring. Owners follow a pattern that repeats around the ring. The vnode is at
/// slot `place` in repetition number `cycle`.
///
/// The nodes of a rack rotate through that rack's slots, at a different rate for each rack. Neighbours therefore vary,
/// and a failed node's requests spread over many nodes.
fn node_at(place: Place, cycle: usize, racks: &[Rack]) -> u16 {
    let rack = &racks[place.rack];
    let change = cycle + cycle / rack.len() * place.rack;
    rack[(place.member + change) % rack.len()]
}

/// Builds the repeating pattern that assigns vnodes to nodes. It has one slot per node, and each rack's slots are
/// evenly spaced.
fn order_cycle(racks: &[Rack], nodes: usize) -> Vec<Place> {
    let mut places: Vec<Option<Place>> = vec![None; nodes];
    for (rack, members) in racks.iter().enumerate() {
        for member in 0..members.len() {
            let wanted = member * nodes / members.len();
            let free = (wanted..nodes).chain(0..wanted).find(|place| places[*place].is_none());
            places[free.expect("as many places as nodes")] = Some(Place { rack, member });
        }
    }
    places.into_iter().map(|place| place.expect("every place is taken")).collect()
}

/// Node indices by rack: larger racks first, then by name, so that the order depends only on the set of nodes.
fn nodes_by_rack(nodes: &[RingNode]) -> Vec<Rack> {
    let mut by_name: Vec<(&str, Rack)> = Vec::new();
    for (index, node) in (0u16..).zip(nodes) {
        match by_name.iter_mut().find(|(name, _)| *name == node.rack) {
            Some((_, rack)) => rack.push(index),
            None => by_name.push((&node.rack, vec![index])),
        }
    }
    by_name.sort_by(|(name_a, rack_a), (name_b, rack_b)| rack_b.len().cmp(&rack_a.len()).then(name_a.cmp(name_b)));
    by_name.into_iter().map(|(_, rack)| rack).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::topology::tests::nodes_in_racks;

    fn racks_of_the_first_cycle(racks: &[(&str, usize)]) -> String {
        let nodes = nodes_in_racks(racks);
        let first_cycle = &assign_vnodes(VNodeBits::DEFAULT, &nodes)[..nodes.len()];
        first_cycle.iter().map(|node| nodes[usize::from(*node)].rack.as_str()).collect()
    }

    #[test]
    fn racks_alternate_in_the_cycle() {
        for (racks, expected) in [
            (&[("a", 1), ("b", 1), ("c", 1)][..], "abc"),
            (&[("a", 2), ("b", 2), ("c", 2)], "abcabc"),
            (&[("a", 2), ("b", 1), ("c", 1)], "abac"),
            (&[("a", 2), ("b", 2), ("c", 1)], "ababc"),
            (&[("a", 1), ("b", 3), ("c", 2)], "bcbcba"),
            (&[("a", 4)], "aaaa"),
        ] {
            assert_eq!(racks_of_the_first_cycle(racks), expected, "{racks:?}");
        }
    }

    #[test]
    fn the_nodes_of_a_rack_change_places_and_neighbours() {
        let nodes = nodes_in_racks(&[("a", 2), ("b", 2)]);
        let owners = assign_vnodes(VNodeBits::DEFAULT, &nodes);
        let cycles: Vec<&[u16]> = owners.chunks(4).take(4).collect();
        assert_eq!(cycles, [[0, 2, 1, 3], [1, 3, 0, 2], [0, 3, 1, 2], [1, 2, 0, 3]]);
    }

    #[test]
    fn every_shard_of_a_node_owns_its_share() {
        let bits = VNodeBits::DEFAULT;
        for (nodes, shards) in [(3, 3), (3, 4), (4, 2), (4, 4), (4, 8), (6, 4), (8, 8), (4, 32), (12, 8), (16, 16)] {
            let owners = assign_vnodes(bits, &nodes_in_racks(&[("a", nodes)]));
            let mut owned = vec![0; nodes * shards];
            for (vnode, owner) in owners.iter().enumerate() {
                owned[usize::from(*owner) * shards + vnode % shards] += 1;
            }
            let fair = bits.count() / (nodes * shards);
            let most = owned.iter().max().expect("some");
            assert!(*most <= fair + fair / 4 + 2, "{nodes} nodes of {shards} shards: {most} against {fair}");
        }
    }
}
