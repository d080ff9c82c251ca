//! `rondo cluster advise`: whether to add a node, and what that would change.

use std::io::{self, Write};
use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use rondo_common::admin_api::cluster::{Advice, AdviceReport};

use crate::Table;
use crate::limits::{FORECAST_SAMPLES_MIN, TREND_INTERVAL};
use crate::output::table::cells;

pub(super) const HELP: &str = "Example:
  rondo cluster advise

The advice rests on the cores and disks of all members over the last day, or since their start. It is to add a node if the
members' busiest cores average 70 % in their busy hours, or if a disk is 70 % full or will be full within a week.";

/// The load of a core from which it counts as busy.
const BUSY: f64 = 0.7;
const DAY: u64 = 86_400;

pub(super) fn print(out: &mut dyn Write, report: &AdviceReport) -> io::Result<()> {
    let (name, newcomer) = (&report.node, &report.newcomer);
    let advice = match report.advice {
        Advice::Add => "Add a node: when one node is down, the others must take over its load.",
        Advice::Remove => "The cluster could run with one node fewer.",
        Advice::Stay => "The cluster has the right number of nodes.",
    };
    writeln!(out, "{advice}")?;
    let [core, disk] = [report.core_share, report.disk_share].map(percent);
    writeln!(
        out,
        "The busiest core of {name} is busy {core} of the time, and its files use {disk} of its disk space."
    )?;
    print_trends(out, report)?;
    let [core, disk] = [newcomer.core_share, newcomer.disk_share].map(percent);
    let (rack, bytes) = (newcomer.rack.as_deref().unwrap_or("a new rack"), HumanBytes(newcomer.bytes));
    writeln!(out, "With one more node, in {rack}, that would be {core} and {disk}; about {bytes} would move:")?;
    let table = Table::of(["name", "kept vnodes", "kept vnodes then"], &newcomer.members, |member| {
        cells![member.name, member.kept_vnodes, member.kept_vnodes_then]
    });
    writeln!(out, "{table}")
}

fn print_trends(out: &mut dyn Write, report: &AdviceReport) -> io::Result<()> {
    let time = |seconds| HumanDuration(Duration::from_secs(seconds)).to_string();
    let Some(observed) = report.trends.iter().map(|trend| trend.observed_seconds).min() else { return Ok(()) };
    let table = Table::of(["member", "observed", "busiest core", "disk", "disk full in"], &report.trends, |trend| {
        let is_known = FORECAST_SAMPLES_MIN as u64 * TREND_INTERVAL.as_secs() < trend.observed_seconds;
        let otherwise = if is_known { "not in sight" } else { "not known yet" };
        let full_in = trend.disk_full_in_seconds.map_or_else(|| otherwise.to_owned(), time);
        cells![trend.name, time(trend.observed_seconds), percent(trend.core_share), percent(trend.disk_share), full_in]
    });
    writeln!(out, "{table}")?;
    if report.advice != Advice::Add && BUSY <= report.core_share {
        writeln!(
            out,
            "The load is uneven, which another node does not change: see `rondo hotkeys` and `rondo clients`."
        )?;
    }
    if observed < DAY {
        writeln!(out, "A member has run for only {}, so the busiest hours may be missing.", time(observed))?;
    }
    Ok(())
}

fn percent(share: f64) -> String {
    format!("{:.0} %", share * 100.0)
}
