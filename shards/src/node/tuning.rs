//! The settings of the shards that can change while a node runs.

use core::time::Duration;

use rondo_driver::clients::RedisRules;
use rondo_protocol::Event;
use rondo_protocol::repair::{RepairCommand, RepairLimits};

use crate::config::NodeConfig;
use crate::node::Node;
use crate::shard::mesh::WaitForRoom;
use crate::shard::reactor::Reactor;

#[derive(Clone, Copy, Debug)]
pub struct Tuning {
    pub slow_after: Duration,
    /// Only the two rates change.
    pub repair: RepairLimits,
    /// It cannot exceed the limit at the start, for which memory and descriptors were checked.
    pub connections_max: usize,
    /// Whether the node presents itself as a Redis Cluster does not change.
    pub redis_rules: RedisRules,
}

impl Tuning {
    pub fn of(config: &NodeConfig) -> Tuning {
        let NodeConfig { slow_after, repair, connections_max, .. } = *config;
        Tuning {
            slow_after,
            repair,
            connections_max,
            redis_rules: config.redis.as_ref().map(|port| port.rules).unwrap_or_default(),
        }
    }
}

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
