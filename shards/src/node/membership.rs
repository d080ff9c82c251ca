//! Lets threads outside the executors read the cluster's topology and propose changes to it.

use core::time::Duration;
use std::sync::Arc;

use rondo_protocol::limits::AGREE_WITHIN;
use rondo_protocol::topology::{Topology, TopologyChange};
use rondo_protocol::view::ClusterView;

use crate::limits::TELL_LIMIT;
use crate::node::Node;
use crate::shard::mesh::FIRST_SHARD;
use crate::shard::waiting_threads::ChangeOutcome;

impl Node {
    pub fn view(&self) -> Arc<ClusterView> {
        self.outlook.view()
    }

    /// True if the node was removed from the cluster and must end.
    pub fn has_left(&self) -> bool {
        self.outlook.has_left()
    }

    /// The latest decided topology that this node knows. `None` if its first shard does not answer.
    pub fn topology(&self) -> Option<Topology> {
        let topology = self.ask(FIRST_SHARD, |reactor| reactor.decided_topology());
        topology.recv_timeout(TELL_LIMIT).ok()?
    }

    /// See [`rondo_driver::Shard::hold_move`]. Does not wait for the shard.
    pub fn hold_move(&self, time: Duration) {
        drop(self.ask(FIRST_SHARD, move |reactor| reactor.hold_move(time)));
    }

    /// Proposes a topology change to the members and waits for the result. Returns `None` if the first shard does not
    /// answer; the change may still take effect.
    pub fn change(&self, change: TopologyChange) -> Option<ChangeOutcome> {
        let (sender, outcome) = flume::bounded(1);
        let proposed = self.ask(FIRST_SHARD, move |reactor| reactor.propose(change, sender));
        proposed.recv_timeout(TELL_LIMIT).ok()?;
        outcome.recv_timeout(AGREE_WITHIN + TELL_LIMIT + Duration::from_secs(1)).ok()
    }
}
