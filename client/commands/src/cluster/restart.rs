//! `rondo cluster restart`: shows the plan of a rolling restart, and takes its steps. The server's module `restart`
//! has the invariants.

use std::io::{self, Write};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use rondo_common::admin_api::restart::{
    END_RESTART, PLAN_RESTART, PlannedMember, RESTART_STATE, RESTART_STEP, RestartParams, RestartPlan, RestartState,
    RestartStep, TOO_OLD,
};
use rondo_common::exit::{Exit, Failure, Outcome};

use crate::connection::admin_client::{call, send};
use crate::connection::admin_port::AdminTarget;
use crate::connection::http_client::AdminAddress;
use crate::limits::RESTART_POLL_INTERVAL;
use crate::output::table::{Table, cells};
use crate::output::{bar_of, eprint_line};

pub(super) const HELP: &str = "Examples, after a new program or new settings are installed on all machines:
  rondo cluster restart
  rondo cluster restart --yes

Without --yes it only checks the programs and settings, and prints the plan. Each node starts the program that is installed at
its path, with the same flags and environment. The next node or rack follows when all members are in sync.

Exits with 3 if it cannot begin, and with 6 if it stops on the way. The same command then continues.";

#[derive(clap::Args, Debug)]
pub(crate) struct RestartArguments {
    #[command(flatten)]
    params: RestartParams,
    /// Stop after waiting this long for a member; the time begins again while repair makes progress
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_timeout)]
    timeout: Duration,
    #[command(flatten)]
    target: AdminTarget,
}

enum StepProgress {
    /// The members of the step have restarted, and all members are in sync.
    Done,
    /// The step waits for this reason.
    Waits(String),
}

/// The time since a step has last made progress.
struct StallTimer {
    since: Instant,
    /// The most repairs that were left, and the fewest since then. A number that only swings is no progress.
    most: u64,
    fewest: u64,
}

pub(super) fn restart(arguments: &RestartArguments) -> Outcome {
    let RestartArguments { params, target, .. } = arguments;
    let admin = target.admin.find()?;
    let reply = send(&admin, &PLAN_RESTART, *params)?;
    if reply.http.status == 404 && reply.http.body.starts_with("rondo\n") {
        return Err(Failure::new(
            Exit::Refused,
            format!("{admin}: {TOO_OLD}. An upgraded node names all such members"),
        ));
    }
    let plan = reply.answer()?;
    plan.show(target.json, |out, plan| print(out, plan, *params))?;
    if !params.commit {
        return Ok(Exit::Done);
    }
    let bar =
        bar_of(plan.value.steps.iter().flatten().count() as u64, "{bar:20} {pos}/{len} nodes, {elapsed}: {wide_msg}");
    let taken = plan.value.steps.iter().try_for_each(|members| take_step(&admin, members, arguments, &bar));
    bar.finish_and_clear();
    taken?;
    call(&admin, &END_RESTART, ()).map_err(|failure| stopped("after the last member", &failure.message))?;
    eprint_line("All members have restarted, and are in sync.");
    Ok(Exit::Done)
}

fn take_step(
    admin: &AdminAddress,
    members: &[PlannedMember],
    arguments: &RestartArguments,
    bar: &ProgressBar,
) -> Result<(), Failure> {
    let names = members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(", ");
    let step = RestartStep {
        members: members.iter().map(|member| (member.name.clone(), member.start_id)).collect(),
        allow_downtime: arguments.params.allow_downtime,
    };
    let (began, at, timeout) = (Instant::now(), format!("at {names}"), arguments.timeout);
    let mut timer = StallTimer::new(began);
    while let StepProgress::Waits(why) = advance(admin, &step, &mut timer).map_err(|why| stopped(&at, &why))? {
        if timeout <= timer.since.elapsed() {
            let help = "`rondo status` explains the state, and the log of a node that has exited ends with the cause.";
            return Err(stopped(&at, &format!("after {timeout:?} without progress, {why}\n{help}")));
        }
        bar.set_message(format!("{names}: {why}"));
        std::thread::sleep(RESTART_POLL_INTERVAL);
    }
    bar.suspend(|| eprint_line(format!("{names}: restarted and in sync after {:.1?}", began.elapsed())));
    bar.inc(members.len() as u64);
    Ok(())
}

