//! `rondo audit`: the commands that have changed the cluster.

use rondo_common::admin_api::insight::{COMMANDS, RecordedCommand};
use rondo_common::exit::Outcome;

use crate::connection::admin_port::AdminTarget;
use crate::output::report::{completeness, time_cell};
use crate::output::table::{Table, cells};

pub(crate) const HELP: &str = "Examples:
  rondo audit
  rondo audit --top 1000 | grep drop-keyspace

Each member has a copy of the last thousand or so commands that changed members, keyspaces, users, quotas or settings. The log
has all commands, also refused ones, at every log level. Exits with 3 if a member did not answer, and may know more.";

#[derive(clap::Args, Debug)]
pub(crate) struct AuditArguments {
    /// How many commands to print, the newest first; JSON has all
    #[arg(long, value_name = "COUNT", default_value_t = 30)]
    top: usize,
    #[command(flatten)]
    target: AdminTarget,
}

pub(crate) fn audit(AuditArguments { top, target }: &AuditArguments) -> Outcome {
    let answer = target.call(&COMMANDS, ())?;
    answer.show(target.json, |out, list| {
        if list.commands.is_empty() {
            return writeln!(out, "no command is on record");
        }
        let row = |RecordedCommand { unix_ms, node, user, address, command, is_certain }: &RecordedCommand| {
            let doubt = if *is_certain { "" } else { " (its outcome was unknown)" };
            cells![time_cell(*unix_ms, "%Y-%m-%d %H:%M:%S"), user, address, node, format!("{command}{doubt}")]
        };
        writeln!(
            out,
            "{}",
            Table::of(["time", "user", "address", "node", "command"], list.commands.iter().take(*top), row)
        )?;
        match list.commands.len().saturating_sub(*top) {
            0 => Ok(()),
            more => writeln!(out, "and {more} earlier ones; --top shows more"),
        }
    })?;
    Ok(completeness(&answer.value.unanswered))
}
