//! Advises whether the cluster needs another node, based on the use of all members over the last day. Also
//! estimates the effect of adding a node.

use std::collections::BTreeSet;

use rondo_common::admin_api::cluster::{Advice, AdviceReport, MemberTrend, NewNodeEstimate};
use rondo_common::admin_api::insight::Unanswered;
use rondo_protocol::access::NodeKey;
use rondo_protocol::topology::{Goal, Member, Topology, TopologyChange};
use rondo_shards::NodeStatus;

use super::moves::{balanced, move_plan};
use super::pace::member_shards;
use super::space::ClusterSpace;
use crate::admin::refusals::{Refusal, conflict, silent};

/// Placeholder name of the hypothetical new node.
const NEWCOMER: &str = "another-node";
/// The placeholder name of a new rack for the hypothetical additional node.
const NEW_RACK: &str = "another-rack";
/// The CPU or disk utilisation at or above which adding a node is advised. The remaining capacity is headroom for
/// taking over the load of a failed node.
const FULL: f64 = 0.7;
/// Removing a node is advised if the CPU and disk utilisation would stay below this fraction without it.
const IDLE: f64 = 0.2;
/// Adding a node is advised if a disk will be full within this many seconds, because moving keys takes time and space.
const FULL_SOON: u64 = 7 * 86_400;

/// Decides whether to advise adding or removing a node. `core` and `disk` are the CPU and disk utilisation, from 0 to
/// 1. `nodes` is the number of nodes, and `copies` the number of replicas per key.
fn judge(core: f64, disk: f64, nodes: usize, copies: usize) -> Advice {
    let fuller = core.max(disk);
    match () {
        () if FULL <= fuller => Advice::Add,
        () if copies < nodes && fuller * (nodes as f64) / (nodes as f64 - 1.0) < IDLE => Advice::Remove,
        () => Advice::Stay,
    }
}

/// Judges the `trends` of all members. One busy member among idle ones needs another remedy than a node, so the cores
/// count by their mean. One full disk is enough. A member that is unknown or still filling up forbids a removal.
fn judge_all(trends: &[MemberTrend], is_complete: bool, nodes: usize, copies: usize) -> Advice {
    let most = |of: fn(&MemberTrend) -> f64| trends.iter().map(of).fold(0.0, f64::max);
    let (core, disk) = (most(|trend| trend.core_share), most(|trend| trend.disk_share));
    let mean_core = trends.iter().map(|trend| trend.core_share).sum::<f64>() / trends.len().max(1) as f64;
    let full_in = trends.iter().filter_map(|trend| trend.disk_full_in_seconds).min();
    match (judge(mean_core, disk, nodes, copies), judge(core, disk, nodes, copies)) {
        _ if full_in.is_some_and(|seconds| seconds <= FULL_SOON) => Advice::Add,
        (Advice::Add, _) => Advice::Add,
        (_, Advice::Remove) if is_complete && full_in.is_none() => Advice::Remove,
        _ => Advice::Stay,
    }
}

