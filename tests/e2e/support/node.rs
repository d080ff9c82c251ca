//! One real node: its command line, its process and its log.

use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Output, Stdio};

use rondo_test_common::launcher::{Log, Process};
use rondo_test_common::{eventually, node};
use rustix::process::Signal;

use super::command::rondo;
use super::scrape::http_json;
use super::signals::{end_of, is_stopped, send};

/// The flag with which test nodes stop without waiting for load balancers. The first releases do not know it.
pub(super) const UNREADY_SECONDS: &str = "--unready-seconds";

/// One node of a test cluster: its command line, its addresses, and its process if it is running.
pub struct TestNode {
    /// The executable to start. It defaults to the binary under test.
    pub program: PathBuf,
    arguments: Vec<String>,
    log: Log,
    process: Option<Process>,
    pub client: SocketAddr,
    pub peer: SocketAddr,
    /// The address of the admin HTTP port.
    pub admin: SocketAddr,
    pub http: SocketAddr,
    /// The address of the Redis port.
    pub redis: SocketAddr,
}

impl TestNode {
    /// Describes a node without starting it. The addresses are in the order of the fields.
    pub(super) fn new(arguments: Vec<String>, log: PathBuf, addresses: [SocketAddr; 5]) -> TestNode {
        let (program, [client, peer, admin, http, redis]) = (env!("CARGO_BIN_EXE_rondo").into(), addresses);
        TestNode { program, arguments, log: Log(log), process: None, client, peer, admin, http, redis }
    }

    /// Whether the node has been started, and the test has not waited for its end since.
    pub(super) fn is_launched(&self) -> bool {
        self.process.is_some()
    }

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
        self.process.as_ref().expect("the node runs").pid()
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
        let words = [program, &[own]].concat();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).args(arguments).stdin(Stdio::null());
        self.log.capture(&mut command).expect("log file opens");
        self.process = Some(Process::start(&mut command).expect("the rondo binary starts"));
    }

    /// Starts the stopped node again, and waits until it is ready.
    pub fn restart(&mut self) {
        self.launch();
        self.wait_until_ready();
    }

    /// Like `launch`, with a bug of the protocol or the store planted in the process.
    pub fn launch_with(&mut self, bug: impl core::fmt::Debug) {
        self.launch_under(&["env", &format!("RONDO_PLANTED={bug:?}")]);
    }

    pub fn restart_with(&mut self, bug: impl core::fmt::Debug) {
        self.launch_with(bug);
        self.wait_until_ready();
    }

    /// Waits until `/health/ready` reports that the node is ready, without mentioning any unreachable peer.
    pub fn wait_until_ready(&self) {
        let is_ready = eventually(|| node::is_ready(self.admin));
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

    pub fn is_in_sync(&self) -> bool {
        node::is_in_sync(self.admin)
    }

    /// Returns the node's log output so far.
    pub fn log(&self) -> String {
        self.log.text()
    }

    /// Runs a `rondo` command against this node's admin port.
    pub fn order(&self, words: &[&str]) -> Output {
        rondo(&[words, &["--admin-port", &self.admin.to_string()]].concat())
    }

    pub fn signal(&self, signal: Signal) {
        send(self.pid(), signal);
    }

    pub fn is_paused(&self) -> bool {
        is_stopped(self.pid())
    }

    /// Kills the node with SIGKILL, and waits for it to exit.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        let status = self.wait();
        assert_eq!(status.signal(), Some(9));
    }

    /// Waits for the node's process to exit, without signalling it, and returns the exit status.
    pub fn wait(&mut self) -> ExitStatus {
        let status = end_of(&mut self.process.as_mut().expect("the node runs").0);
        let status = status.unwrap_or_else(|| panic!("the node did not end; its log:\n{}", self.log()));
        self.process = None;
        status
    }
}

impl Drop for TestNode {
    /// Shows why a node has crashed. The assertion that failed may be about another one, and quote only that log.
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let crashes = log.lines().filter(|line| line.contains("panicked") || line.contains("aborting"));
            crashes.for_each(|line| eprintln!("the node at {} has crashed: {line}", self.client));
        }
    }
}
