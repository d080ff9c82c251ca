//! Checks the machine's ports and resource limits before a start changes anything.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::thread;

use rondo_storage::{WalLimits, may_pass};
use rustix::fs::statvfs;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::config::NodeConfig;
use crate::limits::{
    DESCRIPTORS_BESIDE_CONNECTIONS, DESCRIPTORS_OF_SHARD, PENDING, READER_THREADS_OF_SHARD, RUN_DESCRIPTORS,
    THREADS_BESIDE_SHARDS, THREADS_OF_SHARD,
};
use crate::node::boot::bind_patiently;
use crate::runtime::io_uring_probe::is_io_uring_available;

/// The node refuses to start unless its file descriptor limit allows at least this many client connections per shard.
const CONNECTIONS_AT_LEAST: u64 = 128;
const TRIAL_STACK_BYTES: usize = 128 * 1024;
/// How many directory levels below the data directory are searched when its runs are counted.
const DATA_DEPTH_MAX: usize = 5;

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

/// Checks that the node's ports are free, and that its shards get their threads and disk space. Also raises the limit on locked memory, because the queues of io_uring count
/// against that limit.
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
            "the disk has {} MiB, but the logs of {} shards take {} MiB before any data: set fewer `shards`, or use a \
             larger disk",
            found >> 20,
            config.shards,
            needed >> 20
        );
    }
}

/// Returns how many client connections each shard may have within the file descriptor limit.
pub(crate) fn connections_max(config: &NodeConfig, members: usize) -> usize {
    DescriptorNeeds::of(config, members).connections_max(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
}

/// Raises the soft limit on file descriptors to the hard limit, and checks that it is enough for a node in a cluster of
/// `members` nodes.
pub(crate) fn check_descriptors(config: &NodeConfig, members: usize) -> Result<(), PreflightError> {
    let needs = DescriptorNeeds::of(config, members);
    let (found, needed, wanted) = (raise(Resource::Nofile, u64::MAX), needs.least(), needs.wanted());
    if found < needed {
        return Err(PreflightError::Descriptors { found, needed });
    }
    if found < wanted {
        let (connections_max, runs) = (needs.connections_max(found), needs.for_runs(found));
        tracing::info!(
            found,
            wanted,
            connections_max,
            runs,
            "the open file limit is low, which limits the number of connections and data files; raise it with ulimit -n"
        );
    }
    Ok(())
}

/// The numbers of file descriptors that a node needs, by purpose.
struct DescriptorNeeds {
    shards: u64,
    /// The configured maximum number of client connections per shard.
    connections: u64,
    /// The number of sorted files (SSTables) in the data directory, each of which needs a descriptor.
    runs: u64,
    /// The number of file descriptors for everything else: connections still in their handshake on the client and peer
    /// ports, peer links, logs and listeners.
    others: u64,
}

impl DescriptorNeeds {
    fn of(config: &NodeConfig, members: usize) -> DescriptorNeeds {
        let shards = u64::from(config.shards.get());
        // Each shard has one connection to every other node, assuming that all nodes have the same number of shards.
        let links = members.saturating_sub(1) as u64 * shards;
        let own = DESCRIPTORS_BESIDE_CONNECTIONS.max(DESCRIPTORS_OF_SHARD * shards);
        let others = own + 2 * PENDING.room as u64 + links;
        let runs = count_runs(&config.data, DATA_DEPTH_MAX);
        DescriptorNeeds { shards, connections: config.connections_max as u64, runs, others }
    }

    /// The minimum descriptor limit with which the node starts.
    fn least(&self) -> u64 {
        self.others + self.runs + self.shards * self.connections.min(CONNECTIONS_AT_LEAST)
    }

    /// Returns the ideal file descriptor limit: enough for all configured connections and the full reserve for sorted
    /// files (SSTables).
    fn wanted(&self) -> u64 {
        self.others + self.runs + self.shards * (RUN_DESCRIPTORS + self.connections)
    }

    /// Returns how many of the `limit` file descriptors are reserved for sorted files (SSTables), and thus unavailable
    /// to clients.
    ///
    /// Each existing file gets one. Future files get the larger of two amounts:
    /// - a quarter of the descriptors above the node's minimum, capped at `RUN_DESCRIPTORS` per shard;
    /// - all descriptors left over after the configured client connections and the node's other needs.
    fn for_runs(&self, limit: u64) -> u64 {
        let quarter = limit.saturating_sub(self.least()) / 4;
        let unused = limit.saturating_sub(self.others + self.runs + self.shards * self.connections);
        self.runs + quarter.min(self.shards * RUN_DESCRIPTORS).max(unused)
    }

    fn connections_max(&self, limit: u64) -> usize {
        (limit.saturating_sub(self.others + self.for_runs(limit)) / self.shards).min(self.connections) as usize
    }
}

/// Counts the sorted files (SSTables) under `directory`. An unreadable directory counts as empty; the error surfaces
/// later, when the store is opened.
fn count_runs(directory: &Path, depth: usize) -> u64 {
    let count = |entry: fs::DirEntry| match entry.file_name().as_bytes().starts_with(b"run-") {
        true => 1,
        false if depth != 0 => count_runs(&entry.path(), depth - 1),
        false => 0,
    };
    fs::read_dir(directory).into_iter().flatten().flatten().map(count).sum()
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
    // Bind without `SO_REUSEPORT`, so that the check fails if another node is using the port.
    let probe = bind_patiently(address).map(drop);
    probe.map_err(|error| PreflightError::Port { purpose, address, error })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_never_get_the_descriptors_of_runs() {
        let needs = DescriptorNeeds { shards: 16, connections: 10_000, runs: 5000, others: 3000 };
        let divided = |limit| (needs.for_runs(limit), needs.connections_max(limit));
        assert_eq!(divided(needs.least()), (5000, 128));
        assert_eq!(divided(65_536), (18_872, 2729));
        assert_eq!(divided(needs.wanted()), (5000 + 16 * RUN_DESCRIPTORS, 10_000));
        assert_eq!(divided(u64::MAX).1, 10_000);
    }

    #[test]
    fn the_runs_of_all_shards_are_counted() -> std::io::Result<()> {
        let data = tempfile::tempdir()?;
        for shard in ["layout/shard-000/store", "layout/shard-001/store"] {
            let store = data.path().join(shard);
            fs::create_dir_all(&store)?;
            ["run-1", "run-2", "filter-1"].iter().try_for_each(|name| fs::write(store.join(name), ""))?;
        }
        assert_eq!(count_runs(data.path(), DATA_DEPTH_MAX), 4);
        assert_eq!(count_runs(&data.path().join("absent"), DATA_DEPTH_MAX), 0);
        Ok(())
    }
}
