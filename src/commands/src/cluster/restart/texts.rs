//! The texts of a restart: its plan, and the report of one that has stopped.

use std::io::{self, Write};

use rondo_common::admin_api::restart::{HAS_TROUBLE, PlannedMember, RestartPlan};
use rondo_common::exit::{Exit, Failure};
use rondo_common::rollout::{CLIENTS_FAIL, Rollout, RolloutTally};

use super::RestartArguments;
use crate::output::table::{Table, cells};

pub(super) fn print_plan(
    out: &mut dyn Write,
    plan: &RestartPlan,
    (rollout, obstacles): (&Rollout, &[String]),
    arguments: &RestartArguments,
) -> io::Result<()> {
    if plan.is_continued {
        let names = if plan.restarted.is_empty() { "none".to_owned() } else { plan.restarted.join(", ") };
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
    if let Some((_, first)) = rows.first().filter(|_| !arguments.watch.is_zero()) {
        writeln!(out, "{} is watched for {:?} after its restart.", first.name, arguments.watch)?;
    }
    let unprobed = rollout.unprobed().collect::<Vec<_>>().join(", ");
    if !unprobed.is_empty() {
        writeln!(
            out,
            "This command cannot connect to {unprobed} as a client, so it will not notice if clients fail there."
        )?;
    }
    if !obstacles.is_empty() {
        writeln!(out, "The restart cannot end while:")?;
        obstacles.iter().try_for_each(|obstacle| writeln!(out, "  {obstacle}"))?;
    }
    if obstacles.iter().any(|obstacle| obstacle.contains(HAS_TROUBLE)) {
        writeln!(out, "`rondo status` has the remedy for a trouble. If that is a restart, pass --only NAME.")?;
    }
    let flags = if plan.downtime.is_some() { "--yes --allow-downtime" } else { "--yes" };
    if arguments.params.commit { Ok(()) } else { writeln!(out, "Nothing has changed yet; pass {flags} to restart.") }
}

/// Describes a restart that has stopped for the reason `why`: which members are affected, and the ways on and back.
pub(super) fn stopped(why: &str, tally: &RolloutTally, plan: &RestartPlan) -> Failure {
    let mut lines = vec![format!("the restart has stopped: {why}")];
    let list = |names: &[String], version: fn(&PlannedMember) -> &String| {
        let planned = |name: &String| plan.steps.iter().flatten().find(|member| member.name == *name);
        let entry = |name| planned(name).map_or_else(|| name.clone(), |member| format!("{name} ({})", version(member)));
        names.iter().map(entry).collect::<Vec<_>>().join(", ")
    };
    for (title, names) in [
        ("With the new program and settings", list(&tally.restarted, |member| &member.installed)),
        ("Asked to stop, and not back", list(&tally.stopped, |member| &member.installed)),
        ("Not restarted", list(&tally.untouched, |member| &member.running)),
    ] {
        lines.extend((!names.is_empty()).then(|| format!("{title}: {names}")));
    }
    lines.push("`rondo status` explains the state, and the log of a node that has exited ends with the cause.".into());
    let command =
        format!("rondo cluster restart --yes{}", if plan.downtime.is_some() { " --allow-downtime" } else { "" });
    let affected = [&tally.restarted[..], &tally.stopped[..]].concat().join(",");
    if !affected.is_empty() {
        lines.push(format!(
            "To go back, install the previous program and settings on all machines, start each node that is down, and \
             run `{command} --only {affected}`. Read the changelog before a downgrade."
        ));
    }
    lines.push(format!("To go on, fix the cause and run `{command}`."));
    if why.contains(HAS_TROUBLE) || why.contains(CLIENTS_FAIL) {
        lines.push("If the trouble is harmless, add --despite and its name.".into());
    } else if why.contains("crashed") {
        lines.push("After a crash, also add --from-start.".into());
    }
    Failure::new(Exit::Unwell, lines.join("\n"))
}
