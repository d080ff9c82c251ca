//! Test helpers that create and restore backups of a test cluster by running the `rondo` binary.

use std::path::Path;
use std::time::Duration;

use rondo_client::Options;
use serde_json::Value;

use super::{TestCluster, rondo_json};

pub fn options(keyspace: &str) -> Options {
    Options::new().keyspace(keyspace).timeout(Duration::from_secs(20))
}

/// Runs `rondo backup create` on the given node with the extra arguments `more`, and returns the JSON result.
pub fn create(cluster: &TestCluster, node: usize, to: &Path, more: &[&str]) -> Value {
    let (admin, to) = (cluster.nodes()[node].admin.to_string(), to.display().to_string());
    let (code, made) = rondo_json(&[&["backup", "create", "--admin", &admin, "--to", &to], more].concat());
    assert_eq!(code, 0, "{made}");
    made["result"].clone()
}

/// Extracts the backup's name from the JSON result of `create`.
pub fn name_of(backup: &Value) -> String {
    backup["backup"].as_str().expect("a name").to_owned()
}

/// Restores the backups `ids`, from one or several nodes, into `cluster`. Returns the command's exit code and JSON
/// output.
pub fn restore(cluster: &TestCluster, from: &Path, ids: &[impl AsRef<str>], more: &[&str]) -> (i32, Value) {
    let (addresses, dir) = (cluster.addresses().join(","), from.display().to_string());
    let with: Vec<String> = ids[1..].iter().map(|id| format!("--with={dir}:{}", id.as_ref())).collect();
    let with: Vec<&str> = with.iter().map(String::as_str).collect();
    let order = ["backup", "restore", &dir, ids[0].as_ref(), "--addr", &addresses, "--timeout", "20s"];
    rondo_json(&[&order, &with[..], more].concat())
}
