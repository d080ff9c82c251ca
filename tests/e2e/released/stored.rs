//! The clusters that the releases have left behind, and their content according to `released/README.md`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::MutexGuard;

use rondo_client::blocking::Client;
use rondo_client::{Login, Operation, Options, Outcome};
use tempfile::TempDir;

use super::{BASE_PORT, released, sh, take_ports, unpack_program};
use crate::support::account::patient;
use crate::support::eventually;
use crate::support::redis::Program;

const THREE_NODES: &[&str] = &["n1", "n2", "n3"];

/// An archive with the directories, settings and backups of a cluster that was killed.
#[derive(Clone, Copy)]
pub struct Archive {
    file: &'static str,
    /// The folder inside the archive.
    home: &'static str,
    nodes: &'static [&'static str],
    /// The file with the cluster key, if the cluster is closed.
    pub key_file: &'static str,
    /// `k1` to this key were stored before the backup, and every tenth of them was deleted.
    early_keys: u32,
    /// These further keys are in the log alone.
    late_keys: u32,
    /// Each value ends with this text, repeated so often.
    padding: Option<(&'static str, usize)>,
}

pub const CLOSED: Archive = Archive {
    file: "closed-killed.tar.xz",
    home: "cluster",
    nodes: THREE_NODES,
    key_file: "cluster.key",
    early_keys: 400,
    late_keys: 200,
    padding: None,
};
pub const RUNS: Archive = Archive {
    file: "runs-killed.tar.xz",
    home: "runs",
    early_keys: 8000,
    late_keys: 100,
    padding: Some(("x", 2000)),
    ..CLOSED
};
pub const COMPRESSED: Archive = Archive {
    file: "compressed-killed.tar.xz",
    early_keys: 1000,
    late_keys: 100,
    padding: Some(("a ring of nodes, ", 60)),
    ..CLOSED
};
/// Four nodes whose ring has split, and their standby `b1`, which lacks the late keys.
pub const SITES: Archive = Archive {
    file: "split-and-standby-killed.tar.xz",
    home: "sites",
    nodes: &["n1", "n2", "n3", "n4", "b1"],
    key_file: "a.key",
    early_keys: 1000,
    late_keys: 100,
    padding: None,
};

impl Archive {
    /// The keys of the keyspace `default` and their values. A backup, or a cluster that was stopped cleanly, lacks the
    /// late ones.
    pub fn keys(self, has_late_keys: bool) -> Vec<(String, Option<String>)> {
        let last = if has_late_keys { self.early_keys + self.late_keys } else { self.early_keys };
        let padding = self.padding.map(|(text, times)| format!("-{}", text.repeat(times))).unwrap_or_default();
        let word = |number: u32| match number {
            _ if self.early_keys < number => Some("late"),
            _ if number.is_multiple_of(10) => None,
            _ if number.is_multiple_of(2) => Some("first"),
            _ => Some("second"),
        };
        let value = |number: u32| word(number).map(|word| format!("{word}-{number}{padding}"));
        (1..=last).map(|number| (format!("k{number}"), value(number))).collect()
    }

    pub fn check_keys(self, client: &Client, has_late_keys: bool) {
        for keys in self.keys(has_late_keys).chunks(200) {
            let gets = keys.iter().map(|(key, _)| Operation::get(key.clone())).collect();
            for ((key, value), found) in keys.iter().zip(client.batch(gets, &patient())) {
                let Ok(Outcome::Get(found)) = found else { panic!("{key}: {found:?}") };
                assert!(found.value().map(|value| value.to_vec()) == value.clone().map(String::into_bytes), "{key}");
            }
        }
    }
}

/// An unpacked archive, with the program that made it.
pub struct StoredCluster {
    /// Dropped first, because they use the directory and the ports.
    nodes: Vec<Program>,
    ports: Option<MutexGuard<'static, ()>>,
    archive: Archive,
    pub home: PathBuf,
    pub old_program: PathBuf,
    _directory: TempDir,
}

