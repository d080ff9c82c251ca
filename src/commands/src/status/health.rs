//! `rondo health`: a health check for containers that works without being given the node's listen address.
//!
//! The command reads the address from the node process's command line and from the configuration file named there.

use std::ffi::OsString;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::ffi::OsStringExt;
use std::path::Path;

use clap::Parser;
use rondo_client::blocking::Client;
use rondo_common::config::{ServeFlags, Settings};
use rondo_common::exit::{Exit, Failure, Outcome};

use crate::Command;
use crate::CommandLine;
use crate::connection::admin_port::needs_login;

pub(crate) const HELP: &str = "Example, in a Dockerfile:
  HEALTHCHECK CMD [\"rondo\", \"health\"]

Exits with 0 if every node on this machine serves clients, wherever it listens, and with 3 if not.";

/// The arguments of `rondo health`.
#[derive(clap::Args, Debug)]
pub(crate) struct HealthArguments {
    /// Check the node with this process id [default: all nodes that run here]
    #[arg(long, value_name = "PID")]
    pid: Option<u32>,
}

/// Checks that the nodes on this machine answer clients.
pub(crate) fn health(arguments: &HealthArguments) -> Outcome {
    let pids = arguments.pid.map_or_else(all_processes, |pid| vec![pid]);
    let nodes: Vec<ServeFlags> = pids.into_iter().filter_map(flags_of_node).collect();
    if nodes.is_empty() {
        return Err(Failure::new(Exit::Refused, "no node is running on this machine"));
    }
    for flags in nodes {
        let address = reachable(Settings::load(&flags)?.node.listen).to_string();
        // A node that asks for a login counts as healthy, because that shows it is serving clients.
        if needs_login(&address) {
            continue;
        }
        let answer = Client::connect(&[&address]).and_then(|client| client.ping(Some(&address)));
        answer.map_err(|error| Failure::of_read(&error))?;
    }
    Ok(Exit::Done)
}

fn all_processes() -> Vec<u32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// The flags of the process `pid`; `None` unless it is `rondo serve`.
fn flags_of_node(pid: u32) -> Option<ServeFlags> {
    let words = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let words = words.strip_suffix(&[0])?.split(|byte| *byte == 0).map(|word| OsString::from_vec(word.to_vec()));
    let words: Vec<OsString> = words.collect();
    let is_ours = Path::new(words.first()?).file_name() == Some("rondo".as_ref());
    let Command::Serve(mut flags) = CommandLine::try_parse_from(words).ok().filter(|_| is_ours)?.command else {
        return None;
    };
    // A relative path is relative to the node's working directory.
    flags.config = flags.config.map(|file| Path::new(&format!("/proc/{pid}/cwd")).join(file));
    Some(*flags)
}

/// Returns the address for connecting to a local listener: a wildcard IP is replaced with loopback.
fn reachable(mut listener: SocketAddr) -> SocketAddr {
    if listener.ip().is_unspecified() {
        // A listener on `[::]` serves both families, and a container may have no IPv6 address.
        let is_v4 = listener.is_ipv4() || std::net::UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_err();
        listener.set_ip(if is_v4 { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() });
    }
    listener
}
