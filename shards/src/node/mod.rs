//! A node: starts, watches and stops its shards.

pub(crate) mod activity;
pub(crate) mod boot;
pub(crate) mod calls;
pub(crate) mod control_group;
pub(crate) mod directory;
pub(crate) mod hold_watch;
pub(crate) mod key_inspection;
pub(crate) mod local_node;
pub(crate) mod machine_memory;
pub(crate) mod memory;
pub(crate) mod memory_budget;
pub(crate) mod preflight;
pub(crate) mod repair;
pub(crate) mod scripts;
pub(crate) mod start_error;
pub(crate) mod threads;
pub(crate) mod topology;
pub(crate) mod tuning;

use core::ops::ControlFlow;
use core::time::Duration;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use flume::Sender;
use rondo_protocol::causality::{ActorId, Incarnation};
use rondo_protocol::hot_keys::Hottest;
use rondo_protocol::node::ShardIndex;
use rondo_protocol::topology::DurableState;
use rondo_storage::{DiskCondition, Keyring, NodeDir, Wound, write_topology};

use crate::config::NodeConfig;
use crate::join::FoundingOrder;
use crate::limits::STOP_WITHIN;
use crate::net::{ListenerKind, Port};
use crate::runtime::{Executor, ThreadDisk};
use crate::shard::cache_limit::CacheLimit;
use crate::shard::executor::{ExecutorParts, run_shard};
use crate::shard::free_space::SpaceWatch;
use crate::shard::mesh::{Inbox, Mesh, WaitForRoom};
use crate::shard::reactor::ReactorParts;
use crate::status::Phase;
use crate::status::watch::ShardWatch;
use boot::OpenShard;
use directory::{OnStep, StartStep};
use hold_watch::HoldWatch;
use local_node::LocalNode;
use machine_memory::MemoryWatch;
use memory::MemoryBound;
use preflight::{check_descriptors, preflight};
use rondo_driver::ShardJob;
use rondo_driver::limits::STOP_TRIES_FOR;
use scripts::ScriptThread;
use start_error::{ShardFailure, StartError, contradiction};
use topology::{Outlook, StartTopology, TopologyTask};

