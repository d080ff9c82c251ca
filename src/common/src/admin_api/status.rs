//! `/status`: the state of one node, and what it knows of its peers.

use serde::{Deserialize, Serialize};

use super::backups::LastBackup;
use super::jobs::JobReport;
use super::standby::SiteReport;
use super::{Route, nullable};
use crate::summary::Summary;

pub const STATUS: Route<(), NodeReport> = Route::get("/status");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct NodeReport {
    pub pid: u32,
    pub name: String,
    pub id: String,
    pub rack: String,
    pub version: String,
    pub commit: String,
    pub phase: String,
    pub summary: Summary,
    #[serde(deserialize_with = "nullable")]
    pub unready_reason: Option<String>,
    #[serde(deserialize_with = "nullable")]
    pub missing_replicas: Option<String>,
    pub vnodes_below_quorum: usize,
    pub sync: SyncReport,
    pub sweeps: Sweeps,
    pub clock_ahead_millis: i32,
    pub incarnation: u32,
    pub uptime_seconds: u64,
    pub listen: String,
    pub peer_listen: String,
    #[serde(deserialize_with = "nullable")]
    pub redis_listen: Option<String>,
    pub advertised: String,
    pub cluster_id: String,
    pub epoch: u64,
    pub unencrypted_bytes: u64,
    pub anonymous_clients: Vec<ClientWithoutLogin>,
    pub cluster_key_on_data_disk: bool,
    pub warnings: Vec<String>,
    pub backup: LastBackup,
    pub site: SiteReport,
    #[serde(deserialize_with = "nullable")]
    pub last_backup: Option<JobReport>,
    #[serde(deserialize_with = "nullable")]
    pub last_scrub: Option<JobReport>,
    pub shards: Vec<ShardDetails>,
    pub peers: Vec<PeerDetails>,
}

/// How far a node has caught up with the other replicas.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct SyncReport {
    pub is_in_sync: bool,
    #[serde(deserialize_with = "nullable")]
    pub behind: Option<String>,
    pub wounded_vnodes: u32,
    pub comparisons: u32,
    pub comparisons_left: u32,
    #[serde(deserialize_with = "nullable")]
    pub seconds_left: Option<u64>,
}

/// The progress of tombstone removal.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct Sweeps {
    pub dead_objects: u64,
    pub waits_for: Vec<SweepBlocker>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct SweepBlocker {
    pub name: String,
    pub seconds: u64,
    /// `unreachable`, `repair`, `move`, `move-paused` or `standby`.
    pub cause: String,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ClientWithoutLogin {
    pub address: String,
    pub name: String,
    pub seconds_ago: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ShardDetails {
    pub shard: u16,
    #[serde(deserialize_with = "nullable")]
    pub core: Option<usize>,
    pub tick_age_ms: u64,
    pub connections: usize,
    pub takes_writes: bool,
    pub disk: String,
    #[serde(deserialize_with = "nullable")]
    pub disk_reason: Option<String>,
    #[serde(deserialize_with = "nullable")]
    pub disk_stalled_ms: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub store_trouble: Option<String>,
    pub wounds: usize,
    pub requests: ShardRequests,
    pub healing: ShardRepair,
    pub store: ShardStorage,
    pub links: Vec<LinkDetails>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ShardRequests {
    pub gets: u64,
    pub puts: u64,
    pub deletes: u64,
    pub replies_done: u64,
    pub replies_refused: u64,
    pub replies_unknown: u64,
    pub quorum_failures: u64,
    pub in_flight: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ShardRepair {
    pub vnodes_wounded: u64,
    pub pairs_behind: u64,
    pub objects_taken_over: u64,
    pub bytes_taken_over: u64,
    pub hint_bytes: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ShardStorage {
    pub memtable_bytes: u64,
    pub cache_bytes: u64,
    pub filter_bytes: u64,
    pub lookup_hits: u64,
    pub lookup_misses: u64,
    pub wal_bytes: u64,
    pub wal_syncs: u64,
    pub checkpoints: u64,
    pub checkpoint_age_seconds: u64,
    pub log_disk_bytes: u64,
    pub store_disk_bytes: u64,
    pub set_aside_bytes: u64,
    pub unencrypted_bytes: u64,
    pub live_bytes: u64,
    pub runs: u64,
    pub is_indexed: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct LinkDetails {
    pub node: String,
    pub shard: u16,
    pub is_up: bool,
    pub is_open: bool,
    #[serde(deserialize_with = "nullable")]
    pub trouble: Option<String>,
    pub reconnects: u64,
    pub outbox_bytes: usize,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct PeerDetails {
    pub name: String,
    pub id: String,
    pub rack: String,
    #[serde(deserialize_with = "nullable")]
    pub shards: Option<u16>,
    pub peer_address: String,
    #[serde(deserialize_with = "nullable")]
    pub client_address: Option<String>,
    #[serde(deserialize_with = "nullable")]
    pub admin_address: Option<String>,
    pub is_up: bool,
    pub shards_linked: usize,
    pub phi: f64,
    pub standing: String,
    pub suspected_shards: Vec<u16>,
    #[serde(deserialize_with = "nullable")]
    pub said: Option<PeerGossip>,
}

/// The last state that a peer has gossiped.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct PeerGossip {
    pub age_seconds: f64,
    pub epoch: u64,
    pub clock_ahead_millis: i32,
    pub requests_per_second: u32,
    pub in_flight: u32,
    pub wounded_vnodes: u32,
    pub pairs_behind: u32,
    pub hint_bytes: u64,
    #[serde(deserialize_with = "nullable")]
    pub anonymous_clients: Option<u32>,
    #[serde(deserialize_with = "nullable")]
    pub troubles: Option<Vec<String>>,
}
