//! How a node with a new data directory joins a cluster, or founds one.
//!
//! A node keeps asking its seed nodes (the setting `join`) for admission. If all seeds are waiting for admission too,
//! an operator can command the node to found a cluster with them. A node without seeds founds its own cluster, unless
//! the members of another one are calling its address ([`invitation`]).
//!
//! ```text
//! no `join` ──► listens ──no member calls──► founds a cluster of its own
//!                  ╰──a member calls──► asks the caller ──its cluster has a member of this name──► member
//! `join` ──► asks these nodes repeatedly ──one is a member, and the members agree──► member
//!                 ╰──all of them wait, too, and an operator asks for it here──► founds a cluster with all of them
//! ```
//! So no cluster is founded while a seed node may know of an existing one, and none automatically while a member of an
//! existing one can reach this node.

mod invitation;
mod member_keys;
mod new_disk;
mod newcomer;
mod seeds;

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::thread;
use std::time::Instant;

use flume::{Receiver, Sender};
use rondo_protocol::access::Access;
use rondo_protocol::cluster::handshake::name_cluster;
use rondo_protocol::ring::{RingNode, VNodeBits, bits_for_even_shards};
use rondo_protocol::topology::{CompressedKeyspace, Member, Topology, UsedFeatures};
use rondo_protocol::wire::{PeerJoin, PeerReject, PeerVersion, RejectReason};
use rondo_storage::{Identity, disk_number};

use crate::config::NodeConfig;
use crate::limits::{CALLERS_QUEUED_MAX, JOIN_AGAIN_AFTER, MEMBERS_CALL_WITHIN, NAME_FREE_WITHIN};
use crate::node::boot::listen_on;
use crate::node::directory::{OnStep, StartStep};
use crate::node::start_error::{StartError, contradiction};
use crate::security::cluster_proof::ClusterProof;
use crate::security::tls::NodeTls;
pub use invitation::FormerClusterWatch;
pub(crate) use invitation::Invitations;
use invitation::MemberCall;
pub(crate) use new_disk::rejoin_with_new_disk;
use newcomer::{JoinAnswer, Newcomer};
use seeds::SeedAnswers;

/// An operator's command to create a new cluster from a waiting node and its seed nodes. The command is just a reply
/// channel, which receives the new topology or an error message.
pub type FoundingCommand = Sender<Result<Topology, String>>;

/// The result of joining or founding a cluster.
pub(crate) struct Entered {
    pub(crate) disk: u64,
    pub(crate) topology: Topology,
    /// The operator's command that founded the cluster, if any. It is answered once the topology is durable.
    pub(crate) command: Option<FoundingCommand>,
}

/// Blocks until this node, whose data directory is new, has joined or founded a cluster. `cluster_id` is set if the
/// directory was restored from a backup.
pub(crate) fn enter(
    config: &NodeConfig,
    cluster_id: Option<u64>,
    on_step: OnStep<'_>,
    commands: &Receiver<FoundingCommand>,
) -> Result<Entered, StartError> {
    let disk = disk_number(&config.data, draw())?;
    let tls = NodeTls::open(&config.data, &config.keyring())?;
    let member = |peer_addr| {
        let (name, rack) = (config.name.clone(), config.rack.clone());
        Member { name, disk, rack, peer_addr, weight: 1, since: 0, key: Some(tls.key) }
    };
    // No member can know a port that the system has yet to choose.
    if config.join.is_empty() && config.peer_listen.port() == 0 {
        let peer_addr = config.peer_addr.clone().unwrap_or_else(|| config.peer_listen.to_string());
        let topology = found_alone(config, cluster_id, member(peer_addr))?;
        return Ok(Entered { disk, topology, command: None });
    }
    let (listener, bound) = listen_on(config.peer_listen)?;
    let peer_addr = config.peer_addr.clone().unwrap_or_else(|| bound.to_string());
    let cluster_id = cluster_id.unwrap_or_default();
    let (cluster, version) = (config.cluster.clone(), Some(PeerVersion::HIGHEST));
    let request = PeerJoin {
        cluster,
        cluster_id,
        former: 0,
        member: member(peer_addr),
        version,
        features: UsedFeatures::offered(),
    };
    let proof = ClusterProof::new(config.cluster_keys.as_ref());
    let newcomer = Newcomer { join: &config.join, tls: &tls, proof: &proof, request };
    let (caller, calls) = flume::bounded(CALLERS_QUEUED_MAX);
    thread::scope(|scope| {
        scope.spawn(|| newcomer.answer_others(&listener, &caller));
        let outcome = wait(&newcomer, config, on_step, commands, &calls);
        // Shut the listener down to stop the thread that answers other nodes. An error means that the thread has
        // already stopped.
        let _ = rustix::net::shutdown(&listener, rustix::net::Shutdown::Both);
        let (topology, command) = outcome?;
        let is_known = topology.named(&config.name).is_some_and(|own| own.disk == disk);
        let topology =
            if is_known { topology } else { rejoin_with_new_disk(config, (disk, 0), topology, &tls, on_step)? };
        Ok(Entered { disk, topology, command })
    })
}

