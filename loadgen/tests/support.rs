//! Runs the binary against fake servers.

use std::process::{Command, Output};

use rondo_fake_server::FakeServer;
use serde_json::Value;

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
