//! One run of a simulated `rondo cluster restart --yes`: the real decisions of the command and of the asked member.

use std::collections::BTreeMap;
use std::time::Duration;

use rondo_common::admin_api::restart::RestartParams;
use rondo_common::rollout::{Rollout, RolloutAction, RolloutNews, RolloutOptions};
use rondo_protocol::view::ClusterView;

use super::cluster::{Build, FAULT_SHOWS_WITHIN, ModelCluster};
use crate::calls::RestartCall;
use crate::restart::plan::plan;
use crate::restart::step::{NotRestarted, StepCalls, all_answered};
use crate::seeded::check;

/// It is shorter than the longest repair, which must count as progress.
pub(super) const TIMEOUT: u64 = 40;

pub(super) struct ModelCommand {
    asked: String,
    pub(super) began_at: u64,
    pub(super) planned: Build,
    /// The start ID of each member with a step.
    starts: BTreeMap<String, u64>,
    /// The members of the plan, also those that have restarted earlier.
    pub(super) members: Vec<String>,
    /// True if this run has begun a new restart when all members had a flaw already.
    pub(super) has_inherited_flaws: bool,
    rollout: Rollout,
    /// The step that the asked member is taking, with the start ID and the view of that member.
    step: Option<(StepCalls, u64, ClusterView)>,
    /// An interrupted command does nothing, but the asked member finishes its step.
    pub(super) is_interrupted: bool,
}

#[derive(Clone, PartialEq, Debug)]
pub(super) enum Ending {
    Done,
    Stopped(String),
    Interrupted,
}

impl ModelCommand {
    /// Returns `None` if the command is refused.
    pub(super) fn start(cluster: &mut ModelCluster) -> Option<ModelCommand> {
        let index = cluster.draws.index(cluster.members.len());
        let asked = cluster.members[index].name.clone();
        let plan =
            plan(&cluster.view(&asked), cluster.check_all()?, RestartParams { commit: true, ..Default::default() });
        if !plan.is_continued {
            all_answered(&cluster.call(RestartCall::Begin, |_| true)).ok()?;
        }
        let state = cluster.call(RestartCall::State, |_| true);
        let probes = state.members.iter().map(|member| (member.name.clone(), cluster.probe(&member.name))).collect();
        let (watch, timeout) = (Duration::from_secs(FAULT_SHOWS_WITHIN + 1), Duration::from_secs(TIMEOUT));
        Some(ModelCommand {
            asked,
            began_at: cluster.now,
            planned: cluster.installed,
            starts: plan.steps.iter().flatten().map(|member| (member.name.clone(), member.start_id)).collect(),
            members: cluster.members.iter().map(|member| member.name.clone()).collect(),
            rollout: Rollout::new(&plan, RolloutOptions { watch, timeout, ..Default::default() }, &state, &probes),
            has_inherited_flaws: !plan.is_continued
                && cluster.members.iter().flat_map(|it| &it.process).all(|it| it.build.flaw.is_some()),
            step: None,
            is_interrupted: false,
        })
    }

    pub(super) fn is_in_step(&self) -> bool {
        self.step.is_some()
    }

    /// Makes one call of the step, or one poll. The error is the complaint of a checker.
    pub(super) fn tick(&mut self, cluster: &mut ModelCluster) -> Result<Option<Ending>, String> {
        if self.is_in_step() {
            return Ok(self.continue_step(cluster));
        }
        if self.is_interrupted {
            return Ok(Some(Ending::Interrupted));
        }
        let asked = cluster.process(&self.asked).map(|process| process.start_id);
        let state = asked.map(|_| cluster.call(RestartCall::State, |_| true));
        let action =
            self.rollout.on_poll(Duration::from_secs(cluster.now - self.began_at), state.as_ref().ok_or("it is down"));
        for news in self.rollout.take_news() {
            let RolloutNews::Restarted(names) = news else { continue };
            let is_new =
                |name: &String| cluster.process(name).is_some_and(|it| self.starts.get(name) != Some(&it.start_id));
            check(names.iter().all(is_new), || format!("report: {names:?} have not restarted"))?;
        }
        match action {
            RolloutAction::Wait(_) => {}
            RolloutAction::Probe(members) => {
                members.iter().for_each(|(name, _)| self.rollout.on_probe(name, cluster.probe(name)))
            }
            RolloutAction::Step(step) => {
                self.step = asked.map(|id| (StepCalls::new(step), id, cluster.view(&self.asked)))
            }
            RolloutAction::End => {
                cluster.call(RestartCall::SetUnfinished { is_unfinished: false }, |_| true);
                return Ok(Some(Ending::Done));
            }
            RolloutAction::Harmed(why) | RolloutAction::Stalled(why) => return Ok(Some(Ending::Stopped(why))),
        }
        Ok(None)
    }

    fn continue_step(&mut self, cluster: &mut ModelCluster) -> Option<Ending> {
        let (calls, asked, view) = self.step.as_mut()?;
        let outcome = match cluster.process(&self.asked).is_some_and(|process| process.start_id == *asked) {
            true => calls.on_answers(&cluster.call(calls.call(), |name| calls.is_called(name)), view)?,
            false => Err(NotRestarted::Unknown("the asked member is gone".to_owned())),
        };
        self.step = None;
        match outcome {
            Ok(()) => {}
            Err(NotRestarted::Waits(why) | NotRestarted::Unknown(why)) => self.rollout.on_step_delayed(why),
            Err(NotRestarted::Refused(why)) => return Some(Ending::Stopped(why)),
        }
        None
    }
}
