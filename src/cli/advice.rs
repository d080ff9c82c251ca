//! `rondo cluster advise`: whether to add a node, and what that would change.

use std::io::{self, Write};

use indicatif::HumanBytes;

use super::Table;
use super::table::cells;
use crate::admin_api::cluster::{Advice, AdviceReport};

pub(super) const HELP: &str = "Example:
  rondo cluster advise

The node measures its own CPU load for a second and its disk usage, and assumes that the other nodes are similar.
Run this under normal load, and against several nodes if they differ in size.";

pub(super) fn print(out: &mut dyn Write, report: &AdviceReport) -> io::Result<()> {
    let percent = |share: f64| format!("{:.0} %", share * 100.0);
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
    let [core, disk] = [newcomer.core_share, newcomer.disk_share].map(percent);
    let (rack, bytes) = (newcomer.rack.as_deref().unwrap_or("a new rack"), HumanBytes(newcomer.bytes));
    writeln!(out, "With one more node, in {rack}, that would be {core} and {disk}; about {bytes} would move:")?;
    let table = Table::of(["name", "kept vnodes", "kept vnodes then"], &newcomer.members, |member| {
        cells![member.name, member.kept_vnodes, member.kept_vnodes_then]
    });
    writeln!(out, "{table}")
}
