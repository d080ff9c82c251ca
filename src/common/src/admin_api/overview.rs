//! `/overview`: the data of the web page and of `rondo top`. It is small enough to poll every second.

use serde::{Deserialize, Serialize};

use super::backups::LastBackup;
use super::keyspaces::KeyspaceSize;
use super::standby::SiteReport;
use super::{Route, nullable};
use crate::summary::Summary;

pub const OVERVIEW: Route<(), Overview> = Route::get("/overview");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct Overview {
    pub name: String,
    pub rack: String,
    pub version: String,
    pub commit: String,
    pub uptime_seconds: u64,
    pub epoch: u64,
    pub ring_fingerprint: String,
    pub summary: Summary,
    pub backup: LastBackup,
    pub site: SiteReport,
    pub members: Vec<MemberLoad>,
    pub cores: Vec<CoreUse>,
    pub keyspaces: Vec<KeyspaceSize>,
    pub history: LoadHistory,
    pub healing: RepairProgress,
    pub events: Vec<NodeEvent>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct MemberLoad {
    pub name: String,
    pub rack: String,
    pub state: String,
    pub is_out_of_reach: bool,
    #[serde(deserialize_with = "nullable")]
    pub requests_per_second: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub in_flight: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub clock_ahead_millis: Option<i32>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct CoreUse {
    pub shard: u16,
    #[serde(deserialize_with = "nullable")]
    pub core: Option<usize>,
    pub busy_share: f64,
    /// The share of the capacity that is free. A node of 0.6.0 does not estimate it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headroom: Option<f64>,
    pub requests_per_second: u64,
    pub connections: usize,
}

/// One array of samples for each figure, oldest first.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct LoadHistory {
    pub interval_seconds: u64,
    pub ended_unix_ms: u64,
    pub reads: Vec<u64>,
    pub writes: Vec<u64>,
    pub failed: Vec<u64>,
    pub read_micros: LatencyHistory,
    pub write_micros: LatencyHistory,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub struct LatencyHistory {
    pub p50: Vec<Option<u64>>,
    pub p99: Vec<Option<u64>>,
    pub p999: Vec<Option<u64>>,
}

/// The fields of [`super::status::SyncReport`], and the repair counters of all shards.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct RepairProgress {
    pub is_in_sync: bool,
    #[serde(deserialize_with = "nullable")]
    pub behind: Option<String>,
    pub wounded_vnodes: u32,
    pub comparisons: u32,
    pub comparisons_left: u32,
    #[serde(deserialize_with = "nullable")]
    pub seconds_left: Option<u64>,
    pub objects_taken_over: u64,
    pub bytes_taken_over: u64,
    pub hint_bytes: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct NodeEvent {
    pub unix_ms: u64,
    pub text: String,
    pub is_trouble: bool,
}
