//! `rondo damage` for a running node. Shows which replicas the node is waiting for in order to repair its lost data.
//! The command can also tell the node to stop waiting and accept the loss.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::{Value, json};

use super::confirm;
use crate::cli::http_client::{self, AdminAddress};
use crate::cli::{Fields, Outcome, show};

/// Maximum number of virtual nodes whose IDs are printed; the rest are only counted.
const VNODES_NAMED: usize = 16;

/// Runs `rondo damage list --admin`: prints the lost data of a running node.
pub(super) fn list(admin: &AdminAddress, is_json: bool) -> Outcome {
    let damage = http_client::get_json(admin, "/admin/damage")?;
    show(is_json, &damage, |out| describe(out, admin, &damage))
}

/// Runs `rondo damage accept --admin`: tells a running node to accept its data loss.
pub(super) fn accept(admin: &AdminAddress, vnodes: Option<&[u16]>, is_sure: bool, is_json: bool) -> Outcome {
    if !is_sure {
        let damage = http_client::get_json(admin, "/admin/damage")?;
        confirm(|out| describe(out, admin, &damage))?;
    }
    let accepted = http_client::order(admin, "/admin/damage/accept", &json!({ "vnodes": vnodes }))?;
    show(is_json, &accepted, |out| {
        writeln!(
            out,
            "{} virtual nodes are served again, without the data held only by the lost node",
            accepted["served"]
        )?;
        match accepted.number("still_filled") {
            0 => Ok(()),
            rest => writeln!(out, "{rest} more will be served once they are repaired from the reachable nodes"),
        }
    })
}

fn describe(out: &mut dyn Write, admin: &AdminAddress, damage: &Value) -> io::Result<()> {
    let mut waiting = BTreeMap::<String, Vec<u64>>::new();
    for wounded in damage.list("healing") {
        let sources = wounded.list("waits_for").iter().map(|source| {
            let name = source["name"].as_str().unwrap_or("a node that is not a member");
            if source["is_up"] == true { name.to_owned() } else { format!("{name} (unreachable)") }
        });
        let sources = sources.collect::<Vec<_>>().join(" and ");
        waiting.entry(sources).or_default().extend(wounded["vnode"].as_u64());
    }
    for (sources, vnodes) in &waiting {
        writeln!(out, "being repaired, not serving until then: {}; waiting for {sources}", named(vnodes))?;
    }
    if waiting.keys().any(|sources| sources.contains("(unreachable)")) {
        writeln!(
            out,
            "Restart the unreachable node: it may hold the only copy of some data. If it is permanently lost:"
        )?;
        writeln!(out, "  rondo damage accept --admin {admin}")?;
    }
    let uncertain = damage.list("uncertain");
    for range in uncertain.iter().take(VNODES_NAMED) {
        let (from, to) = (range.text("from"), range.text("to"));
        writeln!(
            out,
            "virtual node {}, tokens {from} to {to}: two replicas lost data at the same time",
            range["vnode"]
        )?;
    }
    if let more @ 1.. = uncertain.len().saturating_sub(VNODES_NAMED) {
        writeln!(out, "… and {more} more, which --json lists")?;
    }
    if !uncertain.is_empty() {
        writeln!(out, "Any writes held only by these two replicas are lost; a backup may have them.")?;
    }
    match damage.number("wounds") {
        0 if waiting.is_empty() => writeln!(out, "nothing is missing"),
        0 => Ok(()),
        wounds => writeln!(
            out,
            "{wounds} wounds (damaged key ranges) are recorded; `rondo damage list --data DIR` shows what was lost"
        ),
    }
}

fn named(vnodes: &[u64]) -> String {
    let first: Vec<String> = vnodes.iter().take(VNODES_NAMED).map(u64::to_string).collect();
    let more = vnodes.len() - first.len();
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    format!("virtual nodes {}{more}", first.join(", "))
}