fn found_alone(config: &NodeConfig, cluster_id: Option<u64>, own: Member) -> Result<Topology, StartError> {
    let topology = found(config, cluster_id, vec![own]).map_err(contradiction)?;
    let cluster = name_cluster(&topology.cluster, topology.cluster_id);
    tracing::info!(cluster, "the data directory is new and `join` is empty: this node starts a new cluster");
    Ok(topology)
}

/// Builds the initial topology of a new cluster with these members.
fn found(config: &NodeConfig, cluster_id: Option<u64>, members: Vec<Member>) -> Result<Topology, String> {
    let cluster = (cluster_id.unwrap_or_default(), config.cluster.as_str());
    let access = if config.cluster_keys.is_some() { Access::closed() } else { Access::default() };
    let topology = Topology::found(cluster, founding_bits(config, &members), members, config.keyspaces.clone(), access);
    let topology = topology.map_err(|error| error.to_string())?;
    let compressed = |name: &String| CompressedKeyspace { name: name.clone(), since: topology.epoch };
    Ok(Topology { compressed: config.compressed.iter().map(compressed).collect(), ..topology })
}

/// Chooses the number of virtual nodes for a new cluster, assuming that all members have as many shards as this node.
fn founding_bits(config: &NodeConfig, members: &[Member]) -> VNodeBits {
    if !config.may_raise_vnode_bits {
        return config.vnode_bits;
    }
    // A data directory restored from a backup keeps its number of virtual nodes.
    let restored = Identity::read(&config.data).ok().and_then(|identity| VNodeBits::new(identity.vnode_bits));
    restored.unwrap_or_else(|| {
        let nodes: Vec<_> = members.iter().map(|member| RingNode::new(&member.name, &member.rack)).collect();
        let copies = config.keyspaces.iter().map(|keyspace| keyspace.replicas).max().unwrap_or(1);
        bits_for_even_shards(config.vnode_bits, &nodes, config.shards, copies)
    })
}

/// Returns a random non-zero number.
pub(crate) fn draw() -> u64 {
    RandomState::new().build_hasher().finish().max(1)
}

