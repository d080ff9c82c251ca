//! Users of a test cluster, with clients for each protocol.

use std::process::Output;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rondo_client::Login;
use rondo_client::blocking::Client;
use serde_json::Value;

use super::http::{Answer, Http};
use super::{TestCluster, TestNode, json_of, redis};

pub struct User {
    pub name: &'static str,
    pub password: String,
}

impl User {
    /// Creates a user with these options of `rondo user create`.
    pub fn create(cluster: &TestCluster, name: &'static str, rights: &[&str]) -> User {
        let created = ask(&cluster.nodes()[0], &[&["user", "create", name], rights].concat());
        User { name, password: created["password"].as_str().expect("a password").to_owned() }
    }

    pub fn connect(&self, cluster: &TestCluster) -> Client {
        Client::connect_as(Login::new(self.name, &*self.password), &cluster.addresses()).expect("the user is known")
    }

    /// The value of the header `Authorization`.
    pub fn basic(&self) -> String {
        format!("Basic {}", STANDARD.encode(format!("{}:{}", self.name, self.password)))
    }

    pub fn http(&self, connection: &mut Http, request: &str, body: &[u8]) -> Answer {
        connection.ask(request, &format!("authorization: {}\r\n", self.basic()), body)
    }

    /// Sends Redis commands on a new connection, and returns all replies.
    pub fn redis(&self, node: &TestNode, lines: &str) -> String {
        let lines = format!("AUTH {} {}\n{lines}", self.name, self.password);
        String::from_utf8_lossy(&redis::replies(node.redis, &lines)).into_owned()
    }

    /// Runs `program`, a version of `rondo`, as this user.
    pub fn run(&self, program: impl AsRef<std::ffi::OsStr>, arguments: &[&str]) -> Output {
        let mut command = std::process::Command::new(program);
        command.args(arguments).env("RONDO_USER", self.name).env("RONDO_PASSWORD", &self.password);
        command.output().expect("it starts")
    }
}

/// Runs a command at a node's admin port, and returns its JSON. It must succeed.
#[track_caller]
pub fn ask(node: &TestNode, words: &[&str]) -> Value {
    json_of(&node.order(&[words, &["--json"]].concat()))
}

/// Like [`ask`], for a report that may be incomplete on a busy machine. Returns `null` then.
pub fn report(node: &TestNode, words: &[&str]) -> Value {
    let output = node.order(&[words, &["--json"]].concat());
    if output.status.success() { json_of(&output) } else { Value::Null }
}
