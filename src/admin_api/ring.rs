//! `/ring`: the owners of all virtual nodes.

use serde::{Deserialize, Serialize};

use super::{Route, nullable};

pub(crate) const RING: Route<(), RingReport> = Route::get("/ring");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct RingReport {
    pub(crate) epoch: u64,
    pub(crate) cluster_id: String,
    pub(crate) fingerprint: String,
    pub(crate) vnode_bits: u8,
    pub(crate) vnodes: usize,
    pub(crate) imbalance: f64,
    pub(crate) nodes: Vec<RingMember>,
    pub(crate) keyspaces: Vec<RingKeyspace>,
    pub(crate) owners: Vec<u16>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct RingMember {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) rack: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) client_address: Option<String>,
    pub(crate) is_up: bool,
    pub(crate) owned_vnodes: usize,
}

/// A keyspace as the configuration file writes it.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct RingKeyspace {
    pub(crate) name: String,
    pub(crate) policy: String,
    pub(crate) replicas: u8,
    pub(crate) read: String,
    pub(crate) write: String,
    pub(crate) quorum: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) ttl: Option<String>,
    #[serde(rename = "ttl-max", deserialize_with = "nullable")]
    pub(crate) ttl_max: Option<String>,
}
