//! The routes of a rolling restart. No request can name a program or an argument.

use std::collections::{BTreeMap, BTreeSet};

use rondo_protocol::trouble::Trouble;
use serde::{Deserialize, Serialize};

use super::insight::Unanswered;
use super::{HttpRequest, Route, nullable};
use crate::limits::RESTART_COMMAND_WITHIN;
use crate::planted::{CommandBug, is_planted};

pub const RESTART_STATE: Route<(), RestartState> = Route::get("/cluster/restart");
pub const PLAN_RESTART: Route<RestartParams, RestartPlan> =
    Route::post(RESTART_STATE.path).within(RESTART_COMMAND_WITHIN);
/// Answers 503 while the step must wait.
pub const RESTART_STEP: Route<RestartStep, RestartStep> =
    Route::post("/cluster/restart/step").within(RESTART_COMMAND_WITHIN);
pub const END_RESTART: Route<(), RestartState> =
    Route::new("/cluster/restart/end", |path, ()| HttpRequest::post(path, &()));

/// The obstacle of a member that is stopping, and the first words of two others. Commands recognise them, so they are
/// the same in all versions.
pub const IS_STOPPING: &str = "is stopping";
pub const HAS_TROUBLE: &str = "has the trouble ";
pub const IS_BEHIND: &str = "is not in sync: ";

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
    /// True if the plan continues an unfinished restart.
    pub is_continued: bool,
}

#[derive(Serialize, Deserialize, Clone, Debug)]
pub struct PlannedMember {
    pub name: String,
    pub rack: String,
    pub start_id: u64,
    pub running: String,
    pub installed: String,
    pub program: String,
    /// A hash of the installed program, settings, keys and certificate.
    pub installation: u64,
}

#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(deny_unknown_fields)]
pub struct RestartStep {
    /// The `start_id` of each member, by name. A member with another one has restarted already.
    pub members: BTreeMap<String, u64>,
    #[serde(default)]
    pub allow_downtime: bool,
    /// The `installation` that the plan has for each member. The step is refused if a member has another one.
    #[serde(default)]
    pub installations: BTreeMap<String, u64>,
    /// The members whose obstacles do not delay the step. Those outside the step count only with `allow_downtime`.
    #[serde(default)]
    pub excused: BTreeSet<String>,
}

#[derive(Serialize, Deserialize, Debug, Default)]
pub struct RestartState {
    pub members: Vec<RestartReadiness>,
    pub unanswered: Vec<Unanswered>,
}

#[derive(Serialize, Deserialize, Debug, Default)]
pub struct RestartReadiness {
    pub name: String,
    pub start_id: u64,
    #[serde(deserialize_with = "nullable")]
    pub obstacle: Option<String>,
    pub repairs_left: u64,
    pub is_backing_up: bool,
    pub is_reserved: bool,
    pub troubles: Vec<String>,
    /// The address for clients.
    pub advertised: String,
    /// True if the member's previous process has crashed.
    pub is_after_crash: bool,
    /// The `installation` that the member has checked for its reservation.
    #[serde(deserialize_with = "nullable")]
    pub installation: Option<u64>,
}

impl RestartReadiness {
    /// The trouble that is this member's obstacle.
    pub fn blocking_trouble(&self) -> Option<&str> {
        let obstacle = self.obstacle.as_ref()?;
        obstacle.strip_prefix(HAS_TROUBLE).or(obstacle.starts_with(IS_BEHIND).then_some(Trouble::Behind.word()))
    }

    pub fn is_stopping(&self) -> bool {
        self.obstacle.as_deref() == Some(IS_STOPPING)
    }
}

impl RestartState {
    pub fn member(&self, name: &str) -> Option<&RestartReadiness> {
        self.members.iter().find(|member| member.name == name)
    }

    /// The reasons why the members are not all serving and in sync, except the troubles of those that `step` excuses.
    pub fn unwell(&self, step: &RestartStep) -> impl Iterator<Item = String> {
        let is_excused = |member: &RestartReadiness| {
            let may_fail = step.allow_downtime || step.members.contains_key(&member.name);
            may_fail && step.excused.contains(&member.name) && member.blocking_trouble().is_some()
        };
        let silent = self.unanswered.iter().map(|Unanswered { node, why }| format!("{node} does not answer: {why}"));
        let others = self.members.iter().filter(move |member| !is_excused(member));
        silent.chain(others.filter_map(|member| Some(format!("{} {}", member.name, member.obstacle.as_ref()?))))
    }

    /// The reasons why `step` must wait.
    pub fn obstacles_to(&self, step: &RestartStep) -> impl Iterator<Item = String> {
        let obstacle = |RestartReadiness { name, is_backing_up, is_reserved, .. }: &RestartReadiness| {
            let mut is_taken = *is_reserved && !step.members.contains_key(name);
            if is_planted(CommandBug::ReservationIgnored) {
                is_taken = false;
            }
            if is_taken {
                return Some(format!("another command is restarting {name}"));
            }
            is_backing_up.then(|| format!("{name} is making a backup of the cluster"))
        };
        self.unwell(step).chain(self.members.iter().filter_map(obstacle))
    }

    /// The members of `step` that answer and have not restarted yet.
    pub fn pending(&self, step: &RestartStep) -> Vec<&str> {
        let is_pending = |member: &&RestartReadiness| step.members.get(&member.name) == Some(&member.start_id);
        self.members.iter().filter(is_pending).map(|member| member.name.as_str()).collect()
    }
}

/// Moves the first member of the first step into a step of its own, unless it is alone already.
pub fn begin_with_one<T>(steps: &mut Vec<Vec<T>>) {
    if let Some(first) = steps.first_mut().filter(|first| 1 < first.len()) {
        let member = first.remove(0);
        steps.insert(0, vec![member]);
    }
}
