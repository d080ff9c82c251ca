//! The commands of `/admin/cluster` that change keyspaces, and the settings and sizes of keyspaces.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::cluster::{CLUSTER, ClusterParams, FaultTolerance, MovePlan};
use super::{HttpRequest, Route, nullable};

pub const CREATE_KEYSPACE: Route<KeyspaceParams, CreatedKeyspace> =
    Route::new(CLUSTER.path, |path, params| HttpRequest::post(path, &ClusterParams::CreateKeyspace(params)));
pub const ALTER_KEYSPACE: Route<KeyspaceParams, MovePlan> =
    Route::new(CLUSTER.path, |path, params| HttpRequest::post(path, &ClusterParams::AlterKeyspace(params)));
pub const DROP_KEYSPACE: Route<String, DroppedKeyspace> =
    Route::new(CLUSTER.path, |path, name| HttpRequest::post(path, &ClusterParams::DropKeyspace { name }));

/// The settings of a keyspace, written as in the configuration file.
#[derive(Serialize, Deserialize, clap::Args, Clone, Debug)]
pub struct KeyspaceParams {
    /// The name of the keyspace: 1 to 64 characters from a-z 0-9 _ -
    pub name: String,
    /// How concurrent writes are resolved: lww (the last write wins), siblings (all are kept until a client merges
    /// them) or register (a majority agrees on their order: for counters, locks and compare-and-set) [default: lww]
    #[arg(long, value_name = "POLICY")]
    pub policy: Option<String>,
    /// Replicas of each key, 1 to 16; limited by the number of nodes [default: 3]
    #[arg(long, value_name = "N")]
    pub replicas: Option<u8>,
    /// Replicas that a read waits for by default: one, quorum, all or a number [default: quorum]
    #[arg(long, value_name = "LEVEL")]
    pub read: Option<String>,
    /// Durable copies that a write waits for by default: one, quorum, all or a number [default: quorum]
    #[arg(long, value_name = "LEVEL")]
    pub write: Option<String>,
    /// Default kind of quorum: sloppy (other nodes may substitute for unreachable replicas) or strict [default: sloppy]
    #[arg(long, value_name = "KIND")]
    pub quorum: Option<String>,
    /// Time to live of values written without one: 30s, 12h, 90d or never [default: the maximum]
    #[arg(long, value_name = "TIME")]
    pub ttl: Option<String>,
    /// Maximum time to live of a value: 30s, 12h, 90d or never [default: never]
    #[arg(long, value_name = "TIME")]
    pub ttl_max: Option<String>,
    /// Compression of values on the disks: zstd or off; stored values follow in the background [default: off]
    #[arg(long, value_name = "KIND")]
    pub compression: Option<String>,
    /// Raises the number of replicas even if the new copies do not fit on the disks. Only `alter` has the flag.
    #[arg(skip)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub even_if_full: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct CreatedKeyspace {
    pub epoch: u64,
    pub can_lose: FaultTolerance,
    pub policy: String,
    pub users: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct DroppedKeyspace {
    pub epoch: u64,
    pub can_lose: FaultTolerance,
    pub users: Vec<String>,
}

/// The effective settings of a keyspace.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct KeyspaceSettings {
    pub name: String,
    pub policy: String,
    pub replicas: u8,
    pub replicas_then: u8,
    pub read: String,
    pub write: String,
    pub quorum: String,
    pub ttl: String,
    pub ttl_max: String,
    pub compression: String,
    /// The settings of a later version, which `rondo keyspace list --json` passes on.
    #[serde(flatten)]
    pub unknown: Map<String, Value>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct KeyspaceSize {
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub keys: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub bytes: Option<u64>,
    pub is_estimate: bool,
    pub lacks_keys: bool,
    /// Plain bytes for each stored byte on this node; `None` if it has no compressed data.
    #[serde(deserialize_with = "nullable")]
    pub compression_ratio: Option<f64>,
}
