//! `/admin/backup/schedule` and `/admin/restore`. A backup itself is a job ([`super::jobs`]).

use serde::{Deserialize, Serialize};

use super::{HttpRequest, Route, json_of, nullable};
use crate::backups::Location;
use crate::limits::SCHEDULE_WITHIN;

pub(crate) const SCHEDULE: Route<(), ScheduleReport> = Route::get("/admin/backup/schedule");
pub(crate) const SET_SCHEDULE: Route<ScheduleOrder, ScheduleReport> =
    Route::post(SCHEDULE.path).within(SCHEDULE_WITHIN);
pub(crate) const RESTORE: Route<RestoreOrder, RestoredSettings> = Route::new("/admin/restore", RestoreOrder::encode);

/// The name of the temporary user as which a restore writes to a cluster that requires a login. The last request of the
/// restore removes this user.
pub(crate) const RESTORE_USER: &str = "rondo-restore";

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum ScheduleOrder {
    Set {
        to: Location,
        every_seconds: u64,
        keep_seconds: u64,
        /// The time of day at which one of the backups runs, in seconds since midnight UTC. The other backups follow
        /// every `every_seconds` seconds.
        #[serde(default)]
        at_seconds: u64,
        full_every_seconds: Option<u64>,
    },
    Off,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ScheduleReport {
    #[serde(deserialize_with = "nullable")]
    pub(crate) schedule: Option<ScheduleSettings>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) failure: Option<String>,
    pub(crate) backup: LastBackup,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ScheduleSettings {
    pub(crate) to: String,
    pub(crate) every_seconds: u64,
    pub(crate) at_seconds: u64,
    pub(crate) full_every_seconds: u64,
    pub(crate) keep_seconds: u64,
}

/// The age of the cluster's last successful backup.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct LastBackup {
    #[serde(deserialize_with = "nullable")]
    pub(crate) good_unix: Option<u64>,
    pub(crate) is_overdue: bool,
    #[serde(deserialize_with = "nullable")]
    pub(crate) text: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct RestoreOrder {
    /// One part of the backup's encoded `ClusterSettings`, in base64. It contains secrets, so it is omitted from the
    /// audit log.
    #[serde(skip_serializing)]
    pub(crate) settings: String,
    /// If true, the restore replaces existing keyspace settings and certificate authorities. It never replaces existing
    /// users.
    #[serde(default)]
    pub(crate) replaces: bool,
    /// True for the last request of a restore. That request removes the restore's temporary user, and disables
    /// anonymous access if the backup has it disabled.
    #[serde(default)]
    pub(crate) is_last: bool,
    /// Raises a replication factor even if the copies do not fit. Nodes up to 0.3.0 refuse the field.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub(crate) even_if_full: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct RestoredSettings {
    pub(crate) keyspaces: Vec<String>,
    pub(crate) users: Vec<String>,
    pub(crate) has_other_authorities: bool,
}

impl RestoreOrder {
    fn encode(path: &'static str, order: RestoreOrder) -> HttpRequest {
        let mut body = json_of(&order);
        body["settings"] = order.settings.into();
        HttpRequest::post(path, &body)
    }
}