/// Polls the seed nodes, or else the members that call, until one admits this node to its cluster. Creates a new cluster
/// on an operator's command, or if there are neither seeds nor calls.
fn wait(
    newcomer: &Newcomer<'_>,
    config: &NodeConfig,
    on_step: OnStep<'_>,
    commands: &Receiver<FoundingCommand>,
    calls: &Receiver<MemberCall>,
) -> Result<(Topology, Option<FoundingCommand>), StartError> {
    let (began, mut command, mut last) = (Instant::now(), None, String::new());
    // Set once a member has called: why this node has not rejoined that member's cluster.
    let mut not_rejoined = None;
    loop {
        let answers: Vec<_> = newcomer.ask_all().into_iter().flat_map(SeedAnswers::into_all).collect();
        let is_founded = !answers.iter().all(|(_, answer)| matches!(answer, JoinAnswer::Waits(_)));
        if !is_founded && let Ok(call) = calls.try_recv() {
            match call.ask(newcomer, config.is_open) {
                Ok(topology) => return Ok((topology, None)),
                Err(why) if call.is_invitation() || not_rejoined.is_none() => not_rejoined = Some(why),
                Err(_) => {}
            }
        }
        let step = if is_founded || not_rejoined.is_some() {
            StartStep::Joining
        } else if !config.join.is_empty() {
            StartStep::Unfounded
        } else if began.elapsed() < MEMBERS_CALL_WITHIN {
            StartStep::Recovering
        } else {
            let cluster_id = Some(newcomer.request.cluster_id).filter(|id| *id != 0);
            return Ok((found_alone(config, cluster_id, newcomer.request.member.clone())?, None));
        };
        if on_step(step).is_break() {
            return Err(StartError::Interrupted);
        }
        if let Some(command) = command.take() {
            match found_with(newcomer, config, &answers) {
                Ok(topology) => return Ok((topology, Some(command))),
                // Ignore a failed send: the operator's request may have stopped waiting.
                Err(why) => drop(FoundingCommand::try_send(&command, Err(why))),
            }
        }
        let mut troubles = Vec::new();
        for (address, answer) in answers {
            match answer {
                JoinAnswer::Admitted(topology) => {
                    let place = topology.members.iter().position(|member| member.name == config.name);
                    if place.is_some_and(|place| !topology.owners.contains(&(place as u16))) {
                        tracing::info!(
                            "this node has joined the cluster; `rondo cluster add` gives it its share of the keys"
                        );
                    }
                    return Ok((topology, None));
                }
                JoinAnswer::Waits(_) | JoinAnswer::Rejected(PeerReject { reason: RejectReason::NotYet, .. }) => {}
                // Retry for a while, because the name may be held by this node's own previous process, which lost its
                // disk. The members free the name once they notice that the process is gone.
                JoinAnswer::Rejected(PeerReject { reason: RejectReason::NameTaken, message })
                    if began.elapsed() < NAME_FREE_WITHIN =>
                {
                    troubles.push(format!("{address}: {message}"));
                }
                JoinAnswer::Rejected(PeerReject { message, .. }) => {
                    let name = &config.name;
                    return Err(contradiction(format!("{address} refused to let {name} join: {message}")));
                }
                JoinAnswer::Failed(error) => troubles.push(format!("{address} does not answer: {error}")),
            }
        }
        if let Some(why) = not_rejoined.as_ref().filter(|_| !is_founded) {
            troubles.push(format!(
                "a running cluster expects one of its members at this address, but {why}; to rejoin it, name its \
                 members in `join`; to create a second cluster, run: rondo cluster init"
            ));
        } else if step == StartStep::Unfounded {
            troubles.push(
                "none of the nodes in `join` is a member of a cluster; to create one, run once: rondo cluster init"
                    .into(),
            );
        }
        let trouble = troubles.join("; ");
        if !trouble.is_empty() && trouble != last {
            tracing::warn!(trouble, "cannot join the cluster yet; trying again");
            last = trouble;
        }
        command = commands.recv_timeout(JOIN_AGAIN_AFTER).ok().filter(|command| !command.is_disconnected());
        if command.is_none() && commands.is_disconnected() {
            thread::sleep(JOIN_AGAIN_AFTER);
        }
    }
}

/// Creates a new cluster that consists of this node and all its seed nodes. Fails if any of them may already belong to
/// a cluster.
fn found_with(
    newcomer: &Newcomer<'_>,
    config: &NodeConfig,
    answers: &[(String, JoinAnswer)],
) -> Result<Topology, String> {
    let mut members = vec![newcomer.request.member.clone()];
    for (address, answer) in answers {
        let PeerJoin { cluster, member, .. } = match answer {
            JoinAnswer::Waits(other) => other,
            JoinAnswer::Admitted(_) | JoinAnswer::Rejected(_) => {
                return Err(format!("there is a cluster already: {address} is a member, and this node will join it"));
            }
            JoinAnswer::Failed(error) => {
                let remedy = "start that node, or remove it from `join` and let it join later";
                return Err(format!(
                    "{address} does not answer, and may already belong to a cluster: {remedy} ({error})"
                ));
            }
        };
        if *cluster != newcomer.request.cluster {
            let own = &newcomer.request.cluster;
            return Err(format!(
                "{address} is configured for cluster {cluster}, and this node for {own}: set the same `cluster` on both"
            ));
        }
        match members.iter().find(|known| known.name == member.name) {
            Some(known) if known.disk != member.disk => {
                let (name, other) = (&member.name, &known.peer_addr);
                return Err(format!("{address} and {other} are both called {name}: give each node its own `name`"));
            }
            Some(_) => {} // It is named twice, or is this node itself.
            None => members.push(member.clone()),
        }
    }
    let cluster_id = Some(newcomer.request.cluster_id).filter(|id| *id != 0);
    let topology = found(config, cluster_id, members)?;
    check_founders(&topology, answers).map_err(|reject| reject.message)?;
    Ok(topology)
}

/// Checks that all waiting nodes can take part in the first topology.
fn check_founders(topology: &Topology, answers: &[(String, JoinAnswer)]) -> Result<(), PeerReject> {
    for (_, answer) in answers {
        let JoinAnswer::Waits(PeerJoin { member, version, features, .. }) = answer else { continue };
        version.ok_or_else(|| PeerReject::too_old(&member.name))?;
        topology.features().check(&member.name, *features)?;
    }
    Ok(())
}
