//! The state of the node as reported to Redis clients. Shard 0 collects this state, and the other shards copy it from
//! the status report of shard 0.

use std::sync::Arc;

use rondo_driver::clients::{ClusterNodes, DatabaseKeys, NodeSnapshot, database_of};
use rondo_protocol::trouble::Troubles;
use rondo_storage::catalogue::KeyspaceCount;

use crate::shard::mesh::FIRST_SHARD;
use crate::shard::reactor::Reactor;

impl Reactor {
    /// Updates the node information that this shard gives to Redis clients, and returns it for the shard's status
    /// report. `troubles` holds the health problems of all shards.
    pub(crate) fn update_redis_facts(&mut self, troubles: Troubles) -> (Arc<ClusterNodes>, Arc<NodeSnapshot>) {
        let current = match self.index {
            FIRST_SHARD if self.local.redis_port == 0 => None,
            FIRST_SHARD => {
                let before = Arc::clone(&self.clients.node_facts().state);
                let nodes = self.local.redis_rules.is_cluster.then(|| self.driver.redis_nodes(self.now));
                self.gather_node_state(troubles, &before)
                    .map(|state| (Arc::new(nodes.unwrap_or_default()), Arc::new(state)))
            }
            _ => self.watches[0]
                .try_report()
                .map(|report| (Arc::clone(&report.redis_nodes), Arc::clone(&report.redis_state))),
        };
        let facts = self.clients.node_facts();
        if let Some(current) = current {
            (facts.cluster, facts.state) = current;
        }
        (Arc::clone(&facts.cluster), Arc::clone(&facts.state))
    }

    /// Builds the node-wide statistics shown to Redis clients, by summing the status reports of all shards. Returns
    /// `None` if another thread has locked one of the reports.
    fn gather_node_state(&self, troubles: Troubles, before: &NodeSnapshot) -> Option<NodeSnapshot> {
        let reports: Vec<_> = self.watches.iter().map(|watch| watch.try_report()).collect::<Option<_>>()?;
        let refuses_writes = self.driver.refuses_redis_writes(troubles);
        let mut state = NodeSnapshot { refuses_writes, ..NodeSnapshot::default() };
        for report in &reports {
            state.connected_clients += report.connections;
            state.connections_opened += report.clients.opened;
            state.connections_refused += report.clients.refused;
            state.commands += report.clients.redis_commands;
            state.command_stats.add(&report.command_stats);
            state.bytes_in += report.counters.client_bytes_in;
            state.bytes_out += report.counters.client_bytes_out;
        }
        // Measuring the resident memory costs CPU time, so an idle node reuses the previous value.
        let is_idle = before.resident_bytes != 0 && before.bytes_in == state.bytes_in;
        state.resident_bytes = if is_idle { before.resident_bytes } else { resident_bytes() };
        for keyspace in &self.driver.view().keyspaces {
            let Some(database) = database_of(&keyspace.name) else { continue };
            let counts = reports.iter().filter_map(|report| report.catalogue.keyspaces.get(keyspace.name.as_bytes()));
            let own = counts.copied().fold(KeyspaceCount::default(), KeyspaceCount::and);
            let [keys, expiring] = [own.keys, own.expiring].map(|own| self.driver.keys_in_cluster(keyspace, own));
            state.databases[usize::from(database)] = DatabaseKeys { keys, expiring };
        }
        Some(state)
    }
}

/// Returns the resident memory of the process in bytes, or 0 if it is unavailable. The kernel reads it from counters,
/// without waiting for a disk or a lock.
pub fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) << 10
}
