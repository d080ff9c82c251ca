//! Raises the limit of open files, and refuses a load whose connections exceed it.

use std::io;

use rondo_client::Routing;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::limits::{FILES_OF_PROCESS, FILES_OF_THREAD};
use crate::plan::Plan;

/// Raises the soft limit to the hard one. If that fails, [`check`] names the limit.
pub(crate) fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
}

pub(super) fn check(plan: &Plan, routing: &Routing) -> io::Result<()> {
    let (common, nodes) = (&plan.common, routing.nodes());
    let shards = nodes.iter().map(|node| node.shards.map_or(1, |shards| usize::from(shards.get())));
    let targets = if common.unrouted { nodes.len() } else { shards.sum() };
    // The library has one connection to each shard, and one to the node that supplied the topology.
    let connections = if common.client { targets + 1 } else { targets * plan.connections_per_target(targets) };
    let of_threads = plan.threads().saturating_mul(connections.saturating_add(FILES_OF_THREAD));
    let needed = of_threads.saturating_add(nodes.len() + FILES_OF_PROCESS);
    match getrlimit(Resource::Nofile).current {
        Some(limit) if limit < needed as u64 => Err(io::Error::other(format!(
            "{} threads with {connections} connections each need {needed} open files, and the limit is {limit}: \
             raise the hard limit (`ulimit -Hn`), or lower --threads or --connections",
            plan.threads()
        ))),
        Some(_) | None => Ok(()),
    }
}
