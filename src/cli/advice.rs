//! `rondo cluster advise`: whether to add a node, and what that would change.

use std::io::{self, Write};

use indicatif::HumanBytes;
use serde_json::Value;

use super::Fields;
use super::cluster::table;

pub(super) const HELP: &str = "Example:
  rondo cluster advise

The node that is asked looks at its own cores, for a second, and at its disk, and takes itself for as full as the others. Ask while the
cluster has its usual load, and more than one node if some are larger than others.";

pub(super) fn print(out: &mut dyn Write, said: &Value) -> io::Result<()> {
    let shares = |of: &Value| {
        ["core_share", "disk_share"].map(|share| format!("{:.0} %", of[share].as_f64().unwrap_or(0.0) * 100.0))
    };
    let (name, newcomer) = (said.text("node"), &said["newcomer"]);
    let advice = match said.text("advice") {
        "add" => "Add a node: when one is away, the others have its work too.",
        "remove" => "One node fewer would do.",
        _ => "There are enough nodes, and none too many.",
    };
    writeln!(out, "{advice}")?;
    let [core, disk] = shares(said);
    writeln!(
        out,
        "The busiest core of {name} works {core} of the time, and its files take {disk} of the room on its disk."
    )?;
    let [core, disk] = shares(newcomer);
    let rack = newcomer["rack"].as_str().unwrap_or("a rack of its own");
    let bytes = HumanBytes(newcomer.number("bytes"));
    writeln!(out, "With one node more, in {rack}, that would be {core} and {disk}; about {bytes} would move:")?;
    writeln!(out, "{}", table("name kept_vnodes kept_vnodes_then", newcomer.list("members")))
}
