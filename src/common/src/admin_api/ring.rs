//! `/ring`: the owners of all virtual nodes.

use serde::{Deserialize, Serialize};

use super::{Route, nullable};

pub const RING: Route<(), RingReport> = Route::get("/ring");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct RingReport {
    pub epoch: u64,
    pub cluster_id: String,
    pub fingerprint: String,
    pub vnode_bits: u8,
    pub vnodes: usize,
    pub imbalance: f64,
    pub nodes: Vec<RingMember>,
    pub keyspaces: Vec<RingKeyspace>,
    pub owners: Vec<u16>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct RingMember {
    pub name: String,
    pub id: String,
    pub rack: String,
    #[serde(deserialize_with = "nullable")]
    pub client_address: Option<String>,
    pub is_up: bool,
    pub owned_vnodes: usize,
}

/// A keyspace as the configuration file writes it.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct RingKeyspace {
    pub name: String,
    pub policy: String,
    pub replicas: u8,
    pub read: String,
    pub write: String,
    pub quorum: String,
    #[serde(deserialize_with = "nullable")]
    pub ttl: Option<String>,
    #[serde(rename = "ttl-max", deserialize_with = "nullable")]
    pub ttl_max: Option<String>,
}
