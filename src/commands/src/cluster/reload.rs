//! `rondo config reload`: makes all nodes read their settings again.

use std::io::{self, Write};

use rondo_common::admin_api::insight::{NodeReload, RELOAD};
use rondo_common::exit::{Exit, Outcome};

use crate::connection::admin_port::AdminTarget;
use crate::output::report::completeness;

pub(crate) const HELP: &str = "Example:
  rondo config reload

Each member reads its own configuration file and TLS certificate again, as it does on SIGHUP. Limits, rates and log levels take
effect at once. The answer names the changed settings that need a restart. A member whose file has a problem keeps all its settings.
Exits with 78 in that case, and with 4 if a member did not answer.";

pub(crate) fn reload(target: &AdminTarget) -> Outcome {
    let answer = target.call(&RELOAD, ())?;
    answer.show(target.json, |out, report| report.nodes.iter().try_for_each(|node| print(out, node)))?;
    Ok(match completeness(&answer.value.unanswered) {
        _ if answer.value.nodes.iter().any(|node| node.error.is_some()) => Exit::Config,
        Exit::Done => Exit::Done,
        _ => Exit::Unknown,
    })
}

fn print(out: &mut dyn Write, NodeReload { node, changed, needs_restart, error }: &NodeReload) -> io::Result<()> {
    match changed.is_empty() {
        true => writeln!(out, "{node}: nothing has changed")?,
        false => writeln!(out, "{node}: in force: {}", changed.join(", "))?,
    }
    if !needs_restart.is_empty() {
        writeln!(out, "{node}: needs a restart for: {}", needs_restart.join(", "))?;
    }
    error.iter().try_for_each(|error| writeln!(out, "{node}: not reloaded: {error}"))
}
