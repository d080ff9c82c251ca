//! A shard's links (connections) to other nodes, and the information about its own node that the shard sends over them.
//!
//! [`Links`] decides what to do with each link. Decisions that concern the protocol core are passed to the core
//! immediately. The other decisions go to the caller, which owns the sockets.

use core::num::NonZeroU16;
use core::time::Duration;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use rondo_protocol::Event;
use rondo_protocol::access::{Entrance, NodeKey, PeerCredentials};
use rondo_protocol::cluster::gossip::MemberView;
use rondo_protocol::cluster::links::{Caller, DialFailure};
use rondo_protocol::cluster::{KnownAddresses, Links, handshake};
use rondo_protocol::node::{NodeId, PeerShard};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::topology::BackupAge;
use rondo_protocol::trouble::Troubles;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::{
    AdminPort, HelloExtras, Limits, PeerGreeting, PeerHello, PeerReject, PeerVersion, ServerHello, SyncState,
    TopologyReply,
};

use crate::output::Outputs;
use crate::shard::Shard;

/// Time between two checks of the links.
pub(crate) const LINK_LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Information about this node that a shard sends to peers and clients, in addition to the cluster view.
#[derive(Clone, Debug)]
pub struct Introduction {
    /// The cluster's name.
    pub cluster: Arc<str>,
    /// The version of the node's program.
    pub program: &'static str,
    pub shards: NonZeroU16,
    /// Identifies this run of the process: the wall-clock time of its start.
    pub life: u64,
    pub client_addr: Option<Arc<str>>,
    /// The address at which peers reach this node, and further addresses at which to look for other members. The
    /// members are notified if this node's address changes.
    pub addresses: KnownAddresses,
    pub admin: Option<AdminPort>,
    /// The address of the port for Redis clients, if other machines can reach it.
    pub redis_addr: Option<Arc<str>>,
    /// The TLS key that identifies this node's data directory to other nodes. `None` if the node cannot authenticate
    /// with such a key.
    pub key: Option<NodeKey>,
    /// True if the node has a cluster key (a shared secret). A member with an unrecognised data directory must then
    /// prove that it knows this key.
    pub has_cluster_key: bool,
    /// True if the node also admits remote clients without a login; see [`Entrance::is_open`].
    pub is_open: bool,
}

impl Introduction {
    /// Creates the description of a node with one shard and no optional details.
    pub fn new(cluster: &str) -> Introduction {
        Introduction {
            cluster: cluster.into(),
            program: env!("CARGO_PKG_VERSION"),
            shards: NonZeroU16::MIN,
            life: 1,
            client_addr: None,
            addresses: KnownAddresses::default(),
            admin: None,
            redis_addr: None,
            key: None,
            has_cluster_key: false,
            is_open: false,
        }
    }
}

/// The TLS public key that another node must present when this node connects to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExpectedKey {
    /// No key is expected: the members have not agreed on keys, so peer links do not use TLS.
    NoTls,
    Known(NodeKey),
    /// Any key is accepted, provided that the node proves that it knows the cluster key.
    WithClusterKey,
    Any,
}

impl Introduction {
    /// Returns the address at which other members can reach the admin port. If the port listens on all interfaces, the
    /// host is taken from this node's peer address. If it listens on loopback only, the result is `None` unless the
    /// peer address is a loopback address too.
    pub(crate) fn admin_addr(&self) -> Option<Arc<str>> {
        let (admin, peer) = (&self.admin.as_ref()?.address, self.addresses.own.as_deref());
        let peer_host = peer.and_then(|address| address.rsplit_once(':')).map(|(host, _)| host);
        match admin.parse::<SocketAddr>() {
            Ok(listens) if listens.ip().is_unspecified() => Some(format!("{}:{}", peer_host?, listens.port()).into()),
            Ok(listens) if listens.ip().is_loopback() && !peer.is_some_and(is_loopback) => None,
            Ok(_) | Err(_) => Some(Arc::clone(admin)),
        }
    }
}

/// True if `address`, given as `HOST:PORT`, is a loopback address or `localhost`.
pub(crate) fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Methods through which the caller reports events on connections to peers. The resulting actions are deferred to the
/// end of the event-loop iteration. The caller thus learns a new connection's ID before any action refers to it.
impl Shard {
    /// Registers a link that a peer has opened to this shard, after [`Shard::judge`] has accepted the peer.
    pub fn accept_link(&mut self, now: Now, caller: Caller) -> Ticket {
        self.links.accept(caller, now.instant, &mut self.link_actions)
    }

