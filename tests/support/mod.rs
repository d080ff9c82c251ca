//! Real nodes for tests: each a process of its own, on a loopback address of its own, in a directory of its own.
//!
//! A test owns its cluster; when it ends, however it ends, its processes are ended too, by their ids.

pub mod account;
pub mod archive;
mod ask;
pub mod backup;
pub mod browser;
pub mod certificates;
pub mod dev;
pub mod eavesdrop;
pub mod grpc;
pub mod http;
pub mod prometheus;
pub mod python;
#[expect(dead_code, reason = "the tests of `rondo-shards` use the rest")]
pub mod raw;
pub mod redis;
pub mod s3;
pub mod shell;
mod skip;
pub mod switch;
pub mod watched_cluster;

use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};
use std::time::{Duration, Instant};

pub use ask::{SOON, eventually, http, http_get};
use rondo_client::blocking::Client;
use rustix::net::{AddressFamily, SocketType};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
pub use skip::skip;
use tempfile::TempDir;

/// The settings of a keyspace whose keys are registers.
pub const REGISTERS: &str = "[[keyspace]]\nname = \"registers\"\npolicy = \"register\"\n";

/// Settings of a node of 24 MiB of memtables and caches, which may take little more than what its few clients may.
pub const SMALL: &str = "memtable-mib = 4\ncache-mib = 8\nstore-cache-mib = 8\nfilter-mib = 4\nconnections-max = 100\n";
/// The memory of nodes whose test does not set it. They would take half of the machine.
const MODEST: &str = "cache-mib = 64\nfilter-mib = 64\n";

/// Virtual nodes of a cluster of several nodes, unless its settings name `vnode-bits`. Nodes compare each one before they are in sync.
pub const VNODES: u32 = 32;

/// Where threads can be frozen one by one: only the first version of cgroups can.
const FREEZER: &str = "/sys/fs/cgroup/freezer";

