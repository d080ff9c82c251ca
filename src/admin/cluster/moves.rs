//! Computes which data a change of the ring moves, and whether all keys keep their quorum meanwhile.

use std::collections::BTreeMap;

use rondo_protocol::ring::{Ring, RingShare};
use rondo_protocol::topology::{Availability, Goal, RefusedDefault, Topology};
use rondo_protocol::view::Keyspace;
use rondo_shards::NodeStatus;

use crate::admin::refusals::{Refusal, conflict};
use crate::admin::replicas::Answering;
use crate::admin_api::cluster::{FaultTolerance, MemberShares, MovePlan, PlannedMove};
use crate::quorums::{can_lose, refused_default};

/// Plans a rebalancing towards `aim`, the desired weights, racks and replica counts. Returns `aim` with its `steps`
/// filled in. The steps move as little data as possible while still distributing it evenly.
pub(super) fn balanced(topology: &Topology, aim: Goal) -> Goal {
    let steps = topology.plan(&aim).steps;
    if steps.is_empty() { Goal { steps: vec![topology.owners.clone()], ..aim } } else { Goal { steps, ..aim } }
}

/// Describes a rebalancing plan: the moves between members, their estimated bytes, and each member's share of the ring
/// afterwards.
pub(super) fn move_plan(topology: &Topology, goal: &Goal, status: &NodeStatus) -> Result<MovePlan, Refusal> {
    let moves = topology.moves(goal).map_err(conflict)?;
    let plan = topology.plan(goal);
    let name = |place: u16| topology.members[usize::from(place)].name.clone();
    let (now, then) = (shares(topology, &topology.standing())?, shares(topology, goal)?);

    // Estimate the bytes to move from this node's own data: assume that every replica of a virtual node has the average
    // size of those stored here.
    let bytes: u64 = status.shards.iter().map(|shard| shard.store.live_bytes + shard.store.memtable_bytes).sum();
    let own = topology.members.iter().position(|member| member.name == status.name);
    let own_copies = own.map_or(1, |own| now[own].held.max(1)) as u64;
    let bytes_of = |copies: u64| copies * bytes / own_copies;
    let mut flows: BTreeMap<(Option<u16>, u16), u64> = BTreeMap::new();
    moves.iter().for_each(|moved| *flows.entry((moved.from, moved.to)).or_default() += 1);
    let received = |to: u16| flows.iter().filter(|((_, other), _)| *other == to).map(|(_, copies)| copies).sum();
    let most: u64 = (0..topology.members.len() as u16).map(received).max().unwrap_or(0);
    // Estimate the transfer rate by assuming that the receiving node has the same settings as this node.
    let fill_rate: u64 = status.shards.iter().map(|shard| shard.stats.fill_bytes_a_second).sum();

    let members = topology.members.iter().enumerate().map(|(place, member)| MemberShares {
        name: member.name.clone(),
        kept_vnodes: now[place].held,
        kept_vnodes_then: then[place].held,
        kept_vnodes_wanted: plan.shares.get(place).map(|share| share.held_wanted),
        owned_vnodes: now[place].owned,
        owned_vnodes_then: then[place].owned,
    });
    let planned_move = |(&(from, to), &vnodes): (&(Option<u16>, u16), &u64)| PlannedMove {
        from: from.map(name),
        to: name(to),
        vnodes,
        bytes: bytes_of(vnodes),
    };
    let is_change = *goal != topology.goal();
    let copies = |goal: &Goal| -> Result<u8, Refusal> {
        Ok(goal.replicas.iter().copied().max().unwrap_or(1).min(last_ring(topology, goal)?.0.copies_max()))
    };
    Ok(MovePlan {
        planned_in_epoch: topology.epoch,
        epoch: None,
        steps: if is_change { goal.steps.len() } else { 0 },
        bytes: bytes_of(moves.len() as u64),
        seconds: bytes_of(most) / fill_rate.max(1),
        copies: Some(copies(&topology.standing())?),
        copies_then: Some(copies(goal)?),
        moves: flows.iter().map(planned_move).collect(),
        members: members.collect(),
        uneven_racks: plan.uneven_racks.iter().map(|rack| rack.rack.clone()).collect(),
        can_lose: None,
        space: Vec::new(),
    })
}

/// Computes the availability of all keys under the proposed topology `then`, given the nodes that are currently
/// reachable.
///
/// # Errors
/// Fails if any step of the change would leave more keys without a quorum. Also fails if, after any step, requests at
/// the default consistency level would stop succeeding.
pub(super) fn judge(topology: &Topology, then: &Topology, status: &NodeStatus) -> Result<Availability, Refusal> {
    let answering = Answering::of(status);
    // Evaluate quorums on the target ring, because requests must reach a quorum there both during and after a move.
    let judge = |topology: &Topology, goal: &Goal| -> Result<Availability, Refusal> {
        let (ring, keyspaces) = last_ring(topology, goal)?;
        Ok(Availability::of(&ring, &keyspaces, |vnode, node| answering.has(vnode, node)))
    };
    let now = judge(topology, &topology.standing())?;
    let goal = then.goal();
    let mut found = now.clone();
    for step in &goal.steps {
        found = judge(then, &Goal { steps: vec![step.clone()], ..goal.clone() })?;
        let absent: Vec<&str> = answering.absent.iter().map(|peer| peer.name.as_str()).collect();
        if now.vnodes_below_quorum < found.vnodes_below_quorum {
            let (lost, all) = (found.vnodes_below_quorum - now.vnodes_below_quorum, topology.vnode_bits.count());
            let remedy = match &absent[..] {
                [] => "some nodes still lack keys: wait until `rondo status` reports that all are in sync".to_owned(),
                absent => format!(
                    "{} does not answer: start it again, or run `rondo cluster leave` for it first",
                    absent.join(", ")
                ),
            };
            return Err(conflict(format!(
                "after this change, {lost} of {all} virtual nodes would have no quorum, because {remedy}"
            )));
        }
        let is_known = |refused: &&RefusedDefault| topology.keyspace(&refused.keyspace).is_some();
        if let Some(refused) = found.refused.difference(&now.refused).find(is_known) {
            return Err(conflict(refused_default(refused)));
        }
    }
    Ok(found)
}

pub(super) fn fault_tolerance(found: &Availability) -> FaultTolerance {
    FaultTolerance {
        nodes: found.spare_nodes,
        any_rack: found.has_spare_rack,
        text: can_lose(found),
        refused: found.refused.iter().map(refused_default).collect(),
    }
}

/// Computes each member's share of the ring once all steps of `goal` are complete. A share counts the virtual nodes
/// that the member owns, and those for which it holds a replica.
fn shares(topology: &Topology, goal: &Goal) -> Result<Vec<RingShare>, Refusal> {
    let (ring, keyspaces) = last_ring(topology, goal)?;
    let copies = keyspaces.iter().map(|keyspace| keyspace.replicas).max().unwrap_or(1);
    Ok(ring.shares(copies.into()))
}

pub(super) fn last_ring(topology: &Topology, goal: &Goal) -> Result<(Ring, Vec<Keyspace>), Refusal> {
    let mut then = topology.clone();
    then.next = None;
    then.owners = goal.steps.last().cloned().unwrap_or_default();
    then.members.iter_mut().zip(&goal.racks).for_each(|(member, rack)| member.rack.clone_from(rack));
    then.keyspaces.iter_mut().zip(&goal.replicas).for_each(|(keyspace, copies)| keyspace.replicas = *copies);
    let view = then.view(then.members[0].id()).map_err(conflict)?;
    Ok((view.ring, view.keyspaces))
}
