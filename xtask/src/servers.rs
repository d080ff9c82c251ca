//! Starts the servers of a benchmark, waits until they are ready, and stops them on drop.

mod control_group;

use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpStream};
use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use core_affinity::CoreId;
use rondo_test_common::launcher::{Log, Process, wait_until};
use rondo_test_common::node::{is_in_sync, is_ready, series_in, serve_arguments};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::ports::free_address;
pub use control_group::ControlGroup;

/// How long a server may take to answer for the first time.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// How long a server may take to exit.
const ENDS_WITHIN: Duration = Duration::from_secs(30);
/// How long rebalancing or repair may take.
const MOVED_WITHIN: Duration = Duration::from_secs(1800);
/// The last lines of each node's log that an error quotes.
pub const QUOTED_LOG_LINES: usize = 5;

/// A server process that is stopped on drop.
pub struct Server {
    process: Process,
    pub address: SocketAddr,
}

impl Server {
    pub fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Starts a server program that prints its address as its first line.
    pub fn start(program: &Path, arguments: &[&str]) -> Result<Server, String> {
        let mut process = Process::start(Command::new(program).args(arguments).stdout(Stdio::piped()))?;
        let output = process.0.stdout.take().expect("stdout was asked to be piped");
        let mut address = String::new();
        BufReader::new(output).read_line(&mut address).map_err(|error| error.to_string())?;
        let address =
            address.trim().parse().map_err(|error| format!("{} said {address:?}: {error}", program.display()))?;
        Ok(Server { process, address })
    }

    /// Starts Redis or Valkey; `None` if `program` is not installed. With a directory it syncs each write to its log
    /// before it replies; otherwise it has no persistence.
    pub fn like_redis(program: &str, durable_in: Option<&Path>) -> Result<Option<Server>, String> {
        let address = free_address()?;
        let mut command = Command::new(program);
        command
            .args(["--bind", "127.0.0.1", "--port", &address.port().to_string()])
            .args(["--save", "", "--daemonize", "no"])
            .stdout(Stdio::null());
        if let Some(directory) = durable_in {
            // A rewrite of the log runs in another process, whose CPU would not count.
            command.args(["--appendonly", "yes", "--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"]);
            command.arg("--dir").arg(directory);
        }
        // Pin Redis to the same core as the first rondo node. A process inherits the affinity of the thread that starts
        // it.
        let start = || {
            core_affinity::set_for_current(CoreId { id: 0 });
            spawn_if_installed(&mut command, address)
        };
        let started = thread::scope(|scope| scope.spawn(start).join().expect("starting a process does not panic"));
        let Some(server) = started? else { return Ok(None) };
        wait_for(program, || TcpStream::connect(address).is_ok())?;
        Ok(Some(server))
    }

    pub fn is_running(&mut self) -> bool {
        self.process.is_running()
    }

    pub fn signal(&mut self, signal: Signal) -> Result<(), String> {
        // The id of a process that has ended may belong to another one.
        if !self.is_running() {
            return Err(format!("the server at {} has ended", self.address));
        }
        self.process.signal(signal).map_err(|error| error.to_string())
    }

    /// Sends SIGTERM, and waits until the process has ended.
    pub fn stop(&mut self) -> Result<(), String> {
        self.signal(Signal::TERM)?;
        wait_within("the end of a server", ENDS_WITHIN, || !self.is_running())
    }

    /// Kills the process without a clean stop.
    pub fn kill(&mut self) {
        self.process.kill();
    }
}

impl Drop for Server {
    /// Stops the process cleanly first, because only then does it write its profile data for `cargo xtask dist`.
    fn drop(&mut self) {
        let _ = self.stop();
    }
}

pub struct Etcd {
    /// Declared first, so that the nodes stop before their data is deleted.
    pub nodes: Vec<Server>,
    _directory: TempDir,
}

