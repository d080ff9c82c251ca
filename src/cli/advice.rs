//! `rondo cluster advise`: whether to add a node, and what that would change.

use std::io::{self, Write};

use indicatif::HumanBytes;
use serde_json::Value;

use super::Fields;
use super::cluster::table;

pub(super) const HELP: &str = "Example:
  rondo cluster advise

The node measures its own CPU load for a second and its disk usage, and assumes that the other nodes are similar.
Run this under normal load, and against several nodes if they differ in size.";

pub(super) fn print(out: &mut dyn Write, said: &Value) -> io::Result<()> {
    let shares = |of: &Value| {
        ["core_share", "disk_share"].map(|share| format!("{:.0} %", of[share].as_f64().unwrap_or(0.0) * 100.0))
    };
    let (name, newcomer) = (said.text("node"), &said["newcomer"]);
    let advice = match said.text("advice") {
        "add" => "Add a node: when one node is down, the others must take over its load.",
        "remove" => "The cluster could run with one node fewer.",
        _ => "The cluster has the right number of nodes.",
    };
    writeln!(out, "{advice}")?;
    let [core, disk] = shares(said);
    writeln!(
        out,
        "The busiest core of {name} is busy {core} of the time, and its files use {disk} of its disk space."
    )?;
    let [core, disk] = shares(newcomer);
    let rack = newcomer["rack"].as_str().unwrap_or("a new rack");
    let bytes = HumanBytes(newcomer.number("bytes"));
    writeln!(out, "With one more node, in {rack}, that would be {core} and {disk}; about {bytes} would move:")?;
    writeln!(out, "{}", table("name kept_vnodes kept_vnodes_then", newcomer.list("members")))
}
