//! `/admin/cluster`: the members, and the commands that change them. [`super::keyspaces`] has the commands on the same
//! path that change keyspaces.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::insight::Unanswered;
use super::keyspaces::{KeyspaceOrder, KeyspaceSettings, KeyspaceSize};
use super::status::Sweeps;
use super::{HttpRequest, Route, nullable};
use crate::admin_api::move_report::MoveReport;

pub(crate) const CLUSTER: Route<(), ClusterReport> = Route::get("/admin/cluster");
pub(crate) const INIT: Route<(), FoundedCluster> = Route::post("/admin/cluster/init");
pub(crate) const REBALANCE: Route<RebalanceOrder, MovePlan> =
    Route::new(CLUSTER.path, |path, order| HttpRequest::post(path, &ClusterOrder::Rebalance(order)));
pub(crate) const SET_RACK: Route<RackOrder, MovePlan> =
    Route::new(CLUSTER.path, |path, order| HttpRequest::post(path, &ClusterOrder::SetRack(order)));
pub(crate) const REPLACE: Route<ReplaceOrder, MovePlan> =
    Route::new(CLUSTER.path, |path, order| HttpRequest::post(path, &ClusterOrder::Replace(order)));
pub(crate) const RECOVER: Route<RecoveryOrder, RecoveryPlan> =
    Route::new(CLUSTER.path, |path, order| HttpRequest::post(path, &ClusterOrder::Recover(order)));
pub(crate) const ADVISE: Route<(), AdviceReport> =
    Route::new(CLUSTER.path, |path, ()| HttpRequest::post(path, &ClusterOrder::Advise));
pub(crate) const ABORT: Route<(), AbortedMove> =
    Route::new(CLUSTER.path, |path, ()| HttpRequest::post(path, &ClusterOrder::Abort));
pub(crate) const REMOVE_MEMBER: Route<String, CommittedChange> =
    Route::new(CLUSTER.path, |path, name| HttpRequest::post(path, &ClusterOrder::Remove { name }));

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum ClusterOrder {
    Rebalance(RebalanceOrder),
    SetRack(RackOrder),
    Replace(ReplaceOrder),
    /// Forces the cluster to continue without permanently lost members. This is needed after losing a majority of the
    /// members that vote on the topology, or a majority of the replicas of some keys.
    Recover(RecoveryOrder),
    /// Reports whether the cluster needs another node. Changes nothing.
    Advise,
    /// Aborts the ring change in progress.
    Abort,
    /// Removes a member that owns no virtual nodes and will not return.
    Remove {
        name: String,
    },
    CreateKeyspace(KeyspaceOrder),
    /// Changes the settings of a keyspace. Omitted fields keep their values.
    AlterKeyspace(KeyspaceOrder),
    /// Deletes a keyspace with all its keys.
    DropKeyspace {
        name: String,
    },
}

/// Redistributes the keys. Members that `weights` omits keep their current weights.
#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct RebalanceOrder {
    #[serde(default)]
    pub(crate) weights: BTreeMap<String, u16>,
    /// Executes the plan even if the keys do not fit on the disks. Not sent if false: 0.3.0 refuses the field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) even_if_full: bool,
    /// Executes the plan instead of only returning it.
    #[serde(default)]
    pub(crate) commit: bool,
}

/// Moves a member to another rack.
#[derive(Serialize, Deserialize, clap::Args, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct RackOrder {
    /// The name of the member
    pub(crate) name: String,
    /// The member's new rack (availability zone)
    pub(crate) rack: String,
    /// Start the change even if the keys do not fit on the disks; puts may then be refused
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) even_if_full: bool,
    /// Apply the change instead of only showing the plan
    #[arg(long = "yes")]
    #[serde(default)]
    pub(crate) commit: bool,
}

