//! A cluster of real nodes: its layout, its configuration and its founding.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Output;
use std::time::{Duration, Instant};

use rondo_client::blocking::Client;
use rondo_test_common::node::{node_addresses, serve_arguments};
use rondo_test_common::{eventually, http};
use serde_json::Value;
use tempfile::TempDir;

use super::addresses::own_loopback_address;
use super::command::{LOGIN, rondo};
use super::node::{TestNode, UNREADY_SECONDS};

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

/// A cluster of node processes for a test. The nodes are numbered from 0, and each is in its own rack.
pub struct TestCluster {
    /// Declared first, so that the nodes end before their files and logs are deleted.
    nodes: Vec<TestNode>,
    pub directory: TempDir,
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

    /// Like `found`, with only the first `count` nodes. The others are configured to join them, but not started.
    pub fn found_with_first(&mut self, count: usize) {
        let founders: Vec<String> = self.nodes[..count].iter().map(|node| node.peer.to_string()).collect();
        self.nodes.iter_mut().for_each(|node| node.set("--join", &founders.join(",")));
        self.nodes[..count].iter_mut().for_each(TestNode::launch);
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
        self.nodes.iter().filter(|node| node.is_launched()).for_each(TestNode::wait_until_ready);
        self.wait_until_in_sync();
    }

    /// Prepares five nodes, and starts the first three as a cluster. The other two are configured to join it, but not
    /// started.
    pub fn three_of_five() -> TestCluster {
        let mut cluster = TestCluster::lay_out(5, 1);
        cluster.configure("vnode-bits = 7\n"); // Enough for even shares of five nodes.
        cluster.found_with_first(3);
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
        let addresses = |index: usize| node_addresses(hosts[index], index);
        let join: Vec<SocketAddr> = (0..count).map(|index| addresses(index)[1]).collect();
        let config = directory.path().join("keyspaces.toml");
        let ring = if 1 < count { small_ring() } else { String::new() };
        std::fs::write(&config, ring + MODEST + "[[keyspace]]\nname = \"carts\"\npolicy = \"siblings\"\n")
            .expect("config is written");
        let nodes = (0..count)
            .map(|index| {
                let [client, peer, admin, http, redis] = addresses(index);
                let data = directory.path().join(format!("n{index}"));
                let arguments = serve_arguments(index, &data, [client, peer, admin, http], &join);
                let mut node = TestNode::new(arguments, data.with_extension("log"), addresses(index));
                node.set("--config", &config.display().to_string());
                node.set("--redis-listen", &redis.to_string());
                node.set("--shards", &shards.to_string());
                node.set(UNREADY_SECONDS, "0");
                node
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
        let running = || self.nodes.iter().filter(|node| node.is_launched());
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

fn small_ring() -> String {
    format!("vnode-bits = {}\n", VNODES.ilog2())
}
