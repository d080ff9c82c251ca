//! `/admin/damage`: the data that a node has lost, and the command that accepts the loss.

use serde::{Deserialize, Serialize};

use super::{Route, nullable};

pub(crate) const DAMAGE: Route<(), DamageReport> = Route::get("/admin/damage");
pub(crate) const ACCEPT_LOSS: Route<AcceptOrder, AcceptedLoss> = Route::post("/admin/damage/accept");

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct DamageReport {
    pub(crate) node: String,
    pub(crate) wounds: usize,
    pub(crate) healing: Vec<VNodeInRepair>,
    pub(crate) uncertain: Vec<UncertainRange>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct VNodeInRepair {
    pub(crate) vnode: u16,
    pub(crate) waits_for: Vec<AwaitedReplica>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct AwaitedReplica {
    #[serde(deserialize_with = "nullable")]
    pub(crate) name: Option<String>,
    pub(crate) is_up: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct UncertainRange {
    pub(crate) vnode: u16,
    pub(crate) from: String,
    pub(crate) to: String,
}

#[derive(Serialize, Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct AcceptOrder {
    /// Defaults to all virtual nodes whose repair is waiting for an unreachable node.
    pub(crate) vnodes: Option<Vec<u16>>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct AcceptedLoss {
    pub(crate) accepted: Vec<u16>,
    pub(crate) served: usize,
    pub(crate) still_filled: usize,
}
