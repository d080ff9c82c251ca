//! `/overview`: the data of the web page and of `rondo top`. It is small enough to poll every second.

use serde::{Deserialize, Serialize};

use super::backups::LastBackup;
use super::keyspaces::KeyspaceSize;
use super::standby::SiteReport;
use super::{Route, nullable};
use crate::summary::Summary;

pub(crate) const OVERVIEW: Route<(), Overview> = Route::get("/overview");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct Overview {
    pub(crate) name: String,
    pub(crate) rack: String,
    pub(crate) version: String,
    /// Since 0.2.0.
    pub(crate) commit: Option<String>,
    pub(crate) uptime_seconds: u64,
    pub(crate) epoch: u64,
    pub(crate) ring_fingerprint: String,
    pub(crate) summary: Summary,
    /// Since 0.2.0.
    pub(crate) backup: Option<LastBackup>,
    /// Since 0.4.0.
    pub(crate) site: Option<SiteReport>,
    pub(crate) members: Vec<MemberLoad>,
    pub(crate) cores: Vec<CoreUse>,
    /// Since 0.2.0; earlier nodes do not count keys.
    #[serde(default)]
    pub(crate) keyspaces: Vec<KeyspaceSize>,
    pub(crate) history: LoadHistory,
    pub(crate) healing: RepairProgress,
    pub(crate) events: Vec<NodeEvent>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct MemberLoad {
    pub(crate) name: String,
    pub(crate) rack: String,
    pub(crate) state: String,
    pub(crate) is_out_of_reach: bool,
    #[serde(deserialize_with = "nullable")]
    pub(crate) requests_per_second: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) in_flight: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) clock_ahead_millis: Option<i32>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct CoreUse {
    pub(crate) shard: u16,
    #[serde(deserialize_with = "nullable")]
    pub(crate) core: Option<usize>,
    pub(crate) busy_share: f64,
    pub(crate) requests_per_second: u64,
    pub(crate) connections: usize,
}

/// One array of samples for each figure, oldest first.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub(crate) struct LoadHistory {
    pub(crate) interval_seconds: u64,
    pub(crate) ended_unix_ms: u64,
    pub(crate) reads: Vec<u64>,
    pub(crate) writes: Vec<u64>,
    pub(crate) failed: Vec<u64>,
    pub(crate) read_micros: LatencyHistory,
    pub(crate) write_micros: LatencyHistory,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
pub(crate) struct LatencyHistory {
    pub(crate) p50: Vec<Option<u64>>,
    pub(crate) p99: Vec<Option<u64>>,
    pub(crate) p999: Vec<Option<u64>>,
}

/// The fields of [`super::status::SyncReport`], and the repair counters of all shards.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct RepairProgress {
    pub(crate) is_in_sync: bool,
    #[serde(deserialize_with = "nullable")]
    pub(crate) behind: Option<String>,
    pub(crate) wounded_vnodes: u32,
    pub(crate) comparisons: u32,
    pub(crate) comparisons_left: u32,
    #[serde(deserialize_with = "nullable")]
    pub(crate) seconds_left: Option<u64>,
    pub(crate) objects_taken_over: u64,
    pub(crate) bytes_taken_over: u64,
    pub(crate) hint_bytes: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct NodeEvent {
    pub(crate) unix_ms: u64,
    pub(crate) text: String,
    pub(crate) is_trouble: bool,
}
