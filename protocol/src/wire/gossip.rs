//! The data that gossip carries. `cluster::gossip` has the rules for spreading them.

use core::num::NonZeroU16;
use core::time::Duration;
use std::sync::Arc;

use crate::encoding::{DecodeError, Field, Reader, fields, newtypes, optional};
use crate::limits::GOSSIP_SILENT_MAX;
use crate::node::{NodeId, PeerShard};
use crate::trouble::Troubles;

/// A gossip message. Each part may be empty.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct GossipMessage {
    /// The gossip digest: the latest state version that the sender knows for each member. The entries are in the order
    /// of the ring's node list. The receiver answers with any newer states.
    pub versions: Vec<GossipVersion>,
    pub news: Vec<News>,
    pub wanted: Vec<MemberIndex>,
}

/// The version of a member's gossip state. Versions wrap around, and are compared by serial number arithmetic.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GossipVersion(pub u32);

/// A member's index in the ring's list of nodes, which is the same for all members of an epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberIndex(pub u16);

/// A member's self-reported state, as spread by gossip.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct News {
    pub node: NodeId,
    /// The version of the state. A later version replaces an earlier one.
    pub version: GossipVersion,
    /// A lower bound for the age of `state` when this message was sent. Each node that forwards the state adds the time
    /// for which it has held the state.
    pub age: Duration,
    pub state: NodeState,
}

/// The state that a node reports by gossip. Each shard reports its own state to the node's first shard, which combines
/// these reports and gossips the result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeState {
    /// The start time of the node's process, which distinguishes its restarts.
    pub life: u64,
    /// The ID of the data directory that the node is running on, or 0 if unknown. The cluster's topology may not have
    /// recorded this ID yet.
    pub disk: u64,
    /// The epoch of the node's topology.
    pub epoch: u64,
    pub shards: NonZeroU16,
    /// How far the node's wall clock is ahead of most other nodes' clocks, in milliseconds.
    pub clock_ahead_millis: i32,
    /// The recent rate of client requests.
    pub requests_per_second: u32,
    /// The number of client requests that have not been answered yet.
    pub in_flight: u32,
    /// The number of virtual nodes in which the node has lost data, and which it does not serve until they are
    /// repaired.
    pub wounded_vnodes: u32,
    /// The number of pending anti-entropy comparisons. Each compares one replica group (the keys of a virtual node that
    /// share their replicas) with one other replica. A comparison becomes pending whenever either of the two nodes has
    /// been unreachable.
    pub pairs_behind: u32,
    pub hint_bytes: u64,
    /// Tells whether the node has received all the data that the current ring change assigns to it. Holds the node's
    /// topology epoch if so, and 0 otherwise.
    pub complete: u64,
    /// Tells whether the node is ready for the next cluster-wide round of tombstone expiry (see
    /// [`crate::topology::sweeps`]). Holds the node's topology epoch if so, and 0 otherwise.
    pub settled: u64,
    /// The estimated number of objects on the node that wait to be purged, mostly tombstones. A node that serves a
    /// change feed reports at least 1, so that rounds of tombstone expiry keep running. These rounds limit how much a
    /// feed resends after a bulk import.
    pub dead_objects: u64,
    /// The shards of other nodes that this node cannot reach. Only shards that share a virtual node with this node are
    /// listed, and at most [`GOSSIP_SILENT_MAX`] of them.
    pub silent: Vec<PeerShard>,
    /// `None` until the node's first shard has added them.
    pub details: Option<NodeDetails>,
}

/// The addresses and troubles of a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeDetails {
    /// The address of the node's admin port, if other machines can reach it.
    pub admin_addr: Option<Arc<str>>,
    pub troubles: Troubles,
    /// The number of clients that connected without a login in the last hour.
    pub anonymous_clients: u32,
    /// The address of the node's Redis port, if other machines can reach it.
    pub redis_addr: Option<Arc<str>>,
}

newtypes!(GossipVersion, MemberIndex);
optional!(NodeDetails);
fields!(GossipMessage: versions, news, wanted);
fields!(News: node, version, age, state);
fields!(NodeState: life, disk, epoch, shards, clock_ahead_millis, requests_per_second, in_flight, wounded_vnodes, pairs_behind, hint_bytes, complete, settled, dead_objects, silent; details);
fields!(NodeDetails: admin_addr, troubles, anonymous_clients; redis_addr);

