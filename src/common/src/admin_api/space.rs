//! `/cluster/space`: the free disk space of each member, and its part of each keyspace.

use serde::{Deserialize, Serialize};

use super::{Route, nullable};

pub const SPACE: Route<(), SpaceReport> = Route::get("/cluster/space");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct SpaceReport {
    pub members: Vec<ReportedDisk>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ReportedDisk {
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub free_bytes: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub reserve_bytes: Option<u64>,
    /// Equal for members that share their free space.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_system: Option<String>,
    /// The keyspaces of which the member is a replica once all moves have ended.
    pub keyspaces: Vec<HeldKeyspace>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct HeldKeyspace {
    pub name: String,
    /// The member's part of the keys, from 0 to 1.
    pub share: f64,
    pub stored_bytes: u64,
    pub is_compressed: bool,
}
