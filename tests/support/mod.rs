//! Runs real nodes for tests. Each node is a separate process with its own directory, and each cluster has its own
//! loopback address.
//!
//! A test owns its cluster: when the test ends for any reason, the cluster's processes are killed by their process ids.

pub mod account;
pub mod archive;
pub mod backup;
pub mod browser;
pub mod certificates;
pub mod dev;
pub mod faulty_s3;
pub mod grpc;
pub mod http;
pub mod python;
pub mod redis;
pub mod s3;
pub mod shell;
pub mod switch;
pub mod users;
pub mod watched_cluster;

use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use rondo_client::blocking::Client;
pub use rondo_test_common::{SOON, eavesdrop, eventually, http, http_get, prometheus, raw, skip};
use rustix::net::{AddressFamily, SocketType};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

/// The settings of a keyspace whose keys are registers.
pub const REGISTERS: &str = "[[keyspace]]\nname = \"registers\"\npolicy = \"register\"\n";

/// Settings for a node with a small memory bound: 24 MiB of memtables, caches and filters, plus what its few client
/// connections can use.
pub const SMALL: &str = "memtable-mib = 4\ncache-mib = 8\nstore-cache-mib = 8\nfilter-mib = 4\nconnections-max = 100\n";
/// Default memory settings for test nodes. Without them, each node would take half of the machine's memory.
const MODEST: &str = "cache-mib = 64\nfilter-mib = 64\n";

/// The number of virtual nodes in a multi-node test cluster, unless its settings specify `vnode-bits`. It is small
/// because nodes must compare every virtual node before they are in sync.
pub const VNODES: u32 = 32;

/// The flag with which test nodes stop without waiting for load balancers. Released programs do not know it.
const UNREADY_SECONDS: &str = "--unready-seconds";

/// The mount point of the cgroup v1 freezer. Only cgroup v1 can freeze individual threads.
const FREEZER: &str = "/sys/fs/cgroup/freezer";

