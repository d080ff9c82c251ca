//! `/status`: the state of one node, and what it knows of its peers.

use serde::{Deserialize, Serialize};

use super::backups::LastBackup;
use super::jobs::JobReport;
use super::standby::SiteReport;
use super::{Route, nullable};
use crate::summary::Summary;

pub(crate) const STATUS: Route<(), NodeReport> = Route::get("/status");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct NodeReport {
    pub(crate) pid: u32,
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) rack: String,
    pub(crate) version: String,
    /// Since 0.2.0.
    pub(crate) commit: Option<String>,
    pub(crate) phase: String,
    pub(crate) summary: Summary,
    #[serde(deserialize_with = "nullable")]
    pub(crate) unready_reason: Option<String>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) missing_replicas: Option<String>,
    pub(crate) vnodes_below_quorum: usize,
    pub(crate) sync: SyncReport,
    pub(crate) sweeps: Sweeps,
    pub(crate) clock_ahead_millis: i32,
    pub(crate) incarnation: u32,
    pub(crate) uptime_seconds: u64,
    pub(crate) listen: String,
    pub(crate) peer_listen: String,
    /// Since the second release.
    pub(crate) redis_listen: Option<String>,
    pub(crate) advertised: String,
    pub(crate) cluster_id: String,
    pub(crate) epoch: u64,
    /// Since the second release.
    pub(crate) unencrypted_bytes: Option<u64>,
    /// Since the second release; the first does not track clients.
    #[serde(default)]
    pub(crate) anonymous_clients: Vec<ClientWithoutLogin>,
    /// Since the second release.
    pub(crate) cluster_key_on_data_disk: Option<bool>,
    /// Since 0.2.0; earlier nodes have no warnings.
    #[serde(default)]
    pub(crate) warnings: Vec<String>,
    /// Since 0.2.0.
    pub(crate) backup: Option<LastBackup>,
    /// Since 0.4.0.
    pub(crate) site: Option<SiteReport>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) last_backup: Option<JobReport>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) last_scrub: Option<JobReport>,
    pub(crate) shards: Vec<ShardDetails>,
    pub(crate) peers: Vec<PeerDetails>,
}

/// How far a node has caught up with the other replicas.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct SyncReport {
    pub(crate) is_in_sync: bool,
    #[serde(deserialize_with = "nullable")]
    pub(crate) behind: Option<String>,
    pub(crate) wounded_vnodes: u32,
    pub(crate) comparisons: u32,
    pub(crate) comparisons_left: u32,
    #[serde(deserialize_with = "nullable")]
    pub(crate) seconds_left: Option<u64>,
}

/// The progress of tombstone removal.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct Sweeps {
    pub(crate) dead_objects: u64,
    pub(crate) waits_for: Vec<SweepBlocker>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct SweepBlocker {
    pub(crate) name: String,
    pub(crate) seconds: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ClientWithoutLogin {
    pub(crate) address: String,
    pub(crate) name: String,
    pub(crate) seconds_ago: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ShardDetails {
    pub(crate) shard: u16,
    #[serde(deserialize_with = "nullable")]
    pub(crate) core: Option<usize>,
    pub(crate) tick_age_ms: u64,
    pub(crate) connections: usize,
    pub(crate) takes_writes: bool,
    pub(crate) disk: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) disk_reason: Option<String>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) disk_stalled_ms: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) store_trouble: Option<String>,
    pub(crate) wounds: usize,
    pub(crate) requests: ShardRequests,
    pub(crate) healing: ShardRepair,
    pub(crate) store: ShardStorage,
    pub(crate) links: Vec<LinkDetails>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ShardRequests {
    pub(crate) gets: u64,
    pub(crate) puts: u64,
    pub(crate) deletes: u64,
    pub(crate) replies_done: u64,
    pub(crate) replies_refused: u64,
    pub(crate) replies_unknown: u64,
    pub(crate) quorum_failures: u64,
    pub(crate) in_flight: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ShardRepair {
    pub(crate) vnodes_wounded: u64,
    pub(crate) pairs_behind: u64,
    pub(crate) objects_taken_over: u64,
    pub(crate) bytes_taken_over: u64,
    pub(crate) hint_bytes: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ShardStorage {
    pub(crate) memtable_bytes: u64,
    pub(crate) cache_bytes: u64,
    pub(crate) filter_bytes: u64,
    pub(crate) lookup_hits: u64,
    pub(crate) lookup_misses: u64,
    pub(crate) wal_bytes: u64,
    pub(crate) wal_syncs: u64,
    pub(crate) checkpoints: u64,
    pub(crate) checkpoint_age_seconds: u64,
    pub(crate) log_disk_bytes: u64,
    pub(crate) store_disk_bytes: u64,
    pub(crate) set_aside_bytes: u64,
    /// Since the second release.
    pub(crate) unencrypted_bytes: Option<u64>,
    pub(crate) live_bytes: u64,
    pub(crate) runs: u64,
    pub(crate) is_indexed: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct LinkDetails {
    pub(crate) node: String,
    pub(crate) shard: u16,
    pub(crate) is_up: bool,
    pub(crate) is_open: bool,
    #[serde(deserialize_with = "nullable")]
    pub(crate) trouble: Option<String>,
    pub(crate) reconnects: u64,
    pub(crate) outbox_bytes: usize,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct PeerDetails {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) rack: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) shards: Option<u16>,
    pub(crate) peer_address: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) client_address: Option<String>,
    /// Since the second release.
    pub(crate) admin_address: Option<String>,
    pub(crate) is_up: bool,
    pub(crate) shards_linked: usize,
    pub(crate) phi: f64,
    pub(crate) standing: String,
    pub(crate) suspected_shards: Vec<u16>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) said: Option<PeerGossip>,
}

/// The last state that a peer has gossiped.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct PeerGossip {
    pub(crate) age_seconds: f64,
    pub(crate) epoch: u64,
    pub(crate) clock_ahead_millis: i32,
    pub(crate) requests_per_second: u32,
    pub(crate) in_flight: u32,
    pub(crate) wounded_vnodes: u32,
    pub(crate) pairs_behind: u32,
    pub(crate) hint_bytes: u64,
    /// Since the second release.
    pub(crate) anonymous_clients: Option<u32>,
    /// Since the second release.
    pub(crate) troubles: Option<Vec<String>>,
}
