//! A node: the handle through which other threads use its shards. `start` creates it, and `stop` ends it.

pub(crate) mod activity;
pub(crate) mod boot;
pub(crate) mod call_queue;
pub(crate) mod calls;
pub(crate) mod control_group;
pub(crate) mod descriptors;
pub(crate) mod directory;
mod executors;
pub(crate) mod first_uses;
pub(crate) mod key_inspection;
pub(crate) mod link_requests;
pub(crate) mod local_node;
pub(crate) mod machine_memory;
mod membership;
pub(crate) mod memory;
pub(crate) mod memory_budget;
pub(crate) mod preflight;
pub(crate) mod processors;
pub(crate) mod repair;
pub(crate) mod scripts;
mod standby;
mod start;
pub(crate) mod start_error;
pub(crate) mod start_topology;
mod stop;
pub(crate) mod threads;
pub(crate) mod topology;
pub(crate) mod tuning;

use core::time::Duration;
use rondo_storage::{CacheProbe, CachedKey};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use flume::Sender;
use rondo_driver::ShardJob;
use rondo_protocol::hot_keys::Hottest;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::repair::ShardFuture;
use rondo_protocol::topology::{DurableState, MemberSpace};
use rondo_storage::{Keyring, NodeDir, Wound};

use crate::shard::cache_limit::CacheLimit;
use crate::shard::free_space::SpaceWatch;
use crate::shard::mesh::{Mesh, WaitForRoom};
use crate::status::Phase;
use crate::status::watch::ShardWatch;
use local_node::LocalNode;
use machine_memory::MemoryWatch;
use scripts::ScriptThread;
use start_error::ShardFailure;
pub use stop::Stopped;
use topology::{Outlook, TopologyTask};

#[derive(Debug)]
pub struct Node {
    pub(crate) local: Arc<LocalNode>,
    pub(crate) outlook: Arc<Outlook>,
    /// The saved state of the topology consensus, held here until it is passed to the first shard.
    durable_state: Option<DurableState>,
    tasks: Sender<TopologyTask>,
    scripts: ScriptThread,
    pub(crate) incarnation: u32,
    pub(crate) listen: SocketAddr,
    pub(crate) peer_listen: SocketAddr,
    pub(crate) redis_listen: Option<SocketAddr>,
    pub(crate) cores: Vec<Option<usize>>,
    pub(crate) watches: Vec<Arc<ShardWatch>>,
    lineages: Vec<u64>,
    disk_id: u64,
    pub(crate) mesh: Mesh,
    /// Duplicate descriptors of the node's listening sockets. [`Node::drain`] uses them to shut the sockets down, so
    /// that the first shard stops accepting connections.
    listeners: Vec<TcpListener>,
    executors: Vec<JoinHandle<bool>>,
    directory: NodeDir,
    failures: flume::Receiver<ShardFailure>,
    /// Monitors of the shards' file systems; dropping them ends their timers.
    spaces: Vec<SpaceWatch>,
    /// Monitor of the machine's memory; dropping it ends its timer.
    _memory_watch: MemoryWatch,
    /// The initial limit of each shard's object cache.
    cache_limit: CacheLimit,
    life: Arc<Life>,
    /// Upper bound of the node's memory, in bytes.
    pub(crate) memory_bound: u64,
}

/// Flags for the node's life cycle: draining, stopping, failed. They are shared with the threads that wait for the
/// executors to exit.
#[derive(Debug, Default)]
struct Life {
    is_draining: AtomicBool,
    is_stopping: AtomicBool,
    has_failed: AtomicBool,
}

impl Node {
    /// The free disk space as last observed; `None` if a file system does not report it.
    pub fn space(&self) -> Option<MemberSpace> {
        SpaceWatch::of_node(&self.spaces)
    }

    /// A name that is equal for nodes that share their [space](Node::space).
    pub fn file_system(&self) -> Option<String> {
        SpaceWatch::file_system_of(&self.spaces)
    }

    /// Sets or clears the health warning that this node has no cluster key in common with other members.
    pub fn set_key_apart(&self, is_apart: bool) {
        self.local.is_key_apart.store(is_apart, std::sync::atomic::Ordering::Relaxed);
    }

    /// Reads the CPU quota of the process, which may change while it runs. The headroom of the shards depends on it.
    pub fn read_cpu_quota(&self) {
        let millicores = control_group::cpu_quota().map_or(u32::MAX, |cores| (1000.0 * cores) as u32);
        self.local.quota_millicores.store(millicores, std::sync::atomic::Ordering::Relaxed);
    }

    /// Records whether the port for REST and gRPC is overloaded, which the node then reports as a trouble.
    pub fn set_port_overloaded(&self, is_overloaded: bool) {
        self.local.is_port_overloaded.store(is_overloaded, std::sync::atomic::Ordering::Relaxed);
    }

