//! `/admin/cluster`: shows the topology, and changes it.
//!
//! A command that moves keys returns its plan, and is executed only with `commit`. Any member accepts commands for the
//! whole cluster.

mod advice;
mod keyspaces;
mod moves;
mod recovery;

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use rondo_protocol::topology::{Availability, Goal, Topology, TopologyChange, Undecided};
use rondo_shards::{Node, NodeStatus, PeerStatus};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::replicas::Answering;
use super::status::sweeps_json;
use super::{Admin, Order, Refusal, conflict, refusal, silent};
use crate::config::keyspaces::policy_word;
use crate::keyspace_sizes::keyspace_sizes_json;
pub(crate) use keyspaces::KeyspaceOrder;
use keyspaces::{keyspace_of, keyspaces_json};
use moves::{balanced, can_lose_json, judge, moves_json};
pub(crate) use recovery::RecoveryOrder;

/// The path for cluster-wide commands.
pub(crate) const CLUSTER_PATH: &str = "/admin/cluster";
/// How long an admin command waits for members to become reachable, or to report that they know the new topology epoch.
const KNOWN_WITHIN: Duration = Duration::from_secs(3);
const KNOWN_LOOK_INTERVAL: Duration = Duration::from_millis(10);
/// How often an admin command repeats its availability check while some nodes are unreachable.
const ANSWER_LOOK_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum ClusterOrder {
    /// Redistributes the keys. Members that `weights` omits keep their current weights.
    Rebalance {
        #[serde(default)]
        weights: BTreeMap<String, u16>,
        /// Executes the plan instead of only returning it.
        #[serde(default)]
        commit: bool,
    },
    SetRack(RackOrder),
    Replace(ReplaceOrder),
    /// Forces the cluster to continue without permanently lost members. This is needed after losing a majority of the
    /// members that vote on the topology, or a majority of the replicas of some keys.
    Recover(RecoveryOrder),
    /// Reports whether the cluster needs another node. Changes nothing.
    Advise,
    /// Aborts the ring change in progress.
    Abort,
    /// Removes a member that owns no virtual nodes and will not return.
    Remove {
        name: String,
    },
    CreateKeyspace(KeyspaceOrder),
    /// Changes the settings of a keyspace. Omitted fields keep their values.
    AlterKeyspace(KeyspaceOrder),
    /// Deletes a keyspace with all its keys.
    DropKeyspace {
        name: String,
    },
}

/// Moves a member to another rack.
#[derive(Serialize, Deserialize, clap::Args, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct RackOrder {
    /// The name of the member
    name: String,
    /// The member's new rack (availability zone)
    rack: String,
    /// Apply the change instead of only showing the plan
    #[arg(long = "yes")]
    #[serde(default)]
    commit: bool,
}

/// Transfers all data of one member to another member that owns nothing yet.
#[derive(Serialize, Deserialize, clap::Args, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReplaceOrder {
    /// The member to replace
    old: String,
    /// The node that has joined and stores no keys yet
    new: String,
    /// Replace the old member even if it is still running
    #[arg(long)]
    #[serde(default)]
    even_if_alive: bool,
    /// Apply the change instead of only showing the plan
    #[arg(long = "yes")]
    #[serde(default)]
    commit: bool,
}

/// Handles `GET /admin/cluster`: returns the topology and the state of each member.
pub(super) async fn show(State(admin): State<Admin>) -> Response {
    let tell = |node: &Node| node.topology().map(|topology| Json(cluster_json(&topology, &node.status())));
    admin.ask_shards(move |node| tell(node).ok_or_else(silent)).await
}

/// Handles `POST /admin/cluster`: plans or executes a cluster-wide command.
pub(super) async fn change(State(admin): State<Admin>, Order(order): Order<ClusterOrder>) -> Response {
    admin.ask_shards(move |node| obey(node, order).map(Json)).await
}