/// Reads the state of the members, and requests the step if it is due. The error is a refusal that waiting cannot end.
fn advance(admin: &AdminAddress, step: &RestartStep, timer: &mut StallTimer) -> Result<StepProgress, String> {
    let state: RestartState = match call(admin, &RESTART_STATE, ()) {
        Ok(state) => state.value,
        // The node that is asked restarts too.
        Err(failure) => return Ok(StepProgress::Waits(failure.message)),
    };
    if state.unanswered.is_empty() {
        timer.note(state.members.iter().map(|member| member.repairs_left).sum(), Instant::now());
    }
    if state.pending(step).is_empty() {
        return Ok(state.unwell().map_or(StepProgress::Done, StepProgress::Waits));
    }
    if let Some(obstacle) = state.obstacle_to(step) {
        return Ok(StepProgress::Waits(obstacle));
    }
    match send(admin, &RESTART_STEP, step.clone()) {
        Err(failure) => Ok(StepProgress::Waits(failure.message)),
        Ok(reply) if matches!(reply.http.status, 503 | 504) => {
            Ok(StepProgress::Waits(reply.http.body.trim().to_owned()))
        }
        Ok(reply) => {
            reply.answer().map_err(|failure| failure.message)?;
            *timer = StallTimer::new(Instant::now());
            Ok(StepProgress::Waits("the stop has begun".to_owned()))
        }
    }
}

impl StallTimer {
    fn new(now: Instant) -> StallTimer {
        StallTimer { since: now, most: 0, fewest: 0 }
    }

    fn note(&mut self, repairs_left: u64, now: Instant) {
        if !(self.fewest..=self.most).contains(&repairs_left) {
            *self = StallTimer { since: now, most: self.most.max(repairs_left), fewest: repairs_left };
        }
    }
}

fn stopped(place: &str, why: &str) -> Failure {
    let remedy = "When that is fixed, `rondo cluster restart --yes` continues.";
    Failure::new(Exit::Unwell, format!("the restart has stopped {place}: {why}\n{remedy}"))
}

fn print(out: &mut dyn Write, plan: &RestartPlan, params: RestartParams) -> io::Result<()> {
    if !plan.restarted.is_empty() {
        let names = plan.restarted.join(", ");
        writeln!(
            out,
            "This continues an unfinished restart; --from-start begins a new one. Already restarted: {names}."
        )?;
    }
    let rows: Vec<(usize, &PlannedMember)> =
        (1..).zip(&plan.steps).flat_map(|(step, members)| members.iter().map(move |member| (step, member))).collect();
    let table = Table::of(["step", "name", "rack", "running", "installed", "program"], &rows, |(step, member)| {
        cells![step, member.name, member.rack, member.running, member.installed, member.program]
    });
    if !rows.is_empty() {
        writeln!(out, "{table}")?;
    }
    match &plan.downtime {
        Some(downtime) => writeln!(out, "Requests can fail: while a node restarts, {downtime}.")?,
        None => writeln!(out, "All keys keep their quorum in each step.")?,
    }
    let flags = if plan.downtime.is_some() { "--yes --allow-downtime" } else { "--yes" };
    if params.commit { Ok(()) } else { writeln!(out, "Nothing has changed yet; pass {flags} to restart.") }
}

fn parse_timeout(typed: &str) -> Result<Duration, String> {
    let timeout = rondo_command_line::parse_duration(typed)?;
    if timeout.is_zero() { Err("the timeout must be greater than 0, such as 10m".to_owned()) } else { Ok(timeout) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repair_that_advances_is_progress_and_repair_that_begins_again_is_not() {
        let mut now = Instant::now();
        let mut timer = StallTimer::new(now);
        let is_progress = [9, 9, 5, 9, 5, 4].map(|left| {
            now += Duration::from_secs(1);
            timer.note(left, now);
            timer.since == now
        });
        assert_eq!(is_progress, [true, false, true, false, false, true]);
    }
}