impl Etcd {
    /// Starts a three-node etcd cluster. `None` if etcd is not installed.
    pub fn start() -> Result<Option<Etcd>, String> {
        let directory = TempDir::with_prefix("rondo-bench-").map_err(|error| error.to_string())?;
        let peers = (0..3).map(|_| free_address()).collect::<Result<Vec<_>, _>>()?;
        let all: Vec<String> = (0..).zip(&peers).map(|(index, peer)| format!("e{index}=http://{peer}")).collect();
        let mut etcd = Etcd { nodes: Vec::new(), _directory: directory };
        for (index, peer) in peers.iter().enumerate() {
            let (address, data) = (free_address()?, etcd._directory.path().join(format!("e{index}")));
            let mut command = Command::new("etcd");
            command
                .arg(format!("--data-dir={}", data.display()))
                .args([format!("--name=e{index}"), format!("--initial-cluster={}", all.join(","))])
                .args(["listen-peer-urls", "initial-advertise-peer-urls"].map(|flag| format!("--{flag}=http://{peer}")))
                .args(["listen-client-urls", "advertise-client-urls"].map(|flag| format!("--{flag}=http://{address}")))
                .args(["--logger=zap", "--log-level=error"])
                .stderr(Stdio::null());
            let Some(node) = spawn_if_installed(&mut command, address)? else { return Ok(None) };
            etcd.nodes.push(node);
        }
        for node in &etcd.nodes {
            wait_for("etcd", || http_get(node.address, "/health").is_ok_and(|said| said.contains("\"true\"")))?;
        }
        Ok(Some(etcd))
    }
}

/// Takes an address of a node, and returns the one at which others are to reach it.
pub type PeerRoute = Box<dyn Fn(SocketAddr) -> std::io::Result<SocketAddr> + Sync>;

/// The settings and surroundings of the nodes of a [`Cluster`].
#[derive(Default)]
pub struct ClusterOptions {
    /// The settings file of all nodes. Each node has one shard unless a line sets `shards`.
    pub settings: String,
    /// Runs each node in a control group of its own, which needs root.
    pub memory_mib: Option<u64>,
    /// The CPU quota of each node, in percent of a core. It needs `memory_mib`.
    pub cpu_percent: Option<u64>,
    pub peer_route: Option<PeerRoute>,
    pub client_route: Option<PeerRoute>,
    /// Gives each node a Redis port of its own, whatever the settings say.
    pub has_redis_ports: bool,
}

/// A rondo cluster on loopback.
pub struct Cluster {
    /// The nodes, in order. Declared first, so that they stop before their data is deleted.
    pub nodes: Vec<Server>,
    /// The control group of each node, if their memory is limited.
    groups: Vec<ControlGroup>,
    options: ClusterOptions,
    program: PathBuf,
    /// The command that starts each node.
    commands: Vec<Command>,
    admins: Vec<SocketAddr>,
    /// The peer address of the first node.
    seed: SocketAddr,
    /// The HTTP address of each node.
    pub http_ports: Vec<SocketAddr>,
    /// The Redis address of each node, with [`ClusterOptions::has_redis_ports`].
    pub redis_ports: Vec<SocketAddr>,
    /// The parent of the data directories: `nI` is the directory of node I.
    pub directory: TempDir,
}

impl Cluster {
    /// Starts `count` nodes of `program`, and waits until all are ready.
    pub fn start(program: &Path, count: usize, options: ClusterOptions) -> Result<Cluster, String> {
        let directory = TempDir::with_prefix("rondo-bench-").map_err(|error| error.to_string())?;
        let peers = (0..count).map(|_| free_address()).collect::<Result<Vec<_>, _>>()?;
        let seed = peers[0];
        let (nodes, groups, commands, admins, http_ports, redis_ports) = Default::default();
        let program = program.to_owned();
        let mut cluster =
            Cluster { nodes, groups, options, program, commands, admins, seed, http_ports, redis_ports, directory };
        cluster.write_settings()?;
        for peer in &peers {
            cluster.add(*peer, &peers)?;
        }
        if 1 < count {
            let order = || agent().post(format!("http://{}/admin/cluster/init", cluster.admins[0])).send_empty();
            wait_for("rondo", || order().is_ok()).map_err(|error| cluster.with_logs(error))?;
        }
        cluster.wait_until_ready()?;
        Ok(cluster)
    }

