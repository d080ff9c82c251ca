//! `/admin/backup/schedule` and `/admin/restore`. A backup itself is a job ([`super::jobs`]).

use serde::{Deserialize, Serialize};

use super::{HttpRequest, Route, json_of, nullable};
use crate::backups::Location;
use crate::limits::SCHEDULE_WITHIN;

pub const SCHEDULE: Route<(), ScheduleReport> = Route::get("/admin/backup/schedule");
pub const SET_SCHEDULE: Route<ScheduleParams, ScheduleReport> = Route::post(SCHEDULE.path).within(SCHEDULE_WITHIN);
pub const RESTORE: Route<RestoreParams, RestoredSettings> = Route::new("/admin/restore", RestoreParams::encode);

/// The name of the temporary user as which a restore writes to a cluster that requires a login. The last request of the
/// restore removes this user.
pub const RESTORE_USER: &str = "rondo-restore";

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub enum ScheduleParams {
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
pub struct ScheduleReport {
    #[serde(deserialize_with = "nullable")]
    pub schedule: Option<ScheduleSettings>,
    #[serde(deserialize_with = "nullable")]
    pub failure: Option<String>,
    pub backup: LastBackup,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ScheduleSettings {
    pub to: String,
    pub every_seconds: u64,
    pub at_seconds: u64,
    pub full_every_seconds: u64,
    pub keep_seconds: u64,
}

/// The age of the cluster's last successful backup.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct LastBackup {
    #[serde(deserialize_with = "nullable")]
    pub good_unix: Option<u64>,
    pub is_overdue: bool,
    #[serde(deserialize_with = "nullable")]
    pub text: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct RestoreParams {
    /// One part of the backup's encoded `ClusterSettings`, in base64. It contains secrets, so it is omitted from the
    /// audit log.
    #[serde(skip_serializing)]
    pub settings: String,
    /// If true, the restore replaces existing keyspace settings and certificate authorities. It never replaces existing
    /// users.
    #[serde(default)]
    pub replaces: bool,
    /// True for the last request of a restore. That request removes the restore's temporary user, and disables
    /// anonymous access if the backup has it disabled.
    #[serde(default)]
    pub is_last: bool,
    /// Raises a replication factor even if the copies do not fit.
    #[serde(default)]
    pub even_if_full: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct RestoredSettings {
    pub keyspaces: Vec<String>,
    pub users: Vec<String>,
    pub has_other_authorities: bool,
}

impl RestoreParams {
    fn encode(path: &'static str, params: RestoreParams) -> HttpRequest {
        let mut body = json_of(&params);
        body["settings"] = params.settings.into();
        HttpRequest::post(path, &body)
    }
}
