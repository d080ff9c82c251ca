//! The state of the node as reported to Redis clients. Shard 0 collects this state, and the other shards copy it from
//! the status report of shard 0.

use std::collections::BTreeSet;
use std::sync::Arc;

use rondo_driver::Shard;
use rondo_driver::clients::{DatabaseKeys, NodeFacts, NodeSnapshot, UnsupportedCount, UnsupportedCounts, database_of};
use rondo_protocol::now::Now;
use rondo_protocol::trouble::Troubles;
use rondo_storage::catalogue::KeyspaceCount;

use crate::node::local_node::LocalNode;
use crate::status::watch::ShardWatch;

/// Updates the `facts` of shard 0. `watches` and `troubles` are those of all shards.
pub(super) fn collect_facts(
    facts: &mut NodeFacts,
    now: Now,
    local: &LocalNode,
    driver: &Shard,
    watches: &[Arc<ShardWatch>],
    troubles: Troubles,
) {
    if local.redis_port == 0 {
        return;
    }
    let nodes = local.redis_rules.is_cluster.then(|| driver.redis_nodes(now));
    let Some(state) = gather_node_state(driver, watches, troubles, &facts.state) else { return };
    if !Arc::ptr_eq(&facts.state.unsupported, &state.unsupported) {
        log_new_kinds(&facts.state.unsupported, &state.unsupported);
    }
    facts.cluster = Arc::new(nodes.unwrap_or_default());
    facts.state = Arc::new(state);
}

/// Updates the `facts` of another shard from the last report of shard 0, unless another thread has locked that.
pub(super) fn copy_facts(facts: &mut NodeFacts, first_shard: &ShardWatch) {
    let Some(report) = first_shard.try_report() else { return };
    facts.cluster = Arc::clone(&report.redis_nodes);
    facts.state = Arc::clone(&report.redis_state);
}

/// Builds the node-wide statistics shown to Redis clients, by summing the status reports of all shards. Returns
/// `None` if another thread has locked one of the reports.
fn gather_node_state(
    driver: &Shard,
    watches: &[Arc<ShardWatch>],
    troubles: Troubles,
    before: &NodeSnapshot,
) -> Option<NodeSnapshot> {
    let reports: Vec<_> = watches.iter().map(|watch| watch.try_report()).collect::<Option<_>>()?;
    let is_held = driver.site_notice().verdict.holds_writes();
    let refuses_writes = is_held || driver.refuses_redis_writes(troubles);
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
    let unsupported = || reports.iter().map(|report| &*report.unsupported);
    state.unsupported = match unsupported().map(UnsupportedCounts::calls).sum::<u64>() == before.unsupported.calls() {
        true => Arc::clone(&before.unsupported),
        false => Arc::new(UnsupportedCounts::sum(unsupported())),
    };
    // Measuring the resident memory costs CPU time, so an idle node reuses the previous value.
    let is_idle = before.resident_bytes != 0 && before.bytes_in == state.bytes_in;
    state.resident_bytes = if is_idle { before.resident_bytes } else { resident_bytes() };
    for keyspace in &driver.view().keyspaces {
        let Some(database) = database_of(&keyspace.name) else { continue };
        let counts = reports.iter().filter_map(|report| report.catalogue.keyspaces.get(keyspace.name.as_bytes()));
        let own = counts.copied().fold(KeyspaceCount::default(), KeyspaceCount::and);
        let [keys, expiring] = [own.keys, own.expiring].map(|own| driver.keys_in_cluster(keyspace, own));
        state.databases[usize::from(database)] = DatabaseKeys { keys, expiring };
    }
    Some(state)
}

/// Logs each unsupported command that no user has sent `before`. Counts are never removed, so each is logged once.
fn log_new_kinds(before: &UnsupportedCounts, current: &UnsupportedCounts) {
    let mut known: BTreeSet<&str> = before.iter().map(|count| count.name).collect();
    for UnsupportedCount { name, user, reason, .. } in current.iter().filter(|count| known.insert(count.name)) {
        tracing::warn!(
            command = name,
            user,
            reason,
            "refused an unsupported Redis command; `rondo clients` counts the further calls"
        );
    }
}

/// Returns the resident memory of the process in bytes, or 0 if it is unavailable. The kernel reads it from counters,
/// without waiting for a disk or a lock.
pub fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) << 10
}
