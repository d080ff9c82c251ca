//! `/admin/cluster`: the members, and the commands that change them. [`super::keyspaces`] has the commands on the same
//! path that change keyspaces.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::insight::Unanswered;
use super::keyspaces::{KeyspaceParams, KeyspaceSettings, KeyspaceSize};
use super::status::Sweeps;
use super::{HttpRequest, Route, nullable};
use crate::admin_api::move_report::MoveReport;
use crate::limits::{ADMIN_COMMAND_WITHIN, FOUND_WITHIN};

pub const CLUSTER: Route<(), ClusterReport> = Route::get("/admin/cluster");
pub const INIT: Route<(), FoundedCluster> =
    Route::post("/admin/cluster/init").within(FOUND_WITHIN.saturating_add(ADMIN_COMMAND_WITHIN));
pub const REBALANCE: Route<RebalanceParams, MovePlan> =
    Route::new(CLUSTER.path, |path, params| HttpRequest::post(path, &ClusterParams::Rebalance(params)));
pub const SET_RACK: Route<RackParams, MovePlan> =
    Route::new(CLUSTER.path, |path, params| HttpRequest::post(path, &ClusterParams::SetRack(params)));
pub const REPLACE: Route<ReplaceParams, MovePlan> =
    Route::new(CLUSTER.path, |path, params| HttpRequest::post(path, &ClusterParams::Replace(params)));
pub const RECOVER: Route<RecoveryParams, RecoveryPlan> =
    Route::new(CLUSTER.path, |path, params| HttpRequest::post(path, &ClusterParams::Recover(params)));
pub const ADVISE: Route<(), AdviceReport> =
    Route::new(CLUSTER.path, |path, ()| HttpRequest::post(path, &ClusterParams::Advise));
pub const ABORT: Route<(), AbortedMove> =
    Route::new(CLUSTER.path, |path, ()| HttpRequest::post(path, &ClusterParams::Abort));
pub const REMOVE_MEMBER: Route<String, CommittedChange> =
    Route::new(CLUSTER.path, |path, name| HttpRequest::post(path, &ClusterParams::Remove { name }));

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub enum ClusterParams {
    Rebalance(RebalanceParams),
    SetRack(RackParams),
    Replace(ReplaceParams),
    /// Forces the cluster to continue without permanently lost members. This is needed after losing a majority of the
    /// members that vote on the topology, or a majority of the replicas of some keys.
    Recover(RecoveryParams),
    /// Reports whether the cluster needs another node. Changes nothing.
    Advise,
    /// Aborts the ring change in progress.
    Abort,
    /// Removes a member that owns no virtual nodes and will not return.
    Remove {
        name: String,
    },
    CreateKeyspace(KeyspaceParams),
    /// Changes the settings of a keyspace. Omitted fields keep their values.
    AlterKeyspace(KeyspaceParams),
    /// Deletes a keyspace with all its keys.
    DropKeyspace {
        name: String,
    },
}

/// Redistributes the keys. Members that `weights` omits keep their current weights.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct RebalanceParams {
    #[serde(default)]
    pub weights: BTreeMap<String, u16>,
    /// Executes the plan even if the keys do not fit on the disks.
    #[serde(default)]
    pub even_if_full: bool,
    /// Executes the plan instead of only returning it.
    #[serde(default)]
    pub commit: bool,
}

/// Moves a member to another rack.
#[derive(Serialize, Deserialize, clap::Args, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct RackParams {
    /// The name of the member
    pub name: String,
    /// The member's new rack (availability zone)
    pub rack: String,
    /// Start the change even if the keys do not fit on the disks; puts may then be refused
    #[arg(long)]
    #[serde(default)]
    pub even_if_full: bool,
    /// Apply the change instead of only showing the plan
    #[arg(long = "yes")]
    #[serde(default)]
    pub commit: bool,
}

/// Transfers all data of one member to another member that owns nothing yet.
#[derive(Serialize, Deserialize, clap::Args, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct ReplaceParams {
    /// The member to replace
    pub old: String,
    /// The node that has joined and stores no keys yet
    pub new: String,
    /// Replace the old member even if it is still running
    #[arg(long)]
    #[serde(default)]
    pub even_if_alive: bool,
    /// Start the change even if the keys do not fit on the disks; puts may then be refused
    #[arg(long)]
    #[serde(default)]
    pub even_if_full: bool,
    /// Apply the change instead of only showing the plan
    #[arg(long = "yes")]
    #[serde(default)]
    pub commit: bool,
}

