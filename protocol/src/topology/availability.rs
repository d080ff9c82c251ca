//! Computes which requests the reachable nodes can serve, and how many more nodes can fail.
//!
//! The result is used to plan a topology change, to decide whether to refuse it, and to report the cluster's status.

use std::collections::{BTreeMap, BTreeSet};

use crate::node::NodeId;
use crate::ring::{Ring, VNode};
use crate::view::{ConflictPolicy, Keyspace};
use crate::wire::request::{Level, QuorumKind};

/// The availability of a ring's keyspaces, given the nodes that answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Availability {
    /// The number of virtual nodes that lack a reachable majority of replicas for at least one keyspace.
    pub vnodes_below_quorum: usize,
    /// How many more nodes can fail at once, in the worst case, while every key keeps a majority of its replicas.
    pub spare_nodes: usize,
    /// True if a majority of each key's replicas still answers when any one rack fails.
    pub has_spare_rack: bool,
    /// The keyspace that would be the first to lose a majority of some key's replicas if more nodes failed.
    pub weakest: Option<String>,
    /// The default consistency levels that cannot be met for some keys.
    pub refused: BTreeSet<RefusedDefault>,
}

/// A keyspace's default consistency level that cannot be met, because too few replicas answer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RefusedDefault {
    pub keyspace: String,
    /// True for the default write level, false for the default read level.
    pub is_write: bool,
}

/// The worst availability among all virtual nodes, for one replication factor N.
#[derive(Clone, Copy, Debug)]
struct Worst {
    copies: u8,
    answering: u8,
    /// The number of reachable nodes that count towards a sloppy quorum: replicas, and fallback nodes that can store
    /// hints.
    standing_in: u8,
    /// How many more replicas answer than a majority requires.
    spare: u8,
    /// True if a majority of the replicas would still answer after losing the rack with the most answering replicas.
    has_spare_rack: bool,
}

impl Availability {
    /// Computes the availability of `keyspaces` on `ring`. `answers` tells whether a node answers for a virtual node.
    pub fn of(ring: &Ring, keyspaces: &[Keyspace], answers: impl Fn(VNode, NodeId) -> bool) -> Availability {
        let racks: BTreeMap<NodeId, &str> = ring.nodes().iter().map(|node| (node.id, node.rack.as_str())).collect();
        let mut worst: BTreeMap<u8, Worst> = BTreeMap::new();
        let mut vnodes_below_quorum = 0;
        let sizes: BTreeSet<u8> = keyspaces.iter().map(|keyspace| keyspace.replicas).collect();
        for vnode in (0..ring.bits().count()).map(|vnode| VNode(vnode as u16)) {
            let list = ring.preference_list(vnode);
            let answering: Vec<bool> = list.iter().map(|node| answers(vnode, *node)).collect();
            let mut is_below = false;
            for size in &sizes {
                let served = serve(list, &answering, *size, &racks);
                is_below |= served.answering <= served.copies / 2;
                worst.entry(*size).and_modify(|worst| worst.take(served)).or_insert(served);
            }
            vnodes_below_quorum += usize::from(is_below);
        }
        let of = |keyspace: &Keyspace| worst[&keyspace.replicas];
        let weakest = keyspaces.iter().min_by_key(|keyspace| of(keyspace).spare);
        Availability {
            vnodes_below_quorum,
            spare_nodes: weakest.map_or(0, |keyspace| of(keyspace).spare.into()),
            has_spare_rack: worst.values().all(|worst| worst.has_spare_rack),
            weakest: weakest.map(|keyspace| keyspace.name.clone()),
            refused: keyspaces.iter().flat_map(|keyspace| refused(keyspace, of(keyspace))).collect(),
        }
    }
}

impl Worst {
    fn take(&mut self, other: Worst) {
        self.answering = self.answering.min(other.answering);
        self.standing_in = self.standing_in.min(other.standing_in);
        self.spare = self.spare.min(other.spare);
        self.has_spare_rack &= other.has_spare_rack;
    }
}

/// Computes the availability of one virtual node, whose replicas are the first `size` nodes of its preference list.
fn serve(list: &[NodeId], answering: &[bool], size: u8, racks: &BTreeMap<NodeId, &str>) -> Worst {
    let copies = list.len().min(size.into());
    let mut by_rack: BTreeMap<&str, u8> = BTreeMap::new();
    for (node, _) in list[..copies].iter().zip(answering).filter(|(_, answers)| **answers) {
        *by_rack.entry(racks.get(node).copied().unwrap_or_default()).or_default() += 1;
    }
    let (copies, count) = (copies as u8, by_rack.values().sum::<u8>());
    let majority = copies / 2 + 1;
    Worst {
        copies,
        answering: count,
        standing_in: answering.iter().filter(|answers| **answers).count() as u8,
        spare: count.saturating_sub(majority),
        has_spare_rack: majority <= count - by_rack.values().max().copied().unwrap_or(0),
    }
}

