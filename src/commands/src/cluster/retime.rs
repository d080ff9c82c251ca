//! `rondo cluster retime`: lists the keys with versions from the future, and gives them the current time.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use indicatif::HumanDuration;
use rondo_common::admin_api::insight::ShownKey;
use rondo_common::admin_api::retime::{FENCES_MAY_FALL, FUTURE_KEYS, FutureReport, MemberFuture, RETIME, RetimeParams};
use rondo_common::exit::{Exit, Failure, Outcome};
use rondo_common::text::counted;
use serde_json::json;

use crate::connection::admin_port::AdminTarget;
use crate::limits::{RETIME_POLL_INTERVAL, RETIME_ROUNDS_MAX};
use crate::output::report::{completeness, key_cell, name_cell, time_cell};
use crate::output::table::{Table, cells};
use crate::{eprint_line, show};

pub(crate) const HELP: &str = "Examples:
  rondo cluster retime            # lists the keys, and changes nothing
  rondo cluster retime --yes

Correct the clocks first. The keys keep their values, and each value keeps its time to live, counted from now. A member that is
down retimes its copies when it returns. Each member whose clock was ahead reads all its objects, and the command waits for that.
It can be interrupted and repeated. Without --yes, it exits with 6 if it finds anything, or else with 3 if a member does not answer.";

#[derive(clap::Args, Debug)]
pub(crate) struct RetimeArguments {
    /// Give the keys the current time
    #[arg(long)]
    yes: bool,
    /// Also if locks have drawn fencing numbers from the wrong clock
    #[arg(long, requires = "yes")]
    even_if_fences_may_fall: bool,
    #[command(flatten)]
    target: AdminTarget,
}

/// The keys of all members, each with its latest time in Unix milliseconds.
type Keys = BTreeMap<ShownKey, u64>;

pub(crate) fn retime(arguments: &RetimeArguments) -> Outcome {
    let RetimeArguments { yes, even_if_fences_may_fall, ref target } = *arguments;
    let found = searched(target)?;
    let keys = all_keys(target, &found)?;
    if !yes {
        show(target.json, &json_of(&found, &keys, false), |out| print_list(out, &found, &keys))?;
        return Ok(if has_future(&found) { Exit::Unwell } else { Exit::Done }.max(completeness(&found.unanswered)));
    }
    let (mut left, mut has_changed) = (found.clone(), false);
    // A version with siblings that is further ahead than the time since 1970 needs a further round.
    for _ in 0..RETIME_ROUNDS_MAX {
        has_changed |= target.call(&RETIME, RetimeParams { even_if_fences_may_fall })?.value.has_changed;
        left = searched(target)?;
        if !has_future(&left) {
            break;
        }
    }
    if has_future(&left) {
        let message = "some versions are still in the future; `rondo cluster retime` lists them. Check the clocks, and \
                       merge the siblings of those keys";
        return Err(Failure::new(Exit::Unwell, message));
    }
    let found = FutureReport { unanswered: left.unanswered.clone(), ..found };
    show(target.json, &json_of(&found, &keys, has_changed), |out| print_result(out, &found, &keys, &left))?;
    Ok(Exit::Done)
}

/// Returns the first page of the report, once all members that answer have read their stores.
fn searched(target: &AdminTarget) -> Result<FutureReport, Failure> {
    let mut polls = 0;
    loop {
        let report = target.call(&FUTURE_KEYS, 0)?.value;
        if report.has_searched() {
            return Ok(report);
        }
        if polls % 300 == 10 {
            eprint_line(format!(
                "rondo: waiting until {} have read all objects",
                names(&report, |it| !it.has_searched)
            ));
        }
        polls += 1;
        thread::sleep(RETIME_POLL_INTERVAL);
    }
}

