//! Routes the events of connections to peers, builds and checks handshakes, and passes a new view to all parts.

use core::time::Duration;
use rondo_storage::DropMarking;
use std::collections::BTreeMap;
use std::sync::Arc;

use rondo_protocol::Event;
use rondo_protocol::access::PeerCredentials;
use rondo_protocol::cluster::links::{Caller, DialFailure};
use rondo_protocol::cluster::{Links, handshake};
use rondo_protocol::node::{NodeId, PeerShard};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::ticket::Ticket;
use rondo_protocol::topology::Topology;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::{PeerGreeting, PeerHello, PeerReject, PeerVersion};
use rondo_storage::Wound;

use super::Shard;
use crate::cluster::introduction::{ExpectedKey, Introduction};
use crate::output::Outputs;

/// Methods through which the caller reports events on connections to peers. The resulting actions are deferred to the
/// end of the event-loop iteration. The caller thus learns a new connection's ID before any action refers to it.
impl Shard {
    /// Registers a link that a peer has opened to this shard, after [`Shard::judge`] has accepted the peer.
    pub fn accept_link(&mut self, now: Now, caller: Caller) -> Ticket {
        self.open_link(now, caller, |links, caller, actions| links.accept(caller, now.instant, actions))
    }

    /// Registers an established outgoing link to shard `to` of a peer. `answer` describes the shard that actually
    /// answered, which differs from `to` if the peer has fewer shards than assumed.
    pub fn dial_succeeded(&mut self, now: Now, to: PeerShard, answer: Caller) -> Ticket {
        self.open_link(now, answer, |links, answer, actions| links.dial_succeeded(to, answer, now.instant, actions))
    }

    /// Handles a failed connection attempt to shard `to`.
    pub fn dial_failed(&mut self, now: Now, to: PeerShard, failure: DialFailure) {
        self.peers.update(|links, actions| links.dial_failed(to, failure, now.instant, actions));
    }

    /// Handles a half-close by the peer. Pending messages are still sent, then the caller calls [`Shard::link_closed`].
    pub fn link_ended(&mut self, now: Now, link: Ticket) {
        self.peers.update(|links, actions| links.ended(link, now.instant, actions));
    }

    pub fn link_closed(&mut self, now: Now, link: Ticket) {
        self.peers.update(|links, actions| links.closed(link, now.instant, actions));
    }
}

impl Shard {
    /// Adopts a new view of the cluster. Views whose epoch is not later than the current one are ignored.
    pub fn adopt(&mut self, now: Now, view: &Arc<ClusterView>, out: &mut Outputs) {
        if view.epoch <= self.core.epoch() {
            return;
        }
        self.peers.update(|links, actions| links.adopt(Arc::clone(view), now.instant, actions));
        self.control.iter_mut().for_each(|control| control.adopt(view, now.instant));
        let before = Arc::clone(self.core.view());
        if before.dropped != view.dropped {
            self.drop_marking = DropMarking::Removing;
        }
        self.handle(now, Event::ViewChanged { view: Arc::clone(view) }, out);
        self.catalogue.observe_foreign(self.core.foreign_keys());
        if before.sweeps.horizon != view.sweeps.horizon {
            self.notify_horizon();
        }
        if before.is_outdated_by(view) {
            self.repair_old_copy(now, out);
        }
        self.sibling_keys.forget_dropped(self.core.view());
        if before.compressed != view.compressed {
            self.compression.send(self.core.view(), &mut self.store_thread);
            self.maintenance.expect_rewrite();
        }
    }

    /// Fetches all data again, because the data directory may hold objects that were deleted since.
    fn repair_old_copy(&mut self, now: Now, out: &mut Outputs) {
        tracing::warn!(
            shard = self.index.0,
            "the data directory is an outdated copy of this node's data; running a full repair from the other replicas"
        );
        self.add_wounds(now, vec![Wound::of_new_directory(now.wall.millis() / 1000)], out);
    }

    /// Records that a message was dropped because its link's send buffer was full.
    pub fn message_lost(&mut self, now: Now, link: Ticket, message: &PeerMessage) {
        self.peers.update(|links, _| links.lost(link, message, now.instant));
    }

    /// Returns the longest delay since the last call of each peer whose messages were late.
    pub fn take_link_delays(&mut self, now: Instant) -> BTreeMap<NodeId, Duration> {
        self.link_delays.take(now)
    }

    pub fn links(&self) -> &Links {
        self.peers.links()
    }

    /// Builds the description of this shard that is sent to a peer during the connection handshake.
    pub fn greeting(&self, now: Now) -> PeerGreeting {
        self.introduction.greeting(now, self.index, self.view())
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
        self.introduction.expected_key(to, self.view(), self.links())
    }

    /// Decides whether to accept an incoming peer link, and returns the link's protocol version.
    ///
    /// # Errors
    /// Why the peer is refused.
    pub fn judge(&self, hello: &PeerHello, credentials: &PeerCredentials) -> Result<PeerVersion, PeerReject> {
        let Introduction { has_cluster_key, cluster, .. } = &self.introduction;
        let version = handshake::judge(hello, credentials, *has_cluster_key, self.view(), cluster)?;
        self.check_features(&hello.greeting).map(|()| version)
    }

    /// Checks that the sender of `greeting` supports the features in use.
    ///
    /// # Errors
    /// Why the link is refused.
    pub fn check_features(&self, greeting: &PeerGreeting) -> Result<(), PeerReject> {
        let features = self.decided().map_or(self.view().features, Topology::features);
        let name = self.view().ring.node(greeting.from.node).map_or("?", |node| &node.name);
        features.check(name, greeting.features)
    }
}
