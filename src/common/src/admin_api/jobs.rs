//! `/admin/jobs`, and the routes that start a job: backup, scrub and repair.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::damage::DamagedKey;
use super::{HttpRequest, Route, nullable};
use crate::backups::Location;
use crate::backups::coverage::Coverage;

pub const JOBS: Route<(), JobList> = Route::get("/admin/jobs");
pub const CANCEL_JOB: Route<u64, AcceptedJob> =
    Route::new("/admin/jobs/{id}/cancel", |path, id| HttpRequest::post(&path.replace("{id}", &id.to_string()), &()));
/// The job ends with a [`BackupResult`], or with a [`ClusterBackupResult`] if the request sets `cluster`.
pub const BACKUP: Route<BackupParams, AcceptedJob> = Route::post("/admin/backup");
/// The job ends with a [`ScrubResult`].
pub const SCRUB: Route<ScrubParams, AcceptedJob> = Route::post("/admin/scrub");
/// The job ends with a [`RepairResult`].
pub const REPAIR: Route<RepairParams, AcceptedJob> = Route::post("/admin/repair");

/// The parameters of a backup request.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
#[serde(deny_unknown_fields)]
pub struct BackupParams {
    /// The backup destination: an absolute path on the node's machine, or an S3 bucket.
    pub to: Location,
    /// Back up only this keyspace.
    pub keyspace: Option<String>,
    /// The ID of the backup to use as the base of this incremental backup. The default is the newest backup, if it is
    /// suitable.
    pub parent: Option<String>,
    /// Force a full backup.
    #[serde(default)]
    pub full: bool,
    /// Make a full backup if the last full one is at least this many seconds old.
    pub full_after_seconds: Option<u64>,
    /// Back up all members of the cluster. If `to` is a directory, each member writes to that path on its own machine.
    #[serde(default)]
    pub cluster: bool,
}

/// The parameters of a scrub request.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct ScrubParams {
    /// The percentage of time that each shard's scrub thread may work, 1 to 100. The default is the same as for
    /// scheduled scrubs.
    pub share_percent: Option<u8>,
    /// Answers with the scrub that runs, or continues an interrupted one.
    #[serde(default)]
    pub resume: bool,
}

/// The parameters of a repair request.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct RepairParams {
    /// Repair only this keyspace, and those with the same number of replicas.
    pub keyspace: Option<String>,
    /// Compare only with this node.
    pub node: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct AcceptedJob {
    pub job: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct JobList {
    pub jobs: Vec<JobReport>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct JobReport {
    pub id: u64,
    pub kind: String,
    pub state: JobState,
    pub began_unix: u64,
    #[serde(deserialize_with = "nullable")]
    pub ended_unix: Option<u64>,
    pub progress: ProgressReport,
    pub message: String,
    /// A [`JobResult`], whose type depends on `kind`. It stays JSON until a reader knows the kind, so that a job of an
    /// unknown kind does not make the whole list unreadable.
    #[serde(deserialize_with = "nullable")]
    pub result: Option<Value>,
}

#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    Running,
    /// Finished without finding damage.
    Done,
    /// Finished, but found damage.
    Damaged,
    Failed,
    Cancelled,
}

#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
pub struct ProgressReport {
    pub share: f64,
    pub keys: u64,
    pub bytes: u64,
}

#[derive(Serialize, Clone, Debug)]
#[serde(untagged)]
pub enum JobResult {
    Backup(BackupResult),
    ClusterBackup(ClusterBackupResult),
    Prune(PruneResult),
    Scrub(ScrubResult),
    Repair(RepairResult),
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct BackupResult {
    pub backup: String,
    #[serde(deserialize_with = "nullable")]
    pub parent: Option<String>,
    #[serde(deserialize_with = "nullable")]
    pub full_because: Option<String>,
    pub resumes: bool,
    pub path: String,
    pub records: u64,
    pub bytes: u64,
    pub losses: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub common: Option<String>,
    #[serde(deserialize_with = "nullable")]
    pub epoch: Option<u64>,
    pub good: bool,
    /// The bytes read from the files of the node and of backups, without `verified_bytes`.
    pub read_bytes: u64,
    /// The bytes of earlier backups that were read to verify them.
    pub verified_bytes: u64,
    /// The share of the ring in which an increment has compared all keys with its parents.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compared_share: Option<f64>,
    /// The fields of a later version, which the coordinator of a cluster backup passes on.
    #[serde(flatten)]
    pub unknown: Map<String, Value>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ClusterBackupResult {
    pub backup: String,
    pub epoch: u64,
    pub records: u64,
    pub bytes: u64,
    pub members: BTreeMap<String, BackupResult>,
    pub missing: BTreeMap<String, String>,
    #[serde(deserialize_with = "nullable")]
    pub whole: Option<bool>,
    pub good: bool,
    pub coverage: Coverage,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct PruneResult {
    pub removed: usize,
    pub bytes: u64,
    pub kept: usize,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ScrubResult {
    pub objects: u64,
    pub files: u64,
    pub bytes: u64,
    pub damaged: u64,
    pub damage: Vec<DamagedPlace>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct DamagedPlace {
    pub place: String,
    pub what: String,
    /// The key of a damaged record, if the caller may read it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<DamagedKey>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct RepairResult {
    #[serde(deserialize_with = "nullable")]
    pub comparisons: Option<u64>,
    pub out_of_reach: u64,
    pub objects: u64,
    pub bytes: u64,
    pub seconds: f64,
}

impl JobState {
    pub fn word(self) -> &'static str {
        match self {
            JobState::Running => "running",
            JobState::Done => "done",
            JobState::Damaged => "damaged",
            JobState::Failed => "failed",
            JobState::Cancelled => "cancelled",
        }
    }
}

impl BackupParams {
    /// The request for a scheduled backup of the whole cluster.
    pub fn scheduled(to: Location, full_after_seconds: u64) -> BackupParams {
        let full_after_seconds = Some(full_after_seconds);
        BackupParams { to, keyspace: None, parent: None, full: false, full_after_seconds, cluster: true }
    }
}