    /// Registers an established outgoing link to shard `to` of a peer. `answer` describes the shard that actually
    /// answered, which differs from `to` if the peer has fewer shards than assumed.
    pub fn dial_succeeded(&mut self, now: Now, to: PeerShard, answer: Caller) -> Ticket {
        self.links.dial_succeeded(to, answer, now.instant, &mut self.link_actions)
    }

    /// Handles a failed connection attempt to shard `to`.
    pub fn dial_failed(&mut self, now: Now, to: PeerShard, failure: DialFailure) {
        self.links.dial_failed(to, failure, now.instant, &mut self.link_actions);
    }

    /// Handles a half-close by the peer. Pending messages are still sent, then the caller calls [`Shard::link_closed`].
    pub fn link_ended(&mut self, now: Now, link: Ticket) {
        self.links.ended(link, now.instant, &mut self.link_actions);
    }

    pub fn link_closed(&mut self, now: Now, link: Ticket) {
        self.links.closed(link, now.instant, &mut self.link_actions);
    }
}

impl Shard {
    /// Adopts a new view of the cluster. Views whose epoch is not later than the current one are ignored.
    pub fn adopt(&mut self, now: Now, view: &Arc<ClusterView>, out: &mut Outputs) {
        if view.epoch <= self.core.epoch() {
            return;
        }
        self.links.adopt(Arc::clone(view), now.instant, &mut self.link_actions);
        self.control.iter_mut().for_each(|control| control.adopt(view, now.instant));
        let (before, has_new_compression) = (self.view().sweeps, self.view().compressed != view.compressed);
        self.handle(now, Event::ViewChanged { view: Arc::clone(view) }, out);
        self.look_for_old_copy(now, before, out);
        self.forget_sibling_keys_of_dropped();
        if has_new_compression {
            self.notify_compression();
        }
    }

    /// Records that a message was dropped because its link's send buffer was full.
    pub fn message_lost(&mut self, now: Now, link: Ticket, message: &PeerMessage) {
        self.links.lost(link, message, now.instant);
    }

    /// Returns the longest delay since the last call of each peer whose messages were late.
    pub fn take_link_delays(&mut self, now: Instant) -> BTreeMap<NodeId, Duration> {
        self.link_delays.take(now)
    }

    pub fn links(&self) -> &Links {
        &self.links
    }

    /// The cluster as this shard knows it.
    pub fn view(&self) -> &Arc<ClusterView> {
        self.core.view()
    }

    /// Builds the description of this shard that is sent to a peer during the connection handshake.
    pub fn greeting(&self, now: Now) -> PeerGreeting {
        let Introduction { shards, life, client_addr, .. } = &self.introduction;
        let from = PeerShard { node: self.view().me, shard: self.index };
        let stamp = Stamp::new(self.view().epoch, now);
        PeerGreeting { stamp, from, shards: *shards, life: *life, client_addr: client_addr.clone() }
    }

    /// Builds the first handshake message for an outgoing link to shard `to`. `at` is the time of dialling.
    pub fn hello(&self, now: Now, to: PeerShard, at: Instant) -> PeerHello {
        handshake::hello(self.greeting(Now { instant: at, ..now }), to, self.view(), &self.introduction.cluster)
    }

    /// Returns the TLS key that the peer shard `to` must present when this shard connects to it. Normally this is the
    /// key recorded in the topology.
    ///
    /// The exception is a node that has been unreachable for some seconds. It may have returned with a new data
    /// directory and TLS key, while too few members are up to record that key. Such a node must prove that it knows the
    /// cluster's shared secret instead, unless the cluster is open to any node.
    pub fn expected_key(&self, to: PeerShard) -> ExpectedKey {
        let Introduction { has_cluster_key, is_open, .. } = self.introduction;
        // Trust an unknown peer wherever an anonymous client would be admitted. A node with a loopback peer address
        // need not be configured as open for that.
        let is_trusting = || {
            let address = self.introduction.addresses.own.as_deref();
            let is_local = address.is_none_or(is_loopback);
            let entrance = Entrance { is_local, is_encrypted: true, is_open };
            self.view().access.admit(entrance, None).is_ok()
        };
        match self.view().ring.node(to.node).and_then(|node| node.key) {
            // This node knows no TLS key for the peer, but the peer has refused plaintext. The cluster may have
            // switched to TLS while this node was down.
            None if self.links.has_refused_plain(to.node) => ExpectedKey::Any,
            None => ExpectedKey::NoTls,
            Some(_) if self.links.is_long_gone(to) && has_cluster_key => ExpectedKey::WithClusterKey,
            Some(_) if self.links.is_long_gone(to) && is_trusting() => ExpectedKey::Any,
            Some(key) => ExpectedKey::Known(key),
        }
    }

