//! `rondo damage` for a running node. Shows which replicas the node is waiting for in order to repair its lost data.
//! The command can also tell the node to stop waiting and accept the loss.

use std::collections::BTreeMap;
use std::io::{self, Write};

use rondo_common::admin_api::damage::{ACCEPT_LOSS, AcceptParams, DAMAGE, DAMAGED_KEYS, DamageReport, UncertainRange};
use rondo_common::exit::Outcome;

use super::confirm;
use crate::connection::admin_client::call;
use crate::connection::http_client::AdminAddress;

/// Maximum number of virtual nodes whose IDs are printed; the rest are only counted.
const VNODES_NAMED: usize = 16;

/// Runs `rondo damage list --admin`: prints the lost data of a running node.
pub(super) fn list(admin: &AdminAddress, is_json: bool) -> Outcome {
    call(admin, &DAMAGE, ())?.show(is_json, |out, damage| describe(out, admin, damage))
}

/// Runs `rondo damage list --keyspace`: prints the damaged keys of one keyspace of a running node.
pub(super) fn list_keys(admin: &AdminAddress, keyspace: String, is_json: bool) -> Outcome {
    call(admin, &DAMAGED_KEYS, keyspace)?.show(is_json, |out, list| {
        if list.keys.is_empty() {
            writeln!(out, "no key of this keyspace is named as damaged; the keys of a lost range have no names")?;
        }
        list.keys.iter().try_for_each(|key| writeln!(out, "damaged: {key}"))
    })
}

/// Runs `rondo damage accept --admin`: tells a running node to accept its data loss.
pub(super) fn accept(admin: &AdminAddress, vnodes: Option<&[u16]>, is_sure: bool, is_json: bool) -> Outcome {
    if !is_sure {
        let damage = call(admin, &DAMAGE, ())?.value;
        confirm(|out| describe(out, admin, &damage))?;
    }
    let params = AcceptParams { vnodes: vnodes.map(<[u16]>::to_vec) };
    call(admin, &ACCEPT_LOSS, params)?.show(is_json, |out, accepted| {
        writeln!(
            out,
            "{} virtual nodes are served again, without the data held only by the lost node",
            accepted.served
        )?;
        match accepted.still_filled {
            0 => Ok(()),
            rest => writeln!(out, "{rest} more will be served once they are repaired from the reachable nodes"),
        }
    })
}

fn describe(out: &mut dyn Write, admin: &AdminAddress, damage: &DamageReport) -> io::Result<()> {
    let mut waiting = BTreeMap::<String, Vec<u16>>::new();
    for wounded in &damage.healing {
        let sources = wounded.waits_for.iter().map(|source| {
            let name = source.name.as_deref().unwrap_or("a node that is not a member");
            if source.is_up { name.to_owned() } else { format!("{name} (unreachable)") }
        });
        let sources = sources.collect::<Vec<_>>().join(" and ");
        waiting.entry(sources).or_default().push(wounded.vnode);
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
    let uncertain = &damage.uncertain;
    for UncertainRange { vnode, from, to } in uncertain.iter().take(VNODES_NAMED) {
        writeln!(out, "virtual node {vnode}, tokens {from} to {to}: two replicas lost data at the same time")?;
    }
    if let more @ 1.. = uncertain.len().saturating_sub(VNODES_NAMED) {
        writeln!(out, "… and {more} more, which --json lists")?;
    }
    if !uncertain.is_empty() {
        writeln!(out, "Any writes held only by these two replicas are lost; a backup may have them.")?;
    }
    damage.keys.iter().flatten().try_for_each(|key| writeln!(out, "damaged: {key}"))?;
    match damage.wounds {
        0 if waiting.is_empty() => writeln!(out, "nothing is missing"),
        0 => Ok(()),
        wounds => writeln!(
            out,
            "{wounds} wounds (damaged key ranges) are recorded; `rondo damage list --data DIR` shows what was lost"
        ),
    }
}

fn named(vnodes: &[u16]) -> String {
    let first: Vec<String> = vnodes.iter().take(VNODES_NAMED).map(u16::to_string).collect();
    let more = vnodes.len() - first.len();
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    format!("virtual nodes {}{more}", first.join(", "))
}