fn all_keys(target: &AdminTarget, first: &FutureReport) -> Result<Keys, Failure> {
    let (mut keys, mut members) = (Keys::new(), first.members.clone());
    for page in 1.. {
        if members.iter().all(|member| member.keys.is_empty()) {
            break;
        }
        for future in members.into_iter().flat_map(|member| member.keys) {
            let latest = keys.entry(future.key).or_default();
            *latest = future.unix_ms.max(*latest);
        }
        members = target.call(&FUTURE_KEYS, page)?.value.members;
    }
    Ok(keys)
}

fn has_future(report: &FutureReport) -> bool {
    0 < report.sweep_ahead_seconds || report.members.iter().any(|member| 0 < member.count)
}

/// The least number of keys: the list is bounded, and the members count copies.
fn count(report: &FutureReport, keys: &Keys) -> String {
    let most = report.members.iter().map(|member| member.count as usize).max().unwrap_or(0);
    if keys.len() < most { format!("at least {}", counted(most, "key")) } else { counted(keys.len(), "key") }
}

fn names(report: &FutureReport, is_meant: fn(&MemberFuture) -> bool) -> String {
    let names: Vec<&str> =
        report.members.iter().filter(|member| is_meant(member)).map(|member| &member.name[..]).collect();
    names.join(", ")
}

fn print_list(out: &mut dyn Write, found: &FutureReport, keys: &Keys) -> io::Result<()> {
    if !has_future(found) {
        writeln!(out, "No version is in the future.")?;
        return print_rewind(out, found);
    }
    if !keys.is_empty() {
        let rows: Vec<_> = keys.iter().collect();
        let row = |(key, time): &(&ShownKey, &u64)| {
            cells![key_cell(key), name_cell(&key.keyspace), time_cell(**time, "%Y-%m-%d %H:%M:%S")]
        };
        writeln!(out, "{}\n", Table::of(["key", "keyspace", "time"], &rows, row))?;
        writeln!(out, "Versions from the future: {}.", count(found, keys))?;
    }
    if 0 < found.sweep_ahead_seconds {
        writeln!(out, "The last sweep is {} ahead.", HumanDuration(Duration::from_secs(found.sweep_ahead_seconds)))?;
    }
    if found.members.iter().any(|member| member.has_fence) {
        writeln!(out, "Note: {FENCES_MAY_FALL}. The command needs --even-if-fences-may-fall.")?;
    }
    writeln!(out, "Nothing was changed. Check that the clocks are right, and add --yes to give them the current time.")
}

fn print_result(out: &mut dyn Write, found: &FutureReport, keys: &Keys, left: &FutureReport) -> io::Result<()> {
    match has_future(found) {
        true => writeln!(out, "Retimed {}. No version or sweep is in the future.", count(found, keys))?,
        false => writeln!(out, "No version is in the future.")?,
    }
    for absent in &left.unanswered {
        writeln!(out, "{} has not answered ({}). It retimes its copies when it returns.", absent.node, absent.why)?;
    }
    if has_future(found) && !left.standbys.is_empty() {
        let standbys = left.standbys.join(", ");
        writeln!(
            out,
            "If the clocks at {standbys} were ahead too, that standby must follow again with empty directories."
        )?;
    }
    print_rewind(out, left)
}

fn print_rewind(out: &mut dyn Write, report: &FutureReport) -> io::Result<()> {
    match names(report, |member| member.needs_rewind) {
        names if names.is_empty() => Ok(()),
        names => writeln!(out, "Writes are refused on {names} until a restart with `rewind-clock = true`."),
    }
}

fn json_of(found: &FutureReport, keys: &Keys, has_changed: bool) -> serde_json::Value {
    let key = |(key, unix_ms): (&ShownKey, &u64)| json!({ "keyspace": key.keyspace, "key": key.text, "key_base64": key.base64, "unix_ms": unix_ms });
    let members: Vec<_> =
        found.members.iter().map(|member| MemberFuture { keys: Vec::new(), ..member.clone() }).collect();
    json!({
        "has_changed": has_changed,
        "keys": keys.iter().map(key).collect::<Vec<_>>(),
        "members": members,
        "sweep_ahead_seconds": found.sweep_ahead_seconds,
        "unanswered": found.unanswered,
    })
}
