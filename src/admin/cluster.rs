//! `/admin/cluster`: shows the topology, and changes it.
//!
//! A command that moves keys returns its plan, and is executed only with `commit`. Any member accepts commands for the
//! whole cluster.

mod abort;
mod advice;
mod blocked;
mod keyspaces;
mod moves;
mod pace;
mod recovery;
pub(super) mod space;

use std::thread;
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use rondo_common::admin_api::cluster::{
    ABORT, ADVISE, AbortedMove, CLUSTER, ClusterMember, ClusterParams, ClusterReport, CommittedChange, FaultTolerance,
    MovePlan, REBALANCE, RECOVER, REMOVE_MEMBER, REPLACE, RackParams, RebalanceParams, ReplaceParams, SET_RACK,
};
use rondo_common::admin_api::keyspaces::{
    ALTER_KEYSPACE, CREATE_KEYSPACE, CreatedKeyspace, DROP_KEYSPACE, DroppedKeyspace, KeyspaceParams,
};
use rondo_common::admin_api::move_report::MoveReport;
use rondo_common::admin_api::space::SPACE;
use rondo_common::config::keyspaces::policy_word;
use rondo_protocol::topology::site::SiteError;
use rondo_protocol::topology::{Availability, ChangeError, Goal, Topology, TopologyChange, Undecided};
use rondo_protocol::trouble::Trouble;
use rondo_shards::{Node, NodeStatus, PeerStatus};

use super::compression;
use super::context::Admin;
use super::params::Params;
use super::refusals::{Refusal, conflict, refusal, silent};
use super::replicas::Answering;
use super::status::sweeps;
use crate::insight::{Insight, trend};
use crate::keyspace_sizes::keyspace_sizes;
use keyspaces::{keyspace_of, keyspace_settings};
use moves::{balanced_with_split, fault_tolerance, is_in_progress, judge, move_plan};
use pace::{MovePace, member_shards};
use space::{ClusterSpace, check_fits};

/// How long an admin command waits for members to become reachable, or to report that they know the new topology epoch.
const KNOWN_WITHIN: Duration = Duration::from_secs(3);
/// How long a command makes outdated plans again. The last one must end before the command line stops waiting.
const PLAN_AGAIN_WITHIN: Duration = Duration::from_secs(5);
const KNOWN_LOOK_INTERVAL: Duration = Duration::from_millis(10);
/// How often an admin command repeats its availability check while some nodes are unreachable.
const ANSWER_LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// Handles `GET /admin/cluster`: returns the topology and the state of each member.
pub(super) async fn show(State(admin): State<Admin>) -> Response {
    let answer = |insight: &Insight, node: &Node| -> Result<Response, Refusal> {
        let (topology, status) = (node.topology().ok_or_else(silent)?, node.status());
        let mut report = cluster_report(&topology, &status);
        if let Some(goal) = &topology.next {
            report.bytes_left = Some(MovePace::of(&ClusterSpace::ask(insight, node, &topology), goal)?.bytes());
            report.waits_for = blocked::waits_for(&topology, goal, &status)?;
        }
        Ok(CLUSTER.respond(&report))
    };
    admin.ask_insight(answer).await
}

/// Handles `GET /cluster/space`.
pub(super) async fn show_space(State(admin): State<Admin>) -> Response {
    let answer = |insight: &Insight, node: &Node| -> Result<Response, Refusal> {
        let topology = node.topology().ok_or_else(silent)?;
        Ok(SPACE.respond(&ClusterSpace::ask(insight, node, &topology).report()?))
    };
    admin.ask_insight(answer).await
}

/// Fails if the move that `change` starts does not fit on the disks.
pub(super) fn check_space(
    insight: &Insight,
    node: &Node,
    topology: &Topology,
    change: &TopologyChange,
) -> Result<(), Refusal> {
    let goal = topology.amended(change).map_err(conflict)?.goal();
    check_fits(&ClusterSpace::ask(insight, node, topology).for_move(&goal, None)?)
}