fn obey(node: &Node, order: ClusterOrder) -> Result<Value, Refusal> {
    let topology = node.topology().ok_or_else(silent)?;
    let change = match order {
        ClusterOrder::Rebalance { weights, commit } => {
            let mut goal = topology.goal();
            for (name, weight) in weights {
                goal.weights[place_of(&topology, &name)?] = weight;
            }
            return move_keys(node, &topology, balanced(&topology, goal), commit);
        }
        ClusterOrder::SetRack(RackOrder { name, rack, commit }) => {
            let mut goal = topology.goal();
            goal.racks[place_of(&topology, &name)?] = rack;
            return move_keys(node, &topology, balanced(&topology, goal), commit);
        }
        ClusterOrder::Replace(ReplaceOrder { old, new, even_if_alive, commit }) => {
            if !even_if_alive && is_there(node, &old) {
                let remedy = "use `rondo cluster leave` to move its keys to the other nodes, or pass --even-if-alive";
                return Err(conflict(format!("{old} is still running: {remedy}")));
            }
            place_of(&topology, &old)?;
            place_of(&topology, &new)?;
            return move_keys(node, &topology, topology.replaced(&old, &new).map_err(conflict)?, commit);
        }
        ClusterOrder::Recover(order) => {
            let (change, mut said) = recovery::plan(&topology, &order, &node.status())?;
            if order.commit {
                said["epoch"] = decide(node, change)?.into();
            }
            return Ok(said);
        }
        ClusterOrder::Advise => return advice::advise(&topology, &node.status()),
        ClusterOrder::Abort => TopologyChange::Abort,
        ClusterOrder::Remove { name } if is_there(node, &name) => {
            return Err(conflict(format!(
                "{name} is still running: use `rondo cluster leave`, which moves its keys to the other nodes and then \
                 removes it"
            )));
        }
        ClusterOrder::Remove { name } => TopologyChange::Remove { name },
        ClusterOrder::CreateKeyspace(order) => {
            let keyspace = keyspace_of(&order, None)?;
            let said =
                json!({ "policy": policy_word(keyspace.policy), "users": topology.access.users_of(&order.name) });
            return propose(node, &topology, TopologyChange::CreateKeyspace(keyspace), said, true);
        }
        ClusterOrder::DropKeyspace { name } => {
            let said = json!({ "users": topology.access.users_of(&name) });
            return propose(node, &topology, TopologyChange::DropKeyspace { name }, said, true);
        }
        ClusterOrder::AlterKeyspace(order) => {
            let known = topology.keyspace(&order.name);
            let wanted = keyspace_of(&order, known.as_ref())?;
            let change = TopologyChange::AlterKeyspace { known: known.unwrap_or_else(|| wanted.clone()), wanted };
            // Include the planned data moves in the response, because a new replication factor changes the ring. Other
            // keyspace settings do not.
            let goal = topology.amended(&change).map_err(conflict)?.goal();
            return propose(node, &topology, change, moves_json(&topology, &goal, &node.status())?, true);
        }
    };
    propose(node, &topology, change, json!({}), true)
}

/// Plans the key moves that lead to the ring layout `goal`, and starts them if `commit` is set.
fn move_keys(node: &Node, topology: &Topology, goal: Goal, commit: bool) -> Result<Value, Refusal> {
    let said = moves_json(topology, &goal, &node.status())?;
    if said["steps"] == 0 {
        return Ok(said);
    }
    propose(node, topology, TopologyChange::Begin { epoch: topology.epoch, goal }, said, commit)
}

/// Adds a field to the JSON response `said` that tells how many failures the cluster would tolerate after `change`. If
/// `commit` is true, also proposes the change to the members.
fn propose(
    node: &Node,
    topology: &Topology,
    change: TopologyChange,
    mut said: Value,
    commit: bool,
) -> Result<Value, Refusal> {
    let then = topology.amended(&change).map_err(conflict)?;
    said["can_lose"] = can_lose_json(&judge_patiently(node, topology, &then)?);
    if commit {
        said["epoch"] = decide(node, change)?.into();
    }
    Ok(said)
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
    let epoch = node.change(change).ok_or_else(silent)?.map_err(|why| match why {
        Undecided::Senseless(why) => conflict(why),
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

fn cluster_json(topology: &Topology, status: &NodeStatus) -> Value {
    let copies = topology.keyspaces.iter().map(|keyspace| keyspace.replicas).max().unwrap_or(1);
    // Compute each member's share of the ring from `topology`, because `status` may still reflect an older topology
    // version.
    let shares = topology.view(status.view.me).map_or_else(|_| Vec::new(), |view| view.ring.shares(copies.into()));
    let keepers = topology.keepers();
    let members = topology.members.iter().map(|member| {
        let id = member.id();
        let share = shares.iter().find(|share| share.node == id);
        let peer = status.peers.iter().find(|peer| peer.node == id);
        json!({
            "name": member.name, "rack": member.rack, "peer_address": member.peer_addr, "weight": member.weight,
            "is_keeper": keepers.contains(&id),
            "is_new_to_others": peer.is_some_and(|peer| has_other_disk(topology, peer)),
            "is_up": peer.is_none_or(|peer| peer.is_up),
            "standing": peer.map_or("alive", |peer| peer.standing),
            "owned_vnodes": share.map_or(0, |share| share.owned), "kept_vnodes": share.map_or(0, |share| share.held),
            "has_what_it_needs": topology.next.is_some().then(|| status.complete.contains(&id)),
        })
    });
    json!({
        "cluster_id": format!("{:016x}", topology.cluster_id),
        "epoch": topology.epoch,
        "vnodes": topology.vnode_bits.count(),
        "steps_left": topology.next.as_ref().map_or(0, |next| next.steps.len()),
        "members": members.collect::<Vec<_>>(),
        "sweeps": sweeps_json(status),
        "keyspaces": keyspaces_json(topology),
        "keyspace_sizes": keyspace_sizes_json(status),
        "dropped_keyspaces": topology.dropped,
    })
}
