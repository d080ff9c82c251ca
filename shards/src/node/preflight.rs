//! Checks what the machine must allow, before a start changes anything.

use std::net::SocketAddr;

use rondo_storage::may_pass;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::NodeConfig;
use crate::limits::{DESCRIPTORS_BESIDE_CONNECTIONS, PENDING};
use crate::node::boot::bind_patiently;

/// Connections per shard without which a node does not start.
const CONNECTIONS_AT_LEAST: u64 = 128;

/// The machine does not allow what a node needs. Nothing was changed; the message names the remedy.
#[derive(Debug, thiserror::Error)]
pub enum PreflightError {
    #[error(
        "only {found} files may be open, {needed} are needed: ulimit -n {needed}, or LimitNOFILE={needed} in the systemd unit"
    )]
    Descriptors { found: u64, needed: u64 },
    /// A port is taken, or an address does not belong to this machine.
    #[error(
        "cannot listen for {purpose} on {address}: {error}. Is another node running? Choose another port or stop it"
    )]
    Port { purpose: &'static str, address: SocketAddr, error: std::io::Error },
}

impl PreflightError {
    /// See [`StartError::may_pass`](crate::StartError::may_pass).
    pub(crate) fn may_pass(&self) -> bool {
        match self {
            PreflightError::Port { error, .. } => may_pass(error),
            PreflightError::Descriptors { .. } => false,
        }
    }
}

/// Checks that the ports are free, and raises the limit of locked memory, which the rings of io_uring count against.
pub fn preflight(config: &NodeConfig) -> Result<(), PreflightError> {
    raise(Resource::Memlock, u64::MAX);
    check_port("clients", config.listen)?;
    check_port("peers", config.peer_listen)
}

/// Client connections that each shard may hold within the descriptor limit.
pub(crate) fn connections_max(config: &NodeConfig, members: usize) -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let each = limit.saturating_sub(descriptors_beside_clients(config, members)) / u64::from(config.shards.get());
    config.connections_max.min(usize::try_from(each).unwrap_or(usize::MAX))
}

/// Descriptors for everything else: unidentified connections at both ports, and the links. Every shard has one link to each other node, if
/// all nodes have equally many shards.
fn descriptors_beside_clients(config: &NodeConfig, members: usize) -> u64 {
    let peers = members.saturating_sub(1) as u64;
    DESCRIPTORS_BESIDE_CONNECTIONS + 2 * PENDING.room as u64 + peers * u64::from(config.shards.get())
}

/// Checks the descriptor limit for a cluster of `members` nodes, and raises the soft limit as far as possible.
pub(crate) fn check_descriptors(config: &NodeConfig, members: usize) -> Result<(), PreflightError> {
    let shards = u64::from(config.shards.get());
    let beside = descriptors_beside_clients(config, members);
    let wanted = beside + shards * config.connections_max as u64;
    // Fewer connections than configured do not prevent the start; see `connections_max`.
    let needed = beside + shards * (config.connections_max as u64).min(CONNECTIONS_AT_LEAST);
    let found = raise(Resource::Nofile, wanted);
    if found < needed {
        return Err(PreflightError::Descriptors { found, needed });
    }
    Ok(())
}

/// Raises the soft limit towards `wanted`, bounded by the hard limit, and returns the result.
fn raise(resource: Resource, wanted: u64) -> u64 {
    let limits = getrlimit(resource);
    let current = limits.current.unwrap_or(u64::MAX);
    let reachable = wanted.min(limits.maximum.unwrap_or(u64::MAX));
    if reachable <= current {
        return current;
    }
    match setrlimit(resource, Rlimit { current: Some(reachable), maximum: limits.maximum }) {
        Ok(()) => reachable,
        Err(_) => current, // Then the limit stays, and the caller judges it.
    }
}

fn check_port(purpose: &'static str, address: SocketAddr) -> Result<(), PreflightError> {
    // Bound without `SO_REUSEPORT`: a shared port would hide that a second node runs.
    let probe = bind_patiently(address).map(drop);
    probe.map_err(|error| PreflightError::Port { purpose, address, error })
}
