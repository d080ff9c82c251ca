//! `rondo clients`: the users and connections of all nodes.

use std::io::{self, Write};

use rondo_common::admin_api::insight::{CLIENTS, CLOSE_CLIENT, ClientsReport, ConnectionId, UnsupportedCalls};
use rondo_common::exit::Outcome;

use crate::cluster::users::parse_user;
use crate::connection::admin_port::AdminTarget;
use crate::output::report::{bytes_cell, completeness, count_cell, name_cell};
use crate::output::table::{Table, cells, or_unknown};

pub(crate) const HELP: &str = "Examples:
  rondo clients
  rondo clients --user shop --top 50
  rondo clients close n2/196608

The rates are those of the last seconds, and include refused requests. Each item of a batch counts as a request.
Redis commands that rondo does not support are listed last, with their calls since each node has started.
Exits with 3 if a member is missing from the report.";

const CLOSE_HELP: &str = "Example:
  rondo clients close n2/196608

Most clients connect again. To keep one away, use `rondo quota set` or `rondo user suspend`.";

#[derive(clap::Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct ClientsArguments {
    #[command(subcommand)]
    command: Option<ClientsCommand>,
    /// Show only this user and its connections
    #[arg(long, value_name = "NAME", value_parser = parse_user)]
    user: Option<String>,
    /// How many users, connections and unsupported commands to print; JSON has up to 100 connections
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    top: usize,
    #[command(flatten)]
    target: AdminTarget,
}

#[derive(clap::Subcommand, Debug)]
enum ClientsCommand {
    /// Close a connection
    #[command(after_help = CLOSE_HELP)]
    Close {
        /// The connection, as `rondo clients` lists it
        id: String,
        #[command(flatten)]
        target: AdminTarget,
    },
}

pub(crate) fn clients(ClientsArguments { command, user, top, target }: ClientsArguments) -> Outcome {
    if let Some(ClientsCommand::Close { id, target }) = command {
        return target
            .send_command(&CLOSE_CLIENT, ConnectionId { id }, |out, closed| writeln!(out, "{} is closed", closed.id));
    }
    let answer = target.call(&CLIENTS, user)?;
    answer.show(target.json, |out, report| {
        print(out, report, top)?;
        print_unsupported(out, &report.unsupported, top)
    })?;
    Ok(completeness(&answer.value.unanswered))
}

fn print(out: &mut dyn Write, report: &ClientsReport, top: usize) -> io::Result<()> {
    if report.users.is_empty() {
        let is_unused = report.unsupported.is_empty();
        return writeln!(out, "{}", if is_unused { "no client has connected" } else { "no client is connected" });
    }
    let heading = ["user", "connections", "req/s", "bytes/s", "refused/s", "requests", "bytes"];
    let users = Table::of(heading, report.users.iter().take(top), |user| {
        let (rate, bytes, refused) = (user.requests_per_second, user.bytes_per_second, user.refused_per_second);
        let totals = (count_cell(user.requests as f64), bytes_cell(user.bytes as f64));
        cells![
            user.name,
            user.connections,
            count_cell(rate),
            bytes_cell(bytes),
            count_cell(refused),
            totals.0,
            totals.1
        ]
    });
    writeln!(out, "{users}")?;
    if report.connections.is_empty() {
        return Ok(());
    }
    let heading = ["connection", "user", "address", "req/s", "bytes/s", "protocol", "name"];
    let connections = Table::of(heading, report.connections.iter().take(top), |open| {
        let (rate, bytes) = (count_cell(open.requests_per_second), bytes_cell(open.bytes_per_second));
        cells![open.id, open.user, or_unknown(open.address.as_ref()), rate, bytes, open.protocol, name_cell(&open.name)]
    });
    writeln!(out, "\n{connections}")?;
    match report
        .users
        .iter()
        .map(|user| user.connections)
        .sum::<u64>()
        .saturating_sub(report.connections.len().min(top) as u64)
    {
        0 => Ok(()),
        more => writeln!(out, "and {more} more"),
    }
}

fn print_unsupported(out: &mut dyn Write, unsupported: &[UnsupportedCalls], top: usize) -> io::Result<()> {
    if unsupported.is_empty() {
        return Ok(());
    }
    let heading = ["unsupported", "user", "calls", "reason"];
    let table = Table::of(heading, unsupported.iter().take(top), |refused| {
        cells![refused.command, refused.user, count_cell(refused.calls as f64), refused.reason]
    });
    writeln!(out, "\n{table}")?;
    match unsupported.len().saturating_sub(top) {
        0 => Ok(()),
        more => writeln!(out, "and {more} more"),
    }
}
