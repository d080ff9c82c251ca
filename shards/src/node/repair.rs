//! Repair on a running node, for operators: its state, and commands.

use rondo_protocol::Event;
use rondo_protocol::repair::{RepairCommand, Wounded};
use rondo_protocol::ring::TokenRange;
use rondo_protocol::stats::Stats;

use crate::node::Node;
use crate::shard::reactor::Reactor;

/// The state of a shard's repair.
#[derive(Clone, Debug, Default)]
pub struct RepairView {
    /// The counters of the shard's protocol core.
    pub stats: Stats,
    /// Where data is missing, and from which replicas it is awaited.
    pub wounded: Vec<Wounded>,
    /// Ranges repaired since the start from replicas that lacked data themselves: writes may be lost there.
    pub uncertain: Vec<TokenRange>,
}

impl Node {
    /// Runs the command `order` on each shard, if there is one, and returns the state of its repair afterwards, in
    /// shard order. `None` if a shard does not answer in time; it may still run the command later.
    pub fn repair(&self, order: Option<RepairCommand>) -> Option<Vec<RepairView>> {
        self.ask_each(move |reactor| reactor.command_repair(order.clone()))
    }
}

impl Reactor {
    fn command_repair(&mut self, order: Option<RepairCommand>) -> RepairView {
        if let Some(order) = order {
            self.deliver(Event::Ordered { order });
        }
        let core = self.driver.core();
        RepairView {
            stats: core.stats(),
            wounded: core.wounded().collect(),
            uncertain: core.healed_uncertainly().values().flatten().copied().collect(),
        }
    }
}