/// Judges the members, and plans the ring with one more node.
pub(super) fn advise(
    space: &ClusterSpace<'_>,
    status: &NodeStatus,
    (mut trends, unanswered): (Vec<MemberTrend>, Vec<Unanswered>),
) -> Result<AdviceReport, Refusal> {
    let topology = space.topology();
    // A member that has only joined is idle and empty, and says nothing about the others.
    let is_owner = |name: &str| {
        topology.members.iter().enumerate().any(|(index, member)| {
            member.name == name && topology.owners.iter().any(|owner| usize::from(*owner) == index)
        })
    };
    trends.retain(|trend| is_owner(&trend.name));
    let use_of = |trend: &MemberTrend| trend.core_share.max(trend.disk_share);
    let busiest = trends.iter().max_by(|one, other| use_of(one).total_cmp(&use_of(other))).ok_or_else(silent)?;
    let (node, core, disk) = (busiest.name.clone(), busiest.core_share, busiest.disk_share);
    let copies = topology.keyspaces.iter().map(|keyspace| keyspace.replicas).max().unwrap_or(1);
    let owners = topology.owners.iter().collect::<BTreeSet<_>>().len();
    let advice = judge_all(&trends, unanswered.is_empty(), owners, copies.into());
    let racks: BTreeSet<&str> = topology.members.iter().map(|member| member.rack.as_str()).collect();
    // The first of equally good racks is chosen. That is a new one if every node has its own.
    let is_apart = racks.len() == topology.members.len();
    let racks = is_apart.then_some(NEW_RACK).into_iter().chain(racks).chain((!is_apart).then_some(NEW_RACK));
    let join = |rack: &str| {
        let (name, peer_addr) = (NEWCOMER.to_owned(), "nowhere:0".to_owned());
        let key = topology.has_keys().then_some(NodeKey([0; 32]));
        let member = Member { name, disk: 1, rack: rack.to_owned(), peer_addr, weight: 1, since: 0, key };
        let joined = topology.amended(&TopologyChange::Join(member)).map_err(conflict)?;
        let goal = balanced(&joined, joined.goal(), &member_shards(&joined, status));
        Ok((rack.to_owned(), joined, goal))
    };
    // Try the new node in each rack. Choose the rack that minimises the largest number of virtual nodes on any one
    // node.
    let fullest = |(_, joined, goal): &(String, Topology, Goal)| {
        joined.plan(goal, &member_shards(joined, status)).shares.iter().map(|share| share.held_after).max()
    };
    let joined = racks.map(join).collect::<Result<Vec<_>, Refusal>>()?;
    let best = joined.into_iter().min_by_key(fullest);
    let (rack, joined, goal) = best.ok_or_else(|| conflict("the cluster has no members"))?;
    let moves = move_plan(&space.in_topology(&joined), &goal, status)?;
    let own = moves.members.iter().find(|member| member.name == node && member.kept_vnodes != 0);
    let left = own.map_or(1.0, |own| own.kept_vnodes_then as f64 / own.kept_vnodes as f64);
    let newcomer = NewNodeEstimate {
        rack: Some(rack).filter(|rack| rack != NEW_RACK),
        core_share: core * left,
        disk_share: disk * left,
        bytes: moves.bytes,
        seconds: moves.seconds,
        members: moves.members,
    };
    Ok(AdviceReport { node, advice, core_share: core, disk_share: disk, newcomer, trends, unanswered })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_is_fuller_decides_and_nobody_leaves_who_is_needed_for_copies() {
        for (core, disk, nodes, expected) in [
            (0.8, 0.1, 3, Advice::Add),
            (0.1, 0.75, 3, Advice::Add),
            (0.5, 0.5, 5, Advice::Stay),
            (0.05, 0.1, 5, Advice::Remove),
            (0.05, 0.18, 5, Advice::Stay),
            (0.01, 0.01, 3, Advice::Stay),
        ] {
            assert_eq!(judge(core, disk, nodes, 3), expected, "{core} {disk} {nodes}");
        }
    }

    #[test]
    fn one_busy_member_asks_for_no_node_and_one_filling_disk_does() {
        let advice = |members: [(f64, Option<u64>); 4], is_complete| {
            let trend = |(core_share, disk_full_in_seconds)| MemberTrend {
                name: String::new(),
                observed_seconds: 1,
                core_share,
                disk_share: 0.1,
                disk_full_in_seconds,
            };
            judge_all(&members.map(trend), is_complete, 4, 3)
        };
        let idle = (0.05, None);
        assert_eq!(advice([(0.8, None); 4], true), Advice::Add);
        assert_eq!(advice([(1.0, None), idle, idle, idle], true), Advice::Stay);
        assert_eq!(advice([(0.05, Some(86_400)), idle, idle, idle], true), Advice::Add);
        assert_eq!([true, false].map(|is_complete| advice([idle; 4], is_complete)), [Advice::Remove, Advice::Stay]);
    }
}
