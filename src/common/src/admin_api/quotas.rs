//! `/admin/quotas`: the limits of users and keyspaces.

use serde::{Deserialize, Serialize};

use super::{Route, nullable};

pub const QUOTAS: Route<(), QuotaList> = Route::get("/admin/quotas");
pub const LIMIT_USER: Route<UserQuotaParams, QuotaList> = Route::post("/admin/quotas/user");
pub const LIMIT_KEYSPACE: Route<KeyspaceQuotaParams, QuotaList> = Route::post("/admin/quotas/keyspace");

/// The users and keyspaces that have a quota.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct QuotaList {
    pub users: Vec<ListedUserQuota>,
    pub keyspaces: Vec<ListedKeyspaceQuota>,
}

/// The limits of a user, for all members together.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ListedUserQuota {
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub requests_per_second: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub bytes_per_second: Option<u64>,
    pub is_suspended: bool,
}

/// The limit of a keyspace, counting one replica of each key, before compression.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ListedKeyspaceQuota {
    pub name: String,
    pub bytes_max: u64,
    #[serde(deserialize_with = "nullable")]
    pub bytes: Option<u64>,
}

/// Changes the limits of a user. An omitted field keeps its value, and a rate of 0 removes the limit.
#[derive(Serialize, Deserialize, Clone, Default, Debug)]
#[serde(deny_unknown_fields)]
pub struct UserQuotaParams {
    pub name: String,
    pub requests_per_second: Option<u64>,
    pub bytes_per_second: Option<u64>,
    pub is_suspended: Option<bool>,
}

/// Sets the limit of a keyspace. 0 removes it.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct KeyspaceQuotaParams {
    pub name: String,
    pub bytes_max: u64,
}
