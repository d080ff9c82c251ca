//! Chooses the connection for a request: that of its shard, or another one of the node, which forwards the request.

use std::sync::Arc;

use ahash::AHashMap;
use rondo_wire::node::ShardIndex;

use super::Pool;
use crate::connection::Connection;
use crate::error::Error;
use crate::limits::{HANDSHAKES_PER_NODE_MAX, WATCH_CONNECTIONS_PER_SHARD_MAX, WATCHES_PER_CONNECTION_MAX};
use crate::mutex::lock;
use crate::options::RequestClass;
use crate::place::{ConnectionSlot, Place, SlotContent};
use crate::routing::Target;
use crate::sockets::SocketPurpose;

/// The slots of one class of requests, by the shard that their handshake names.
type Lane = AHashMap<Option<ShardIndex>, Place>;

/// The connections to one address.
#[derive(Debug, Default)]
pub(super) struct NodeSlots {
    ordinary: Lane,
    lease: Lane,
    /// Each pending long poll holds a clone of its connection's `Place`, so the reference count shows the load.
    polls: AHashMap<Option<ShardIndex>, Vec<Place>>,
}

impl NodeSlots {
    /// Holds the connection with which a client has started.
    pub(super) fn of_seed(connection: Connection) -> NodeSlots {
        NodeSlots { ordinary: Lane::from_iter([(None, ConnectionSlot::holding(connection))]), ..NodeSlots::default() }
    }

    fn lane(&mut self, class: RequestClass) -> &mut Lane {
        match class {
            RequestClass::Ordinary => &mut self.ordinary,
            RequestClass::Lease => &mut self.lease,
        }
    }

    /// Drops the slots whose connections have ended, and counts the others, without those for long polls.
    fn count(&mut self) -> usize {
        self.ordinary.retain(|_, place| place.is_live());
        self.lease.retain(|_, place| place.is_live());
        self.ordinary.len() + self.lease.len()
    }

    fn may_shake_hands(&self) -> bool {
        let opening = self.ordinary.values().chain(self.lease.values()).filter(|place| place.connection().is_none());
        opening.count() < HANDSHAKES_PER_NODE_MAX
    }
}

impl Pool {
    /// Returns the connection for a request to `target`, or the attempt to open it.
    pub(super) fn choose(self: &Arc<Pool>, target: &Target, class: RequestClass) -> Result<SlotContent, Error> {
        let mut nodes = lock(&self.slots);
        let own = nodes.get_mut(&target.address).and_then(|node| node.lane(class).get(&target.shard)?.content());
        if let Some(own) = own {
            return Ok(own);
        }
        let node = nodes.entry(target.address.clone()).or_default();
        let count = node.count();
        let permit = match node.lane(class).is_empty() {
            true => self.sockets.admit(SocketPurpose::Node),
            false if count < self.share_of(&target.address) && node.may_shake_hands() => {
                self.sockets.admit(SocketPurpose::Shortcut)
            }
            false => None,
        };
        if let Some(permit) = permit {
            return node.lane(class).entry(target.shard).or_default().get_or_open(|| self.open(target, permit));
        }
        let other = stand_in(node.lane(class), target).or_else(|| stand_in(&node.ordinary, target));
        other.ok_or_else(|| Error::out_of_sockets(&target.address, self.sockets.refusal()))
    }

    /// Returns an open connection to the node of `target`, for a request whose own could not get a socket.
    pub(super) fn any_open(&self, target: &Target) -> Option<Connection> {
        lock(&self.slots).get(&target.address)?.ordinary.values().find_map(|place| place.connection())
    }

    /// Opens a connection to a node that is down. An idle one from before the failure proves nothing, so it is replaced.
    pub(super) fn reconnect(self: &Arc<Pool>, target: &Target) {
        let mut nodes = lock(&self.slots);
        let node = nodes.entry(target.address.clone()).or_default();
        node.lease.remove(&target.shard);
        let is_full = self.share_of(&target.address) <= node.count() && !node.ordinary.contains_key(&target.shard);
        let shard = node.ordinary.keys().next().copied().filter(|_| is_full).unwrap_or(target.shard);
        let (place, target) = (node.ordinary.entry(shard).or_default(), Target { shard, ..target.clone() });
        place.discard(|_| true);
        let Some(permit) = self.sockets.admit(SocketPurpose::Node) else { return };
        let _ = place.get_or_open(|| self.open(&target, permit));
    }

    /// Chooses a connection to `target` for a new long poll (`CHANGES` request), and returns its slot. Adds a
    /// connection if all existing ones are full. If no more may be added, returns the last connection, and the request
    /// queues there.
    pub(crate) fn watch_place(&self, target: &Target) -> Place {
        let mut nodes = lock(&self.slots);
        let places = nodes.entry(target.address.clone()).or_default().polls.entry(target.shard).or_default();
        if let Some(place) = places.iter().find(|place| Arc::strong_count(place) <= WATCHES_PER_CONNECTION_MAX) {
            return place.clone();
        }
        if places.len() < WATCH_CONNECTIONS_PER_SHARD_MAX {
            places.push(Place::default());
        }
        places[places.len() - 1].clone()
    }

    /// Closes the connections to addresses that have left the topology, once their requests have ended.
    pub(super) fn drop_former_nodes(&self) {
        let current = self.with_any_node(Vec::new());
        lock(&self.slots).retain(|address, _| current.iter().any(|target| target.address == *address));
    }

    /// The part of the client's bound that the node at `address` gets. It is that node's part of all shards.
    fn share_of(&self, address: &Arc<str>) -> usize {
        let (bound, routing) = (self.sockets.bound(), self.routing());
        if self.has_neighbour() && self.seeds.first() == Some(address) {
            return bound;
        }
        let own = routing.nodes().iter().find(|node| node.client_addr.as_ref() == Some(address));
        let shards = own.and_then(|node| node.shards).map_or(1, |shards| usize::from(shards.get()));
        bound.saturating_mul(shards) / routing.shard_count().max(1)
    }
}

/// Spreads the shards without a connection evenly over those of `lane`. An open one comes first.
fn stand_in(lane: &Lane, target: &Target) -> Option<SlotContent> {
    let first = usize::from(target.shard.map_or(0, |shard| shard.0)).checked_rem(lane.len())?;
    let places = || lane.values().skip(first).chain(lane.values());
    let open = places().find_map(|place| place.connection()).map(SlotContent::Open);
    open.or_else(|| places().find_map(|place| place.content()))
}
