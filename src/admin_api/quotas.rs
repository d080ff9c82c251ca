//! `/admin/quotas`: the limits of users and keyspaces.

use serde::{Deserialize, Serialize};

use super::{Route, nullable};

pub(crate) const QUOTAS: Route<(), QuotaList> = Route::get("/admin/quotas").of_feature("quotas");
pub(crate) const LIMIT_USER: Route<UserQuotaOrder, QuotaList> = Route::post("/admin/quotas/user").of_feature("quotas");
pub(crate) const LIMIT_KEYSPACE: Route<KeyspaceQuotaOrder, QuotaList> =
    Route::post("/admin/quotas/keyspace").of_feature("quotas");

/// The users and keyspaces that have a quota.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct QuotaList {
    pub(crate) users: Vec<ListedUserQuota>,
    pub(crate) keyspaces: Vec<ListedKeyspaceQuota>,
}

/// The limits of a user, for all members together.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ListedUserQuota {
    pub(crate) name: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) requests_per_second: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) bytes_per_second: Option<u64>,
    pub(crate) is_suspended: bool,
}

/// The limit of a keyspace, counting one replica of each key, before compression.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ListedKeyspaceQuota {
    pub(crate) name: String,
    pub(crate) bytes_max: u64,
    #[serde(deserialize_with = "nullable")]
    pub(crate) bytes: Option<u64>,
}

/// Changes the limits of a user. An omitted field keeps its value, and a rate of 0 removes the limit.
#[derive(Serialize, Deserialize, Clone, Default, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct UserQuotaOrder {
    pub(crate) name: String,
    pub(crate) requests_per_second: Option<u64>,
    pub(crate) bytes_per_second: Option<u64>,
    pub(crate) is_suspended: Option<bool>,
}

/// Sets the limit of a keyspace. 0 removes it.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct KeyspaceQuotaOrder {
    pub(crate) name: String,
    pub(crate) bytes_max: u64,
}
