//! Checks the machine's ports and resource limits before a start changes anything.

use std::net::SocketAddr;
use std::thread;

use rondo_storage::{WalLimits, may_pass};
use rustix::fs::statvfs;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::NodeConfig;
use crate::limits::{READER_THREADS_OF_SHARD, THREADS_BESIDE_SHARDS, THREADS_OF_SHARD};
use crate::node::boot::bind_patiently;
use crate::runtime::io_uring_probe::is_io_uring_available;

const TRIAL_STACK_BYTES: usize = 128 * 1024;

/// A failed startup check of ports or resource limits. Nothing was changed; the message names the remedy.
#[derive(Debug, thiserror::Error)]
pub enum PreflightError {
    #[error(
        "the open file limit is {found}, but {needed} are needed: run ulimit -n {needed}, or set LimitNOFILE={needed} \
         in the systemd unit"
    )]
    Descriptors { found: u64, needed: u64 },
    #[error(
        "{shards} shards need {needed} more threads, but only {found} can be started ({error}): raise the limit of the \
         container (pids.max, or podPidsLimit of the kubelet), TasksMax in the systemd unit, or ulimit -u; or set fewer \
         shards"
    )]
    Threads { shards: u16, needed: usize, found: usize, error: std::io::Error },
    /// A port is taken, or an address does not belong to this machine.
    #[error(
        "cannot listen for {purpose} on {address}: {error}. Is another node running? Stop that node, or choose another \
         port"
    )]
    Port { purpose: &'static str, address: SocketAddr, error: std::io::Error },
}

impl PreflightError {
    /// True if the error may be transient; see [`StartError::may_pass`](crate::StartError::may_pass).
    pub(crate) fn may_pass(&self) -> bool {
        match self {
            PreflightError::Port { error, .. } => may_pass(error),
            PreflightError::Descriptors { .. } | PreflightError::Threads { .. } => false,
        }
    }
}

/// Checks that the node's ports are free, and that its shards get their threads and disk space. Also raises the limit on
/// locked memory, because the queues of io_uring count against that limit.
pub fn preflight(config: &NodeConfig) -> Result<(), PreflightError> {
    raise(Resource::Memlock, u64::MAX);
    check_threads(config.shards.get())?;
    warn_of_small_disk(config);
    check_port("clients", config.listen)?;
    check_port("peers", config.peer_listen)
}

/// Starts as many threads as the node will, and ends them. Several limits count threads, some of them together with those
/// of other processes, so only a trial is reliable.
fn check_threads(shards: u16) -> Result<(), PreflightError> {
    raise(Resource::Nproc, u64::MAX);
    let readers = if is_io_uring_available() { 0 } else { READER_THREADS_OF_SHARD };
    let needed = THREADS_BESIDE_SHARDS + usize::from(shards) * (THREADS_OF_SHARD + readers);
    let (end, ended) = flume::bounded::<()>(0);
    let start = || {
        let ended = ended.clone();
        thread::Builder::new().name("trial".to_owned()).stack_size(TRIAL_STACK_BYTES).spawn(move || ended.recv())
    };
    let mut started = Vec::new();
    let outcome = (0..needed).try_for_each(|_| start().map(|thread| started.push(thread)));
    let found = started.len();
    drop(end);
    started.into_iter().for_each(|thread| drop(thread.join()));
    outcome.map_err(|error| PreflightError::Threads { shards, needed, found, error })
}

/// Warns if the logs of the shards leave the file system no space for data. It is no error, because deletes still work.
fn warn_of_small_disk(config: &NodeConfig) {
    let Some(space) = config.data.ancestors().find_map(|directory| statvfs(directory).ok()) else { return };
    let WalLimits { segment_bytes, reserve_bytes } = WalLimits::default();
    let (found, of_shard) = (space.f_blocks.saturating_mul(space.f_frsize), segment_bytes + reserve_bytes);
    let needed = u64::from(config.shards.get()) * of_shard;
    if found != 0 && found < needed {
        tracing::warn!(
            "the disk has {} MiB, but the logs of {} shards grow to {} MiB or more: set fewer `shards`, or use a \
             larger disk",
            found >> 20,
            config.shards,
            needed >> 20
        );
    }
}

/// Raises the soft limit towards `wanted`, bounded by the hard limit, and returns the result.
pub(super) fn raise(resource: Resource, wanted: u64) -> u64 {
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
    // Bind without `SO_REUSEPORT`, so that the check fails if another node is using the port.
    let probe = bind_patiently(address).map(drop);
    probe.map_err(|error| PreflightError::Port { purpose, address, error })
}
