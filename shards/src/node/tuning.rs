//! Applies changed settings to the shards of a running node.

use rondo_driver::clients::RedisRules;
use rondo_protocol::Event;
use rondo_protocol::repair::{RepairCommand, RepairLimits};

use crate::config::Tuning;
use crate::node::Node;
use crate::shard::mesh::WaitForRoom;
use crate::shard::reactor::Reactor;

impl Node {
    /// Passes new settings to all shards. Waits for space in their inboxes.
    pub fn tune(&self, tuning: Tuning) {
        self.mesh
            .shards()
            .for_each(|shard| self.mesh.run(shard, WaitForRoom::Always, move |reactor| reactor.tune(tuning)));
    }
}

impl Reactor {
    fn tune(&mut self, tuning: Tuning) {
        self.tuning = tuning;
        self.clients.set_slow_after(tuning.slow_after);
        let connections_max = tuning.connections_max.min(self.local.connections_max);
        self.clients.set_connections_max(connections_max);
        let facts = self.clients.node_facts();
        facts.rules = RedisRules { is_cluster: facts.rules.is_cluster, ..tuning.redis_rules };
        facts.clients_max = connections_max * usize::from(self.local.shards.get());
        let RepairLimits { repair_bytes_a_second: repair, fill_bytes_a_second: fill, .. } = tuning.repair;
        self.deliver(Event::Ordered { order: RepairCommand::SetRates { repair, fill } });
    }
}
