//! Properties of plans, for rings of many shapes that were changed repeatedly.

use proptest::prelude::*;

use super::*;
use crate::ring::Ring;

const COPIES: u8 = 3;

/// This many nodes in each rack, named after it.
pub(in crate::ring) fn nodes_in_racks(racks: &[(&str, usize)]) -> Vec<RingNode> {
    let rack_nodes = |(rack, count): &(&str, usize)| {
        let rack = (*rack).to_owned();
        (0..*count).map(move |place| RingNode::new(&format!("{rack}{place:03}"), &rack))
    };
    racks.iter().flat_map(rack_nodes).collect()
}

/// A cluster whose members change.
struct Cluster {
    bits: VNodeBits,
    nodes: Vec<RingNode>,
    owners: Vec<u16>,
}

/// The result of a change.
#[derive(Debug)]
struct Outcome {
    steps: usize,
    /// Moved copies, relative to the sum of what nodes had too much or too little.
    moves: f64,
    /// The fullest node relative to its quota.
    imbalance: f64,
}

impl Cluster {
    fn new(bits: u8, racks: &[(&str, usize)], weights: &[u16]) -> Cluster {
        let mut cluster =
            Cluster { bits: VNodeBits::new(bits).expect("valid"), nodes: nodes_in_racks(racks), owners: Vec::new() };
        cluster.owners = cluster.plan(weights).steps.pop().expect("a new ring is one step");
        cluster
    }

    fn plan(&self, weights: &[u16]) -> RingPlan {
        plan(self.bits, &self.nodes, weights, &vec![NonZeroU16::MIN; weights.len()], &self.owners, COPIES)
    }

    fn ring(&self, owners: &[u16]) -> Ring {
        Ring::from_owners(self.bits, self.nodes.clone(), owners).expect("a plan's owners make a ring")
    }

    /// Applies the steps to these weights, and checks each of them.
    fn change(&mut self, weights: &[u16]) -> Outcome {
        let plan = self.plan(weights);
        let mut moves = 0;
        for owners in &plan.steps {
            moves += check_step(&self.ring(&self.owners), &self.ring(owners));
            self.owners.clone_from(owners);
        }
        assert_eq!(moves, plan.moves.len());
        let is_owner = |node: u16| self.owners.contains(&node);
        assert!((0..).zip(weights).all(|(node, weight)| is_owner(node) == (*weight > 0)), "all have come or gone");
        let held: Vec<usize> = self.ring(&self.owners).shares(COPIES.into()).iter().map(|share| share.held).collect();
        assert_eq!(held, plan.shares.iter().map(|share| share.held_after).collect::<Vec<usize>>());
        assert_eq!(self.plan(weights).steps.len(), 0, "who has done all has nothing to do");

        let lacked = |share: &PlannedShare| share.held_possible.saturating_sub(share.held_before);
        let too_much = |share: &PlannedShare| share.held_before.saturating_sub(share.held_possible);
        let least: usize = plan.shares.iter().map(lacked).sum::<usize>().max(plan.shares.iter().map(too_much).sum());
        let fill = |share: &PlannedShare| share.held_after as f64 / share.held_possible.max(1) as f64;
        Outcome {
            steps: plan.steps.len(),
            moves: moves as f64 / least.max(1) as f64,
            imbalance: plan.shares.iter().map(fill).fold(0.0, f64::max),
        }
    }
}

/// Checks that no vnode changes two copies, and that none has two in one rack while there are enough. Returns the
/// number of moved copies.
fn check_step(old: &Ring, new: &Ring) -> usize {
    let mut moves = 0;
    let owns = |node: &&RingNode| new.owners().iter().any(|owner| new.nodes()[usize::from(*owner)].id == node.id);
    let mut racks: Vec<&str> = new.nodes().iter().filter(owns).map(|node| node.rack.as_str()).collect();
    racks.sort_unstable();
    racks.dedup();
    for vnode in (0..old.bits().count()).map(|vnode| VNode(vnode as u16)) {
        let [old_list, list] = [old, new].map(|ring| {
            let list = ring.preference_list(vnode);
            &list[..list.len().min(COPIES.into())]
        });
        let come = list.iter().filter(|id| !old_list.contains(id)).count();
        let gone = old_list.iter().filter(|id| !list.contains(id)).count();
        assert!(come <= 1 && gone <= 1, "{vnode:?}: {old_list:?} becomes {list:?} in one step");
        moves += come;
        let mut met: Vec<&str> = list.iter().map(|id| new.node(*id).expect("a member").rack.as_str()).collect();
        met.sort_unstable();
        met.dedup();
        assert_eq!(met.len(), racks.len().min(list.len()), "{vnode:?} has two copies in one rack");
    }
    moves
}

/// Weight 1 for the first `count` of `nodes`, 0 for the others.
fn first(count: usize, nodes: usize) -> Vec<u16> {
    (0..nodes).map(|node| u16::from(node < count)).collect()
}

#[test]
fn little_moves_and_balance_stays_when_nodes_come_and_go() {
    for (bits, counts) in [(10, &[1, 2, 3, 4, 5, 3, 4][..]), (10, &[10, 11, 10, 9]), (10, &[30, 31]), (11, &[100, 99])]
    {
        let nodes = *counts.iter().max().expect("some");
        let mut cluster = Cluster::new(bits, &[("a", nodes)], &first(counts[0], nodes));
        for change in counts.windows(2) {
            let outcome = cluster.change(&first(change[1], nodes));
            assert!(outcome.moves <= 1.05 && outcome.imbalance <= 1.05, "{change:?} of {counts:?}: {outcome:?}");
            assert!(outcome.steps == 1 || change[0].abs_diff(change[1]) > 1, "{change:?} of {counts:?}: {outcome:?}");
        }
    }
}

