//! `/cluster/space`: the free disk space of each member, and its part of each keyspace.

use serde::{Deserialize, Serialize};

use super::{Route, nullable};

pub(crate) const SPACE: Route<(), SpaceReport> = Route::get("/cluster/space").of_feature("reports of disk space");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct SpaceReport {
    pub(crate) members: Vec<ReportedDisk>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ReportedDisk {
    pub(crate) name: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) free_bytes: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) reserve_bytes: Option<u64>,
    /// Equal for members that share their free space. Version 0.4.0 omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) file_system: Option<String>,
    /// The keyspaces of which the member is a replica once all moves have ended.
    pub(crate) keyspaces: Vec<HeldKeyspace>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct HeldKeyspace {
    pub(crate) name: String,
    /// The member's part of the keys, from 0 to 1.
    pub(crate) share: f64,
    pub(crate) stored_bytes: u64,
    pub(crate) is_compressed: bool,
}