    /// Records the age of the last complete backup, which the node reports in its status and to clients.
    pub fn set_backup_age(&self, age: rondo_protocol::topology::BackupAge) {
        for (stored, time) in self.local.backup_age.iter().zip([age.good_at, age.overdue_at]) {
            stored.store(time, std::sync::atomic::Ordering::Relaxed);
        }
    }

    /// Records how far the current move has come, which the node reports in its status and to clients.
    pub fn set_move_progress(&self, progress: rondo_protocol::topology::MoveProgress) {
        let fields = [progress.done_permille.into(), progress.seconds_left.into()];
        for (stored, field) in self.local.move_progress.iter().zip(fields) {
            stored.store(field, std::sync::atomic::Ordering::Relaxed);
        }
    }

    /// Time since the last tick of each executor, in shard order. More than a second means that the executor is
    /// stalled.
    pub fn tick_ages(&self) -> Vec<Duration> {
        let now = self.local.clock.instant();
        self.watches.iter().map(|watch| now - watch.ticked_at()).collect()
    }

    /// Returns each shard's lineage, an ID that identifies the history of its write-ahead log. As long as a shard's
    /// lineage stays the same, its later log records have higher sequence numbers.
    pub fn lineages(&self) -> &[u64] {
        &self.lineages
    }

    /// The ID of the data directory. It stays the same across crashes, and differs in a copy of the directory.
    pub fn disk_id(&self) -> u64 {
        self.disk_id
    }

    /// The data directory, with symbolic links resolved.
    pub fn data(&self) -> &Path {
        self.directory.path()
    }

    /// The encryption keys for this node's files and backups.
    pub fn keyring(&self) -> &Keyring {
        self.directory.keyring()
    }

    /// Runs a job on each shard's store thread; `make` creates the job for each shard. A job is dropped if its shard's
    /// inbox stays full for [`crate::limits::TELL_LIMIT`], or if the shard stops first.
    pub fn run_on_shards(&self, make: impl Fn(ShardIndex) -> ShardJob) {
        for shard in self.mesh.shards() {
            let job = make(shard);
            self.mesh.run(shard, WaitForRoom::Briefly, move |reactor| reactor.run_job(job));
        }
    }

    /// Returns each shard's most requested keys of the last minute, in shard order. Returns `None` if a shard does not
    /// answer in time.
    pub fn hottest_keys(&self) -> Option<Vec<Hottest>> {
        self.ask_each(|reactor| reactor.hottest())
    }

    /// Returns each shard's keys with versions from the future, or `None` if a shard does not answer in time.
    pub fn future_keys(&self) -> Option<Vec<ShardFuture>> {
        self.ask_each(|reactor| reactor.driver.core().future(reactor.now))
    }

    /// Reports damaged data to a shard, which treats the data as unreadable from then on, also after restarts.
    pub fn add_wounds(&self, shard: ShardIndex, wounds: Vec<Wound>) {
        // If the shard has already stopped, this message is dropped. That is harmless: the shard finds the damage
        // itself at the next start.
        self.mesh.run(shard, WaitForRoom::Always, move |reactor| {
            reactor.drive(|driver, now, out| driver.add_wounds(now, wounds, out));
        });
    }

    /// Makes a shard verify the compression dictionaries in its files, and rewrite the files with damaged ones.
    pub fn check_dictionaries(&self, shard: ShardIndex) {
        self.mesh.run(shard, WaitForRoom::Always, |reactor| reactor.drive(|driver, _, _| driver.check_dictionaries()));
    }

    /// Asks for the keys in one segment of a shard's cache. There are none beyond the last segment.
    pub fn cached_keys(&self, shard: ShardIndex, segment: usize) -> flume::Receiver<Option<Vec<CachedKey>>> {
        let (sender, keys) = flume::bounded(1);
        self.mesh.run(shard, WaitForRoom::Always, move |reactor| drop(sender.try_send(reactor.cached_keys(segment))));
        keys
    }

    /// Makes a shard compare these cache entries with its runs.
    pub fn compare_cache(&self, shard: ShardIndex, probe: CacheProbe) {
        self.mesh.run(shard, WaitForRoom::Always, |reactor| reactor.drive(|driver, _, _| driver.compare_cache(probe)));
    }

    /// The channel that reports shards that end unexpectedly.
    pub fn failures(&self) -> &flume::Receiver<ShardFailure> {
        &self.failures
    }

    pub(crate) fn phase(&self) -> Phase {
        if self.life.has_failed.load(Ordering::Acquire) {
            Phase::Failed
        } else if self.is_stop_announced() {
            Phase::Draining
        } else {
            Phase::Serving
        }
    }
}
