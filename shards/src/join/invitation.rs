//! How a member that has lost its disk finds its cluster without the setting `join`.
//!
//! The other members keep dialling its address. If another data directory answers there, they send an *invitation*: a
//! `PEER_JOIN` with their own address and a `former` that is not 0. The invited node asks that address for the topology,
//! which changes nothing. It rejoins only if the topology has a member of its name.
//!
//! | The members call | The node |
//! |---|---|
//! | while the new directory listens | rejoins, and serves no client before |
//! | within [`FOUNDING_REVOCABLE_FOR`] after it has founded a cluster alone | sets that cluster's files aside, and starts again |
//! | later | keeps its cluster, because the callers may be the remains of one that was given up on purpose |
//!
//! Members of 0.6.0 send no invitation. Their calls only keep a listening node from founding a cluster, and the node
//! looks for them at its own peer port.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use flume::{Receiver, Sender};
use rondo_protocol::access::is_same_machine;
use rondo_protocol::cluster::handshake::name_cluster;
use rondo_protocol::topology::{Member, Topology, UsedFeatures};
use rondo_protocol::wire::{PeerJoin, PeerVersion};
use rondo_storage::directory_age;

use super::newcomer::{JoinAnswer, Newcomer};
use crate::limits::{CALLERS_QUEUED_MAX, FOUNDING_REVOCABLE_FOR};
use crate::node::Node;
use crate::node::local_node::LocalNode;

/// A connection from a member that expects another member at the address of a waiting node.
pub(super) struct MemberCall {
    pub(super) from: SocketAddr,
    pub(super) to: SocketAddr,
    /// The caller's peer address, if it has sent an invitation.
    pub(super) inviter: Option<String>,
}

impl MemberCall {
    pub(super) fn is_invitation(&self) -> bool {
        self.inviter.is_some()
    }

    /// Returns the caller's topology if this node is a member of it, and otherwise the reason for the operator.
    pub(super) fn ask(&self, newcomer: &Newcomer<'_>, is_open: bool) -> Result<Topology, String> {
        let from = self.from.ip().to_canonical();
        // With a cluster key, the question itself verifies the caller.
        if !(newcomer.proof.is_needed() || is_open || is_same_machine(self.to.ip().to_canonical(), from)) {
            return Err("this node has no `cluster-key-file`, so it trusts no other machine".to_owned());
        }
        match &self.inviter {
            Some(address) => ask_membership(newcomer, address),
            None => ask_membership(newcomer, &SocketAddr::new(from, self.to.port()).to_string())
                .map_err(|_| "this node does not know where the other members are".to_owned()),
        }
    }
}

/// The invitation that a running node sends, and the addresses from those that it receives.
#[derive(Debug)]
pub(crate) struct Invitations {
    pub(crate) own: PeerJoin,
    sender: Sender<String>,
    inviters: Receiver<String>,
}

impl Invitations {
    pub(crate) fn new(topology: &Topology, member: Member) -> Invitations {
        let own = PeerJoin {
            cluster: topology.cluster.clone(),
            cluster_id: topology.cluster_id,
            former: member.disk,
            member,
            version: Some(PeerVersion::HIGHEST),
            features: UsedFeatures::offered(),
        };
        let (sender, inviters) = flume::bounded(CALLERS_QUEUED_MAX);
        Invitations { own, sender, inviters }
    }

    /// Queues a trusted node's `join` if it is an invitation to another cluster.
    pub(crate) fn on_join(&self, join: &PeerJoin) {
        if join.former != 0 && join.cluster_id != self.own.cluster_id {
            // An invitation that does not fit is repeated.
            let _ = self.sender.try_send(join.member.peer_addr.clone());
        }
    }
}

/// Finds out whether a node that has recently founded a cluster alone is a member of an older one.
#[derive(Debug)]
pub struct FormerClusterWatch {
    local: Arc<LocalNode>,
    until: Instant,
}

impl Node {
    /// Returns `None` if this node's cluster has other members, or is too old to be given up.
    pub fn watch_for_former_cluster(&self) -> Option<FormerClusterWatch> {
        let age = directory_age(self.data())
            .inspect_err(|error| tracing::debug!(%error, "cannot tell the age of the data directory"))
            .ok()?;
        let until = Instant::now() + FOUNDING_REVOCABLE_FOR.checked_sub(age)?;
        (self.view().ring.nodes().len() == 1).then(|| FormerClusterWatch { local: Arc::clone(&self.local), until })
    }
}

impl FormerClusterWatch {
    /// Blocks until an inviter has confirmed that this node is a member of its cluster, and returns that cluster's name.
    /// Returns `None` once the founding is final.
    pub fn wait(self) -> Option<String> {
        let LocalNode { invitations, tls, proof, .. } = &*self.local;
        let request = PeerJoin { cluster_id: 0, ..invitations.own.clone() };
        let newcomer = Newcomer { join: &[], tls, proof, request };
        while Instant::now() < self.until {
            let address = invitations.inviters.recv_deadline(self.until).ok()?;
            match ask_membership(&newcomer, &address) {
                Ok(topology) if topology.cluster_id != invitations.own.cluster_id => {
                    return Some(name_cluster(&topology.cluster, topology.cluster_id));
                }
                Ok(_) => {}
                Err(why) => tracing::debug!(why, "an invitation to another cluster is not confirmed"),
            }
        }
        None
    }
}

/// Returns the topology of the node at `address`, if it has a member of this node's name. Does not ask for admission.
fn ask_membership(newcomer: &Newcomer<'_>, address: &str) -> Result<Topology, String> {
    let request = PeerJoin { former: newcomer.request.member.disk, ..newcomer.request.clone() };
    let name = &newcomer.request.member.name;
    match (Newcomer { request, ..*newcomer }).ask(address).unwrap_or_else(JoinAnswer::Failed) {
        JoinAnswer::Admitted(topology) if topology.named(name).is_some() => Ok(topology),
        JoinAnswer::Admitted(_) => Err(format!("it has no member called {name}")),
        JoinAnswer::Waits(_) => Err(format!("{address} is not a member")),
        JoinAnswer::Rejected(reject) => Err(format!("{address} refuses: {}", reject.message)),
        JoinAnswer::Failed(error) => Err(format!("{address} does not answer: {error}")),
    }
}
