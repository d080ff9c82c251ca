//! Lets operators inspect and control repair on a running node.

use rondo_protocol::repair::{RepairCommand, Wounded};
use rondo_protocol::ring::TokenRange;
use rondo_protocol::stats::Stats;

use crate::node::Node;

/// The state of a shard's repair.
#[derive(Clone, Debug, Default)]
pub struct RepairView {
    /// The counters of the shard's protocol state machine.
    pub stats: Stats,
    /// The virtual nodes in which the shard is missing data. Each lists the replicas from which that data must still be
    /// fetched.
    pub wounded: Vec<Wounded>,
    /// The token ranges that may have lost writes, because the replicas used to repair them were missing data too. The
    /// list covers the time since the node started.
    pub uncertain: Vec<TokenRange>,
}

impl Node {
    /// Runs the repair command `order`, if any, on each shard, and returns each shard's resulting repair state in shard
    /// order. Returns `None` if a shard does not answer in time; that shard may still run the command later.
    pub fn repair(&self, order: Option<RepairCommand>) -> Option<Vec<RepairView>> {
        self.ask_each(move |reactor| reactor.command_repair(order.clone()))
    }
}