impl StoredCluster {
    /// Prints a skip and returns `None` if the release is missing.
    pub fn unpack(commit: &str, archive: Archive) -> Option<StoredCluster> {
        let folder = released(commit)?;
        let directory = TempDir::new().expect("a temporary directory");
        sh("tar -xJf \"$1\" -C \"$2\"", &[&folder.join(archive.file), directory.path()]);
        let home = directory.path().join(archive.home);
        sh("for key in \"$1\"/*.key; do [ ! -e \"$key\" ] || chmod 600 \"$key\"; done", &[&home]);
        let old_program = unpack_program(&folder, directory.path());
        Some(StoredCluster { nodes: Vec::new(), ports: None, archive, home, old_program, _directory: directory })
    }

    /// Starts the nodes with this version's program, and connects to them once the first has links to all others.
    pub fn start(&mut self) -> Client {
        self.ports = Some(take_ports());
        for node in self.archive.nodes {
            let mut command = Command::new(env!("CARGO_BIN_EXE_rondo"));
            command.args(["serve", "--config", &format!("{node}.toml")]).current_dir(&self.home);
            let log = fs::File::create(self.log_of(node)).expect("the folder is writable");
            self.nodes.push(Program::start(command.stdin(Stdio::null()).stderr(log)).expect("it starts"));
        }
        let connect = || match self.password("shop") {
            Some(password) => Client::connect_as(Login::new("shop", &password), &[address()]),
            None => Client::connect(&[address()]),
        };
        let is_up = || connect().is_ok_and(|client| client.get("k1", &Options::new()).is_ok());
        assert!(eventually(is_up), "the cluster does not answer{}", self.logs());
        // A quorum answers gets, but a report such as `rondo audit` fails until all members answer.
        let mut audit = self.command(Path::new(env!("CARGO_BIN_EXE_rondo")), "shop", "audit --admin n1/admin.sock");
        let all_answer = || audit.output().is_ok_and(|output| output.status.success());
        assert!(eventually(all_answer), "a member does not answer{}", self.logs());
        connect().expect("the cluster is up")
    }

    /// Kills all nodes but the last one of the archive.
    pub fn kill_all_but_last(&mut self) {
        self.nodes.drain(..self.nodes.len() - 1);
    }

    fn log_of(&self, node: &str) -> PathBuf {
        self.home.join(format!("{node}.log"))
    }

    /// The logs of the nodes, for the message of a failed test.
    fn logs(&self) -> String {
        let log = |node: &&str| format!("\n{node}:\n{}", fs::read_to_string(self.log_of(node)).unwrap_or_default());
        self.archive.nodes.iter().map(log).collect()
    }

    /// `None` in an open cluster.
    pub fn password(&self, user: &str) -> Option<String> {
        let file = self.home.join(format!("{user}.password"));
        file.exists().then(|| fs::read_to_string(file).expect("it is text").trim().to_owned())
    }

    /// A command line of `program`, in the cluster's folder. In a closed cluster it logs in as `user`.
    pub fn command(&self, program: &Path, user: &str, line: &str) -> Command {
        let mut command = Command::new(program);
        command.args(line.split(' ')).current_dir(&self.home).stdin(Stdio::null()).env("RONDO_ADDR", address());
        if let Some(password) = self.password(user) {
            command.env("RONDO_USER", user).env("RONDO_PASSWORD", password);
        }
        command
    }

    /// Runs a command line that must succeed, as the user `shop`. Returns its output.
    pub fn said(&self, program: &Path, line: &str) -> String {
        let output = self.command(program, "shop", line).output().expect("the program starts");
        let complaint = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{line}: {}: {complaint}{}", output.status, self.logs());
        String::from_utf8(output.stdout).expect("text").trim_end().to_owned()
    }
}

fn address() -> String {
    format!("127.0.0.1:{BASE_PORT}")
}
