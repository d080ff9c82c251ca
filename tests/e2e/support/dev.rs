//! Test helper that runs and controls a `rondo dev` process.

use std::io::{BufRead, BufReader, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{ChildStderr, ChildStdout, Command, ExitStatus, Stdio};

use rondo_test_common::launcher::Process;
use rustix::process::Signal;
use tempfile::TempDir;

use super::{end_of, free_ports, http_get, send};

/// A three-node `rondo dev` cluster. The nodes are killed and their data is deleted on drop.
pub struct Dev {
    /// The nodes exit when `rondo dev` does.
    process: Process,
    out: BufReader<ChildStdout>,
    pub errors: BufReader<ChildStderr>,
    pub data: PathBuf,
    _directory: TempDir,
    pub base_port: u16,
}

impl Dev {
    /// Starts nodes with new data on free ports. They are ready when this returns.
    pub fn start() -> Dev {
        // Use the most permissive umask, so that the file modes reflect only what rondo sets.
        Dev::start_after("umask 000")
    }

    /// Like `start`, but runs the shell command `order` first.
    pub fn start_after(order: &str) -> Dev {
        let (directory, base_port) = (TempDir::new().expect("a temporary directory"), free_ports());
        let data = directory.path().join("rondo-dev");
        let mut command = Command::new("sh");
        command
            .args(["-c", &format!("{order}; exec \"$@\""), "sh", env!("CARGO_BIN_EXE_rondo")])
            .args(["dev", "--nodes", "3", "--shards", "1", "--base-port", &base_port.to_string()])
            .args([Path::new("--data"), &data])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut process = Process::start(&mut command).expect("the rondo binary starts");
        let out = BufReader::new(process.0.stdout.take().expect("it is piped"));
        let errors = BufReader::new(process.0.stderr.take().expect("it is piped"));
        let mut dev = Dev { process, out, errors, data, _directory: directory, base_port };
        let said = read_until(&mut dev.out, "Ctrl-C");
        assert!(said.contains("Ready."), "{said}{}", dev.rest_of_errors());
        dev
    }

    pub fn admin(&self, node: u16) -> SocketAddr {
        SocketAddr::from((Ipv4Addr::LOCALHOST, self.base_port + 10 * node + 2))
    }

    pub fn is_up(&self, node: u16) -> bool {
        http_get(self.admin(node), "/health/live").is_some()
    }

    pub fn client(&self, node: u16) -> String {
        format!("127.0.0.1:{}", self.base_port + 10 * node)
    }

    pub fn signal(&self, signal: Signal) {
        send(self.process.pid(), signal);
    }

    pub fn wait(&mut self) -> ExitStatus {
        end_of(&mut self.process.0).expect("rondo dev ends")
    }

    pub fn rest_of_errors(&mut self) -> String {
        let _ = self.process.0.kill();
        let mut rest = String::new();
        let _ = self.errors.read_to_string(&mut rest);
        rest
    }

    /// The process id of a node: the child of `rondo dev` that was started with the node's configuration file.
    pub fn pid_of(&self, node: u16) -> u32 {
        let config = self.data.join(format!("n{}.toml", node + 1)).display().to_string();
        let children = format!("/proc/{0}/task/{0}/children", self.process.pid());
        let children = std::fs::read_to_string(children).expect("the kernel lists children");
        let is_it = |pid: &&str| {
            let line = std::fs::read_to_string(PathBuf::from("/proc").join(pid).join("cmdline")).unwrap_or_default();
            line.contains(&config)
        };
        let pid = children.split_whitespace().find(is_it).expect("the node is a child of rondo dev");
        pid.parse().expect("a process id is a number")
    }
}

/// Reads up to and including the line that contains `words`, and returns all that was read.
pub fn read_until(source: &mut impl BufRead, words: &str) -> String {
    let mut said = String::new();
    while !said.contains(words) {
        if source.read_line(&mut said).expect("the output is text") == 0 {
            break;
        }
    }
    said
}