impl GossipVersion {
    /// The version number for the gossip state of a member that has not reported yet.
    pub const NONE: GossipVersion = GossipVersion(0);

    /// Returns the version number for a member's next gossip state.
    pub fn next(self) -> GossipVersion {
        GossipVersion(self.0.wrapping_add(1).max(1))
    }

    /// True if this version is later than `other`. The comparison allows for wraparound (RFC 1982). There is thus no
    /// highest version, and any version that a peer claims can be superseded.
    pub fn is_after(self, other: GossipVersion) -> bool {
        self != GossipVersion::NONE && (other == GossipVersion::NONE || 0 < self.0.wrapping_sub(other.0).cast_signed())
    }
}

impl NodeState {
    /// The state of a node with this many shards and nothing to report.
    pub fn new(life: u64, epoch: u64, shards: NonZeroU16) -> NodeState {
        NodeState {
            life,
            disk: 0,
            epoch,
            shards,
            clock_ahead_millis: 0,
            requests_per_second: 0,
            in_flight: 0,
            wounded_vnodes: 0,
            pairs_behind: 0,
            hint_bytes: 0,
            complete: 0,
            settled: 0,
            dead_objects: 0,
            silent: Vec::new(),
            details: None,
        }
    }

    /// Adds `part`, the state of one shard, to this state, which is the total for the whole node.
    pub fn add(&mut self, part: &NodeState) {
        self.requests_per_second = self.requests_per_second.saturating_add(part.requests_per_second);
        self.in_flight = self.in_flight.saturating_add(part.in_flight);
        self.wounded_vnodes = self.wounded_vnodes.saturating_add(part.wounded_vnodes);
        self.pairs_behind = self.pairs_behind.saturating_add(part.pairs_behind);
        self.hint_bytes = self.hint_bytes.saturating_add(part.hint_bytes);
        // These two fields hold an epoch only if all shards of the node report the same one. Otherwise they are 0.
        self.complete = if self.complete == part.complete { self.complete } else { 0 };
        self.settled = if self.settled == part.settled { self.settled } else { 0 };
        self.dead_objects = self.dead_objects.saturating_add(part.dead_objects);
        self.silent.extend_from_slice(&part.silent);
        // Remove duplicates, because two shards may report the same unreachable peer.
        self.silent.sort_unstable();
        self.silent.dedup();
        self.silent.truncate(GOSSIP_SILENT_MAX);
        if let (Some(own), Some(part)) = (&mut self.details, &part.details) {
            own.troubles = own.troubles.and(part.troubles);
        }
    }

    /// Returns the health problems that the node reports.
    pub fn troubles(&self) -> Troubles {
        self.details.as_ref().map_or(Troubles::default(), |details| details.troubles)
    }

    /// True if the node is fully repaired: all lost data is restored, and no comparison with another replica is
    /// pending.
    pub fn is_whole(&self) -> bool {
        self.wounded_vnodes == 0 && self.pairs_behind == 0
    }
}

impl GossipMessage {
    /// Appends the details of all states, and then their addresses for Redis clients.
    pub(super) fn append_details(&self, out: &mut Vec<u8>) {
        self.news.iter().for_each(|news| news.state.details.append(out));
        let details = self.news.iter().filter_map(|news| news.state.details.as_ref());
        details.for_each(|details| details.redis_addr.append(out));
    }

    /// Reads what [`GossipMessage::append_details`] has appended.
    pub(super) fn read_details(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        for news in &mut self.news {
            news.state.details = reader.read("details")?;
        }
        for details in self.news.iter_mut().filter_map(|news| news.state.details.as_mut()) {
            details.redis_addr = reader.read("address for Redis clients")?;
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.versions.is_empty() && self.news.is_empty() && self.wanted.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_version_has_a_later_one() {
        for number in [1, 7, i32::MAX as u32, 1 << 31, u32::MAX - 1, u32::MAX] {
            let version = GossipVersion(number);
            assert!(version.next().is_after(version) && !version.is_after(version.next()), "{number}");
            assert!(version.is_after(GossipVersion::NONE) && !GossipVersion::NONE.is_after(version), "{number}");
        }
        assert!(!GossipVersion(5).is_after(GossipVersion(5)));
    }
}
