//! `rondo cluster restart`: shows the plan of a rolling restart, and performs what [`rondo_common::rollout`] decides.

mod observe;
mod texts;

use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use rondo_client::Login;
use rondo_common::admin_api::json_of;
use rondo_common::admin_api::restart::{
    END_RESTART, PLAN_RESTART, RESTART_STATE, RESTART_STEP, RestartParams, RestartPlan, RestartState, RestartStep,
};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::rollout::{CLIENTS_FAIL, Rollout, RolloutAction, RolloutNews, RolloutOptions};
use rondo_protocol::trouble::Trouble;

use crate::connection::admin_client::{Answered, call, send};
use crate::connection::admin_port::AdminTarget;
use crate::connection::http_client::{self, AdminAddress};
use crate::limits::RESTART_POLL_INTERVAL;
use crate::output::{bar_of, eprint_line};

pub(super) const HELP: &str = "Examples, after a new program or new settings are installed on all machines:
  rondo cluster restart
  rondo cluster restart --yes
  rondo cluster restart --yes --only n2

Without --yes it only checks the programs and settings, and prints the plan. Each node starts the \
program that is installed at its path, with the same flags and environment. One node goes first, and is watched. The next \
node or rack follows when all members are in sync. The restart stops if a restarted member crashes, gets a trouble, or \
cannot be used by clients.

Exits with 3 if it cannot begin, and with 6 if it stops on the way. The same command then continues.";

#[derive(clap::Args, Debug)]
pub(crate) struct RestartArguments {
    #[command(flatten)]
    params: RestartParams,
    // A node of 0.6.0 recognises a program that unblocks signals by this flag in the help.
    /// Watch the first node for this long before the others follow
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = rondo_command_line::parse_duration)]
    watch: Duration,
    /// Stop after waiting this long for a member; the time begins again while repair makes progress
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_timeout)]
    timeout: Duration,
    /// Restart only these members, one at a time, even if they have a trouble
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    only: Vec<String>,
    /// Go on although a restarted member has one of these troubles, or clients-fail; to go on while another member has
    /// one that weakens a quorum, also pass --allow-downtime
    #[arg(long, value_name = "TROUBLE,…", value_delimiter = ',', value_parser = parse_trouble)]
    despite: Vec<String>,
    #[command(flatten)]
    target: AdminTarget,
}

pub(super) fn restart(arguments: &RestartArguments) -> Outcome {
    let (admin, login) = (arguments.target.admin.find()?, http_client::login()?);
    let (mut plan, state) = fetch_plan(&admin, arguments)?;
    let addresses = state.members.iter().map(|member| (member.name.clone(), member.advertised.clone()));
    let probes = observe::probe(&addresses.collect::<Vec<_>>(), &login);
    let options = RolloutOptions {
        watch: arguments.watch,
        timeout: arguments.timeout,
        allow_downtime: arguments.params.allow_downtime,
        is_remedy: !arguments.only.is_empty(),
        despite: arguments.despite.iter().cloned().collect(),
    };
    let mut rollout = Rollout::new(&plan.value, options, &state, &probes);
    let obstacles = rollout.obstacles(&state, &probes);
    (plan.json["steps"], plan.json["obstacles"]) = (json_of(&plan.value.steps), json_of(&obstacles));
    plan.show(arguments.target.json, |out, plan| texts::print_plan(out, plan, (&rollout, &obstacles), arguments))?;
    if !arguments.params.commit {
        return Ok(Exit::Done);
    }
    let bar =
        bar_of(plan.value.steps.iter().flatten().count() as u64, "{bar:20} {pos}/{len} nodes, {elapsed}: {wide_msg}");
    let outcome = roll_out(&mut rollout, (&admin, &login), arguments, &bar);
    bar.finish_and_clear();
    outcome.map_err(|why| texts::stopped(&why, &rollout.tally(), &plan.value))?;
    eprint_line(match arguments.only.is_empty() {
        true => "All members have restarted, and are in sync.",
        false => "The named members have restarted, and all are in sync.",
    });
    Ok(Exit::Done)
}

