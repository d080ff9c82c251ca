//! The routes of a rolling restart. No request can name a program or an argument.

use serde::{Deserialize, Serialize};

use super::insight::Unanswered;
use super::{HttpRequest, Route, nullable};
use crate::limits::RESTART_COMMAND_WITHIN;

pub const RESTART_STATE: Route<(), RestartState> = Route::get("/cluster/restart");
pub const PLAN_RESTART: Route<RestartParams, RestartPlan> =
    Route::post(RESTART_STATE.path).within(RESTART_COMMAND_WITHIN);
/// Answers 503 while the step must wait.
pub const RESTART_STEP: Route<RestartStep, RestartStep> =
    Route::post("/cluster/restart/step").within(RESTART_COMMAND_WITHIN);
pub const END_RESTART: Route<(), RestartState> =
    Route::new("/cluster/restart/end", |path, ()| HttpRequest::post(path, &()));

#[derive(clap::Args, Serialize, Deserialize, Clone, Copy, Debug, Default)]
#[serde(default, deny_unknown_fields)]
pub struct RestartParams {
    /// Restart the members instead of only showing the plan
    #[arg(long = "yes")]
    pub commit: bool,
    /// Restart one node at a time, even where a whole rack is safe
    #[arg(long)]
    pub one_by_one: bool,
    /// Restart all members, instead of continuing an unfinished restart
    #[arg(long)]
    pub from_start: bool,
    /// Restart even if some keys have too few replicas to be served meanwhile
    #[arg(long)]
    pub allow_downtime: bool,
}

#[derive(Serialize, Deserialize, Debug)]
pub struct RestartPlan {
    pub steps: Vec<Vec<PlannedMember>>,
    pub restarted: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub downtime: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct PlannedMember {
    pub name: String,
    pub rack: String,
    pub start_id: u64,
    pub running: String,
    pub installed: String,
    pub program: String,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
#[serde(deny_unknown_fields)]
pub struct RestartStep {
    /// The `start_id` of each member, by name. A member with another one has restarted already.
    pub members: std::collections::BTreeMap<String, u64>,
    #[serde(default)]
    pub allow_downtime: bool,
}

#[derive(Serialize, Deserialize, Debug)]
pub struct RestartState {
    pub members: Vec<RestartReadiness>,
    pub unanswered: Vec<Unanswered>,
}

#[derive(Serialize, Deserialize, Debug)]
pub struct RestartReadiness {
    pub name: String,
    pub start_id: u64,
    #[serde(deserialize_with = "nullable")]
    pub obstacle: Option<String>,
    pub repairs_left: u64,
    pub is_backing_up: bool,
    pub is_reserved: bool,
}

impl RestartState {
    /// The first reason why the members are not all serving and in sync.
    pub fn unwell(&self) -> Option<String> {
        let silent = self.unanswered.first().map(|Unanswered { node, why }| format!("{node} does not answer: {why}"));
        let obstacle = |member: &RestartReadiness| Some(format!("{} {}", member.name, member.obstacle.as_ref()?));
        silent.or_else(|| self.members.iter().find_map(obstacle))
    }

    /// The first reason why `step` must wait.
    pub fn obstacle_to(&self, step: &RestartStep) -> Option<String> {
        let obstacle = |RestartReadiness { name, is_backing_up, is_reserved, .. }: &RestartReadiness| {
            if *is_reserved && !step.members.contains_key(name) {
                return Some(format!("another command is restarting {name}"));
            }
            is_backing_up.then(|| format!("{name} is making a backup of the cluster"))
        };
        self.unwell().or_else(|| self.members.iter().find_map(obstacle))
    }

    /// The members of `step` that answer and have not restarted yet.
    pub fn pending(&self, step: &RestartStep) -> Vec<&str> {
        let is_pending = |member: &&RestartReadiness| step.members.get(&member.name) == Some(&member.start_id);
        self.members.iter().filter(is_pending).map(|member| member.name.as_str()).collect()
    }
}

/// The remedy for a member whose version has no rolling restart.
pub const TOO_OLD: &str = "its version is too old for this command. Install the new program there and restart it \
    by hand once, one node at a time, while `rondo status` says that all is well";
