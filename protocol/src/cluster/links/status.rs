//! The state of links and peers, for health, metrics and deadlines.

use core::num::NonZeroU16;

use super::Links;
use super::route::Route;
use crate::cluster::links_between;
use crate::deadline::RemoteClock;
use crate::limits::LINK_FAILURES_LONG;
use crate::node::{NodeId, PeerShard, ShardIndex};
use crate::ticket::Ticket;
use crate::wire::PeerVersion;

/// The state of the connection to one shard of a peer.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct LinkState {
    pub peer: PeerShard,
    /// The link on which messages to the peer are sent, if one is open.
    pub link: Option<Ticket>,
    /// True if the peer counts as up: either its connection works, or it needs no connection and has no known failure.
    pub is_up: bool,
    /// The failure detector's suspicion level, or 0 if there is no link. The peer is suspected once this reaches
    /// [`crate::limits::PHI_SUSPECTED`].
    pub phi: f64,
    /// Number of links opened to this peer so far.
    pub opened: u64,
}

/// A shard of another node to which a link stays open.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Partner {
    pub peer: PeerShard,
    pub is_reachable: bool,
    /// True if a link is open.
    pub is_linked: bool,
    /// True if its node has last spoken a version without [`PeerVersion::Nine`].
    pub is_older: bool,
}

impl Links {
    /// The partners of this shard, in ascending order.
    pub fn partners(&self) -> impl Iterator<Item = Partner> {
        self.routes.iter().filter(|(_, route)| route.is_kept).map(|(peer, route)| Partner {
            peer: *peer,
            is_reachable: route.is_reachable(),
            is_linked: route.link.is_some(),
            is_older: self.last_version(peer.node).is_some_and(|version| version < PeerVersion::Nine),
        })
    }

    /// Returns this shard's estimate of the monotonic clock of `node`. The estimate is reset when that node restarts.
    /// Deadlines sent to the node are expressed in its clock.
    pub fn clock(&self, node: NodeId) -> RemoteClock {
        self.nodes.get(&node).map(|node| node.clock).unwrap_or_default()
    }

    /// Returns the shard count of `node` and the address on which it serves clients, if the node has reported them.
    pub fn told_by(&self, node: NodeId) -> Option<(NonZeroU16, Option<&str>)> {
        let node = self.nodes.get(&node).filter(|node| node.life.is_some())?;
        Some((node.shards, node.client_addr.as_deref()))
    }

    /// The most links that all shards of this node have together, by the numbers of shards that the peers have reported.
    pub fn of_node_max(&self) -> usize {
        self.nodes.values().map(|node| links_between(self.view.ring.bits(), self.shards, node.shards)).sum()
    }

    /// The protocol version that `node` had at its latest handshake with this shard.
    pub fn last_version(&self, node: NodeId) -> Option<PeerVersion> {
        self.nodes.get(&node)?.abilities.map(|(version, _)| version)
    }

    /// The features that `node` has named at its latest handshake with this shard.
    pub fn last_features(&self, node: NodeId) -> Option<crate::wire::NamedFeatures> {
        self.nodes.get(&node)?.abilities.map(|(_, features)| features)
    }

    /// True if every shard of `node` that this shard communicates with is up. A shard is up if its link works, or if it
    /// needs no link and no failure is known.
    pub fn is_up(&self, node: NodeId) -> bool {
        self.states_of(node).all(|state| state.is_up)
    }

    /// True if `peer` is in a long outage: the attempts to connect to it have kept failing for several seconds.
    pub fn is_long_gone(&self, peer: PeerShard) -> bool {
        self.routes.get(&peer).is_some_and(|route| LINK_FAILURES_LONG <= route.failures)
    }

    /// The highest [`LinkState::phi`] of a node's shards.
    pub fn phi(&self, node: NodeId) -> f64 {
        self.states_of(node).map(|state| state.phi).fold(0.0, f64::max)
    }

    /// Returns the unreachable remote shards, counting only those that share a virtual node with this shard.
    pub fn silent(&self) -> impl Iterator<Item = PeerShard> {
        let is_silent = |(_, route): &(&PeerShard, &Route)| route.is_kept && !route.is_reachable();
        self.routes.iter().filter(is_silent).map(|(peer, _)| *peer)
    }

    /// The connection state of every remote shard that this shard communicates with.
    pub fn states(&self) -> impl Iterator<Item = LinkState> {
        self.routes.iter().map(|(peer, route)| self.state(*peer, route))
    }

    pub(super) fn states_of(&self, node: NodeId) -> impl Iterator<Item = LinkState> {
        let [first, last] = [0, u16::MAX].map(|shard| PeerShard { node, shard: ShardIndex(shard) });
        self.routes.range(first..=last).map(|(peer, route)| self.state(*peer, route))
    }

    fn state(&self, peer: PeerShard, route: &Route) -> LinkState {
        let link = route.link.and_then(|link| self.open.get(link));
        LinkState {
            peer,
            link: route.link,
            is_up: route.is_reachable() && (route.link.is_some() || !route.is_kept),
            phi: link.map_or(0.0, |link| link.phi(self.attention.at_last_look())),
            opened: route.opened,
        }
    }

    /// Number of messages that were not sent because the peer was unreachable, the queue was full, or the peer's
    /// protocol version does not support them.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Number of times that a shard was suspected because its link fell silent.
    pub fn suspicions(&self) -> u64 {
        self.suspicions
    }

    /// Number of times that a reachable shard could not be dialled, or its link broke.
    pub fn losses(&self) -> u64 {
        self.losses
    }
}