/// Transfers all data of one member to another member that owns nothing yet.
#[derive(Serialize, Deserialize, clap::Args, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct ReplaceOrder {
    /// The member to replace
    pub(crate) old: String,
    /// The node that has joined and stores no keys yet
    pub(crate) new: String,
    /// Replace the old member even if it is still running
    #[arg(long)]
    #[serde(default)]
    pub(crate) even_if_alive: bool,
    /// Start the change even if the keys do not fit on the disks; puts may then be refused
    #[arg(long)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) even_if_full: bool,
    /// Apply the change instead of only showing the plan
    #[arg(long = "yes")]
    #[serde(default)]
    pub(crate) commit: bool,
}

/// The command to continue without permanently lost members.
#[derive(Serialize, Deserialize, clap::Args, Clone, Debug)]
pub(crate) struct RecoveryOrder {
    /// Members that will never come back
    #[arg(long, required = true, value_delimiter = ',', value_name = "NAME,…")]
    pub(crate) lost: Vec<String>,
    /// For keys that have lost a majority of their replicas, serve requests from the remaining replicas
    #[arg(long)]
    #[serde(default)]
    pub(crate) write_off: bool,
    /// Proceed even if no majority of the members is left; all other members must be listed as lost, and must stay
    /// switched off
    #[arg(long)]
    #[serde(default)]
    pub(crate) force: bool,
    /// Apply the change instead of only showing the plan
    #[arg(long = "yes")]
    #[serde(default)]
    pub(crate) commit: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ClusterReport {
    pub(crate) cluster_id: String,
    pub(crate) epoch: u64,
    pub(crate) vnodes: usize,
    pub(crate) steps_left: usize,
    /// `None` unless keys move. Nodes up to 0.3.0 omit it, and `bytes_left` too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) moving: Option<MoveReport>,
    /// The estimated bytes of the steps that are left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bytes_left: Option<u64>,
    /// Names the unreachable members without which the move cannot end, and the remedy. Nodes up to 0.4.0 omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) waits_for: Option<String>,
    pub(crate) members: Vec<ClusterMember>,
    pub(crate) sweeps: Sweeps,
    pub(crate) keyspaces: Vec<KeyspaceSettings>,
    /// Since 0.2.0; earlier nodes do not count keys.
    #[serde(default)]
    pub(crate) keyspace_sizes: Vec<KeyspaceSize>,
    pub(crate) dropped_keyspaces: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct ClusterMember {
    pub(crate) name: String,
    pub(crate) rack: String,
    pub(crate) peer_address: String,
    pub(crate) weight: u16,
    pub(crate) is_keeper: bool,
    pub(crate) is_new_to_others: bool,
    pub(crate) is_up: bool,
    pub(crate) standing: String,
    pub(crate) owned_vnodes: usize,
    pub(crate) kept_vnodes: usize,
    #[serde(deserialize_with = "nullable")]
    pub(crate) has_what_it_needs: Option<bool>,
    /// Nodes up to 0.3.0 omit it.
    #[serde(default)]
    pub(crate) waits_for_space: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct FoundedCluster {
    pub(crate) cluster: String,
    pub(crate) members: Vec<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct CommittedChange {
    pub(crate) epoch: u64,
    /// Since the second release.
    pub(crate) can_lose: Option<FaultTolerance>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct AbortedMove {
    pub(crate) epoch: u64,
    /// Since the second release.
    pub(crate) can_lose: Option<FaultTolerance>,
    /// A sentence for each part of the goal that was not reached. Nodes up to 0.4.0 omit it.
    #[serde(default)]
    pub(crate) left_behind: Vec<String>,
}

/// The failures that the cluster tolerates after a change.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct FaultTolerance {
    pub(crate) nodes: usize,
    pub(crate) any_rack: bool,
    pub(crate) text: String,
    pub(crate) refused: Vec<String>,
}

/// The data that a change of the ring moves.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct MovePlan {
    pub(crate) planned_in_epoch: u64,
    /// `None` unless the change has started.
    #[serde(deserialize_with = "nullable")]
    pub(crate) epoch: Option<u64>,
    pub(crate) steps: usize,
    /// The steps that a move in progress had left. The plan replaces them, unless it has none. Nodes up to 0.4.0 omit it.
    #[serde(default)]
    pub(crate) steps_in_progress: usize,
    pub(crate) bytes: u64,
    pub(crate) seconds: u64,
    /// False if `seconds` rests on the configured limit alone. Nodes up to 0.3.0 omit it.
    #[serde(default)]
    pub(crate) is_rate_measured: bool,
    /// The number of virtual nodes after the split with which the change begins, if it does.
    pub(crate) split_to_vnodes: Option<usize>,
    /// Since the second release.
    pub(crate) copies: Option<u8>,
    /// Since the second release.
    pub(crate) copies_then: Option<u8>,
    pub(crate) moves: Vec<PlannedMove>,
    pub(crate) members: Vec<MemberShares>,
    pub(crate) uneven_racks: Vec<String>,
    /// Names the unreachable members without which the move cannot end, and the remedy. Nodes up to 0.4.0 omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) waits_for: Option<String>,
    /// Since the second release. A plan that changes nothing omits it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) can_lose: Option<FaultTolerance>,
    /// Nodes up to 0.3.0 omit it.
    #[serde(default)]
    pub(crate) space: Vec<PlannedSpace>,
}

/// The verdict of [`PlannedSpace`] for which a change is refused.
pub(crate) const LACKS_SPACE: &str = "lacks";
pub(crate) const SPACE_REMEDY: &str = "Add a node (`rondo cluster replace` gives it the keys of a lost one), enlarge \
    the disks or delete data first. With --even-if-full the change starts anyway, and pauses at the reserve.";

/// The disk space that a change takes on one member.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct PlannedSpace {
    pub(crate) name: String,
    #[serde(deserialize_with = "nullable")]
    pub(crate) needed_bytes: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) free_bytes: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub(crate) reserve_bytes: Option<u64>,
    pub(crate) verdict: String,
    pub(crate) text: String,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct PlannedMove {
    #[serde(deserialize_with = "nullable")]
    pub(crate) from: Option<String>,
    pub(crate) to: String,
    pub(crate) vnodes: u64,
    pub(crate) bytes: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct MemberShares {
    pub(crate) name: String,
    pub(crate) kept_vnodes: usize,
    pub(crate) kept_vnodes_then: usize,
    #[serde(deserialize_with = "nullable")]
    pub(crate) kept_vnodes_wanted: Option<usize>,
    pub(crate) owned_vnodes: usize,
    pub(crate) owned_vnodes_then: usize,
    /// `None` if the member has not reported it. Nodes up to 0.3.0 omit both.
    pub(crate) stored_bytes: Option<u64>,
    pub(crate) stored_bytes_then: Option<u64>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct RecoveryPlan {
    pub(crate) lost: Vec<String>,
    /// `None` unless the recovery was carried out.
    #[serde(deserialize_with = "nullable")]
    pub(crate) epoch: Option<u64>,
    pub(crate) decided_by: String,
    pub(crate) vnodes: usize,
    pub(crate) vnodes_below_quorum: usize,
    pub(crate) vnodes_without_copy: usize,
    pub(crate) is_written_off: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct AdviceReport {
    pub(crate) node: String,
    pub(crate) advice: Advice,
    pub(crate) core_share: f64,
    pub(crate) disk_share: f64,
    pub(crate) newcomer: NewNodeEstimate,
    /// Since 0.3.0, like the next field.
    #[serde(default)]
    pub(crate) trends: Vec<MemberTrend>,
    #[serde(default)]
    pub(crate) unanswered: Vec<Unanswered>,
}

/// The use of a member over time.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct MemberTrend {
    pub(crate) name: String,
    pub(crate) observed_seconds: u64,
    pub(crate) core_share: f64,
    pub(crate) disk_share: f64,
    #[serde(deserialize_with = "nullable")]
    pub(crate) disk_full_in_seconds: Option<u64>,
}

#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Advice {
    Add,
    Stay,
    Remove,
}

/// The estimated effect of one more node.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct NewNodeEstimate {
    #[serde(deserialize_with = "nullable")]
    pub(crate) rack: Option<String>,
    pub(crate) core_share: f64,
    pub(crate) disk_share: f64,
    pub(crate) bytes: u64,
    pub(crate) seconds: u64,
    pub(crate) members: Vec<MemberShares>,
}
