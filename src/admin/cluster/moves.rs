//! Computes which data a change of the ring moves, and whether all keys keep their quorum meanwhile.

use core::num::NonZeroU16;
use rondo_common::admin_api::cluster::{FaultTolerance, MemberShares, MovePlan, PlannedMove};
use rondo_common::quorums::{can_lose, refused_default};
use std::collections::BTreeMap;

use rondo_protocol::cluster::links_between;
use rondo_protocol::ring::{Ring, RingShare};
use rondo_protocol::topology::{Availability, Goal, RefusedDefault, Topology, TopologyChange};
use rondo_protocol::view::Keyspace;
use rondo_shards::NodeStatus;

use super::blocked::waits_for;
use super::pace::{MovePace, member_shards};
use super::space::ClusterSpace;
use crate::admin::refusals::{Refusal, conflict};
use crate::admin::replicas::Answering;

/// Plans a rebalancing towards `aim`, the desired weights, racks and replica counts. Returns `aim` with its `steps`
/// filled in. The steps move as little data as possible while still distributing it evenly.
pub(super) fn balanced(topology: &Topology, aim: Goal, shards: &[NonZeroU16]) -> Goal {
    with_steps(topology, topology.plan(&aim, shards).steps, aim)
}

/// True if `aim` is the move in progress, and that ends in a balanced ring. A new plan would discard its current step.
pub(super) fn is_in_progress(topology: &Topology, aim: &Goal, shards: &[NonZeroU16]) -> bool {
    let is_balanced =
        |last: &Vec<u16>| Topology { owners: last.clone(), ..topology.clone() }.plan(aim, shards).steps.is_empty();
    topology.next.as_ref() == Some(aim) && aim.steps.last().is_some_and(is_balanced)
}

fn with_steps(topology: &Topology, steps: Vec<Vec<u16>>, aim: Goal) -> Goal {
    if steps.is_empty() { Goal { steps: vec![topology.owners.clone()], ..aim } } else { Goal { steps, ..aim } }
}

/// Like [`balanced`], but also returns the split that must precede the goal, if one is due and all members have
/// answered.
pub(super) fn balanced_with_split(
    space: &ClusterSpace<'_>,
    aim: Goal,
    shards: &[NonZeroU16],
) -> Result<(Option<TopologyChange>, Goal), Refusal> {
    let topology = space.topology();
    let plan = topology.plan(&aim, shards);
    let Some((bits, finer)) = space.is_complete().then(|| topology.due_split(&aim, &plan, shards)).flatten() else {
        return Ok((None, with_steps(topology, plan.steps, aim)));
    };
    let split = TopologyChange::Split { epoch: topology.epoch, bits };
    let goal = with_steps(&topology.amended(&split).map_err(conflict)?, finer.steps, aim);
    Ok((Some(split), goal))
}

/// Describes a rebalancing plan: the moves between members, their estimated bytes, and each member's share of the ring
/// afterwards.
pub(super) fn move_plan(space: &ClusterSpace<'_>, goal: &Goal, status: &NodeStatus) -> Result<MovePlan, Refusal> {
    let topology = space.topology();
    let moves = topology.moves(goal).map_err(conflict)?;
    // Only the wanted shares are needed, and planning from the last ring is quick.
    let last = Topology { owners: goal.steps.last().unwrap_or(&topology.owners).clone(), ..topology.clone() };
    let shards = member_shards(topology, status);
    let plan = last.plan(goal, &shards);
    let name = |place: u16| topology.members[usize::from(place)].name.clone();
    let (now, then) = (shares(topology, &topology.standing())?, shares(topology, goal)?);

    let pace = MovePace::of(space, goal)?;
    let mut flows: BTreeMap<(Option<u16>, u16), u64> = BTreeMap::new();
    moves.iter().for_each(|moved| *flows.entry((moved.from, moved.to)).or_default() += 1);
    let bytes_of = |to: u16, copies: u64| {
        let traffic = pace.traffic[usize::from(to)];
        (u128::from(traffic.received_bytes) * u128::from(copies) / u128::from(traffic.copies.max(1))) as u64
    };
    let stored_then = |place: usize, stored: u64| match (then[place].held, pace.traffic[place]) {
        (0, _) => Some(0),
        (_, traffic) if traffic.is_unknown => None,
        (_, traffic) => Some(stored.saturating_add(traffic.received_bytes).saturating_sub(traffic.released_bytes)),
    };

    let members = topology.members.iter().enumerate().map(|(place, member)| MemberShares {
        name: member.name.clone(),
        kept_vnodes: now[place].held,
        kept_vnodes_then: then[place].held,
        kept_vnodes_wanted: plan.shares.get(place).map(|share| share.held_wanted),
        owned_vnodes: now[place].owned,
        owned_vnodes_then: then[place].owned,
        stored_bytes: space.stored_bytes(&member.name),
        stored_bytes_then: space.stored_bytes(&member.name).and_then(|stored| stored_then(place, stored)),
    });
    let planned_move = |(&(from, to), &vnodes): (&(Option<u16>, u16), &u64)| PlannedMove {
        from: from.map(name),
        to: name(to),
        vnodes,
        bytes: bytes_of(to, vnodes),
    };
    let steps = if *goal == topology.goal() { 0 } else { goal.steps.len() };
    let copies = |goal: &Goal| -> Result<u8, Refusal> {
        Ok(goal.replicas.iter().copied().max().unwrap_or(1).min(last_ring(topology, goal)?.0.copies_max()))
    };
    Ok(MovePlan {
        planned_in_epoch: topology.epoch,
        epoch: None,
        steps,
        steps_in_progress: topology.steps_left(),
        bytes: pace.bytes(),
        seconds: pace.time(steps).as_secs(),
        is_rate_measured: pace.is_measured,
        split_to_vnodes: None,
        copies: copies(&topology.standing())?,
        copies_then: copies(goal)?,
        moves: flows.iter().map(planned_move).collect(),
        members: members.collect(),
        uneven_racks: plan.uneven_racks.iter().map(|rack| rack.rack.clone()).collect(),
        unequal_shards: unequal_shards(topology, &shards),
        waits_for: waits_for(topology, goal, status)?,
        can_lose: None,
        space: Vec::new(),
    })
}

