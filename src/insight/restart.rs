//! Asks all members for the plan and for each step of a rolling restart. [`crate::restart`] has the invariants.

use rondo_common::admin_api::insight::Unanswered;
use rondo_common::admin_api::restart::{RestartParams, RestartPlan, RestartState, RestartStep};
use rondo_shards::Node;

use super::Insight;
use super::questions::Answers;
use crate::calls::{Question, RestartCall};
use crate::restart::plan::{self, CheckedMember};
use crate::restart::step::{NotRestarted, StepCalls, all_answered, refusal_of_downtime};

pub(crate) fn plan(insight: &Insight, node: &Node, params: RestartParams) -> Result<RestartPlan, NotRestarted> {
    let checked = check_all(insight, node)?;
    let plan = plan::plan(&node.view(), checked, params);
    if let Some(downtime) = plan.downtime.as_ref().filter(|_| params.commit && !params.allow_downtime) {
        return Err(refusal_of_downtime(downtime));
    }
    if params.commit && !plan.is_continued {
        all_answered(&call(insight, node, RestartCall::Begin, |_| true)).map_err(NotRestarted::Waits)?;
    }
    Ok(plan)
}

pub(crate) fn state(insight: &Insight, node: &Node) -> RestartState {
    call(insight, node, RestartCall::State, |_| true)
}

/// Makes the members of `step` restart, and returns without waiting for them.
pub(crate) fn take_step(insight: &Insight, node: &Node, step: &RestartStep) -> Result<(), NotRestarted> {
    let mut calls = StepCalls::new(step.clone());
    loop {
        let answers = call(insight, node, calls.call(), |name| calls.is_called(name));
        if let Some(outcome) = calls.on_answers(&answers, &node.view()) {
            return outcome;
        }
    }
}

/// Makes the next command begin a new restart, instead of continuing this one.
pub(crate) fn end(insight: &Insight, node: &Node) -> Result<RestartState, NotRestarted> {
    let state = call(insight, node, RestartCall::SetUnfinished { is_unfinished: false }, |_| true);
    all_answered(&state).map(|()| state).map_err(NotRestarted::Waits)
}

/// Makes all members check their installed programs. The error names each member with a problem.
fn check_all(insight: &Insight, node: &Node) -> Result<Vec<CheckedMember>, NotRestarted> {
    let answers = insight.ask_all::<Result<CheckedMember, String>>(node, &Question::Restart(RestartCall::Check));
    let explain =
        |Unanswered { node, why }: &Unanswered| format!("{node}: {why}; start it, or replace it if it is lost");
    let (mut checked, mut problems) = (Vec::new(), Vec::from_iter(answers.unanswered.iter().map(explain)));
    for (name, answer) in answers.of {
        match answer {
            Ok(member) => checked.push(member),
            Err(problem) => problems.push(format!("{name}: {problem}")),
        }
    }
    if problems.is_empty() {
        return Ok(checked);
    }
    Err(NotRestarted::Refused(format!("the cluster cannot be restarted:\n{}", problems.join("\n"))))
}

fn call(insight: &Insight, node: &Node, call: RestartCall, is_asked: impl Fn(&str) -> bool) -> RestartState {
    let Answers { of, unanswered } = insight.ask(node, &Question::Restart(call), is_asked);
    RestartState { members: of.into_iter().map(|(_, member)| member).collect(), unanswered }
}