/// Handles `POST /admin/cluster`: plans or executes a cluster-wide command.
pub(super) async fn change(State(admin): State<Admin>, Params(params): Params<ClusterParams>) -> Response {
    admin.ask_insight(move |insight, node| execute_with_retries(insight, node, &params)).await
}

/// A plan is valid only in its epoch, and each step of a move in progress begins another one. So a plan that is refused
/// after a change of the epoch is made again.
fn execute_with_retries(insight: &Insight, node: &Node, params: &ClusterParams) -> Result<Response, Refusal> {
    let is_plan = matches!(params, ClusterParams::Rebalance(_) | ClusterParams::SetRack(_) | ClusterParams::Replace(_));
    let began = Instant::now();
    loop {
        let topology = node.topology().ok_or_else(silent)?;
        let epoch = topology.epoch;
        let is_outdated = || node.topology().is_some_and(|current| epoch < current.epoch);
        match execute(insight, node, topology, params.clone()) {
            Err((StatusCode::CONFLICT, _)) if is_plan && began.elapsed() < PLAN_AGAIN_WITHIN && is_outdated() => {}
            answer => return answer,
        }
    }
}

fn execute(insight: &Insight, node: &Node, topology: Topology, params: ClusterParams) -> Result<Response, Refusal> {
    let users_of = |keyspace: &str| topology.access.users_of(keyspace).into_iter().map(str::to_owned).collect();
    let space = || ClusterSpace::ask(insight, node, &topology);
    Ok(match params {
        ClusterParams::Rebalance(RebalanceParams { weights, even_if_full, commit }) => {
            let mut goal = topology.goal();
            for (name, weight) in weights {
                goal.weights[place_of(&topology, &name)?] = weight;
            }
            REBALANCE.respond(&rebalance(&space(), node, goal, commit, even_if_full)?)
        }
        ClusterParams::SetRack(RackParams { name, rack, even_if_full, commit }) => {
            let mut goal = topology.goal();
            goal.racks[place_of(&topology, &name)?] = rack;
            SET_RACK.respond(&rebalance(&space(), node, goal, commit, even_if_full)?)
        }
        ClusterParams::Replace(ReplaceParams { old, new, even_if_alive, even_if_full, commit }) => {
            if !even_if_alive && is_there(node, &old) {
                let remedy = "use `rondo cluster leave` to move its keys to the other nodes, or pass --even-if-alive";
                return Err(conflict(format!("{old} is still running: {remedy}")));
            }
            place_of(&topology, &old)?;
            place_of(&topology, &new)?;
            let mut goal = topology.replaced(&old, &new).map_err(conflict)?;
            if topology.next.as_ref().is_some_and(|current| *current != goal) {
                goal = topology.beginning_with(goal.steps[0].clone(), goal, &member_shards(&topology, &node.status()));
            }
            REPLACE.respond(&move_keys(&space(), node, goal, commit, even_if_full)?)
        }
        ClusterParams::Recover(params) => {
            let (change, mut plan) = recovery::plan(&topology, &params, &node.status())?;
            if params.commit {
                plan.epoch = Some(decide(node, change)?);
            }
            RECOVER.respond(&plan)
        }
        ClusterParams::Advise => {
            ADVISE.respond(&advice::advise(&space(), &node.status(), trend::of_all(insight, node))?)
        }
        ClusterParams::Abort => {
            let CommittedChange { epoch, can_lose } = commit_change(node, &topology, TopologyChange::Abort)?;
            // A step may have ended since `topology` was read.
            let left_behind = abort::left_behind(&topology, node.topology().as_ref().unwrap_or(&topology))?;
            ABORT.respond(&AbortedMove { epoch, can_lose, left_behind })
        }
        ClusterParams::Remove { name } if is_there(node, &name) => {
            return Err(conflict(format!(
                "{name} is still running: use `rondo cluster leave`, which moves its keys to the other nodes and then \
                 removes it"
            )));
        }
        ClusterParams::Remove { name } => {
            REMOVE_MEMBER.respond(&commit_change(node, &topology, TopologyChange::Remove { name })?)
        }
        ClusterParams::CreateKeyspace(params) => {
            let keyspace = keyspace_of(&params, None)?;
            let (policy, users) = (policy_word(keyspace.policy).to_owned(), users_of(&params.name));
            let compression = compression::ordered(&topology, &params.name, params.compression.as_deref())?;
            let CommittedChange { epoch, can_lose } =
                commit_change(node, &topology, TopologyChange::CreateKeyspace(keyspace))?;
            let epoch = compression.map_or(Ok(epoch), |change| decide(node, change))?;
            CREATE_KEYSPACE.respond(&CreatedKeyspace { epoch, can_lose, policy, users })
        }
        ClusterParams::DropKeyspace { name } => {
            let users = users_of(&name);
            let CommittedChange { epoch, can_lose } =
                commit_change(node, &topology, TopologyChange::DropKeyspace { name })?;
            DROP_KEYSPACE.respond(&DroppedKeyspace { epoch, can_lose, users })
        }
        ClusterParams::AlterKeyspace(params) => {
            ALTER_KEYSPACE.respond(&alter_keyspace(insight, node, &topology, &params)?)
        }
    })
}

