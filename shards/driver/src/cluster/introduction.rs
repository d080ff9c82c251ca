//! The settings of its node that a shard sends to peers and clients, and the TLS keys that it expects from peers.

use core::num::NonZeroU16;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use rondo_protocol::access::{Entrance, NodeKey};
use rondo_protocol::cluster::{KnownAddresses, Links};
use rondo_protocol::node::{PeerShard, ShardIndex};
use rondo_protocol::now::Now;
use rondo_protocol::topology::UsedFeatures;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::Stamp;
use rondo_protocol::wire::{AdminPort, PeerGreeting};

/// Information about this node that a shard sends to peers and clients, in addition to the cluster view.
#[derive(Clone, Debug)]
pub struct Introduction {
    /// The cluster's name.
    pub cluster: Arc<str>,
    /// The version of the node's program.
    pub program: &'static str,
    pub shards: NonZeroU16,
    /// Identifies this life of the process: the wall-clock time of its start.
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
    /// True if the node has a cluster key. A member with an unrecognised data directory must then prove that it knows
    /// this key.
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

    /// Builds the description of the shard `index` for the connection handshake.
    pub(crate) fn greeting(&self, now: Now, index: ShardIndex, view: &ClusterView) -> PeerGreeting {
        let Introduction { shards, life, client_addr, .. } = self;
        let from = PeerShard { node: view.me, shard: index };
        let stamp = Stamp::new(view.epoch, now);
        PeerGreeting {
            stamp,
            from,
            shards: *shards,
            life: *life,
            client_addr: client_addr.clone(),
            features: UsedFeatures::offered(),
        }
    }

    /// See [`Shard::expected_key`](crate::Shard::expected_key).
    pub(crate) fn expected_key(&self, to: PeerShard, view: &ClusterView, links: &Links) -> ExpectedKey {
        let Introduction { has_cluster_key, is_open, .. } = *self;
        // Trust an unknown peer wherever an anonymous client would be admitted. A node with a loopback peer address
        // need not be configured as open for that.
        let is_trusting = || {
            let is_local = self.addresses.own.as_deref().is_none_or(is_loopback);
            let entrance = Entrance { is_local, is_encrypted: true, is_open };
            view.access.admit(entrance, None).is_ok()
        };
        match view.ring.node(to.node).and_then(|node| node.key) {
            // This node knows no TLS key for the peer, but the peer has refused plaintext. The cluster may have
            // switched to TLS while this node was down.
            None if links.has_refused_plain(to.node) => ExpectedKey::Any,
            None => ExpectedKey::NoTls,
            Some(_) if links.is_long_gone(to) && has_cluster_key => ExpectedKey::WithClusterKey,
            Some(_) if links.is_long_gone(to) && is_trusting() => ExpectedKey::Any,
            Some(key) => ExpectedKey::Known(key),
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

/// True if `address`, given as `HOST:PORT`, is a loopback address or `localhost`.
pub(crate) fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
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