/// Returns those of the keyspace's default consistency levels that cannot be met. `worst` describes its least available
/// virtual node.
fn refused(keyspace: &Keyspace, worst: Worst) -> Vec<RefusedDefault> {
    if keyspace.policy == ConflictPolicy::Register {
        return Vec::new(); // Registers always use majorities.
    }
    let may_stand_in = keyspace.quorum != QuorumKind::Strict;
    let answering = if may_stand_in { worst.standing_in } else { worst.answering };
    let is_refused = |level: Level| level.required(worst.copies).is_none_or(|required| answering < required);
    let levels = [(keyspace.read, false), (keyspace.write, true)].into_iter().filter(|(level, _)| is_refused(*level));
    levels.map(|(_, is_write)| RefusedDefault { keyspace: keyspace.name.clone(), is_write }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::{RingNode, VNodeBits};

    /// The nodes a, b, … are in the given racks, and those in `away` do not answer.
    fn judge(racks: &[&str], away: &[&str], keyspaces: &[Keyspace]) -> Availability {
        let nodes = ["a", "b", "c", "d", "e", "f"].into_iter().zip(racks);
        let nodes = nodes.map(|(name, rack)| RingNode::new(name, rack)).collect();
        let ring = Ring::lay_out(VNodeBits::new(6).expect("few"), nodes).expect("a ring");
        Availability::of(&ring, keyspaces, |_, node| !away.iter().any(|name| NodeId::of_name(name) == node))
    }

    fn keyspace(name: &str, replicas: u8) -> Keyspace {
        Keyspace::new(name, replicas, ConflictPolicy::Lww)
    }

    /// The number of nodes that may fail, and whether a rack may.
    fn spare(racks: &[&str], away: &[&str], replicas: u8) -> (usize, bool) {
        let found = judge(racks, away, &[keyspace("default", replicas)]);
        (found.spare_nodes, found.has_spare_rack)
    }

    #[test]
    fn as_many_nodes_may_fail_as_every_key_can_lose() {
        assert_eq!(spare(&["r"], &[], 3), (0, false));
        assert_eq!(spare(&["r", "s"], &[], 3), (0, false), "two copies, and both are a majority");
        assert_eq!(spare(&["r", "s", "t"], &[], 3), (1, true));
        assert_eq!(spare(&["r", "s", "t"], &["c"], 3), (0, false));
        assert_eq!(spare(&["r", "r", "r"], &[], 3), (1, false));
        assert_eq!(spare(&["r", "r", "s", "s", "t", "t"], &[], 3), (1, true), "a rack of two is one copy of each key");
        assert_eq!(spare(&["r", "s", "t", "u", "v"], &[], 5), (2, true));
    }

    #[test]
    fn the_keyspace_with_the_fewest_copies_decides_and_is_named() {
        let found = judge(&["r", "s", "t"], &[], &[keyspace("default", 3), keyspace("scratch", 1)]);
        assert_eq!((found.spare_nodes, found.weakest.as_deref()), (0, Some("scratch")));
        assert_eq!(found.vnodes_below_quorum, 0);
        let found = judge(&["r", "s", "t"], &["a", "b"], &[keyspace("default", 3)]);
        assert_eq!((found.vnodes_below_quorum, found.spare_nodes), (64, 0));
    }

    #[test]
    fn a_default_level_is_refused_that_too_few_replicas_can_serve() {
        let refused = |away: &[&str], write, quorum| -> Vec<bool> {
            let keyspace = Keyspace { write, quorum, ..keyspace("carts", 3) };
            judge(&["r", "s", "t", "u"], away, &[keyspace])
                .refused
                .into_iter()
                .map(|refused| refused.is_write)
                .collect()
        };
        let none: Vec<bool> = Vec::new();
        assert_eq!(refused(&["a"], Level::Quorum, QuorumKind::Strict), none);
        assert_eq!(refused(&["a"], Level::All, QuorumKind::Strict), [true]);
        assert_eq!(refused(&["a"], Level::All, QuorumKind::Sloppy), none, "another node stands in");
        assert_eq!(refused(&["a", "b"], Level::Count(3), QuorumKind::Sloppy), [true]);
        let both = judge(&["r", "s"], &[], &[Keyspace { write: Level::Count(3), ..keyspace("carts", 3) }]);
        assert_eq!(both.refused.len(), 1, "there are only two replicas: {both:?}");
    }
}
