//! Checks the requests of nodes to join the cluster.

use core::time::Duration;

use rondo_protocol::access::PeerCredentials;
use rondo_protocol::cluster::{Gossip, Links, handshake};
use rondo_protocol::node::NodeId;
use rondo_protocol::topology::{Agreement, Member, TopologyChange};
use rondo_protocol::wire::{PeerAdmitted, PeerJoin, PeerReject, RejectReason};

use crate::limits::HEARD_WITHIN;

/// The facts against which this node checks a join request.
pub(crate) struct JoinCheck<'a> {
    pub(crate) me: NodeId,
    pub(crate) has_cluster_key: bool,
    pub(crate) agreement: &'a Agreement,
    pub(crate) gossip: &'a Gossip,
    pub(crate) links: &'a Links,
    /// The time since this node adopted its current view.
    pub(crate) view_age: Duration,
}

impl JoinCheck<'_> {
    /// Returns the topology for a node that is or was a member. Returns `None` for a new node that the members may
    /// admit.
    ///
    /// # Errors
    /// Returns the reason why the node is refused or must ask again later.
    pub(crate) fn judge(
        &self,
        join: &PeerJoin,
        credentials: &PeerCredentials,
    ) -> Result<Option<PeerAdmitted>, PeerReject> {
        let reject = |reason, message: String| Err(PeerReject { reason, message });
        let (topology, member) = (self.agreement.topology(), &join.member);
        let known = topology.named(&member.name);
        // Use the peer links to tell whether a member is running, because gossip lags a few seconds behind.
        let is_at_work = |node| node == self.me || self.links.is_up(node);
        if join.cluster != topology.cluster || ![0, topology.cluster_id].contains(&join.cluster_id) {
            let own = handshake::name_cluster(&topology.cluster, topology.cluster_id);
            let other = match join.cluster_id {
                0 => join.cluster.clone(),
                id => handshake::name_cluster(&join.cluster, id),
            };
            let message =
                format!("this is cluster {own}, not {other}: check `join`, `cluster` and `data` in the settings");
            return reject(RejectReason::OtherCluster, message);
        }
        if join.version.is_none() {
            return Err(PeerReject::too_old(&member.name));
        }
        if topology.has_keys() && member.key.is_none() {
            let message = format!(
                "this cluster uses TLS between nodes, and {} does not support it: upgrade that node",
                member.name
            );
            return reject(RejectReason::Version, message);
        }
        let is_known =
            known.is_some_and(|known| known.disk == member.disk && known.key.is_some() && known.key == member.key);
        if !is_known && !credentials.may_enter(self.has_cluster_key, &topology.access) {
            let me = topology.member(self.me).map_or("?", |me| &me.name);
            return reject(RejectReason::NoClusterKey, handshake::lacks_cluster_key(me, &member.name));
        }
        if self.agreement.lacks_secrets() {
            return reject(RejectReason::NotYet, "this node has left the cluster; try another node".to_owned());
        }
        let is_other = |known: &Member| known.disk != member.disk || topology.has_keys() && known.key != member.key;
        if known.is_some_and(|known| is_other(known) && is_at_work(known.id())) {
            let remedy = "choose another name with --name, or stop that node first";
            return reject(
                RejectReason::NameTaken,
                format!("a member called {} is already running: {remedy}", member.name),
            );
        }
        let is_expected = |node| self.gossip.said_by(node).is_none() && self.view_age < HEARD_WITHIN;
        if known.is_some_and(|known| is_other(known) && is_expected(known.id())) {
            return reject(
                RejectReason::NotYet,
                format!(
                    "a member called {} has only just joined the cluster and may still be running; try again",
                    member.name
                ),
            );
        }
        topology.features().check(&member.name, join.features)?;
        if known.is_some() || join.former != 0 {
            // Admit an existing member immediately, so that restoring its data need not wait for a majority. It
            // announces its new data directory once it has started. A removed node also gets the topology, from which
            // it learns of its removal.
            let topology = if known.is_some() { topology.clone() } else { topology.without_secrets() };
            return Ok(Some(PeerAdmitted { topology }));
        }
        if let Err(error) = topology.amended(&TopologyChange::Join(member.clone())) {
            return reject(RejectReason::Malformed, error.to_string());
        }
        Ok(None)
    }
}