/// Returns the plan as this command takes it, and the state of the members.
fn fetch_plan(
    admin: &AdminAddress,
    arguments: &RestartArguments,
) -> Result<(Answered<RestartPlan>, RestartState), Failure> {
    let RestartArguments { mut params, ref only, .. } = *arguments;
    if !only.is_empty() {
        // A wrong name must be found before the members are made due.
        let all = call(admin, &PLAN_RESTART, RestartParams { from_start: true, ..RestartParams::default() })?;
        check_names(only, &all.value)?;
        (params.from_start, params.one_by_one) = (true, true);
    }
    let mut plan = call(admin, &PLAN_RESTART, params)?;
    let state = call(admin, &RESTART_STATE, ())?.value;
    if !only.is_empty() {
        let steps = &mut plan.value.steps;
        steps.retain(|step| step.iter().all(|member| only.contains(&member.name)));
        // A member with a trouble would block the steps of the others.
        steps.sort_by_key(|step| {
            step.iter().all(|member| state.member(&member.name).is_some_and(|it| it.obstacle.is_none()))
        });
    }
    Ok((plan, state))
}

fn check_names(names: &[String], plan: &RestartPlan) -> Result<(), Failure> {
    let mut members: Vec<&str> = plan.steps.iter().flatten().map(|member| member.name.as_str()).collect();
    members.sort_unstable();
    let Some(unknown) = names.iter().find(|name| !members.contains(&name.as_str())) else { return Ok(()) };
    Err(Failure::new(
        Exit::BadInput,
        format!("--only: {unknown:?} is not a member; choose from {}", members.join(", ")),
    ))
}

/// Performs the actions of `rollout` until it ends. The error says why it has stopped.
fn roll_out(
    rollout: &mut Rollout,
    (admin, login): (&AdminAddress, &Login),
    arguments: &RestartArguments,
    bar: &ProgressBar,
) -> Result<(), String> {
    let began = Instant::now();
    let mut step_began = None;
    loop {
        let state = call(admin, &RESTART_STATE, ()).map(|answer| answer.value);
        let action = rollout.on_poll(began.elapsed(), state.as_ref().map_err(|failure| failure.message.as_str()));
        for news in rollout.take_news() {
            let line = match news {
                RolloutNews::Restarted(names) => {
                    bar.inc(names.len() as u64);
                    let time = step_began.take().unwrap_or(began).elapsed();
                    format!("{}: restarted and in sync after {time:.1?}", names.join(", "))
                }
                RolloutNews::Left(name) => format!("{name}: has left the cluster, and is skipped"),
                RolloutNews::Joined(name) => format!("{name}: has joined after the plan was made, and is skipped"),
                RolloutNews::WatchBegins => format!("Watching the restarted members for {:?}.", arguments.watch),
            };
            bar.suspend(|| eprint_line(line));
        }
        match action {
            RolloutAction::Wait(why) => bar.set_message(why),
            RolloutAction::Probe(members) => {
                observe::probe(&members, login).into_iter().for_each(|(name, probe)| rollout.on_probe(&name, probe));
            }
            RolloutAction::Step(step) => {
                step_began.get_or_insert_with(Instant::now);
                if let Some(why) = request_step(admin, step).inspect_err(|_| rollout.on_step_refused())? {
                    rollout.on_step_delayed(why);
                }
            }
            RolloutAction::End => return call(admin, &END_RESTART, ()).map(drop).map_err(|failure| failure.message),
            RolloutAction::Harmed(harm) => return Err(harm),
            RolloutAction::Stalled(why) => {
                return Err(format!("after {:?} without progress, {why}", arguments.timeout));
            }
        }
        std::thread::sleep(RESTART_POLL_INTERVAL);
    }
}

/// Returns why the step is delayed, if it is. The error is a refusal that waiting cannot end.
fn request_step(admin: &AdminAddress, step: RestartStep) -> Result<Option<String>, String> {
    match send(admin, &RESTART_STEP, step) {
        Err(failure) => Ok(Some(failure.message)),
        Ok(reply) if matches!(reply.http.status, 503 | 504) => Ok(Some(reply.http.body.trim().to_owned())),
        Ok(reply) => reply.answer().map(|_| None).map_err(|failure| failure.message),
    }
}

fn parse_timeout(typed: &str) -> Result<Duration, String> {
    let timeout = rondo_command_line::parse_duration(typed)?;
    if timeout.is_zero() { Err("the timeout must be greater than 0, such as 10m".to_owned()) } else { Ok(timeout) }
}

fn parse_trouble(typed: &str) -> Result<String, String> {
    let words: Vec<&str> = Trouble::ALL.into_iter().map(Trouble::word).chain([CLIENTS_FAIL]).collect();
    if words.contains(&typed) { Ok(typed.to_owned()) } else { Err(format!("choose from {}", words.join(", "))) }
}