fn alter_keyspace(
    insight: &Insight,
    node: &Node,
    topology: &Topology,
    params: &KeyspaceParams,
) -> Result<MovePlan, Refusal> {
    let known = topology.keyspace(&params.name);
    let wanted = keyspace_of(params, known.as_ref())?;
    let is_same = known.as_ref() == Some(&wanted);
    let adds_copies = known.as_ref().is_some_and(|known| known.replicas < wanted.replicas);
    let change = TopologyChange::AlterKeyspace { known: known.unwrap_or_else(|| wanted.clone()), wanted };
    // Include the planned data moves in the response, because a new replication factor changes the ring. Other keyspace
    // settings do not.
    let goal = topology.amended(&change).map_err(conflict)?.goal();
    let space = ClusterSpace::ask(insight, node, topology);
    let mut plan = move_plan(&space, &goal, &node.status())?;
    let compression = compression::ordered(topology, &params.name, params.compression.as_deref())?;
    let expanded = (compression.is_some() && topology.is_compressed(&params.name)).then_some(params.name.as_str());
    if adds_copies {
        plan.space = space.for_move(&goal, expanded)?;
    }
    plan.space.extend(expanded.into_iter().flat_map(|keyspace| space.for_expansion(keyspace)));
    if !params.even_if_full {
        check_fits(&plan.space)?;
    }
    let can_lose = Some(tolerance_after(node, topology, &change)?);
    let epoch = if is_same && compression.is_some() { topology.epoch } else { decide(node, change)? };
    let epoch = compression.map_or(Ok(epoch), |change| decide(node, change))?;
    Ok(MovePlan { epoch: Some(epoch), can_lose, ..plan })
}

/// Like [`move_keys`] for the weights and racks of `aim`. Splits the virtual nodes first if the shards need more.
fn rebalance(
    space: &ClusterSpace<'_>,
    node: &Node,
    aim: Goal,
    commit: bool,
    even_if_full: bool,
) -> Result<MovePlan, Refusal> {
    let topology = space.topology();
    let shards = member_shards(topology, &node.status());
    if is_in_progress(topology, &aim, &shards) {
        return move_keys(space, node, aim, commit, even_if_full);
    }
    let (split, goal) = balanced_with_split(space, aim, &shards)?;
    let gone = blocked::gone(topology, &goal, &node.status());
    // A split needs all members, so none is gone then.
    let Some(split) = split else {
        let goal = match topology.restoring_step(&goal, &gone) {
            Some(first) => topology.beginning_with(first, goal, &shards),
            None => goal,
        };
        return move_keys(space, node, goal, commit, even_if_full);
    };
    let finer = topology.amended(&split).map_err(conflict)?;
    // A split cannot be undone, so it waits until the move has passed its checks.
    let mut plan = move_keys(&space.in_topology(&finer), node, goal.clone(), false, even_if_full)?;
    if commit && !even_if_full {
        check_fits(&plan.space)?;
    }
    if commit {
        decide(node, split)?;
        plan = move_keys(&space.in_topology(&finer), node, goal, true, even_if_full)?;
    }
    Ok(MovePlan {
        planned_in_epoch: topology.epoch,
        steps_in_progress: topology.steps_left(),
        split_to_vnodes: Some(finer.vnode_bits.count()),
        ..plan
    })
}

