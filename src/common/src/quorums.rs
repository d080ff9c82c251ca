//! Formats messages about the cluster's fault tolerance, such as how many nodes it can lose. [`Availability`] computes
//! the numbers.

use std::collections::{BTreeMap, BTreeSet};

use rondo_protocol::node::NodeId;
use rondo_protocol::ring::Ring;
use rondo_protocol::topology::{Availability, RefusedDefault};
use rondo_protocol::view::Keyspace;

/// Describes in one sentence how many more nodes the cluster can lose while keeping its quorums.
pub fn can_lose(availability: &Availability) -> String {
    let Availability { vnodes_below_quorum, spare_nodes, has_spare_rack, weakest, .. } = availability;
    let keyspace = weakest.as_deref().unwrap_or_default();
    let nodes = match spare_nodes {
        _ if *vnodes_below_quorum == 1 => {
            return "1 virtual node has no quorum: requests for its keys are refused.".to_owned();
        }
        _ if 0 < *vnodes_below_quorum => {
            return format!("{vnodes_below_quorum} virtual nodes have no quorum: requests for their keys are refused.");
        }
        0 => return format!("No node can be lost: if one more fails, keys of {keyspace} have no quorum."),
        1 => "Any one node".to_owned(),
        nodes => format!("Any {nodes} nodes"),
    };
    let rack = if *has_spare_rack { ", or all nodes of any one rack," } else { "" };
    format!("{nodes}{rack} can be lost, and all keys keep their quorum.")
}

/// Formats a warning that too few replicas would remain for a keyspace's default consistency level. The warning
/// includes the fix.
pub fn refused_default(RefusedDefault { keyspace, is_write }: &RefusedDefault) -> String {
    let (requests, flag) = if *is_write { ("writes", "--write") } else { ("reads", "--read") };
    format!(
        "{requests} of {keyspace} would be refused for lack of replicas: lower the level with `rondo keyspace alter \
         {keyspace} {flag} quorum`"
    )
}

/// Returns the nodes that have lost data in more than half of their virtual nodes. `lost` gives the number of affected
/// virtual nodes for each node.
///
/// Callers treat such a node as entirely unavailable. They cannot be more precise, because only the node itself knows
/// which virtual nodes are affected.
pub fn emptied(ring: &Ring, keyspaces: &[Keyspace], lost: impl Iterator<Item = (NodeId, u32)>) -> BTreeSet<NodeId> {
    let lost: BTreeMap<NodeId, u32> = lost.filter(|(_, vnodes)| 0 < *vnodes).collect();
    if lost.is_empty() {
        return BTreeSet::new(); // The usual case, which avoids a pass over all virtual nodes.
    }
    let copies = keyspaces.iter().map(|keyspace| keyspace.replicas).max().unwrap_or(1);
    let shares = ring.shares(copies.into()).into_iter();
    // `held` is the number of virtual nodes that the node stores. If it is zero, the node has no data to lose.
    let is_emptied = |node, held| 0 < held && lost.get(&node).is_some_and(|vnodes| held < 2 * *vnodes as usize);
    shares.filter(|share| is_emptied(share.node, share.held)).map(|share| share.node).collect()
}

/// The names of the nodes that own no virtual nodes.
pub fn keyless(ring: &Ring) -> Vec<&str> {
    let shares = ring.nodes().iter().zip(ring.shares(1));
    shares.filter(|(_, share)| share.owned == 0).map(|(node, _)| node.name.as_str()).collect()
}

/// The names of the nodes that own more virtual nodes in `after` than in `before`. Both rings have the same members.
pub fn gaining<'a>(before: &'a Ring, after: &Ring) -> Vec<&'a str> {
    let shares = before.nodes().iter().zip(before.shares(1)).zip(after.shares(1));
    shares.filter(|((_, was), is)| was.owned < is.owned).map(|((node, _), _)| node.name.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rondo_protocol::ring::{NextRing, RingNode, VNodeBits};
    use rondo_protocol::view::{ClusterView, ConflictPolicy};

    #[test]
    fn while_keys_move_a_majority_has_to_answer_in_the_next_ring_too() {
        let bits = VNodeBits::new(6).expect("few");
        let ring = |names: &[&str]| {
            Ring::lay_out(bits, names.iter().map(|name| RingNode::new(name, name)).collect()).expect("a ring")
        };
        let keyspace = Keyspace::new("default", 3, ConflictPolicy::Lww);
        let mut view = ClusterView::new(1, 1, NodeId::of_name("a"), ring(&["a", "b", "c", "d", "e"]), vec![keyspace]);
        let without = |view: &ClusterView, away: &[&str]| {
            view.vnodes_without_quorum(|_, node| !away.iter().any(|name| NodeId::of_name(name) == node)).count()
        };
        assert_eq!((without(&view, &[]), without(&view, &["d"])), (0, 0));
        let before = without(&view, &["d", "e"]);
        assert!((1..64).contains(&before), "{before}");
        // In the next ring only three nodes store keys, so the two absent ones are a majority everywhere.
        let next = Ring::from_owners(
            bits,
            view.ring.nodes().to_vec(),
            &(0..64).map(|vnode| 2 + vnode % 3).collect::<Vec<u16>>(),
        );
        view.next = Some(NextRing::new(&view.ring, next.expect("a ring"), vec![3]));
        assert!(before < without(&view, &["d", "e"]));
    }

    #[test]
    fn a_majority_of_the_replicas_of_each_keyspace_has_to_answer() {
        let nodes = ["a", "b", "c"].map(|name| RingNode::new(name, name)).to_vec();
        let ring = Ring::lay_out(VNodeBits::new(6).expect("few"), nodes).expect("three nodes make a ring");
        let keyspace = |replicas| Keyspace::new(&format!("n{replicas}"), replicas, ConflictPolicy::Lww);
        let below = |replicas: &[u8], away: &[&str]| {
            let keyspaces: Vec<Keyspace> = replicas.iter().map(|replicas| keyspace(*replicas)).collect();
            let answers = |_, node| !away.iter().any(|name| NodeId::of_name(name) == node);
            Availability::of(&ring, &keyspaces, answers).vnodes_below_quorum
        };
        assert_eq!((below(&[3], &[]), below(&[3], &["a"]), below(&[3], &["a", "b"])), (0, 0, 64));
        let lost = [("a", 9), ("b", 40), ("c", 0)].map(|(name, vnodes)| (NodeId::of_name(name), vnodes));
        let emptied = emptied(&ring, &[keyspace(3)], lost.into_iter());
        assert_eq!(emptied, [NodeId::of_name("b")].into());
        // Each node stores a third of the keys with N = 1, and two thirds with N = 2.
        assert!((15..30).contains(&below(&[1, 3], &["a"])), "{}", below(&[1, 3], &["a"]));
        assert!((35..50).contains(&below(&[2], &["a"])), "{}", below(&[2], &["a"]));
    }
}
