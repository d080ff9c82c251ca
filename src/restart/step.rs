//! The calls with which the asked member takes one step. It is a state machine without I/O.
//!
//! ```text
//! State ──► Reserve ──► State ──► SetUnfinished ──► Stop
//!              └──────────┴────── a failure ┴────────┴──► Release
//! ```

use rondo_common::admin_api::insight::Unanswered;
use rondo_common::admin_api::restart::{RestartState, RestartStep};
use rondo_protocol::view::ClusterView;

use super::plan;
use crate::calls::RestartCall;

#[derive(Clone, Debug)]
pub(crate) enum NotRestarted {
    /// No member stops, and an operator must act.
    Refused(String),
    /// No member stops, and the same request may succeed later.
    Waits(String),
    /// Some members of the step may stop. The request can be repeated.
    Unknown(String),
}

pub(crate) struct StepCalls {
    step: RestartStep,
    /// The members of the step that have not restarted yet.
    pending: Vec<String>,
    stage: StepStage,
}

enum StepStage {
    Looking,
    Reserving,
    LookingAgain,
    Marking,
    Stopping,
    /// A reservation that is not released expires.
    Releasing(NotRestarted),
}

impl StepCalls {
    pub(crate) fn new(step: RestartStep) -> StepCalls {
        StepCalls { step, pending: Vec::new(), stage: StepStage::Looking }
    }

    /// The next call.
    pub(crate) fn call(&self) -> RestartCall {
        match self.stage {
            StepStage::Looking | StepStage::LookingAgain => RestartCall::State,
            StepStage::Reserving => RestartCall::Reserve,
            StepStage::Marking => RestartCall::SetUnfinished { is_unfinished: true },
            StepStage::Stopping => RestartCall::Stop,
            StepStage::Releasing(_) => RestartCall::Release,
        }
    }

    /// True if the next call goes to the member `name`.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        match self.stage {
            StepStage::Looking | StepStage::LookingAgain | StepStage::Marking => true,
            StepStage::Reserving | StepStage::Stopping | StepStage::Releasing(_) => {
                self.pending.iter().any(|member| member == name)
            }
        }
    }

    /// Takes the answers to the call. Returns the outcome of the step, or `None` if another call follows.
    pub(crate) fn on_answers(
        &mut self,
        answers: &RestartState,
        view: &ClusterView,
    ) -> Option<Result<(), NotRestarted>> {
        let next = match &self.stage {
            StepStage::Looking => match self.choose(answers, view) {
                Ok(()) if !self.pending.is_empty() => Ok(StepStage::Reserving),
                outcome => return Some(outcome),
            },
            StepStage::Reserving => {
                let reserved = all_answered(answers).and_then(|()| self.check_installations(answers));
                reserved.map(|()| StepStage::LookingAgain).map_err(NotRestarted::Refused)
            }
            StepStage::LookingAgain => self.check_calm(answers).and_then(|()| {
                let is_same = answers.pending(&self.step) == self.pending;
                is_same.then_some(StepStage::Marking).ok_or(NotRestarted::Waits("a member has just restarted".into()))
            }),
            StepStage::Marking => all_answered(answers).map(|()| StepStage::Stopping).map_err(NotRestarted::Waits),
            StepStage::Stopping => match all_answered(answers) {
                Ok(()) => return Some(Ok(())),
                Err(why) => Err(NotRestarted::Unknown(why)),
            },
            StepStage::Releasing(failure) => return Some(Err(failure.clone())),
        };
        self.stage = next.unwrap_or_else(StepStage::Releasing);
        None
    }

    /// Finds the members that must stop, and checks that the ring can spare them.
    fn choose(&mut self, state: &RestartState, view: &ClusterView) -> Result<(), NotRestarted> {
        self.check_calm(state)?;
        let names = state.pending(&self.step);
        self.pending = names.iter().map(|name| (*name).to_owned()).collect();
        match names[..] {
            [] => Ok(()),
            [_] if self.step.allow_downtime => Ok(()),
            [_] => plan::downtime(view, &names).map_or(Ok(()), |downtime| Err(refusal_of_downtime(&downtime))),
            _ if plan::may_stop_together(view, &names) => Ok(()),
            _ => Err(NotRestarted::Refused(format!("the current ring cannot spare {} at once", names.join(", ")))),
        }
    }

    fn check_calm(&self, state: &RestartState) -> Result<(), NotRestarted> {
        state.obstacles_to(&self.step).next().map_or(Ok(()), |obstacle| Err(NotRestarted::Waits(obstacle)))
    }

    /// The first member has proved only the installation of the plan.
    fn check_installations(&self, reserved: &RestartState) -> Result<(), String> {
        let changed = reserved.members.iter().find(|member| {
            let both = self.step.installations.get(&member.name).copied().zip(member.installation);
            both.is_some_and(|(planned, found)| planned != found)
        });
        changed.map_or(Ok(()), |member| {
            Err(format!("the program or the settings of {} have changed since the plan", member.name))
        })
    }
}

/// Fails unless each member that was called has answered.
pub(crate) fn all_answered(state: &RestartState) -> Result<(), String> {
    let problems: Vec<_> = state.unanswered.iter().map(|Unanswered { node, why }| format!("{node}: {why}")).collect();
    if problems.is_empty() { Ok(()) } else { Err(problems.join("\n")) }
}

pub(crate) fn refusal_of_downtime(downtime: &str) -> NotRestarted {
    NotRestarted::Refused(format!("while a node restarts, {downtime}; pass --allow-downtime to accept failed requests"))
}
