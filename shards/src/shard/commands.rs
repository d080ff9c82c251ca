//! The commands and queries that other threads send to a shard through the mesh.

use std::sync::Arc;

use rondo_driver::clients::RedisRules;
use rondo_protocol::Event;
use rondo_protocol::repair::{RepairCommand, RepairLimits};
use rondo_protocol::view::ClusterView;

use crate::config::Tuning;
use crate::node::repair::RepairView;
use crate::shard::reactor::Reactor;

impl Reactor {
    pub(crate) fn adopt(&mut self, view: &Arc<ClusterView>) {
        self.clients.await_keyspaces(&view.keyspaces, &self.driver.view().keyspaces);
        self.clients.set_users(view, self.now.instant);
        self.drive(|driver, now, out| driver.adopt(now, view, out));
        self.clients.set_layout(self.driver.view().ring.bits(), self.local.shards);
        self.note_racks();
    }

    pub(crate) fn tune(&mut self, tuning: Tuning) {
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

    pub(crate) fn command_repair(&mut self, order: Option<RepairCommand>) -> RepairView {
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

    /// The keys with most requests.
    pub(crate) fn hottest(&self) -> rondo_protocol::hot_keys::Hottest {
        self.clients.with_joined(self.driver.core().hot_keys().hottest(self.now.instant), self.now.instant)
    }
}
