//! Runs the binary against fake servers.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use rondo_fake_server::FakeServer;
use rondo_test_common::eventually;
use rondo_test_common::launcher::Process;
use serde_json::Value;
use tempfile::TempDir;

pub fn command(arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rondo-loadgen"));
    command.args(arguments.split(' '));
    command
}

pub fn loadgen(server: &FakeServer, arguments: &str) -> Output {
    command(arguments).args(["--addr", &server.address(), "--quiet"]).output().expect("the binary runs")
}

pub fn check(server: &FakeServer, arguments: &str, status: i32) -> String {
    let output = loadgen(server, arguments);
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(status), "{arguments}\n{text}\n{errors}");
    text
}

pub fn json(server: &FakeServer, arguments: &str, status: i32) -> Value {
    serde_json::from_str(&check(server, &format!("{arguments} --json -"), status)).expect("JSON")
}

/// A fake server, and a working directory for the commands.
pub struct Lab {
    pub server: FakeServer,
    folder: TempDir,
}

impl Lab {
    pub fn new() -> Lab {
        Lab { server: FakeServer::start(), folder: tempfile::tempdir().expect("a folder") }
    }

    pub fn start(&self, arguments: &str) -> Process {
        let mut command = command(arguments);
        command.env("RONDO_ADDR", self.server.address()).current_dir(&self.folder);
        Process::start(command.stdout(Stdio::piped()).stderr(Stdio::piped())).expect("the binary runs")
    }

    /// Starts a command, and waits until the server has received `requests` of it.
    pub fn start_until(&self, arguments: &str, requests: u64) -> Process {
        let wanted = self.server.requests() + requests;
        let mut process = self.start(arguments);
        assert!(eventually(|| wanted <= self.server.requests() || !process.is_running()));
        process
    }

    #[track_caller]
    pub fn expect(&self, arguments: &str, status: i32, words: &str) -> String {
        ends(self.start(arguments), status, words)
    }

    /// Runs a command whose verdict must be "met", and returns its result.
    #[track_caller]
    pub fn met(&self, arguments: &str) -> Value {
        self.expect(&format!("{arguments} --json met.json"), 0, "verdict: met");
        self.read("met.json")
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.path(name), content).expect("written");
    }

    pub fn read(&self, name: &str) -> Value {
        serde_json::from_slice(&std::fs::read(self.path(name)).expect("the file exists")).expect("JSON")
    }
}

/// Asserts that the process exits with `status` and prints `words`. Returns all that it has printed.
#[track_caller]
pub fn ends(process: Process, status: i32, words: &str) -> String {
    let output = process.wait_with_output().expect("it ends");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(
        output.status.code() == Some(status) && text.contains(words),
        "{}, without {words:?}?\n{text}",
        output.status
    );
    text
}

#[track_caller]
pub fn count(value: &Value) -> u64 {
    value.as_u64().expect("a count")
}
