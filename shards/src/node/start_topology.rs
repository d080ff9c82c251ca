//! Finds the topology with which a node starts, and reads the saved one of a node that is not running. [`join`] covers
//! how a new node joins a cluster.

use std::path::Path;
use std::sync::Arc;

use flume::Receiver;
use rondo_protocol::access::Access;
use rondo_protocol::cluster::handshake::name_cluster;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::topology::{DurableState, Member};
use rondo_storage::{Identity, Keyring, has_served, read_topology, wound_outdated_copy, write_topology};

use crate::config::NodeConfig;
use crate::join::{self, Entered, FoundingCommand};
use crate::node::directory::OnStep;
use crate::node::start_error::{StartError, contradiction};
use crate::security::tls::NodeTls;

/// True if the node of this data directory was removed from its cluster.
pub fn has_left(data: &Path, keyring: &Keyring, name: &str) -> bool {
    let saved = read_topology(data, keyring).ok().flatten().and_then(|bytes| DurableState::decode(&bytes).ok());
    saved.is_some_and(|durable_state| durable_state.topology.is_over_for(NodeId::of_name(name), durable_state.disk))
}

/// Reads the cluster's users from the data directory, without starting the node. Returns `None` if the directory does
/// not belong to a cluster yet.
pub fn stored_access(data: &Path, keyring: &Keyring) -> Option<Access> {
    let saved = DurableState::decode(&read_topology(data, keyring).ok()??).ok()?;
    Some(saved.topology.access)
}

/// The topology with which a node starts.
pub(crate) struct StartTopology {
    pub(crate) durable_state: DurableState,
    /// True if this start creates a new cluster, in which case no other node can hold data yet.
    pub(crate) is_founding: bool,
    /// The operator's command that created the cluster, if any. The operator gets the reply once the topology is saved
    /// to disk.
    pub(crate) command: Option<FoundingCommand>,
    pub(crate) tls: Arc<NodeTls>,
}

/// Determines the topology with which the node starts. It comes from the data directory, from a cluster that the node
/// joins, or from an operator's command to create a new cluster. Also copies the cluster's keyspaces and virtual node
/// settings into `config`.
pub(crate) fn find(
    config: &mut NodeConfig,
    on_step: OnStep<'_>,
    commands: &Receiver<FoundingCommand>,
) -> Result<StartTopology, StartError> {
    let saved = read_topology(&config.data, &config.keyring())?.map(|bytes| DurableState::decode(&bytes)).transpose();
    let invalid = |error| format!("the topology file in the data directory is invalid: {error}");
    let saved = saved.map_err(|error| contradiction(invalid(error)))?;
    let is_saved = saved.is_some();
    let (durable_state, command) = match saved {
        Some(saved) if saved.has_successor(&config.name) => return Err(superseded(&config.name)),
        Some(saved) if Identity::is_copy(&config.data)? => {
            let tls = NodeTls::open(&config.data, &config.keyring())?;
            let copy = DurableState::of_copy(saved.clone(), join::draw(), &config.name, saved.topology.clone());
            let (disk, known) = (copy.disk, copy.topology);
            let topology = join::rejoin_with_new_disk(config, (disk, saved.disk), known, &tls, on_step)?;
            // If the member was removed, or its data directory was declared lost, it must not rejoin from a copy of
            // that directory.
            if topology.is_over_for(NodeId::of_name(&config.name), saved.disk) {
                return Err(no_member(&config.name));
            }
            if topology.named(&config.name).is_some_and(|own| ![disk, saved.disk, saved.replaces].contains(&own.disk)) {
                return Err(superseded(&config.name));
            }
            wound_all_shards(config)?;
            let durable_state = DurableState::of_copy(saved, disk, &config.name, topology);
            // Save the new state first: this must happen before the copied directory is marked as this node's own.
            write_topology(&config.data, &config.keyring(), &durable_state.encode())?;
            (durable_state, None)
        }
        Some(saved) => (saved, None),
        None if config.join.is_empty() && has_served(&config.data)? => {
            let remedy = "put the files back, or start the node with --join if its cluster has other members";
            return Err(contradiction(format!(
                "topology and topology.copy are missing from the data directory: {remedy}"
            )));
        }
        None => {
            // A data directory restored from a backup has a cluster ID, but no topology.
            let restored = Identity::read(&config.data).ok().map(|identity| identity.cluster_id as u64);
            let Entered { disk, topology, command } = join::enter(config, restored, on_step, commands)?;
            (DurableState::new(disk, &config.name, topology), command)
        }
    };
    let topology = &durable_state.topology;
    if topology.cluster != config.cluster {
        let (own, other) = (name_cluster(&topology.cluster, topology.cluster_id), &config.cluster);
        let remedy = "check --data and the cluster's name";
        return Err(contradiction(format!("the data directory belongs to cluster {own}, not to {other}; {remedy}")));
    }
    if is_saved
        && topology.members.len() == 1
        && config.join.iter().any(|other| *other != topology.members[0].peer_addr)
    {
        tracing::warn!(
            "this node is a single-node cluster, but `join` lists other nodes: to join their cluster, start this node \
             with an empty data directory"
        );
    }
    if !topology.has_keys() && !config.is_open && !config.peer_listen.ip().is_loopback() {
        let remedy =
            "start this node with --insecure-no-auth, then run `rondo user create`: the first user turns TLS on";
        return Err(contradiction(format!("the nodes of this cluster do not use TLS between them yet: {remedy}")));
    }
    config.vnode_bits = topology.vnode_bits.unsplit();
    config.keyspaces.clone_from(&topology.keyspaces);
    let is_founder = topology.named(&config.name).is_some_and(|own| own.since == 0 && own.disk == durable_state.disk);
    let tls = NodeTls::open(&config.data, &config.keyring())?;
    Ok(StartTopology { is_founding: is_founder && !is_saved, durable_state, command, tls })
}

/// Makes each shard compare all its keys before it serves them, because the original may have taken later writes.
fn wound_all_shards(config: &NodeConfig) -> Result<(), StartError> {
    tracing::warn!(
        "the data directory is a copy, which may lack later writes; the node serves its keys again when it has compared \
         them with the other replicas"
    );
    let identity = Identity::read(&config.data)?;
    (0..identity.shards).try_for_each(|shard| {
        let wounded = wound_outdated_copy(&identity.shard_path(&config.data, shard), &config.keyring());
        wounded.map_err(|error| StartError::store(ShardIndex(shard), &error))
    })
}

/// Returns this node's member record in the topology, or an error if the node is not a member. Call it after verifying
/// that the data directory belongs to this node.
pub(crate) fn own_entry<'a>(durable_state: &'a DurableState, name: &str) -> Result<&'a Member, StartError> {
    let is_over = durable_state.topology.is_over_for(NodeId::of_name(name), durable_state.disk);
    durable_state.topology.named(name).filter(|_| !is_over).ok_or_else(|| no_member(name))
}

fn superseded(name: &str) -> StartError {
    let remedy = "start the node with the newer directory or, if that is lost, with an empty one and --join";
    contradiction(format!("this data directory is out of date, because {name} has since used a newer one: {remedy}"))
}

fn no_member(name: &str) -> StartError {
    let remedy = "start the node with an empty directory and --join to rejoin";
    contradiction(format!("{name} is no longer a member of the cluster: {remedy}"))
}