    /// Starts another node and joins it to the cluster. It owns no keys yet.
    pub fn join(&mut self) -> Result<(), String> {
        self.add(free_address()?, &[self.seed])?;
        self.wait_until_ready()
    }

    fn add(&mut self, peer: SocketAddr, join: &[SocketAddr]) -> Result<(), String> {
        let (index, client, admin) = (self.nodes.len(), free_address()?, free_address()?);
        // Assign cores explicitly; by default every node would use the first ones.
        let core = index % thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let log = self.log_of(index).open()?;
        let mut groups = Vec::from_iter(self.options.memory_mib.map(ControlGroup::with_memory).transpose()?);
        if let (Some(memory), Some(percent)) = (groups.first(), self.options.cpu_percent) {
            groups.extend(memory.add_cpu_limit(percent)?);
        }
        let mut command = ControlGroup::command_in(&groups, &self.program);
        self.groups.extend(groups);
        let advertised = self.options.peer_route.as_ref().map(|route| route(peer)).transpose();
        let advertised = advertised.map_err(|error| format!("no route to {peer}: {error}"))?;
        let for_clients = self.options.client_route.as_ref().map(|route| route(client)).transpose();
        let for_clients = for_clients.map_err(|error| format!("no route to {client}: {error}"))?;
        let http = free_address()?;
        let redis = self.options.has_redis_ports.then(free_address).transpose()?;
        command
            .args(serve_arguments(index, &self.data_of(index), [client, peer, admin, http], join))
            .args(advertised.map(|address| format!("--peer-advertise={address}")))
            .args(for_clients.map(|address| format!("--advertise={address}")))
            .args(redis.map(|address| format!("--redis-listen={address}")))
            .arg(format!("--config={}", self.settings_file().display()))
            .stdout(Stdio::null())
            .stderr(log);
        if !self.options.settings.lines().any(|line| line.starts_with("shards = ")) {
            command.args(["--shards=1", &format!("--cores={core}")]);
        }
        self.nodes.push(spawn(&mut command, client)?);
        self.commands.push(command);
        self.admins.push(admin);
        self.http_ports.push(http);
        self.redis_ports.extend(redis);
        Ok(())
    }

    /// Changes a setting for the next start of each node.
    pub fn set(&mut self, name: &str, value: impl Into<toml::Value>) -> Result<(), String> {
        let mut settings: toml::Table =
            self.options.settings.parse().map_err(|error| format!("the settings: {error}"))?;
        settings.insert(name.to_owned(), value.into());
        self.options.settings = settings.to_string();
        self.write_settings()
    }

    fn write_settings(&self) -> Result<(), String> {
        let file = self.settings_file();
        std::fs::write(&file, &self.options.settings).map_err(|error| format!("{}: {error}", file.display()))
    }

