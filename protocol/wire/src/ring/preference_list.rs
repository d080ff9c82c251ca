//! The preference lists: for each vnode, the nodes that store its keys, in order.
//!
//! A vnode's list holds the distinct owners found by walking the ring forwards. The first node of each rack takes
//! precedence over the others.
//!
//! All lists are computed in one backward pass, using a move-to-front queue. At each vnode, its owner moves to the
//! front. The queue then holds the nodes in the order of a forward walk from that vnode.

use crate::node::NodeId;

/// The preference lists of all vnodes, in one flat vector.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct PreferenceLists {
    length: usize,
    nodes: Vec<NodeId>,
}

/// A node's ID and rack index, as needed to compute preference lists.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stop {
    pub(super) id: NodeId,
    pub(super) rack: usize,
}

impl PreferenceLists {
    /// Computes the preference list of each vnode from `owners`, which are indices in `stops`. Each list has
    /// `length_max` nodes, or all nodes that own a vnode if there are fewer.
    pub(super) fn walk(owners: &[u16], stops: &[Stop], length_max: usize) -> PreferenceLists {
        let mut queue = owners.to_vec();
        queue.sort_unstable();
        queue.dedup();
        let length = queue.len().min(length_max);
        let mut lists = PreferenceLists { length, nodes: vec![NodeId::default(); owners.len() * length] };
        // The ring wraps around, so the last vnodes' lists depend on the first vnodes. This extra pass only initializes
        // the order of the queue.
        for owner in owners.iter().rev() {
            move_to_front(&mut queue, *owner);
        }
        let mut is_rack_seen = vec![false; stops.len()];
        for (vnode, owner) in owners.iter().enumerate().rev() {
            move_to_front(&mut queue, *owner);
            is_rack_seen.fill(false);
            fill(&mut lists.nodes[vnode * length..][..length], &queue, stops, &mut is_rack_seen);
        }
        lists
    }

    #[inline]
    pub(super) fn of(&self, vnode: usize) -> &[NodeId] {
        &self.nodes[vnode * self.length..][..self.length]
    }

    #[inline]
    pub(super) fn length(&self) -> usize {
        self.length
    }
}

fn move_to_front(queue: &mut [u16], node: u16) {
    let place = queue.iter().position(|queued| *queued == node).expect("every owner stands in the queue");
    queue[..=place].rotate_right(1);
}

/// Fills one preference list from `queue`, in two passes. The first pass takes one node from each rack, and the second
/// takes the remaining nodes.
fn fill(list: &mut [NodeId], queue: &[u16], stops: &[Stop], is_rack_seen: &mut [bool]) {
    let mut filled = 0;
    for stop in queue.iter().map(|node| stops[usize::from(*node)]) {
        if filled == list.len() {
            return;
        }
        if !core::mem::replace(&mut is_rack_seen[stop.rack], true) {
            list[filled] = stop.id;
            filled += 1;
        }
    }
    let firsts = filled;
    for stop in queue.iter().map(|node| stops[usize::from(*node)]) {
        if filled == list.len() {
            return;
        }
        if !list[..firsts].contains(&stop.id) {
            list[filled] = stop.id;
            filled += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Node i is in the rack named by the i-th letter of `racks`; each digit of `owners` is a node.
    fn check(racks: &str, owners: &str, length: usize, expected: &[&str]) {
        let stop = |(id, rack): (u32, u8)| Stop { id: NodeId(id), rack: usize::from(rack - b'a') };
        let stops: Vec<Stop> = (0..).zip(racks.bytes()).map(stop).collect();
        let owners: Vec<u16> = owners.bytes().map(|digit| u16::from(digit - b'0')).collect();
        let lists = PreferenceLists::walk(&owners, &stops, length);
        for (vnode, expected) in expected.iter().enumerate() {
            let found: String = lists.of(vnode).iter().map(|node| node.0.to_string()).collect();
            assert_eq!(found, *expected, "vnode {vnode} of racks {racks}");
        }
    }

    #[test]
    fn the_walk_takes_each_node_once_and_wraps_around() {
        check("abc", "0120", 3, &["012", "120", "201", "012"]);
    }

    #[test]
    fn a_new_rack_goes_before_a_nearer_node() {
        check("aab", "012", 3, &["021", "120", "201"]);
        check("aabb", "0123", 3, &["021", "123", "203", "301"]);
    }

    #[test]
    fn one_rack_for_all_is_a_plain_walk() {
        check("aaa", "021", 3, &["021", "210", "102"]);
    }

    #[test]
    fn a_list_may_be_shorter_than_the_ring_has_nodes() {
        check("abab", "0123", 2, &["01", "12", "23", "30"]);
    }

    #[test]
    fn a_node_without_vnodes_is_on_no_list() {
        check("abc", "0202", 3, &["02", "20", "02", "20"]);
        check("aab", "1111", 3, &["1", "1", "1", "1"]);
    }
}