/// The command to continue without permanently lost members.
#[derive(Serialize, Deserialize, clap::Args, Clone, Debug)]
pub struct RecoveryParams {
    /// Members that will never come back
    #[arg(long, required = true, value_delimiter = ',', value_name = "NAME,…")]
    pub lost: Vec<String>,
    /// For keys that have lost a majority of their replicas, serve requests from the remaining replicas
    #[arg(long)]
    #[serde(default)]
    pub write_off: bool,
    /// Proceed even if no majority of the members is left; all other members must be listed as lost, and must stay
    /// switched off
    #[arg(long)]
    #[serde(default)]
    pub force: bool,
    /// Apply the change instead of only showing the plan
    #[arg(long = "yes")]
    #[serde(default)]
    pub commit: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ClusterReport {
    pub cluster_id: String,
    pub epoch: u64,
    pub vnodes: usize,
    pub steps_left: usize,
    /// `None` unless keys move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving: Option<MoveReport>,
    /// The estimated bytes of the steps that are left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_left: Option<u64>,
    /// Names the unreachable members without which the move cannot end, and the remedy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    pub members: Vec<ClusterMember>,
    pub sweeps: Sweeps,
    pub keyspaces: Vec<KeyspaceSettings>,
    pub keyspace_sizes: Vec<KeyspaceSize>,
    pub dropped_keyspaces: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct ClusterMember {
    pub name: String,
    pub rack: String,
    pub peer_address: String,
    pub weight: u16,
    pub is_keeper: bool,
    pub is_new_to_others: bool,
    pub is_up: bool,
    pub standing: String,
    pub owned_vnodes: usize,
    pub kept_vnodes: usize,
    #[serde(deserialize_with = "nullable")]
    pub has_what_it_needs: Option<bool>,
    pub waits_for_space: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct FoundedCluster {
    pub cluster: String,
    pub members: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct CommittedChange {
    pub epoch: u64,
    pub can_lose: FaultTolerance,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct AbortedMove {
    pub epoch: u64,
    pub can_lose: FaultTolerance,
    /// A sentence for each part of the goal that was not reached.
    pub left_behind: Vec<String>,
}

/// The failures that the cluster tolerates after a change.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct FaultTolerance {
    pub nodes: usize,
    pub any_rack: bool,
    pub text: String,
    pub refused: Vec<String>,
}

/// The data that a change of the ring moves.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct MovePlan {
    pub planned_in_epoch: u64,
    /// `None` unless the change has started.
    #[serde(deserialize_with = "nullable")]
    pub epoch: Option<u64>,
    pub steps: usize,
    /// The steps that a move in progress had left. The plan replaces them, unless it has none.
    pub steps_in_progress: usize,
    pub bytes: u64,
    pub seconds: u64,
    /// False if `seconds` rests on the configured limit alone.
    pub is_rate_measured: bool,
    /// The number of virtual nodes after the split with which the change begins, if it does.
    #[serde(deserialize_with = "nullable")]
    pub split_to_vnodes: Option<usize>,
    pub copies: u8,
    pub copies_then: u8,
    pub moves: Vec<PlannedMove>,
    pub members: Vec<MemberShares>,
    pub uneven_racks: Vec<String>,
    /// Says what it costs that the members differ in their numbers of shards, if they do.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unequal_shards: Option<String>,
    /// Names the unreachable members without which the move cannot end, and the remedy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// A plan that changes nothing omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub can_lose: Option<FaultTolerance>,
    pub space: Vec<PlannedSpace>,
}

/// The verdict of [`PlannedSpace`] for which a change is refused.
pub const LACKS_SPACE: &str = "lacks";
pub const SPACE_REMEDY: &str = "Add a node (`rondo cluster replace` gives it the keys of a lost one), enlarge \
    the disks or delete data first. With --even-if-full the change starts anyway, and pauses at the reserve.";

/// The disk space that a change takes on one member.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct PlannedSpace {
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub needed_bytes: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub free_bytes: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub reserve_bytes: Option<u64>,
    pub verdict: String,
    pub text: String,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct PlannedMove {
    #[serde(deserialize_with = "nullable")]
    pub from: Option<String>,
    pub to: String,
    pub vnodes: u64,
    pub bytes: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct MemberShares {
    pub name: String,
    pub kept_vnodes: usize,
    pub kept_vnodes_then: usize,
    #[serde(deserialize_with = "nullable")]
    pub kept_vnodes_wanted: Option<usize>,
    pub owned_vnodes: usize,
    pub owned_vnodes_then: usize,
    /// `None` if the member has not reported it.
    #[serde(deserialize_with = "nullable")]
    pub stored_bytes: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub stored_bytes_then: Option<u64>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct RecoveryPlan {
    pub lost: Vec<String>,
    /// `None` unless the recovery was carried out.
    #[serde(deserialize_with = "nullable")]
    pub epoch: Option<u64>,
    pub decided_by: String,
    pub vnodes: usize,
    pub vnodes_below_quorum: usize,
    pub vnodes_without_copy: usize,
    pub is_written_off: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct AdviceReport {
    pub node: String,
    pub advice: Advice,
    pub core_share: f64,
    pub disk_share: f64,
    pub newcomer: NewNodeEstimate,
    pub trends: Vec<MemberTrend>,
    pub unanswered: Vec<Unanswered>,
}

/// The use of a member over time.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct MemberTrend {
    pub name: String,
    pub observed_seconds: u64,
    pub core_share: f64,
    pub disk_share: f64,
    #[serde(deserialize_with = "nullable")]
    pub disk_full_in_seconds: Option<u64>,
}

#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub enum Advice {
    Add,
    Stay,
    Remove,
}

/// The estimated effect of one more node.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct NewNodeEstimate {
    #[serde(deserialize_with = "nullable")]
    pub rack: Option<String>,
    pub core_share: f64,
    pub disk_share: f64,
    pub bytes: u64,
    pub seconds: u64,
    pub members: Vec<MemberShares>,
}