#[test]
fn racks_and_weights_are_kept_too() {
    for (racks, before, after) in [
        (&[("a", 3), ("b", 2), ("c", 2)][..], &[1, 1, 0, 1, 1, 1, 1][..], &[1, 1, 1, 1, 1, 1, 1][..]),
        (&[("a", 3), ("b", 3), ("c", 3)], &[1, 1, 0, 1, 1, 0, 1, 1, 0], &[1; 9]),
        (&[("a", 2), ("b", 5)], &[1, 1, 1, 1, 1, 1, 0], &[1; 7]),
        (&[("a", 2), ("b", 2), ("c", 2)], &[1, 1, 1, 1, 0, 0], &[1; 6]),
        (&[("a", 6)], &[1; 6], &[1, 2, 1, 2, 1, 2]),
        (&[("a", 2), ("b", 2), ("c", 2)], &[1; 6], &[1, 2, 1, 2, 1, 2]),
    ] {
        let mut cluster = Cluster::new(10, racks, before);
        let outcome = cluster.change(after);
        assert!(outcome.moves <= 1.05 && outcome.imbalance <= 1.05, "{racks:?} to {after:?}: {outcome:?}");
    }
}

#[test]
fn a_third_rack_finds_room_between_two_that_alternate() {
    let nodes = nodes_in_racks(&[("a", 2), ("b", 2), ("c", 1)]);
    let bits = VNodeBits::new(8).expect("valid");
    let owners = [0, 2, 1, 3].into_iter().cycle().take(bits.count()).collect();
    let outcome = Cluster { bits, nodes, owners }.change(&[1; 5]);
    assert!(outcome.imbalance <= 1.05, "{outcome:?}");
}

#[test]
fn a_node_with_hardly_any_vnodes_can_leave() {
    let mut cluster = Cluster::new(8, &[("a", 4)], &first(3, 4));
    cluster.owners[7] = 3;
    assert_eq!(cluster.change(&first(3, 4)).steps, 1);
}

#[test]
fn a_plan_names_the_racks_that_cannot_be_balanced() {
    let cluster = Cluster::new(8, &[("a", 4), ("b", 2), ("c", 2)], &[1; 8]);
    let rack = |name: &str, held_wanted| UnevenRack { rack: name.into(), held_wanted, held_possible: 256 };
    assert_eq!(cluster.plan(&[1; 8]).uneven_racks, [rack("a", 384), rack("b", 192), rack("c", 192)]);
    assert_eq!(cluster.plan(&[1, 1, 0, 0, 1, 1, 1, 1]).uneven_racks, []);
}

#[test]
fn every_shard_of_a_node_owns_its_share() {
    for (counts, shards) in [(&[3, 4, 5, 4][..], 8), (&[3, 4], 6), (&[10, 11], 6), (&[7, 6], 4), (&[50, 51], 4)] {
        let nodes = *counts.iter().max().expect("some");
        let mut cluster = Cluster::new(10, &[("a", nodes)], &first(counts[0], nodes));
        for count in counts {
            cluster.change(&first(*count, nodes));
            let mut owned = vec![0; nodes * shards];
            for (vnode, owner) in cluster.owners.iter().enumerate() {
                owned[usize::from(*owner) * shards + vnode % shards] += 1;
            }
            let fair = cluster.owners.len() / (count * shards);
            let most = owned.iter().max().expect("some");
            assert!(*most <= fair + fair / 3 + 4, "{count} nodes of {shards} shards: {most} against {fair}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 6, ..ProptestConfig::default() })]

    #[test]
    fn members_may_come_and_go_in_any_order(
        racks in prop::sample::select(vec![&[("a", 7)][..], &[("a", 2), ("b", 2), ("c", 2)]]),
        changes in prop::collection::vec(any::<prop::sample::Index>(), 3),
    ) {
        let nodes = racks.iter().map(|(_, count)| count).sum();
        let mut weights = vec![1; nodes];
        let mut cluster = Cluster::new(10, racks, &weights);
        for change in changes {
            let node = change.index(nodes);
            if weights[node] == 0 || weights.iter().filter(|weight| **weight > 0).count() > 3 {
                weights[node] = 1 - weights[node];
            }
            let outcome = cluster.change(&weights);
            prop_assert!(outcome.imbalance <= 1.05, "{weights:?}: {outcome:?}");
        }
        prop_assert!(cluster.change(&vec![1; nodes]).imbalance <= 1.05);
    }

    /// The counts that a draft updates with each change equal those of a full walk around the ring.
    #[test]
    fn a_draft_counts_what_a_ring_does(
        racks in prop::collection::vec(0_u8..4, 1..7),
        changes in prop::collection::vec((0_usize..16, any::<prop::sample::Index>()), 1..40),
        copies in 1_usize..6,
    ) {
        let node = |(number, rack): (usize, &u8)| RingNode::new(&format!("n{number}"), &format!("r{rack}"));
        let nodes: Vec<RingNode> = racks.iter().enumerate().map(node).collect();
        let racks = rack_indexes(&nodes);
        let mut draft = Draft::without_quotas(vec![0; 16], racks, copies);
        for (vnode, heir) in changes {
            draft.give(vnode, heir.index(nodes.len()) as u16);
            let ring = Ring::from_owners(VNodeBits::new(4).expect("valid"), nodes.clone(), draft.owners()).expect("a ring");
            for (node, share) in (0..).zip(ring.shares(copies)) {
                prop_assert_eq!((draft.owned(node), draft.held(node)), (share.owned as i64, share.held as i64));
            }
        }
    }
}
