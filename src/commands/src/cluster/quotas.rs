//! `rondo quota`, and `rondo user suspend` and `resume`.

use std::io::{self, Write};

use bytesize::ParseOptions;
use clap::ArgGroup;
use indicatif::{HumanBytes, HumanCount};
use rondo_common::admin_api::quotas::{
    KeyspaceQuotaParams, LIMIT_KEYSPACE, LIMIT_USER, QUOTAS, QuotaList, UserQuotaParams,
};
use rondo_common::exit::Outcome;

use super::users::parse_user;
use crate::connection::admin_port::AdminTarget;
use crate::output::table::{Table, cells, or_unknown};

const SET_HELP: &str = "Examples:
  rondo quota set --user shop --requests 5000 --bytes 20MiB
  rondo quota set --user shop --requests none
  rondo quota set --keyspace carts --size 100GiB

A user's limits hold for all nodes together; `anonymous` stands for all clients without a login. An omitted limit is kept.
A keyspace at its size accepts only reads and deletes. The size counts one replica of each key, before compression.";

#[derive(clap::Subcommand, Debug)]
pub(crate) enum QuotaCommand {
    /// List the quotas, and the suspended users
    #[command(after_help = "Example:\n  rondo quota list")]
    List(AdminTarget),
    /// Limit the requests and bytes of a user, or the size of a keyspace
    #[command(after_help = SET_HELP)]
    Set(QuotaArguments),
}

#[derive(clap::Args, Debug)]
#[command(group(ArgGroup::new("subject").required(true)), group(ArgGroup::new("rates").multiple(true).conflicts_with("keyspace")))]
pub(crate) struct QuotaArguments {
    /// The user to limit
    #[arg(long, value_name = "NAME", value_parser = parse_user, group = "subject", requires = "rates")]
    user: Option<String>,
    /// The user's requests a second, or none
    #[arg(long, value_name = "COUNT", value_parser = parse_count, group = "rates")]
    requests: Option<u64>,
    /// The user's bytes of keys and values a second, such as 20MiB, or none
    #[arg(long, value_name = "SIZE", value_parser = parse_size, group = "rates")]
    bytes: Option<u64>,
    /// The keyspace to limit
    #[arg(long, value_name = "NAME", group = "subject", requires = "size")]
    keyspace: Option<String>,
    /// The keyspace's size, such as 100GiB, or none
    #[arg(long, value_name = "SIZE", value_parser = parse_size, conflicts_with = "user")]
    size: Option<u64>,
    #[command(flatten)]
    target: AdminTarget,
}

pub(crate) fn quota(command: QuotaCommand) -> Outcome {
    match command {
        QuotaCommand::List(target) => target.send_command(&QUOTAS, (), print),
        QuotaCommand::Set(QuotaArguments { keyspace: Some(name), size, target, .. }) => target.send_command(
            &LIMIT_KEYSPACE,
            KeyspaceQuotaParams { name, bytes_max: size.expect("clap requires it") },
            print,
        ),
        QuotaCommand::Set(QuotaArguments { user, requests, bytes, target, .. }) => {
            let name = user.expect("clap requires a user or a keyspace");
            let params =
                UserQuotaParams { name, requests_per_second: requests, bytes_per_second: bytes, is_suspended: None };
            target.send_command(&LIMIT_USER, params, print)
        }
    }
}

pub(super) fn suspend(name: &str, is_suspended: bool, target: &AdminTarget) -> Outcome {
    let params =
        UserQuotaParams { name: name.to_owned(), is_suspended: Some(is_suspended), ..UserQuotaParams::default() };
    target.send_command(&LIMIT_USER, params, |out, _| match is_suspended {
        true => writeln!(out, "{name} is suspended, and keeps its rights; `rondo user resume {name}` ends that"),
        false => writeln!(out, "{name} is served"),
    })
}

fn print(out: &mut dyn Write, QuotaList { users, keyspaces }: &QuotaList) -> io::Result<()> {
    let limit = |limit: Option<String>| limit.unwrap_or_else(|| "no limit".to_owned());
    let of_users = Table::of(["user", "req/s", "bytes/s", "state"], users, |user| {
        let requests = limit(user.requests_per_second.map(|rate| HumanCount(rate).to_string()));
        let bytes = limit(user.bytes_per_second.map(|rate| HumanBytes(rate).to_string()));
        cells![user.name, requests, bytes, if user.is_suspended { "suspended" } else { "served" }]
    });
    let of_keyspaces = Table::of(["keyspace", "limit", "size", "state"], keyspaces, |quota| {
        let state = if Some(quota.bytes_max) <= quota.bytes { "full" } else { "has space" };
        cells![quota.name, HumanBytes(quota.bytes_max), or_unknown(quota.bytes.map(HumanBytes)), state]
    });
    match (users.is_empty(), keyspaces.is_empty()) {
        (true, true) => writeln!(out, "there are no quotas"),
        (false, true) => writeln!(out, "{of_users}"),
        (true, false) => writeln!(out, "{of_keyspaces}"),
        (false, false) => writeln!(out, "{of_users}\n\n{of_keyspaces}"),
    }
}

fn parse_count(typed: &str) -> Result<u64, String> {
    parse_limit(typed, || typed.replace('_', "").parse().ok(), "a whole number such as 5000")
}

pub(crate) fn parse_size(typed: &str) -> Result<u64, String> {
    // `20M` could be decimal or binary, and the library saturates a size that is too large.
    let size = ParseOptions::default().reject_short_units().parse(typed);
    let bytes = || size.ok().map(|size| size.as_u64()).filter(|bytes| *bytes < u64::MAX);
    parse_limit(typed, bytes, "a size such as 4096, 20MiB or 1.5GB")
}

/// The admin port takes 0 for no limit. A person who types 0 may mean the opposite.
fn parse_limit(typed: &str, parse: impl FnOnce() -> Option<u64>, expected: &str) -> Result<u64, String> {
    match parse() {
        _ if typed == "none" => Ok(0),
        Some(0) => {
            Err("the limit must be greater than 0: `none` removes it, and `rondo user suspend` refuses all requests"
                .to_owned())
        }
        Some(limit) => Ok(limit),
        None => Err(format!("expected {expected}, or none")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_as_people_type_them() {
        assert_eq!(
            ["4096", "20MiB", "20 mib", "1.5GB", "none"].map(parse_size),
            [4096, 20 << 20, 20 << 20, 1_500_000_000, 0].map(Ok)
        );
        for wrong in ["", "0", "0.1", "-5", "20M", "1,5GB", "MiB", "99999999999TiB"] {
            assert!(parse_size(wrong).is_err(), "{wrong}");
        }
        assert_eq!((parse_count("10_000"), parse_count("1,5").is_err()), (Ok(10_000), true));
    }
}