    /// Decides whether to accept an incoming peer link, and returns the link's protocol version.
    ///
    /// # Errors
    /// Why the peer is refused.
    pub fn judge(&self, hello: &PeerHello, credentials: &PeerCredentials) -> Result<PeerVersion, PeerReject> {
        let Introduction { has_cluster_key, cluster, .. } = &self.introduction;
        handshake::judge(hello, credentials, *has_cluster_key, self.view(), cluster)
    }

    /// Builds the reply to a client's `HELLO`. `version` is the connection's protocol version.
    pub fn server_hello(&self, now: Now, version: u8) -> ServerHello {
        ServerHello {
            version,
            node: self.view().me,
            node_name: self.view().ring.node(self.view().me).map(|node| node.name.clone()).unwrap_or_default(),
            cluster_id: self.view().cluster_id,
            shard: self.index,
            shards: self.introduction.shards.get(),
            clock: now.instant,
            limits: Limits::OURS,
            topology: self.topology(),
            admin: self.introduction.admin.clone(),
            troubles: self.node_troubles,
            extras: Some(HelloExtras {
                program: self.introduction.program.to_owned(),
                troubles_of_others: self.troubles_of_others,
                backup: self.backup_age,
            }),
        }
    }

    /// Returns the cluster topology in the form that is sent to clients.
    pub fn topology(&self) -> TopologyReply {
        let Introduction { shards, client_addr, .. } = &self.introduction;
        let topology = TopologyReply::of_view(self.view(), |node| {
            if node.id == self.view().me {
                (node.client_addr, node.shards, node.up) = (client_addr.clone(), Some(*shards), true);
                return;
            }
            let (shards, client_addr) = self.links.told_by(node.id).unzip();
            (node.client_addr, node.shards) = (client_addr.flatten().map(Arc::from), shards);
            node.up = self.links.is_up(node.id);
        });
        TopologyReply { sync: self.sync, ..topology }
    }

    /// Sets the sync state and health problems, combined over all shards of this node, that are reported to clients.
    pub fn set_node_state(&mut self, sync: SyncState, troubles: Troubles) {
        (self.sync, self.node_troubles) = (sync, troubles);
    }

    /// Sets the health problems that the other members report. They arrive by gossip, which only the first shard
    /// receives.
    pub fn set_troubles_of_others(&mut self, members: &[MemberView]) {
        let others = members.iter().filter(|member| member.node != self.view().me);
        self.troubles_of_others = others.map(MemberView::troubles).fold(Troubles::default(), Troubles::and);
    }

    /// Sets the age of the last good backup, which clients can ask for.
    pub fn set_backup_age(&mut self, age: BackupAge) {
        self.backup_age = age;
    }

    /// Detects unresponsive peers and dials missing links, if a check is due. Called on every tick.
    pub(crate) fn look_at_links(&mut self, now: Now, out: &mut Outputs) {
        if LINK_LOOK_INTERVAL <= now.instant - self.links_looked {
            self.links_looked = now.instant;
            self.links.look(now.instant, &mut self.link_actions);
            self.look_at_members(now, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_told_an_admin_port_only_if_they_can_reach_it() {
        let told = |admin: &str, peer: Option<&str>| {
            let introduction = Introduction {
                addresses: KnownAddresses { own: peer.map(Into::into), ..KnownAddresses::default() },
                admin: Some(AdminPort { address: admin.into(), client_port: 7600 }),
                ..Introduction::new("rondo")
            };
            introduction.admin_addr().map(|address| address.to_string())
        };
        assert_eq!(told("127.0.0.1:7602", Some("127.0.0.1:7601")).as_deref(), Some("127.0.0.1:7602"));
        assert_eq!(told("127.0.0.1:7602", Some("10.0.0.1:7601")), None);
        assert_eq!(told("0.0.0.0:7602", Some("n1.example:7601")).as_deref(), Some("n1.example:7602"));
        assert_eq!(told("[::]:7602", Some("[::1]:7601")).as_deref(), Some("[::1]:7602"));
        assert_eq!(told("0.0.0.0:7602", None), None);
        assert_eq!(told("10.0.0.1:7602", Some("10.0.0.1:7601")).as_deref(), Some("10.0.0.1:7602"));
    }
}
