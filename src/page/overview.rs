//! `GET /overview`: the data shown by the admin web page and by `rondo top`, as one JSON object that is small enough to
//! poll every second. docs/reference.md describes the fields.

use rondo_shards::{NodeStatus, PeerStatus, ShardStatus};
use serde_json::{Value, json};

use super::Memory;
use super::events::{own_state, state_of_peer};
use super::history::{Percentiles, Sample};
use crate::admin::status::sync_json;
use crate::admin::summary;
use crate::keyspace_sizes::keyspace_sizes_json;
use crate::limits::HISTORY_INTERVAL;

impl Memory {
    pub(crate) fn overview_json(&self, status: &NodeStatus) -> Value {
        let sum = |of: fn(&ShardStatus) -> u64| status.shards.iter().map(of).sum::<u64>();
        let mut healing = sync_json(status.sync);
        healing["objects_taken_over"] = sum(|shard| shard.stats.repair_objects).into();
        healing["bytes_taken_over"] = sum(|shard| shard.stats.repair_moved_bytes).into();
        healing["hint_bytes"] = sum(|shard| shard.stats.hint_bytes).into();
        json!({
            "name": status.name,
            "rack": status.rack,
            "version": crate::version::VERSION,
            "commit": crate::version::COMMIT,
            "uptime_seconds": status.uptime.as_secs(),
            "epoch": status.view.epoch,
            "ring_fingerprint": format!("{:016x}", status.view.ring.fingerprint()),
            "summary": summary(status),
            "backup": crate::backups::age_json(status.backup_age),
            "members": self.members(status),
            "cores": self.cores(status),
            "keyspaces": keyspace_sizes_json(status),
            "history": self.history_json(),
            "healing": healing,
            "events": self.events.events,
        })
    }

    /// Returns the state and load of every member as JSON, starting with this node.
    fn members(&self, status: &NodeStatus) -> Vec<Value> {
        let last = self.history.samples.back().copied().unwrap_or_default();
        let own = json!({
            "name": status.name,
            "rack": status.rack,
            "state": own_state(status),
            "is_out_of_reach": false,
            "requests_per_second": (last.reads_per_second + last.writes_per_second).round() as u64,
            "in_flight": status.shards.iter().map(|shard| shard.stats.in_flight).sum::<u64>(),
            "clock_ahead_millis": status.clock_ahead_millis,
        });
        let peer_json = |peer: &PeerStatus| {
            let is_out_of_reach = peer.shards_linked < status.shards.len();
            // Omit the statistics of an unreachable peer, because they are stale.
            let said = peer.said.filter(|_| !is_out_of_reach);
            json!({
                "name": peer.name,
                "rack": peer.rack,
                "state": state_of_peer(status, peer),
                "is_out_of_reach": is_out_of_reach,
                "requests_per_second": said.map(|said| said.requests_per_second),
                "in_flight": said.map(|said| said.in_flight),
                "clock_ahead_millis": said.map(|said| said.clock_ahead_millis),
            })
        };
        std::iter::once(own).chain(status.peers.iter().map(peer_json)).collect()
    }

    fn cores(&self, status: &NodeStatus) -> Vec<Value> {
        let core = |(place, shard): (usize, &ShardStatus)| {
            let load = self.history.cores.get(place);
            json!({
                "shard": shard.shard.0,
                "core": shard.core,
                "busy_share": load.map_or(0.0, |core| (core.load * 1000.0).round() / 1000.0),
                "requests_per_second": load.map_or(0, |core| core.requests_per_second.round() as u64),
                "connections": shard.connections,
            })
        };
        status.shards.iter().enumerate().map(core).collect()
    }

    /// Returns the history as JSON, with one array of samples per metric, oldest first.
    fn history_json(&self) -> Value {
        let rates = |of: fn(&Sample) -> f64| {
            self.history.samples.iter().map(|sample| of(sample).round() as u64).collect::<Vec<_>>()
        };
        let micros = |of: fn(&Sample) -> Percentiles| {
            let percentile = |place: usize| {
                let micros = |sample: &Sample| of(sample).map(|times| times[place].as_micros() as u64);
                self.history.samples.iter().map(micros).collect::<Vec<_>>()
            };
            json!({ "p50": percentile(0), "p99": percentile(1), "p999": percentile(2) })
        };
        json!({
            "interval_seconds": HISTORY_INTERVAL.as_secs(),
            "ended_unix_ms": self.looked_unix_ms,
            "reads": rates(|sample| sample.reads_per_second),
            "writes": rates(|sample| sample.writes_per_second),
            "failed": rates(|sample| sample.failed_per_second),
            "read_micros": micros(|sample| sample.read_latency),
            "write_micros": micros(|sample| sample.write_latency),
        })
    }
}
