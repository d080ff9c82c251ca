//! A single node whose own files are removed, emptied or swapped has every key, or reports the loss.

use std::fs;
use std::path::Path;

use rondo_protocol::wire::DataAnswer;
use rondo_shards::{Node, NodeConfig};
use rondo_test_common::raw::{RawClient, get, put, value_of};
use tempfile::{TempDir, tempdir};

use crate::world::{LONG, config, free_address};

fn start(data: &Path, name: &str) -> Result<Node, String> {
    let config = NodeConfig { data: data.join("data"), ..config(name, free_address(), &[], data, 1) };
    Node::start(config).map_err(|error| error.to_string())
}

/// The directory of a stopped node, whose key has the node's name as its value.
fn used(name: &str) -> TempDir {
    let home = tempdir().expect("a temporary directory");
    let node = start(home.path(), name).expect("it starts");
    let stored = RawClient::greeted(node.status().listen).ask(&put("key", name.as_bytes()));
    assert!(matches!(stored, DataAnswer::Stored { .. }), "{stored:?}");
    node.stop(LONG);
    home
}

fn answer_of(node: Node) -> DataAnswer {
    let answer = RawClient::greeted(node.status().listen).ask(&get("key"));
    node.stop(LONG);
    answer
}

#[test]
fn a_fault_of_one_file_beside_the_shards_loses_no_key() {
    let (home, other) = (used("a"), used("b"));
    let entries = fs::read_dir(home.path().join("data")).expect("it exists").map(|entry| entry.expect("an entry"));
    let names: Vec<_> = entries.filter(|entry| entry.path().is_file()).map(|entry| entry.file_name()).collect();
    assert!(names.len() >= 9, "{names:?}");
    for name in names.iter().filter(|name| !name.to_string_lossy().ends_with(".copy")) {
        let [path, counterpart] = [&home, &other].map(|home| home.path().join("data").join(name));
        let original = fs::read(&path).expect("readable");
        for content in [None, Some(Vec::new()), Some(fs::read(counterpart).expect("readable"))] {
            let is_swapped = content.as_ref().is_some_and(|content| !content.is_empty());
            content.map_or_else(|| fs::remove_file(&path), |content| fs::write(&path, content)).ok();
            match start(home.path(), "a") {
                Ok(node) => assert_eq!(value_of(&answer_of(node)), Some(&b"a"[..]), "{name:?}"),
                Err(refusal) => assert!(is_swapped, "{name:?}: {refusal}"),
            }
        }
        fs::write(&path, original).expect("written");
    }
}

#[test]
fn a_node_without_its_topology_does_not_found_a_new_cluster_on_its_data() {
    let home = used("a");
    for name in ["topology", "topology.copy"] {
        fs::remove_file(home.path().join("data").join(name)).expect("removed");
    }
    let refusal = start(home.path(), "a").expect_err("its keyspaces and users are unknown");
    assert!(refusal.contains("topology and topology.copy are missing"), "{refusal}");
}

#[test]
fn a_missing_shard_is_lost_and_not_new() {
    let home = used("a");
    fs::remove_dir_all(home.path().join("data/layout-0001")).expect("removed");
    let answer = answer_of(start(home.path(), "a").expect("it starts"));
    assert!(matches!(answer, DataAnswer::Refused { .. }), "{answer:?}");
}