/// The time between two checks for unanswered requests while the node drains.
const DRAIN_LOOK_INTERVAL: Duration = Duration::from_millis(2);
/// How long to wait for the error report of a shard's executor that has exited.
const FAILURE_REPORT_LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stopped {
    /// True if all acknowledged writes are durable and the data directory is marked as cleanly shut down. At the next
    /// start, the node then keeps its incarnation number, which is part of its version IDs.
    pub is_clean: bool,
    /// The number of requests that were still unanswered when the time limit for draining expired.
    pub cut_short: usize,
    /// The number of shards that did not stop and were abandoned, for example because of a hung disk.
    pub left: usize,
}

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
    /// Handles of the threads that monitor the shards' file systems; dropping them ends the threads.
    spaces: Vec<SpaceWatch>,
    /// Handle of the thread that checks the data directory's lock; dropping it ends the thread.
    _hold_watch: HoldWatch,
    /// Handle of the thread that monitors the machine's memory; dropping it ends the thread.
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
    /// Locks the data directory, recovers every shard and starts the executors. Returns when all of them are serving.
    ///
    /// Call it from a thread that is not pinned, because the store threads inherit its CPU affinity.
    pub fn start(config: NodeConfig) -> Result<Node, StartError> {
        let (_, no_orders) = flume::bounded(0);
        Node::start_watched(config, &|_| ControlFlow::Continue(()), &no_orders)
    }

    /// Like [`Node::start`], but reports its progress to `on_step`. While the node waits to join a cluster, an
    /// operator's command received on `orders` can make it create a new cluster instead.
    pub fn start_watched(
        mut config: NodeConfig,
        on_step: OnStep<'_>,
        orders: &flume::Receiver<FoundingOrder>,
    ) -> Result<Node, StartError> {
        local_node::check(&config)?;
        preflight(&config)?;
        let StartTopology { durable_state, is_founding, order, tls } = topology::find(&mut config, on_step, orders)?;
        let (topology, members) = (&durable_state.topology, durable_state.topology.members.len());
        check_descriptors(&config, members)?;
        let mut directory = directory::open(&config, topology.cluster_id, on_step)?;
        let own = topology::own_entry(&durable_state, &config.name)?;
        if own.rack != config.rack {
            let (name, rack) = (&own.name, &config.rack);
            tracing::warn!(
                known = own.rack,
                "{name} is configured for rack {rack}, but the cluster has it in another rack; to move it, run: rondo \
                 cluster set-rack {name} {rack}"
            );
        }
        let view = topology.view(own.id()).map_err(|error| contradiction(error.to_string()))?;
        write_topology(directory.path(), directory.keyring(), &durable_state.encode())?;
        // Answer the operator's command that founded the cluster, if any. Ignore a failed send, because the operator
        // may have stopped waiting.
        order.into_iter().for_each(|order| drop(order.try_send(Ok(topology.clone()))));
        if on_step(StartStep::Recovering).is_break() {
            return Err(StartError::Interrupted);
        }
        let has_one_copy = members == 1 || topology.keyspaces.iter().all(|keyspace| keyspace.replicas == 1);
        let open = boot::open_shards(&config, &directory, is_founding || has_one_copy)?;
        if open.iter().any(|shard| shard.recovered.report.has_lost()) {
            directory::renew_incarnation(&mut directory)?;
        }
        directory.set_started();
        let (clients, listen) = boot::listen_on_each(config.listen, &config.listen_beside)?;
        let (peers, peer_listen) = boot::listen_on_each(config.peer_listen, &config.peer_listen_beside)?;
        let redis = config.redis.as_ref().map(boot::listen_for_redis).transpose()?.flatten();
        let (redis, redis_listen) = redis.unzip();
        let local = Arc::new(LocalNode::new(&config, topology, own, (listen, peer_listen, redis_listen), tls));
        let shards = open.len();
        let (mesh, inboxes) = Mesh::new(shards);
        let watch = |shard| SpaceWatch::start(shard, directory.shard_path(shard as u16), config.disk_free_min_bytes);
        let spaces = (0..shards).map(watch).collect::<Result<Vec<_>, _>>().map_err(StartError::Thread)?;
        let (failed, failures) = flume::unbounded();
        let shared_spaces = spaces.iter().map(|watch| Arc::clone(&watch.space)).collect();
        let hold_watch = HoldWatch::start(Arc::clone(directory.hold()), shared_spaces, failed.clone());
        let _hold_watch = hold_watch.map_err(StartError::Thread)?;
        let memory_watch = MemoryWatch::start(config.cache_sizing).map_err(StartError::Thread)?;
        let outlook = Arc::new(Outlook::new(view, Arc::clone(&config.certificate)));
        let (tasks, wanted) = flume::unbounded();
        let (data, shared, ways) =
            ((directory.path().to_owned(), config.keyring()), Arc::clone(&outlook), mesh.again());
        let node = (local.node, durable_state.disk, durable_state.replaces);
        let keep = move || topology::keep(data, node, shared, ways, &wanted);
        thread::Builder::new().name("topology".to_owned()).spawn(keep).map_err(StartError::Thread)?;
        let scripts = ScriptThread::start(mesh.again()).map_err(StartError::Thread)?;
        let ports = [
            (Port::Framed(ListenerKind::Clients), clients),
            (Port::Framed(ListenerKind::Peers), peers),
            (Port::Redis, redis.unwrap_or_default()),
        ];
        let with_port = |(port, listeners): (Port, Vec<TcpListener>)| listeners.into_iter().map(move |it| (port, it));
        let listeners: Vec<_> = ports.into_iter().flat_map(with_port).collect();
        let duplicates = listeners.iter().map(|(_, listener)| listener.try_clone()).collect::<Result<_, _>>();
        let mut node = Node {
            incarnation: directory.identity().incarnation,
            listen,
            peer_listen,
            redis_listen,
            cores: (0..shards).map(|shard| boot::core_of(&config, shard)).collect(),
            lineages: open.iter().map(|shard| shard.recovered.manifest.lineage).collect(),
            disk_id: durable_state.disk,
            watches: (0..shards).map(|_| Arc::new(ShardWatch::new(local.clock.instant()))).collect(),
            mesh,
            listeners: duplicates.map_err(StartError::Thread)?,
            executors: Vec::new(),
            directory,
            failures,
            spaces,
            _hold_watch,
            cache_limit: CacheLimit::new(&config, Arc::clone(&memory_watch.headroom)),
            _memory_watch: memory_watch,
            life: Arc::default(),
            memory_bound: MemoryBound::of(&config).total(),
            outlook,
            durable_state: Some(durable_state),
            tasks,
            scripts,
            local,
        };
        match node.start_executors(open, inboxes, listeners, &failed) {
            Ok(()) => Ok(node),
            Err(error) => {
                node.stop(Duration::ZERO);
                Err(error)
            }
        }
    }

    /// Sets or clears the health warning that this node has no cluster key (shared secret) in common with other
    /// members.
    pub fn set_key_apart(&self, is_apart: bool) {
        self.local.is_key_apart.store(is_apart, std::sync::atomic::Ordering::Relaxed);
    }

    /// Records the age of the last complete backup, which the node reports in its status and to clients.
    pub fn set_backup_age(&self, age: rondo_protocol::topology::BackupAge) {
        for (stored, time) in self.local.backup_age.iter().zip([age.good_at, age.overdue_at]) {
            stored.store(time, std::sync::atomic::Ordering::Relaxed);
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
            self.mesh.run(shard, WaitForRoom::Briefly, move |reactor| reactor.driver.run(job));
        }
    }

    /// Returns each shard's most requested keys of the last minute, in shard order. Returns `None` if a shard does not
    /// answer in time.
    pub fn hottest_keys(&self) -> Option<Vec<Hottest>> {
        self.ask_each(|reactor| reactor.driver.core().hot_keys().hottest(reactor.now.instant))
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

    /// The channel that reports shards that end unexpectedly.
    pub fn failures(&self) -> &flume::Receiver<ShardFailure> {
        &self.failures
    }

    /// Makes the node report the phase [`Phase::Draining`], and with it that it is not ready. It serves as usual until
    /// [`Node::drain`].
    pub fn announce_stop(&self) {
        self.life.is_draining.store(true, Ordering::Release);
    }

    /// True from [`Node::announce_stop`] or [`Node::drain`] on.
    pub fn is_stop_announced(&self) -> bool {
        self.life.is_draining.load(Ordering::Acquire)
    }

    /// Refuses new connections and requests, then waits until the requests in progress are answered or `limit` has
    /// passed. Returns the number still unanswered. The node keeps serving peers until [`Node::stop`].
    pub fn drain(&self, limit: Duration) -> usize {
        self.announce_stop();
        self.watches.iter().for_each(|watch| watch.order(rondo_driver::ShardPhase::Draining));
        for listener in &self.listeners {
            // Shutting the listener down wakes the accepting task, which then exits. Ignore errors, because it may have
            // exited already.
            let _ = rustix::net::shutdown(listener, rustix::net::Shutdown::Both);
        }
        let until = self.local.clock.instant() + limit;
        while self.unanswered() > 0 && self.local.clock.instant() < until && self.phase() != Phase::Failed {
            thread::sleep(DRAIN_LOOK_INTERVAL);
        }
        self.watches.iter().map(|watch| watch.in_flight()).sum()
    }

    /// Stops the node. Waits up to `limit` for requests in progress, then makes everything durable, closes every
    /// connection and joins the executor threads.
    pub fn stop(self, limit: Duration) -> Stopped {
        let cut_short = self.drain(limit);
        self.life.is_stopping.store(true, Ordering::Release);
        self.watches.iter().for_each(|watch| watch.order(rondo_driver::ShardPhase::Stopping));
        let wanted = self.watches.len();
        let began = self.local.clock.instant();
        while self.executors.iter().any(|executor| !executor.is_finished()) {
            let waited = self.local.clock.instant() - began;
            let is_vain = STOP_TRIES_FOR <= waited && self.only_stalled_shards_are_left();
            if is_vain || STOP_WITHIN <= waited {
                break;
            }
            thread::sleep(DRAIN_LOOK_INTERVAL);
        }
        let left = self.log_unfinished_shards();
        let ended = self.executors.into_iter().filter(JoinHandle::is_finished);
        let durable = ended.map(|executor| executor.join().unwrap_or(false));
        let is_durable = durable.filter(|durable| *durable).count() == wanted;
        let is_clean = is_durable && mark_clean(self.directory);
        Stopped { is_clean, cut_short, left }
    }

    /// True if every shard that has not stopped yet is waiting for a hung disk.
    fn only_stalled_shards_are_left(&self) -> bool {
        let left = self.executors.iter().zip(&self.watches).filter(|(executor, _)| !executor.is_finished());
        left.map(|(_, watch)| watch.report().disk.condition).all(|condition| condition == DiskCondition::Stalled)
    }

    /// Returns the number of shards that have not stopped, and logs an error if there are any.
    fn log_unfinished_shards(&self) -> usize {
        let shards = self.executors.iter().filter(|executor| !executor.is_finished()).count();
        match shards {
            0 => {}
            _ if self.only_stalled_shards_are_left() => tracing::error!(
                shards,
                "the disk is not responding; stopping without the blocked shards. Acknowledged writes are on disk. The \
                 process exits when the kernel releases its threads"
            ),
            _ => tracing::error!(shards, "some shards did not stop; exiting without waiting for them"),
        }
        shards
    }

    fn start_executors(
        &mut self,
        open: Vec<OpenShard>,
        inboxes: Vec<Inbox>,
        mut listeners: Vec<(Port, TcpListener)>,
        failed: &flume::Sender<ShardFailure>,
    ) -> Result<(), StartError> {
        let (ready, readies) = flume::unbounded();
        for ((open, inbox), index) in open.into_iter().zip(inboxes).zip(0..) {
            let shard = ShardIndex(index);
            let directory = self.directory.shard_path(index);
            let start_disk = |role| {
                ThreadDisk::start(&directory, self.keyring().clone(), &format!("{role}-{index}"))
                    .map_err(StartError::Thread)
            };
            let (disk, housekeeping_disk) = (start_disk("disk")?, start_disk("manifest")?);
            let reactor = ReactorParts {
                index: shard,
                local: Arc::clone(&self.local),
                watches: self.watches.clone(),
                mesh: self.mesh.again(),
                tasks: self.tasks.clone(),
                scripts: self.scripts.clone(),
                space: Arc::clone(&self.spaces[usize::from(index)].space),
                device: rondo_storage::SharedDevice::of(&directory),
                cache_limit: self.cache_limit.clone(),
            };
            let parts = ExecutorParts {
                reactor,
                view: self.view(),
                durable_state: self.durable_state.take(),
                actor: ActorId { node: self.local.node, incarnation: Incarnation(self.incarnation) },
                directory,
                disk,
                housekeeping_disk,
                open,
                inbox,
                listeners: core::mem::take(&mut listeners),
                ready: ready.clone(),
            };
            self.executors.push(self.start_executor(shard, parts, failed.clone())?);
        }
        drop(ready);
        self.await_ready(&readies)
    }

    /// Starts the executor of one shard, and a second thread that waits for the executor to exit. The second thread is
    /// needed because glommio reports an executor's error only to the thread that joins it.
    fn start_executor(
        &self,
        shard: ShardIndex,
        parts: ExecutorParts,
        failed: flume::Sender<ShardFailure>,
    ) -> Result<JoinHandle<bool>, StartError> {
        let name = format!("shard-{}", shard.0);
        let core = self.cores[usize::from(shard.0)];
        let executor = Executor::spawn(&name, core, move || run_shard(parts)).map_err(StartError::Thread)?;
        let life = Arc::clone(&self.life);
        let watch = move || {
            let ended = executor.join();
            if !life.is_stopping.load(Ordering::Acquire) {
                life.has_failed.store(true, Ordering::Release);
                let reason = ended.as_ref().err().cloned().unwrap_or_else(|| "it returned".to_owned());
                tracing::error!(shard = shard.0, reason, "a shard's thread exited unexpectedly");
                // Ignore a failed send: if the receiver is gone, the node is already shutting down.
                let _ = failed.send(ShardFailure { shard, reason });
            }
            ended.unwrap_or(false)
        };
        thread::Builder::new().name(format!("watch-{}", shard.0)).spawn(watch).map_err(StartError::Thread)
    }

    fn await_ready(&self, readies: &flume::Receiver<ShardIndex>) -> Result<(), StartError> {
        let mut missing = self.watches.len();
        while missing > 0 {
            match readies.recv() {
                Ok(_) => missing -= 1,
                Err(flume::RecvError::Disconnected) => return Err(self.first_failure()),
            }
        }
        Ok(())
    }

    /// Waits for the first failure report of an executor, and converts it to a startup error.
    fn first_failure(&self) -> StartError {
        match self.failures.recv_timeout(FAILURE_REPORT_LIMIT) {
            Ok(ShardFailure { shard, reason }) => StartError::Executor { shard, reason },
            Err(_) => StartError::Executor {
                shard: ShardIndex(0),
                reason: "the thread exited without reporting a reason".to_owned(),
            },
        }
    }

    fn unanswered(&self) -> usize {
        let of_one = |watch: &Arc<ShardWatch>| if watch.is_draining() { watch.in_flight() } else { 1 };
        self.watches.iter().map(of_one).sum()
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

fn mark_clean(directory: NodeDir) -> bool {
    match directory.close_clean() {
        Ok(()) => true,
        Err(error) => {
            tracing::error!(
                %error,
                "cannot record a clean shutdown in the data directory; the next start treats this shutdown as a crash"
            );
            false
        }
    }
}
