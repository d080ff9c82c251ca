//! `/status`: the node's status as one JSON object. docs/reference.md describes the fields. New fields can be added,
//! but existing ones must not be removed.

use std::path::Path;
use std::time::Duration;

use rondo_protocol::wire::SyncState;
use rondo_shards::{NodeStatus, ShardStatus};
use rondo_storage::{Keyring, cluster_key_is_beside, unencrypted_bytes};
use serde_json::{Value, json};

use super::health::{reason_of, summary};
use super::replicas::MissingReplicas;
use crate::behind::behind;
use crate::jobs::{JobKind, Jobs};

pub(super) fn status_json(status: &NodeStatus, data: &Path, keyring: &Keyring, jobs: &Jobs) -> Value {
    let missing = MissingReplicas::of(status);
    json!({
        "pid": std::process::id(),
        "name": status.name,
        "id": status.node.to_string(),
        "rack": status.rack,
        "version": crate::version::VERSION,
        "commit": crate::version::COMMIT,
        "phase": status.phase,
        "summary": summary(status),
        "unready_reason": reason_of(status),
        "missing_replicas": missing.said(),
        "vnodes_below_quorum": missing.vnodes_below_quorum,
        "sync": sync_json(status.sync),
        "sweeps": sweeps_json(status),
        "clock_ahead_millis": status.clock_ahead_millis,
        "incarnation": status.incarnation,
        "uptime_seconds": status.uptime.as_secs(),
        "listen": status.listen.to_string(),
        "peer_listen": status.peer_listen.to_string(),
        "redis_listen": status.redis_listen.map(|address| address.to_string()),
        "advertised": status.advertised,
        "cluster_id": format!("{:016x}", status.view.cluster_id),
        "epoch": status.view.epoch,
        "unencrypted_bytes": status.shards.iter().map(|shard| shard.store.unencrypted_bytes).sum::<u64>()
            + unencrypted_bytes(&data.join("set-aside"), keyring),
        "anonymous_clients": status.anonymous_clients,
        "cluster_key_on_data_disk": cluster_key_is_beside(data, keyring),
        "shards": status.shards.iter().map(shard_json).collect::<Vec<_>>(),
        "backup": crate::backups::age_json(status.backup_age),
        "last_backup": jobs.last_ended(JobKind::Backup),
        "last_scrub": jobs.last_ended(JobKind::Scrub),
        "peers": status.peers,
    })
}

/// Describes as JSON how far this node has caught up with the other replicas.
pub(crate) fn sync_json(sync: SyncState) -> Value {
    json!({
        "is_in_sync": sync.is_in_sync(),
        "behind": behind(sync),
        "wounded_vnodes": sync.wounded_vnodes,
        "comparisons": sync.comparisons,
        "comparisons_left": sync.comparisons_left,
        "seconds_left": (!sync.time_left.is_zero()).then(|| sync.time_left.as_secs() + 1),
    })
}

/// The progress of tombstone removal and the nodes that block it, as JSON.
pub(super) fn sweeps_json(status: &NodeStatus) -> Value {
    let waits_for = |(name, time): &(String, Duration)| json!({ "name": name, "seconds": time.as_secs() });
    json!({
        "dead_objects": status.shards.iter().map(|shard| shard.report.dead_objects).sum::<u64>(),
        "waits_for": status.sweep_blockers.iter().map(waits_for).collect::<Vec<_>>(),
    })
}

fn shard_json(shard: &ShardStatus) -> Value {
    let stats = &shard.stats;
    json!({
        "shard": shard.shard.0,
        "core": shard.core,
        "tick_age_ms": shard.tick_age.as_millis() as u64,
        "connections": shard.connections,
        "takes_writes": shard.takes_writes,
        "disk": shard.disk.word(),
        "store_trouble": shard.store_trouble,
        "wounds": shard.losses,
        "disk_reason": shard.disk_reason,
        "disk_stalled_ms": shard.disk_stalled_for.map(|time| time.as_millis() as u64),
        "requests": {
            "gets": stats.gets,
            "puts": stats.puts,
            "deletes": stats.deletes,
            "replies_done": stats.replies_done,
            "replies_refused": stats.replies_refused,
            "replies_unknown": stats.replies_unknown,
            "quorum_failures": stats.quorum_failures,
            "in_flight": stats.in_flight,
        },
        "healing": {
            "vnodes_wounded": stats.vnodes_wounded,
            "pairs_behind": stats.pairs_behind,
            "objects_taken_over": stats.repair_objects,
            "bytes_taken_over": stats.repair_moved_bytes,
            "hint_bytes": stats.hint_bytes,
        },
        "store": shard.store,
        "links": shard.links,
    })
}