thread_local! {
    /// The password with which this test's `rondo` commands log in. `None` until `TestCluster::log_in` is called.
    static LOGIN: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// A cluster of node processes for a test. The nodes are numbered from 0, and each is in its own rack.
pub struct TestCluster {
    pub directory: TempDir,
    nodes: Vec<TestNode>,
}

/// One node of a test cluster: its command line, its addresses, and its process if it is running.
pub struct TestNode {
    /// The executable to start. It defaults to the binary under test.
    pub program: PathBuf,
    arguments: Vec<String>,
    log: PathBuf,
    child: Option<Child>,
    pub client: SocketAddr,
    pub peer: SocketAddr,
    /// The address of the admin HTTP port.
    pub admin: SocketAddr,
    pub http: SocketAddr,
    /// The address of the Redis port.
    pub redis: SocketAddr,
}

impl TestCluster {
    /// Starts a cluster of `count` nodes with `shards` shards each, and waits until they are ready and in sync.
    pub fn start(count: usize, shards: usize) -> TestCluster {
        TestCluster::start_with(count, shards, "")
    }

    /// Like `start`, but adds the lines in `settings` to each node's configuration.
    pub fn start_with(count: usize, shards: usize, settings: &str) -> TestCluster {
        let mut cluster = TestCluster::lay_out(count, shards);
        cluster.configure(settings);
        cluster.found();
        cluster
    }

    /// Launches all nodes for the first time, forms a cluster from them, and waits until they are ready and in sync.
    pub fn found(&mut self) {
        self.nodes.iter_mut().for_each(TestNode::launch);
        self.init();
    }

    /// Forms a cluster from the running nodes, which must be new and waiting to join. Waits until they are ready and in
    /// sync.
    pub fn init(&self) {
        if 1 < self.nodes.len() {
            let order = || http(self.nodes[0].admin, "POST /admin/cluster/init", "", "");
            let mut answer = None;
            let is_founded = eventually(|| {
                answer = order();
                answer.as_ref().is_some_and(|(status, _)| *status == 200)
            });
            assert!(is_founded, "{answer:?}; log of the first node:\n{}", self.nodes[0].log());
        }
        self.nodes.iter().filter(|node| node.child.is_some()).for_each(TestNode::wait_until_ready);
        self.wait_until_in_sync();
    }

    /// Prepares five nodes, and starts the first three as a cluster. The other two are configured to join it, but not
    /// started.
    pub fn three_of_five() -> TestCluster {
        let mut cluster = TestCluster::lay_out(5, 1);
        cluster.configure("vnode-bits = 7\n"); // Enough for even shares of five nodes.
        let first = [0, 1, 2].map(|index| cluster.nodes[index].peer.to_string()).join(",");
        (0..5).for_each(|index| cluster.node(index).set("--join", &first));
        (0..3).for_each(|index| cluster.node(index).launch());
        cluster.init();
        cluster
    }

    /// Chooses addresses and directories without starting anything.
    pub fn lay_out(count: usize, shards: usize) -> TestCluster {
        TestCluster::lay_out_at(&vec![own_loopback_address(); count], shards)
    }

    /// Like `lay_out`, but with one node at each of the addresses in `hosts`.
    pub fn lay_out_at(hosts: &[Ipv4Addr], shards: usize) -> TestCluster {
        let directory = TempDir::new().expect("a temporary directory");
        let count = hosts.len();
        let addresses = |index: usize| {
            let port = 7600 + 10 * index as u16;
            [port, port + 1, port + 2, port + 3, port + 4].map(|port| SocketAddr::from((hosts[index], port)))
        };
        let join: Vec<String> = (0..count).map(|index| addresses(index)[1].to_string()).collect();
        let config = directory.path().join("keyspaces.toml");
        let ring = if 1 < count { small_ring() } else { String::new() };
        std::fs::write(&config, ring + MODEST + "[[keyspace]]\nname = \"carts\"\npolicy = \"siblings\"\n")
            .expect("config is written");
        let nodes = (0..count)
            .map(|index| {
                let [client, peer, admin, http, redis] = addresses(index);
                let arguments = [
                    ("--config", config.display().to_string()),
                    ("--name", format!("n{index}")),
                    ("--rack", format!("r{index}")),
                    ("--data", directory.path().join(format!("n{index}")).display().to_string()),
                    ("--listen", client.to_string()),
                    ("--peer-listen", peer.to_string()),
                    ("--admin-listen", admin.to_string()),
                    ("--http-listen", http.to_string()),
                    ("--redis-listen", redis.to_string()),
                    ("--shards", shards.to_string()),
                    (UNREADY_SECONDS, "0".to_owned()),
                ];
                let join = (1 < count).then(|| ("--join", join.join(",")));
                let arguments = arguments.into_iter().chain(join).flat_map(|(flag, value)| [flag.to_owned(), value]);
                TestNode {
                    program: env!("CARGO_BIN_EXE_rondo").into(),
                    arguments: std::iter::once("serve".to_owned()).chain(arguments).collect(),
                    log: directory.path().join(format!("n{index}.log")),
                    child: None,
                    client,
                    peer,
                    admin,
                    http,
                    redis,
                }
            })
            .collect();
        TestCluster { directory, nodes }
    }

    /// Adds lines to the configuration of all nodes. Call it before starting them.
    pub fn configure(&self, settings: &str) {
        let config = self.directory.path().join("keyspaces.toml");
        let mut keyspaces = std::fs::read_to_string(&config).expect("config is there");
        if settings.contains("vnode-bits") {
            keyspaces = keyspaces.replace(&small_ring(), "");
        }
        if ["cache-mib", "filter-mib", "memory"].iter().any(|key| settings.contains(key)) {
            keyspaces = keyspaces.replace(MODEST, "");
        }
        // Insert `settings` after the top-level keys: it may end in a TOML table, which would capture any keys that
        // follow it.
        let (keys, tables) = keyspaces.split_at(keyspaces.find("[[keyspace]]").expect("there is a keyspace"));
        std::fs::write(&config, format!("{keys}{settings}{tables}")).expect("config is written");
    }

    /// Returns the node with this index.
    pub fn node(&mut self, index: usize) -> &mut TestNode {
        &mut self.nodes[index]
    }

    /// Waits until all running nodes are in sync, and returns how long that took.
    pub fn wait_until_in_sync(&self) -> Duration {
        let began = Instant::now();
        let running = || self.nodes.iter().filter(|node| node.child.is_some());
        let are_in_sync = eventually(|| running().all(TestNode::is_in_sync));
        let standing = |node: &TestNode| ["vnodes_wounded", "pairs_behind"].map(|what| node.repair(what));
        assert!(are_in_sync, "wounded vnodes and pairs behind: {:?}", running().map(standing).collect::<Vec<_>>());
        began.elapsed()
    }

    /// All nodes, in index order.
    pub fn nodes(&self) -> &[TestNode] {
        &self.nodes
    }

    /// The client addresses of all nodes.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.client.to_string()).collect()
    }

    /// Connects a client, with all nodes as seed addresses.
    pub fn connect(&self) -> Client {
        Client::connect(&self.addresses()).expect("a node answers")
    }

    /// Stores a value in the default keyspace.
    pub fn put(&self, key: &str, value: &str) {
        let output = self.rondo(&["put", key, value]);
        assert!(output.status.success(), "{key}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Creates a user with all rights through the first node's admin socket. This test's later `rondo` commands log in
    /// as that user.
    pub fn log_in(&self) {
        let socket = self.directory.path().join("n0/admin.sock").display().to_string();
        let created = rondo(&["user", "create", "tester", "--admin", "--admin-port", &socket]);
        assert!(created.status.success(), "{created:?}");
        let password = String::from_utf8(created.stdout).expect("text").trim_end().to_owned();
        LOGIN.set(Some(password));
    }

    /// The password of the user that `log_in` created.
    pub fn password(&self) -> String {
        LOGIN.with_borrow(Clone::clone).expect("somebody has logged in")
    }

    /// Runs a client command of the binary against all nodes.
    pub fn rondo(&self, arguments: &[&str]) -> Output {
        rondo(&[arguments, &["--addr", &self.addresses().join(",")]].concat())
    }

    /// Runs the operations through `rondo batch`, and returns their results in the same order.
    pub fn batch(&self, operations: impl Iterator<Item = Value>) -> Vec<Value> {
        let file = self.directory.path().join("operations");
        std::fs::write(&file, operations.map(|operation| format!("{operation}\n")).collect::<String>())
            .expect("written");
        let output = self.rondo(&["batch", file.to_str().expect("the path is text")]);
        let answers = String::from_utf8(output.stdout).expect("JSON is text");
        answers.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }

    /// Simulates bit rot: flips one bit of `value` in the write-ahead log of the first node, which must be stopped.
    pub fn rot(&self, value: &str) {
        let log = self.directory.path().join("n0/layout-0001/shard-000/wal");
        for segment in std::fs::read_dir(log).expect("a log").map(|file| file.expect("a segment").path()) {
            let mut bytes = std::fs::read(&segment).expect("readable");
            if let Some(at) = bytes.windows(value.len()).position(|window| window == value.as_bytes()) {
                bytes[at] ^= 1;
                return std::fs::write(&segment, bytes).expect("writable");
            }
        }
        panic!("{value} is not in the log");
    }
}

impl TestNode {
    /// The node's command-line arguments, starting with `serve`.
    pub fn arguments(&self) -> &[String] {
        &self.arguments
    }

    /// Sets or replaces the value of a command-line flag for the node's next start.
    pub fn set(&mut self, flag: &str, value: &str) {
        match self.arguments.iter().position(|argument| argument == flag) {
            Some(place) => self.arguments[place + 1] = value.to_owned(),
            None => self.arguments.extend([flag.to_owned(), value.to_owned()]),
        }
    }

    /// Removes a flag and its value from the node's command line, for running a version that does not support the flag.
    pub fn unset(&mut self, flag: &str) {
        if let Some(place) = self.arguments.iter().position(|argument| argument == flag) {
            self.arguments.drain(place..place + 2);
        }
    }

    /// The process id of the running node.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("the node runs").id()
    }

    /// Stops the node gracefully with SIGTERM, and asserts that it exits successfully.
    pub fn stop(&mut self) {
        self.signal(Signal::TERM);
        let status = self.wait();
        assert!(status.success(), "it did not stop well: {status}; its log:\n{}", self.log());
    }

    /// Starts the node's process without waiting for it to become ready.
    pub fn launch(&mut self) {
        self.launch_under(&[]);
    }

    /// Like `launch`, but through a wrapper: the node's command line is appended to `program`, which must exec it.
    pub fn launch_under(&mut self, program: &[&str]) {
        let own = self.program.to_str().expect("the path is text");
        let mut arguments = self.arguments.clone();
        if own != env!("CARGO_BIN_EXE_rondo")
            && let Some(place) = arguments.iter().position(|argument| argument == UNREADY_SECONDS)
        {
            arguments.drain(place..place + 2);
        }
        let command = [program, &[own]].concat();
        let log = std::fs::OpenOptions::new().create(true).append(true).open(&self.log).expect("log file opens");
        let child = Command::new(command[0])
            .args(&command[1..])
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("log file is shared"))
            .stderr(log)
            .spawn()
            .expect("the rondo binary starts");
        self.child = Some(child);
    }

    /// Starts the stopped node again, and waits until it is ready.
    pub fn restart(&mut self) {
        self.launch();
        self.wait_until_ready();
    }

    /// Waits until `/health/ready` reports that the node is ready, without mentioning any unreachable peer.
    pub fn wait_until_ready(&self) {
        let ready = Some((200, "ready\n".to_owned()));
        let is_ready = eventually(|| http_get(self.admin, "/health/ready") == ready);
        assert!(is_ready, "node did not become ready; its log:\n{}", self.log());
    }

    pub fn lose_disk(&mut self) {
        let place = self.arguments.iter().position(|argument| argument == "--data").expect("it has a directory");
        std::fs::remove_dir_all(&self.arguments[place + 1]).expect("the directory goes");
    }

    /// Returns the repair statistic `what` from `/status`, summed over all shards, or `None` if the node does not
    /// answer.
    pub fn repair(&self, what: &str) -> Option<u64> {
        http_json(self.admin, "/status")?["shards"]
            .as_array()?
            .iter()
            .map(|shard| shard["healing"][what].as_u64())
            .sum()
    }

    /// True if the node is missing no data, and has compared its data with every other replica since either of them was
    /// last offline.
    pub fn is_in_sync(&self) -> bool {
        http_get(self.admin, "/health/in-sync") == Some((200, "in sync\n".to_owned()))
    }

    /// Returns the node's log output so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Runs a `rondo` command against this node's admin port.
    pub fn order(&self, words: &[&str]) -> Output {
        rondo(&[words, &["--admin-port", &self.admin.to_string()]].concat())
    }

    pub fn signal(&self, signal: Signal) {
        send(self.pid(), signal);
    }

    /// Kills the node with SIGKILL, and waits for it to exit.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        let status = self.wait();
        assert_eq!(status.signal(), Some(9));
    }

    /// Waits for the node's process to exit, without signalling it, and returns the exit status.
    pub fn wait(&mut self) -> ExitStatus {
        let status = end_of(self.child.as_mut().expect("the node runs"));
        let status = status.unwrap_or_else(|| panic!("the node did not end; its log:\n{}", self.log()));
        self.child = None;
        status
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// A mounted file system that is unmounted on drop.
pub struct Mount(PathBuf);

impl Mount {
    /// Mounts a tmpfs at `place`. Returns `None` if this user is not permitted to mount.
    pub fn tmpfs(place: &Path, options: &str) -> Option<Mount> {
        Mount::new(place, &["-t", "tmpfs", "-o", options, "rondo-test"])
    }

    /// Mounts a ramfs, which reports no sizes. Returns `None` if this user is not permitted to mount.
    pub fn ramfs(place: &Path) -> Option<Mount> {
        Mount::new(place, &["-t", "ramfs", "rondo-test"])
    }

    /// Mounts the file system on `device`. Returns `None` if that is not permitted or not supported.
    pub fn device(device: &str, place: &Path) -> Option<Mount> {
        Mount::new(place, &[device])
    }

    /// Bind-mounts `directory` at `place`. Returns `None` if this user is not permitted to mount.
    pub fn bind(directory: &Path, place: &Path) -> Option<Mount> {
        Mount::new(place, &["--bind", directory.to_str().expect("the path is text")])
    }

    fn new(place: &Path, what: &[&str]) -> Option<Mount> {
        std::fs::create_dir_all(place).expect("made");
        let mounted = Command::new("mount").args(what).arg(place).output();
        mounted.is_ok_and(|output| output.status.success()).then(|| Mount(place.to_owned()))
    }

    pub fn remount(&self, options: &str) {
        let status = Command::new("mount").args(["-o", &format!("remount,{options}")]).arg(&self.0).status();
        assert!(status.expect("mount starts").success());
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// A guard that keeps one thread of another process frozen until it is dropped.
pub struct FrozenThread {
    group: PathBuf,
    thread: String,
}

impl FrozenThread {
    /// Freezes the thread called `name`; `None` where that is not possible.
    pub fn freeze(process: u32, name: &str) -> Option<FrozenThread> {
        let threads = std::fs::read_dir(format!("/proc/{process}/task")).expect("the process runs");
        let is_meant =
            |thread: &PathBuf| std::fs::read_to_string(thread.join("comm")).is_ok_and(|found| found.trim() == name);
        let thread =
            threads.filter_map(|thread| Some(thread.ok()?.path())).find(is_meant).expect("a thread of that name");
        let thread = thread.file_name().expect("a number").to_string_lossy().into_owned();
        let group = PathBuf::from(FREEZER).join(format!("rondo-{thread}"));
        std::fs::create_dir(&group).ok()?;
        let frozen = FrozenThread { group, thread };
        std::fs::write(frozen.group.join("tasks"), &frozen.thread).ok()?;
        std::fs::write(frozen.group.join("freezer.state"), "FROZEN").ok()?;
        Some(frozen)
    }
}

impl Drop for FrozenThread {
    fn drop(&mut self) {
        let _ = std::fs::write(self.group.join("freezer.state"), "THAWED");
        let _ = std::fs::write(PathBuf::from(FREEZER).join("tasks"), &self.thread);
        let _ = std::fs::remove_dir(&self.group);
    }
}

fn small_ring() -> String {
    format!("vnode-bits = {}\n", VNODES.ilog2())
}

/// Starts the `rondo` binary with its standard input, output and error piped.
pub fn spawn(arguments: &[&str]) -> Child {
    let login = LOGIN.with_borrow(|password| {
        password.as_ref().map(|password| {
            [("RONDO_USER", "tester"), ("RONDO_PASSWORD", password)].map(|(name, value)| (name, value.to_owned()))
        })
    });
    Command::new(env!("CARGO_BIN_EXE_rondo"))
        .envs(login.into_iter().flatten())
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the rondo binary starts")
}

/// Runs the `rondo` binary to completion, and returns its output.
pub fn rondo(arguments: &[&str]) -> Output {
    spawn(arguments).wait_with_output().expect("our own child can be waited for")
}

/// Runs the binary with `--json` and gives its exit code and the object that it printed.
pub fn rondo_json(arguments: &[&str]) -> (i32, Value) {
    let output = rondo(&[arguments, &["--json"]].concat());
    let object = serde_json::from_slice(&output.stdout).unwrap_or(Value::Null);
    assert!(!object.is_null(), "{arguments:?} printed no object: {output:?}");
    (output.status.code().expect("it ended by itself"), object)
}

/// Asserts that a command succeeded, and parses its standard output as JSON.
pub fn json_of(output: &Output) -> Value {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

/// Sends a signal. After SIGSTOP it waits for all threads to stop: each goes on answering until the signal reaches it.
pub fn send(pid: u32, signal: Signal) {
    let process = Pid::from_raw(pid.cast_signed()).expect("a process id is not zero");
    kill_process(process, signal).expect("the process is ours and runs");
    assert!(signal != Signal::STOP || eventually(|| is_stopped(pid)), "process {pid} does not stop");
}

fn is_stopped(pid: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).expect("the process exists");
    let mut statuses = threads.flatten().flat_map(|thread| std::fs::read_to_string(thread.path().join("status")));
    statuses.all(|status| status.contains("State:\tT"))
}

/// Waits for a child process to exit. Returns `None` on timeout.
pub fn end_of(child: &mut Child) -> Option<ExitStatus> {
    let mut status = None;
    eventually(|| {
        status = child.try_wait().expect("our own child can be waited for");
        status.is_some()
    });
    status
}

/// Fetches `path` from a node and parses it as JSON. Returns `None` if the node does not answer with JSON.
pub fn http_json(server: SocketAddr, path: &str) -> Option<Value> {
    serde_json::from_str(&http_get(server, path)?.1).ok()
}

/// Scrapes the node's `/metrics`, and returns the sum of all series of the metric `name`.
pub fn metric(admin: SocketAddr, name: &str) -> f64 {
    metric_in(&http_get(admin, "/metrics").expect("metrics are served").1, name)
}

/// Sums the series of a metric in the scrape `text`. `name` is a metric name, or `NAME{LABEL="VALUE"}` to select series
/// by one label. Panics if no series matches, because that is a mistake in the test.
pub fn metric_in(text: &str, name: &str) -> f64 {
    let (family, label) = name.trim_end_matches('}').split_once('{').unwrap_or((name, ""));
    let series = text.lines().filter(|line| line.split([' ', '{']).next() == Some(family) && line.contains(label));
    let value = |line: &str| line.rsplit(' ').next().and_then(|value| value.parse::<f64>().ok()).expect("a number");
    let values: Vec<f64> = series.map(value).collect();
    assert!(!values.is_empty(), "no metric is called {name}:\n{text}");
    values.iter().sum()
}

/// Connects to `server` from the given local source address instead of the default one.
pub fn connect_from(source: Ipv4Addr, server: SocketAddr) -> TcpStream {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).expect("a socket");
    rustix::net::bind(&socket, &SocketAddr::from((source, 0))).expect("all of 127.0.0.0/8 is ours");
    rustix::net::connect(&socket, &server).expect("the node accepts");
    TcpStream::from(socket)
}

/// Returns an address in 127.0.0.0/8 that no other test uses, so that ports never clash. It is derived from the process
/// id and a counter.
fn own_loopback_address() -> Ipv4Addr {
    static COUNT: AtomicU32 = AtomicU32::new(1);
    let pid = std::process::id();
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    Ipv4Addr::new(127, 1 + (pid % 250) as u8, 1 + (pid / 250 % 250) as u8, 1 + (count % 250) as u8)
}

/// Returns a base port for five nodes whose ports are currently free, and are not given to any other test in this
/// process. If another process takes one of them first, the test fails with a message saying so.
pub fn free_ports() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let bind = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let start = 20_000 + (std::process::id() % 200) as u16 * 60;
    let candidates = std::iter::repeat_with(|| start + 60 * NEXT.fetch_add(1, Ordering::Relaxed)).take(100);
    let is_free = |base: &u16| (0..5).all(|node| (0..5).all(|port| bind(base + 10 * node + port).is_ok()));
    candidates.into_iter().find(is_free).expect("twenty free ports")
}