    fn settings_file(&self) -> PathBuf {
        self.directory.path().join("settings.toml")
    }

    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Server::pid).collect()
    }

    /// The admin port of the first node.
    pub fn admin(&self) -> SocketAddr {
        self.admins[0]
    }

    pub fn admins(&self) -> &[SocketAddr] {
        &self.admins
    }

    /// The data directory of a node.
    pub fn data_of(&self, index: usize) -> PathBuf {
        self.directory.path().join(format!("n{index}"))
    }

    /// Kills and forgets the nodes from `index` on, which have left the cluster.
    pub fn remove_from(&mut self, index: usize) {
        self.nodes.drain(index..).for_each(|mut node| node.kill());
        self.commands.truncate(index);
        self.admins.truncate(index);
        self.http_ports.truncate(index);
        self.redis_ports.truncate(index);
    }

    /// Starts a node that has ended. Does not wait until it is ready.
    pub fn start_again(&mut self, index: usize) -> Result<(), String> {
        self.nodes[index] = spawn(&mut self.commands[index], self.nodes[index].address)?;
        Ok(())
    }

    /// Kills these nodes at once and restarts them. Returns the time from the restart until all are ready.
    pub fn restart_killed(&mut self, victims: Range<usize>) -> Result<Duration, String> {
        self.nodes[victims.clone()].iter_mut().for_each(Server::kill);
        let began = Instant::now();
        for index in victims {
            self.start_again(index)?;
        }
        self.wait_until_ready()?;
        Ok(began.elapsed())
    }

    /// Kills a node, deletes its data directory and restarts it.
    pub fn lose_disk(&mut self, index: usize) -> Result<(), String> {
        self.nodes[index].kill();
        let lost = self.data_of(index);
        std::fs::remove_dir_all(&lost).map_err(|error| format!("{}: {error}", lost.display()))?;
        self.start_again(index)?;
        self.wait_until_ready()
    }

    /// Whether all nodes report being in sync.
    pub fn is_in_sync(&self) -> bool {
        self.admins.iter().all(|admin| is_in_sync(*admin))
    }

    /// Waits until all nodes are in sync and returns the time that took.
    pub fn wait_until_in_sync(&self) -> Result<Duration, String> {
        let began = Instant::now();
        wait_within("rondo", MOVED_WITHIN, || self.is_in_sync())?;
        Ok(began.elapsed())
    }

    fn wait_until_ready(&self) -> Result<(), String> {
        let all = self.admins.iter().try_for_each(|admin| wait_for("rondo", || is_ready(*admin)));
        all.map_err(|error| self.with_logs(error))
    }

    pub fn log_of(&self, index: usize) -> Log {
        Log(self.directory.path().join(format!("n{index}.log")))
    }

    /// Appends the last lines of each node's log to an error.
    pub fn with_logs(&self, error: String) -> String {
        let mut lines = vec![error];
        for index in 0..self.nodes.len() {
            lines.push(format!("n{index} ({}):", self.program.display()));
            lines.extend(self.log_of(index).last_lines(QUOTED_LOG_LINES).iter().map(|line| format!("    {line}")));
        }
        lines.join("\n")
    }

    /// The client addresses, separated by commas.
    pub fn addresses(&self) -> String {
        self.nodes.iter().map(|node| node.address.to_string()).collect::<Vec<_>>().join(",")
    }
}

pub fn spawn(command: &mut Command, address: SocketAddr) -> Result<Server, String> {
    spawn_if_installed(command, address)?.ok_or_else(|| format!("{} is missing", command.get_program().display()))
}

/// Starts a server. `None` if the program is not installed.
fn spawn_if_installed(command: &mut Command, address: SocketAddr) -> Result<Option<Server>, String> {
    Ok(Process::start_if_installed(command)?.map(|process| Server { process, address }))
}

/// Sends a GET and returns the body. A status of 400 or more is an error.
pub fn http_get(admin: SocketAddr, path: &str) -> Result<String, ureq::Error> {
    agent().get(format!("http://{admin}{path}")).call()?.body_mut().read_to_string()
}

/// The values of a metric of the node at `admin`, one for each set of labels.
pub fn series(admin: SocketAddr, name: &str) -> Vec<f64> {
    series_in(&http_get(admin, "/metrics").unwrap_or_default(), name)
}

fn agent() -> ureq::Agent {
    ureq::Agent::config_builder().proxy(None).timeout_global(Some(Duration::from_secs(5))).build().new_agent()
}

fn wait_for(what: &str, is_there: impl FnMut() -> bool) -> Result<(), String> {
    wait_within(what, READY_WITHIN, is_there)
}

pub fn wait_within(what: &str, bound: Duration, is_there: impl FnMut() -> bool) -> Result<(), String> {
    if wait_until(bound, Duration::from_millis(20), is_there) {
        return Ok(());
    }
    Err(format!("{what} was not ready within {} s", bound.as_secs()))
}
