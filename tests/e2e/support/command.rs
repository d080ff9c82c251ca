//! Runs the `rondo` binary as a command-line client.

use std::cell::RefCell;
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;

thread_local! {
    /// The password with which this test's `rondo` commands log in. `None` until `TestCluster::log_in` is called.
    pub(super) static LOGIN: RefCell<Option<String>> = const { RefCell::new(None) };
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
