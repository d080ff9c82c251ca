//! Asks all members for the plan and for each step of a rolling restart. [`crate::restart`] has the invariants.

use rondo_common::admin_api::insight::Unanswered;
use rondo_common::admin_api::restart::{RestartParams, RestartPlan, RestartState, RestartStep, TOO_OLD};
use rondo_shards::Node;

use super::Insight;
use super::questions::Answers;
use crate::calls::{Question, RestartCall};
use crate::restart::member::CheckedMember;
use crate::restart::plan;

pub(crate) enum NotRestarted {
    /// No member stops, and an operator must act.
    Refused(String),
    /// No member stops, and the same request may succeed later.
    Waits(String),
    /// Some members of the step may stop. The request can be repeated.
    Unknown(String),
}

pub(crate) fn plan(insight: &Insight, node: &Node, params: RestartParams) -> Result<RestartPlan, NotRestarted> {
    let (checked, view) = (check_all(insight, node)?, node.view());
    let downtime = plan::unavoidable_downtime(&view);
    if let Some(downtime) = downtime.as_ref().filter(|_| params.commit && !params.allow_downtime) {
        return Err(refusal_of_downtime(downtime));
    }
    let continues = !params.from_start && checked.iter().any(|member| member.is_unfinished);
    if params.commit && !continues {
        complete(call(insight, node, RestartCall::Begin, |_| true)).map_err(NotRestarted::Waits)?;
    }
    let (due, restarted): (Vec<_>, Vec<_>) = checked.into_iter().partition(|member| member.is_due || !continues);
    Ok(RestartPlan {
        steps: plan::steps(&view, due.into_iter().map(|checked| checked.member).collect(), params.one_by_one),
        restarted: restarted.into_iter().map(|checked| checked.member.name).collect(),
        downtime,
    })
}

pub(crate) fn state(insight: &Insight, node: &Node) -> RestartState {
    call(insight, node, RestartCall::State, |_| true)
}

/// Makes the members of `step` restart, and returns without waiting for them.
pub(crate) fn take_step(insight: &Insight, node: &Node, step: &RestartStep) -> Result<(), NotRestarted> {
    let calm_state = || {
        let state = state(insight, node);
        state.obstacle_to(step).map_or(Ok(state), |obstacle| Err(NotRestarted::Waits(obstacle)))
    };
    let before = calm_state()?;
    let (names, view) = (before.pending(step), node.view());
    match names[..] {
        [] => return Ok(()),
        [_] if step.allow_downtime => {}
        [_] => plan::downtime(&view, &names).map_or(Ok(()), |downtime| Err(refusal_of_downtime(&downtime)))?,
        _ if plan::may_stop_together(&view, &names) => {}
        _ => return Err(NotRestarted::Refused(format!("the current ring cannot spare {} at once", names.join(", ")))),
    }
    let call_step = |what| complete(call(insight, node, what, |name| names.contains(&name)));
    let stop = || {
        call_step(RestartCall::Reserve).map_err(NotRestarted::Refused)?;
        calm_state()?;
        set_unfinished(insight, node, true)?;
        call_step(RestartCall::Stop).map(drop).map_err(NotRestarted::Unknown)
    };
    // A reservation that is not released expires.
    stop().inspect_err(|_| drop(call_step(RestartCall::Release)))
}

/// Sets whether the next command continues this restart, instead of beginning a new one.
pub(crate) fn set_unfinished(
    insight: &Insight,
    node: &Node,
    is_unfinished: bool,
) -> Result<RestartState, NotRestarted> {
    complete(call(insight, node, RestartCall::SetUnfinished { is_unfinished }, |_| true)).map_err(NotRestarted::Waits)
}

/// Makes all members check their installed programs. The error names each member with a problem.
fn check_all(insight: &Insight, node: &Node) -> Result<Vec<CheckedMember>, NotRestarted> {
    let answers = insight.ask_all::<Result<CheckedMember, String>>(node, &Question::Restart(RestartCall::Check));
    // Each release ends its refusal of an unknown call with this advice.
    let explain = |Unanswered { node, why }: &Unanswered| match why.contains("upgrade it") {
        true => format!("{node}: {TOO_OLD}"),
        false => format!("{node}: {why}; start it, or replace it if it is lost"),
    };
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

/// Fails unless each member that was called has answered.
fn complete(state: RestartState) -> Result<RestartState, String> {
    let problems: Vec<_> = state.unanswered.iter().map(|Unanswered { node, why }| format!("{node}: {why}")).collect();
    if problems.is_empty() { Ok(state) } else { Err(problems.join("\n")) }
}

fn refusal_of_downtime(downtime: &str) -> NotRestarted {
    NotRestarted::Refused(format!("while a node restarts, {downtime}; pass --allow-downtime to accept failed requests"))
}