/// Plans the key moves that lead to the ring layout `goal`, and starts them if `commit` is set. Moves that do not
/// fit on the disks start only with `even_if_full`.
fn move_keys(
    space: &ClusterSpace<'_>,
    node: &Node,
    goal: Goal,
    commit: bool,
    even_if_full: bool,
) -> Result<MovePlan, Refusal> {
    let (topology, status) = (space.topology(), node.status());
    let goal = match goal == topology.goal() {
        true => goal,
        false => MovePace::of(space, &goal)?.in_small_steps(topology, goal, &member_shards(topology, &status)),
    };
    let mut plan = move_plan(space, &goal, &status)?;
    if plan.steps == 0 {
        return Ok(plan);
    }
    let change = TopologyChange::Begin { epoch: topology.epoch, goal: goal.clone() };
    plan.can_lose = Some(tolerance_after(node, topology, &change)?);
    blocked::check_can_end(topology, &goal, &node.status())?;
    plan.space = space.for_move(&goal, None)?;
    if commit && !even_if_full {
        check_fits(&plan.space)?;
    }
    if commit {
        plan.epoch = Some(decide(node, change)?);
    }
    Ok(plan)
}

/// Gets the members to agree on `change`, unless it would reduce availability.
fn commit_change(node: &Node, topology: &Topology, change: TopologyChange) -> Result<CommittedChange, Refusal> {
    let can_lose = tolerance_after(node, topology, &change)?;
    Ok(CommittedChange { epoch: decide(node, change)?, can_lose })
}

/// Returns the failures that the cluster would tolerate after `change`. Fails if the change would reduce availability.
fn tolerance_after(node: &Node, topology: &Topology, change: &TopologyChange) -> Result<FaultTolerance, Refusal> {
    let then = topology.amended(change).map_err(conflict)?;
    Ok(fault_tolerance(&judge_patiently(node, topology, &then)?))
}

/// Checks that a topology change does not reduce availability, like [`judge`], but first gives recently started nodes
/// time to connect. Before they connect, their keys already seem unavailable, so any change would appear harmless.
fn judge_patiently(node: &Node, topology: &Topology, then: &Topology) -> Result<Availability, Refusal> {
    let began = Instant::now();
    loop {
        let status = node.status();
        let found = judge(topology, then, &status);
        let knows_others = KNOWN_WITHIN <= status.uptime || Answering::of(&status).absent.is_empty();
        if found.is_ok() && knows_others || KNOWN_WITHIN <= began.elapsed() {
            return found;
        }
        thread::sleep(ANSWER_LOOK_INTERVAL);
    }
}

fn place_of(topology: &Topology, name: &str) -> Result<usize, Refusal> {
    topology.members.iter().position(|member| member.name == name).ok_or_else(|| {
        let known: Vec<&str> = topology.members.iter().map(|member| member.name.as_str()).collect();
        let why = format!("there is no member {name}; members are {}", known.join(", "));
        refusal(StatusCode::BAD_REQUEST, why)
    })
}

/// True if the peer runs on a different data directory than the one that the topology records for it. Such a peer
/// cannot vote on topology changes yet.
fn has_other_disk(topology: &Topology, peer: &PeerStatus) -> bool {
    let known = topology.member(peer.node).map_or(0, |member| member.disk);
    peer.is_up && peer.said.is_some_and(|said| said.disk != 0 && said.disk != known)
}