thread_local! {
    /// The password of the user as whom commands of this test run, if its cluster has one.
    static LOGIN: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Some nodes, numbered from 0, each in a rack of its own.
pub struct TestCluster {
    pub directory: TempDir,
    nodes: Vec<TestNode>,
}

/// One node: how to start it, and the process if it runs.
pub struct TestNode {
    /// What is started: the binary under test, unless told otherwise.
    pub program: PathBuf,
    arguments: Vec<String>,
    log: PathBuf,
    child: Option<Child>,
    pub client: SocketAddr,
    pub peer: SocketAddr,
    /// Where the admin HTTP answers.
    pub admin: SocketAddr,
    pub http: SocketAddr,
    /// Where Redis clients connect.
    pub redis: SocketAddr,
}

impl TestCluster {
    /// A cluster of `count` nodes of `shards` shards each, which are ready and in sync.
    pub fn start(count: usize, shards: usize) -> TestCluster {
        TestCluster::start_with(count, shards, "")
    }

    /// The same with more lines in the configuration of each node.
    pub fn start_with(count: usize, shards: usize, settings: &str) -> TestCluster {
        let mut cluster = TestCluster::lay_out(count, shards);
        cluster.configure(settings);
        cluster.found();
        cluster
    }

    /// Starts all nodes, which are new, makes them a cluster, and waits until they are ready and in sync.
    pub fn found(&mut self) {
        self.nodes.iter_mut().for_each(TestNode::launch);
        self.init();
    }

    /// Makes those a cluster that run, are new and wait for each other, and waits until they are ready and in sync.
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

    /// Five nodes, of which the first three are a cluster, and run.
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

    /// The same for a node at each of these addresses.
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

    /// Adds lines to the configuration of all nodes, which do not run yet.
    pub fn configure(&self, settings: &str) {
        let config = self.directory.path().join("keyspaces.toml");
        let mut keyspaces = std::fs::read_to_string(&config).expect("config is there");
        if settings.contains("vnode-bits") {
            keyspaces = keyspaces.replace(&small_ring(), "");
        }
        if ["cache-mib", "filter-mib", "memory"].iter().any(|key| settings.contains(key)) {
            keyspaces = keyspaces.replace(MODEST, "");
        }
        // `settings` may end in a table, which would take in the keys that follow it.
        let (keys, tables) = keyspaces.split_at(keyspaces.find("[[keyspace]]").expect("there is a keyspace"));
        std::fs::write(&config, format!("{keys}{settings}{tables}")).expect("config is written");
    }

    /// The node of that number.
    pub fn node(&mut self, index: usize) -> &mut TestNode {
        &mut self.nodes[index]
    }

    /// Waits until all nodes that run are in sync; how long that took.
    pub fn wait_until_in_sync(&self) -> Duration {
        let began = Instant::now();
        let running = || self.nodes.iter().filter(|node| node.child.is_some());
        let are_in_sync = eventually(|| running().all(TestNode::is_in_sync));
        let standing = |node: &TestNode| ["vnodes_wounded", "pairs_behind"].map(|what| node.repair(what));
        assert!(are_in_sync, "wounded vnodes and pairs behind: {:?}", running().map(standing).collect::<Vec<_>>());
        began.elapsed()
    }

    /// All of them, in order.
    pub fn nodes(&self) -> &[TestNode] {
        &self.nodes
    }

    /// The client addresses of all nodes.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.client.to_string()).collect()
    }

    /// A client that knows all of them.
    pub fn connect(&self) -> Client {
        Client::connect(&self.addresses()).expect("a node answers")
    }

    /// Stores a value in the default keyspace.
    pub fn put(&self, key: &str, value: &str) {
        let output = self.rondo(&["put", key, value]);
        assert!(output.status.success(), "{key}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Creates a user with all rights at the first node's admin socket. The commands of this test run as that user from now on.
    pub fn log_in(&self) {
        let socket = self.directory.path().join("n0/admin.sock").display().to_string();
        let created = rondo(&["user", "create", "tester", "--admin", "--admin-port", &socket]);
        assert!(created.status.success(), "{created:?}");
        let password = String::from_utf8(created.stdout).expect("text").trim_end().to_owned();
        LOGIN.set(Some(password));
    }

    /// The password of that user.
    pub fn password(&self) -> String {
        LOGIN.with_borrow(Clone::clone).expect("somebody has logged in")
    }

    /// Runs a client command of the binary against all nodes.
    pub fn rondo(&self, arguments: &[&str]) -> Output {
        rondo(&[arguments, &["--addr", &self.addresses().join(",")]].concat())
    }

    /// Has `rondo batch` do these operations; the answers, in the same order.
    pub fn batch(&self, operations: impl Iterator<Item = Value>) -> Vec<Value> {
        let file = self.directory.path().join("operations");
        std::fs::write(&file, operations.map(|operation| format!("{operation}\n")).collect::<String>())
            .expect("written");
        let output = self.rondo(&["batch", file.to_str().expect("the path is text")]);
        let answers = String::from_utf8(output.stdout).expect("JSON is text");
        answers.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }

    /// Flips a bit of `value` in the log of the first node, which does not run.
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
    /// The arguments it is started with, `serve` first.
    pub fn arguments(&self) -> &[String] {
        &self.arguments
    }

    /// The next start has another value of a flag.
    pub fn set(&mut self, flag: &str, value: &str) {
        match self.arguments.iter().position(|argument| argument == flag) {
            Some(place) => self.arguments[place + 1] = value.to_owned(),
            None => self.arguments.extend([flag.to_owned(), value.to_owned()]),
        }
    }

    /// Takes a flag and its value out, for a version that does not know it.
    pub fn unset(&mut self, flag: &str) {
        if let Some(place) = self.arguments.iter().position(|argument| argument == flag) {
            self.arguments.drain(place..place + 2);
        }
    }

    /// The number of its process.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("the node runs").id()
    }

    /// Ends it in good order.
    pub fn stop(&mut self) {
        self.signal(Signal::TERM);
        let status = self.wait();
        assert!(status.success(), "it did not stop well: {status}; its log:\n{}", self.log());
    }

    /// Starts the process without waiting.
    pub fn launch(&mut self) {
        self.launch_under(&[]);
    }

    /// The same as the last arguments of another program, which becomes the node.
    pub fn launch_under(&mut self, program: &[&str]) {
        let own = self.program.to_str().expect("the path is text");
        let command = [program, &[own]].concat();
        let log = std::fs::OpenOptions::new().create(true).append(true).open(&self.log).expect("log file opens");
        let child = Command::new(command[0])
            .args(&command[1..])
            .args(&self.arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("log file is shared"))
            .stderr(log)
            .spawn()
            .expect("the rondo binary starts");
        self.child = Some(child);
    }

    /// Starts it again and waits until it is ready.
    pub fn restart(&mut self) {
        self.launch();
        self.wait_until_ready();
    }

    /// Waits until `/health/ready` says yes, and nothing of a peer that is out of reach.
    pub fn wait_until_ready(&self) {
        let ready = Some((200, "ready\n".to_owned()));
        let is_ready = eventually(|| http_get(self.admin, "/health/ready") == ready);
        assert!(is_ready, "node did not become ready; its log:\n{}", self.log());
    }

    pub fn lose_disk(&mut self) {
        let place = self.arguments.iter().position(|argument| argument == "--data").expect("it has a directory");
        std::fs::remove_dir_all(&self.arguments[place + 1]).expect("the directory goes");
    }

    /// A number of `/status` that tells how far it has healed, of all shards together; `None` if it does not answer.
    pub fn repair(&self, what: &str) -> Option<u64> {
        http_json(self.admin, "/status")?["shards"]
            .as_array()?
            .iter()
            .map(|shard| shard["healing"][what].as_u64())
            .sum()
    }

    /// Does it lack nothing, and has it compared all it holds with everybody else since either was away?
    pub fn is_in_sync(&self) -> bool {
        http_get(self.admin, "/health/in-sync") == Some((200, "in sync\n".to_owned()))
    }

    /// What it has written to its log so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Runs a command of the binary at the admin port of this node.
    pub fn order(&self, words: &[&str]) -> Output {
        rondo(&[words, &["--admin-port", &self.admin.to_string()]].concat())
    }

    pub fn signal(&self, signal: Signal) {
        send(self.pid(), signal);
    }

    /// `kill -9`.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        let status = self.wait();
        assert_eq!(status.signal(), Some(9));
    }

    /// Waits for the process to end by itself.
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

/// A mount that lasts as long as this.
pub struct Mount(PathBuf);

impl Mount {
    /// A file system in memory at `place`; `None` where this user may not mount.
    pub fn tmpfs(place: &Path, options: &str) -> Option<Mount> {
        Mount::new(place, &["-t", "tmpfs", "-o", options, "rondo-test"])
    }

    /// `directory` a second time, at `place`; likewise.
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

/// A thread of another process that stands still until this is dropped.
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

/// Starts the binary, with both ends of what it hears and says in our hands.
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

/// Runs the binary to its end.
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

/// The object that a command printed; it must have succeeded.
pub fn json_of(output: &Output) -> Value {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

pub fn send(pid: u32, signal: Signal) {
    let pid = Pid::from_raw(pid.cast_signed()).expect("a process id is not zero");
    kill_process(pid, signal).expect("the process is ours and runs");
}

/// Waits until a process ends by itself; `None` if it does not.
pub fn end_of(child: &mut Child) -> Option<ExitStatus> {
    let mut status = None;
    eventually(|| {
        status = child.try_wait().expect("our own child can be waited for");
        status.is_some()
    });
    status
}

/// The JSON that a node has at `path`; `None` if it has none now.
pub fn http_json(server: SocketAddr, path: &str) -> Option<Value> {
    serde_json::from_str(&http_get(server, path)?.1).ok()
}

/// The sum of all series of a metric, as the node's `/metrics` has them now.
pub fn metric(admin: SocketAddr, name: &str) -> f64 {
    metric_in(&http_get(admin, "/metrics").expect("metrics are served").1, name)
}

/// The sum of all series of a metric in `text`, or of those with one label: `NAME{LABEL="VALUE"}`. What is not exported is a
/// mistake of the test, and ends it.
pub fn metric_in(text: &str, name: &str) -> f64 {
    let (family, label) = name.trim_end_matches('}').split_once('{').unwrap_or((name, ""));
    let series = text.lines().filter(|line| line.split([' ', '{']).next() == Some(family) && line.contains(label));
    let value = |line: &str| line.rsplit(' ').next().and_then(|value| value.parse::<f64>().ok()).expect("a number");
    let values: Vec<f64> = series.map(value).collect();
    assert!(!values.is_empty(), "no metric is called {name}:\n{text}");
    values.iter().sum()
}

/// A connection from an address of this machine that is not the usual one.
pub fn connect_from(source: Ipv4Addr, server: SocketAddr) -> TcpStream {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).expect("a socket");
    rustix::net::bind(&socket, &SocketAddr::from((source, 0))).expect("all of 127.0.0.0/8 is ours");
    rustix::net::connect(&socket, &server).expect("the node accepts");
    TcpStream::from(socket)
}

/// An address of 127.0.0.0/8 that no other test uses, so that ports never clash: process id and a count make it.
fn own_loopback_address() -> Ipv4Addr {
    static COUNT: AtomicU32 = AtomicU32::new(1);
    let pid = std::process::id();
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    Ipv4Addr::new(127, 1 + (pid % 250) as u8, 1 + (pid / 250 % 250) as u8, 1 + (count % 250) as u8)
}

/// A base port for five nodes whose ports are free now, and that no other test of this process gets. Somebody else may take one
/// before we do; then the test fails and says so.
pub fn free_ports() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let bind = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let start = 20_000 + (std::process::id() % 200) as u16 * 60;
    let candidates = std::iter::repeat_with(|| start + 60 * NEXT.fetch_add(1, Ordering::Relaxed)).take(100);
    let is_free = |base: &u16| (0..5).all(|node| (0..5).all(|port| bind(base + 10 * node + port).is_ok()));
    candidates.into_iter().find(is_free).expect("twenty free ports")
}