/// Describes the member to which the unequal numbers of `shards` add the most links, if they add any.
fn unequal_shards(topology: &Topology, shards: &[NonZeroU16]) -> Option<String> {
    let links = |own: NonZeroU16, theirs: &NonZeroU16| links_between(topology.vnode_bits, own, *theirs);
    let counts = topology.members.iter().zip(shards).map(|(member, &own)| {
        let all = shards.iter().map(|theirs| links(own, theirs)).sum::<usize>() - links(own, &own);
        (&member.name, own, all, (shards.len() - 1) * links(own, &own))
    });
    let (name, own, all, if_equal) =
        counts.filter(|(.., all, if_equal)| if_equal < all).max_by_key(|(.., all, if_equal)| all - if_equal)?;
    let (fewest, most) = (shards.iter().min()?, shards.iter().max()?);
    Some(format!(
        "The members have {fewest} to {most} shards. So {name}, with {own}, has up to {all} connections to the others \
         instead of {if_equal}. Each takes an open file, and requests cost more CPU because they travel in smaller \
         batches. To avoid that, give all members the same `shards`."
    ))
}

/// Computes the availability of all keys under the proposed topology `then`, given the nodes that are currently
/// reachable.
///
/// # Errors
/// Fails if any step of the change would leave more keys without a quorum. Also fails if, after any step, requests at
/// the default consistency level would stop succeeding. The steps of a move in progress are not held against the change.
pub(super) fn judge(topology: &Topology, then: &Topology, status: &NodeStatus) -> Result<Availability, Refusal> {
    let answering = Answering::of(status);
    // Evaluate quorums on the target ring, because requests must reach a quorum there both during and after a move.
    let judge = |topology: &Topology, goal: &Goal| -> Result<Availability, Refusal> {
        let (ring, keyspaces) = last_ring(topology, goal)?;
        Ok(Availability::of(&ring, &keyspaces, |vnode, node| answering.has(vnode, node)))
    };
    let mut now = judge(topology, &topology.standing())?;
    let mut in_progress = topology
        .next
        .iter()
        .flat_map(|goal| goal.steps.iter().map(|step| Goal { steps: vec![step.clone()], ..goal.clone() }));
    let goal = then.goal();
    let mut found = now.clone();
    for step in &goal.steps {
        found = judge(then, &Goal { steps: vec![step.clone()], ..goal.clone() })?;
        while (now.vnodes_below_quorum < found.vnodes_below_quorum || !found.refused.is_subset(&now.refused))
            && let Some(step) = in_progress.next()
        {
            let anyway = judge(topology, &step)?;
            now.vnodes_below_quorum = now.vnodes_below_quorum.max(anyway.vnodes_below_quorum);
            now.refused.extend(anyway.refused);
        }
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
pub(super) fn shares(topology: &Topology, goal: &Goal) -> Result<Vec<RingShare>, Refusal> {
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
    Ok((view.ring, then.keyspaces))
}