fn is_there(node: &Node, name: &str) -> bool {
    let status = node.status();
    status.name == name || status.peers.iter().any(|peer| peer.name == name && peer.is_up)
}

/// Gets the members to agree on `change`, and returns the new epoch. Waits, with a time limit, until all reachable
/// members know that epoch, so that a new keyspace is usable through any of them.
pub(super) fn decide(node: &Node, change: TopologyChange) -> Result<u64, Refusal> {
    known_epoch_or_refusal(node, node.change(change).ok_or_else(silent)?)
}

/// Like [`decide`], for a change that a standby's link may make at the same time. It succeeds if the link was first.
pub(super) fn decide_unless_obsolete(node: &Node, change: TopologyChange) -> Result<(), Refusal> {
    match node.change(change).ok_or_else(silent)? {
        Err(Undecided::Invalid(ChangeError::Site(SiteError::Obsolete))) => Ok(()),
        outcome => known_epoch_or_refusal(node, outcome).map(drop),
    }
}

/// Waits until the reachable members know the epoch of a decided change, or turns a failure into a refusal.
fn known_epoch_or_refusal(node: &Node, outcome: Result<u64, Undecided>) -> Result<u64, Refusal> {
    let epoch = outcome.map_err(|why| match why {
        Undecided::Invalid(why) => conflict(why),
        Undecided::NoMajority { .. } => refusal(StatusCode::GATEWAY_TIMEOUT, why),
    })?;
    let knows = |peer: &PeerStatus| !peer.is_up || peer.said.is_some_and(|said| epoch <= said.epoch);
    let all_know = || epoch <= node.view().epoch && node.status().peers.iter().all(knows);
    let began = Instant::now();
    while began.elapsed() < KNOWN_WITHIN && !all_know() {
        thread::sleep(KNOWN_LOOK_INTERVAL);
    }
    Ok(epoch)
}

fn cluster_report(topology: &Topology, status: &NodeStatus) -> ClusterReport {
    let copies = topology.keyspaces.iter().map(|keyspace| keyspace.replicas).max().unwrap_or(1);
    // Compute each member's share of the ring from `topology`, because `status` may still reflect an older topology
    // version.
    let shares = topology.view(status.view.me).map_or_else(|_| Vec::new(), |view| view.ring.shares(copies.into()));
    let keepers = topology.keepers();
    let members = topology.members.iter().map(|member| {
        let id = member.id();
        let share = shares.iter().find(|share| share.node == id);
        let peer = status.peers.iter().find(|peer| peer.node == id);
        let troubles =
            if id == status.node { Some(status.troubles) } else { peer.and_then(|peer| peer.said?.troubles) };
        ClusterMember {
            name: member.name.clone(),
            rack: member.rack.clone(),
            peer_address: member.peer_addr.clone(),
            weight: member.weight,
            is_keeper: keepers.contains(&id),
            is_new_to_others: peer.is_some_and(|peer| has_other_disk(topology, peer)),
            is_up: peer.is_none_or(|peer| peer.is_up),
            standing: peer.map_or("alive", |peer| peer.standing).to_owned(),
            owned_vnodes: share.map_or(0, |share| share.owned),
            kept_vnodes: share.map_or(0, |share| share.held),
            has_what_it_needs: topology.next.is_some().then(|| status.complete.contains(&id)),
            waits_for_space: troubles.is_some_and(|troubles| troubles.contains(Trouble::MovePaused)),
        }
    });
    ClusterReport {
        cluster_id: format!("{:016x}", topology.cluster_id),
        epoch: topology.epoch,
        vnodes: topology.vnode_bits.count(),
        steps_left: topology.steps_left(),
        moving: status.moving.filter(|_| topology.next.is_some()).map(MoveReport::from),
        bytes_left: None,
        waits_for: None,
        members: members.collect(),
        sweeps: sweeps(status),
        keyspaces: keyspace_settings(topology),
        keyspace_sizes: keyspace_sizes(status),
        dropped_keyspaces: topology.dropped.clone(),
    }
}
