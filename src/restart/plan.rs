//! Decides from the ring which members may be down together, and in which order they restart.

use std::collections::{BTreeMap, BTreeSet};

use rondo_common::admin_api::restart::{PlannedMember, RestartParams, RestartPlan, begin_with_one};
use rondo_protocol::node::NodeId;
use rondo_protocol::ring::{ReplicaGroup, VNode};
use rondo_protocol::topology::Availability;
use rondo_protocol::view::ClusterView;
use serde::{Deserialize, Serialize};

/// A member's answer to the check of its installed program.
#[derive(Serialize, Deserialize, Debug)]
pub(crate) struct CheckedMember {
    pub(crate) member: PlannedMember,
    pub(crate) is_due: bool,
    pub(crate) is_unfinished: bool,
}

/// Plans a new restart, or the rest of an unfinished one. All members must be made due before a new one takes a step.
pub(crate) fn plan(view: &ClusterView, checked: Vec<CheckedMember>, params: RestartParams) -> RestartPlan {
    let is_continued = !params.from_start && checked.iter().any(|member| member.is_unfinished);
    let (due, restarted): (Vec<_>, Vec<_>) = checked.into_iter().partition(|member| member.is_due || !is_continued);
    RestartPlan {
        steps: steps(view, due.into_iter().map(|checked| checked.member).collect(), params.one_by_one),
        restarted: restarted.into_iter().map(|checked| checked.member.name).collect(),
        downtime: unavoidable_downtime(view),
        is_continued,
    }
}

/// Divides `members` into steps. The first has one member. This node is in the last, so that it can report on all others.
fn steps(view: &ClusterView, members: Vec<PlannedMember>, one_by_one: bool) -> Vec<Vec<PlannedMember>> {
    let mut racks: BTreeMap<String, Vec<PlannedMember>> = BTreeMap::new();
    members.into_iter().for_each(|member| racks.entry(member.rack.clone()).or_default().push(member));
    let mut steps = Vec::new();
    for rack in racks.into_values() {
        let names: Vec<&str> = rack.iter().map(|member| member.name.as_str()).collect();
        if !one_by_one && 1 < names.len() && may_stop_together(view, &names) {
            steps.push(rack);
        } else {
            steps.extend(rack.into_iter().map(|member| vec![member]));
        }
    }
    steps.sort_by_key(|step| step.iter().any(|member| NodeId::of_name(&member.name) == view.me));
    steps.iter_mut().for_each(|step| step.sort_by_key(|member| NodeId::of_name(&member.name) == view.me));
    begin_with_one(&mut steps);
    steps
}

/// True if no request needs these members. During a move there is no proof, because a later ring may take over.
pub(crate) fn may_stop_together(view: &ClusterView, names: &[&str]) -> bool {
    view.next.is_none() && downtime(view, names).is_none()
}

/// Describes the requests that can fail even if only one member is down at a time.
fn unavoidable_downtime(view: &ClusterView) -> Option<String> {
    // All virtual nodes have the same number of replicas, so one owner stands for all.
    let owner = view.ring.preference_list(VNode(0)).iter().find(|node| !view.written_off.contains(node));
    downtime_without(view, &owner.into_iter().copied().collect())
}

/// Describes the requests that can fail while these members are down.
pub(crate) fn downtime(view: &ClusterView, names: &[&str]) -> Option<String> {
    downtime_without(view, &names.iter().map(|name| NodeId::of_name(name)).collect())
}

/// The comparisons by which this node receives new keys in the current step of a move. The steps may follow each other
/// for days, and the current replicas keep those keys, so a restart does not wait for them.
pub(super) fn comparisons_of_move(view: &ClusterView) -> u32 {
    if view.next.is_none() {
        return 0;
    }
    let sources = |group| {
        let placement = view.placement(group);
        let is_next = placement.next.places().any(|index| placement.nodes[index] == view.me);
        if is_next && !view.is_present_at(group, view.me) { u32::from(placement.ring.count()) } else { 0 }
    };
    let vnodes = (0..view.ring.bits().count()).map(|index| VNode(index as u16));
    vnodes.flat_map(|vnode| view.copies().map(move |copies| ReplicaGroup { vnode, copies })).map(sources).sum()
}

fn downtime_without(view: &ClusterView, down: &BTreeSet<NodeId>) -> Option<String> {
    let answers = |_: VNode, node: NodeId| !down.contains(&node);
    if view.vnodes_without_quorum(answers).next().is_some() {
        let weakest = Availability::of(&view.ring, &view.keyspaces, |_, _| true).weakest.unwrap_or_default();
        return Some(format!("keys of the keyspace {weakest} lack a majority of their replicas"));
    }
    let refused = Availability::of(&view.ring, &view.keyspaces, answers).refused.pop_first()?;
    let requests = if refused.is_write { "writes" } else { "reads" };
    Some(format!("{requests} of the keyspace {} cannot reach their level", refused.keyspace))
}

#[cfg(test)]
mod tests {
    use rondo_protocol::ring::{NextRing, Ring, RingNode, VNodeBits};
    use rondo_protocol::view::{ConflictPolicy, Keyspace};
    use rondo_protocol::wire::request::{Level, QuorumKind};

    use super::*;

    fn carts(replicas: u8) -> Keyspace {
        Keyspace::new("carts", replicas, ConflictPolicy::Lww)
    }

    /// The view of `a1`. The letter of a name is its rack.
    fn view(names: &str, keyspace: Keyspace) -> ClusterView {
        let nodes = names.split(' ').map(|name| RingNode::new(name, &name[..1])).collect();
        let ring = Ring::lay_out(VNodeBits::new(6).expect("few"), nodes).expect("a ring");
        ClusterView::new(1, 1, NodeId::of_name("a1"), ring, vec![keyspace])
    }

    fn planned(view: &ClusterView, one_by_one: bool) -> Vec<String> {
        let member = |node: &RingNode| {
            let (start_id, running, installed, program, installation) = Default::default();
            let (name, rack) = (node.name.clone(), node.rack.clone());
            PlannedMember { name, rack, start_id, running, installed, program, installation }
        };
        let steps = steps(view, view.ring.nodes().iter().map(member).collect(), one_by_one);
        steps.into_iter().map(|step| step.into_iter().map(|member| member.name).collect()).collect()
    }

    #[test]
    fn a_rack_is_one_step_only_where_the_ring_proves_it() {
        let mut spread = view("a1 a2 b1 b2 c1 c2", carts(3));
        assert_eq!(planned(&spread, false), ["b1", "b2", "c1c2", "a2a1"]);
        assert_eq!(planned(&spread, true), ["a2", "b1", "b2", "c1", "c2", "a1"]);
        assert_eq!(planned(&view("a1 a2 a3 b1", carts(3)), false), ["a2", "a3", "b1", "a1"]);
        spread.next = Some(NextRing::new(&spread.ring, spread.ring.clone(), vec![3]));
        assert_eq!(planned(&spread, false).len(), 6, "keys move");
    }

    #[test]
    fn a_keyspace_that_cannot_spare_a_node_is_named() {
        let of = |names, keyspace| unavoidable_downtime(&view(names, keyspace));
        assert_eq!(of("a1 b1 c1", carts(3)), None);
        let all = Keyspace { write: Level::All, quorum: QuorumKind::Strict, ..carts(3) };
        for (names, keyspace) in
            [("a1 b1", carts(3)), ("a1 b1 c1", carts(1)), ("a1 b1 c1", carts(2)), ("a1 b1 c1 d1", all)]
        {
            assert!(of(names, keyspace).is_some_and(|text| text.contains("carts")), "{names}");
        }
    }
}
