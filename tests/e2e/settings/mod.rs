//! Each setting of `rondo.toml` has its effect on a real node.
//!
//! A test names its settings in the line `/// Settings: …` above it. [`each_setting_has_a_test`] compares these with those of the program.

mod cluster;
mod jobs;
mod ports;
mod resources;

use std::collections::BTreeSet;

use crate::support::{TestCluster, TestNode, rondo};

const SOURCES: [&str; 4] =
    [include_str!("cluster.rs"), include_str!("jobs.rs"), include_str!("ports.rs"), include_str!("resources.rs")];

/// Writes `settings` into the node's own file, and removes the flags that would override them.
fn configure(cluster: &mut TestCluster, index: usize, settings: &str) {
    let file = cluster.directory.path().join(format!("n{index}.toml"));
    let few_vnodes = if settings.contains("vnode-bits") { "" } else { "vnode-bits = 4\n" };
    std::fs::write(&file, format!("{few_vnodes}{settings}")).expect("written");
    let node = cluster.node(index);
    node.set("--config", file.to_str().expect("the path is text"));
    let keys = settings.lines().take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once(" = "));
    keys.for_each(|(key, _)| node.unset(&format!("--{key}")));
}

/// A running cluster of `count` nodes with these settings.
fn started(count: usize, settings: &str) -> TestCluster {
    let mut cluster = TestCluster::lay_out(count, 1);
    (0..count).for_each(|index| configure(&mut cluster, index, settings));
    cluster.found();
    cluster
}

/// Restarts the first node with these settings in place of the former ones.
fn restart_with<'a>(cluster: &'a mut TestCluster, settings: &str) -> &'a TestNode {
    cluster.node(0).stop();
    configure(cluster, 0, settings);
    cluster.node(0).restart();
    cluster.node(0)
}

/// The keys that the program lists when it refuses an unknown one behind `beginning`.
fn known_keys(beginning: &str) -> Vec<String> {
    let file = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&file, format!("{beginning}unknown = 1\n")).expect("written");
    let output = rondo(&["config", "check", file.path().to_str().expect("the path is text")]);
    let said = String::from_utf8_lossy(&output.stderr);
    let (_, keys) = said.split_once("expected one of ").unwrap_or_else(|| panic!("{said}"));
    quoted(keys.lines().next().expect("a list")).map(str::to_owned).collect()
}

fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

#[test]
fn each_setting_has_a_test() {
    let of_keyspaces = known_keys("[[keyspace]]\n").into_iter().map(|key| format!("keyspace.{key}"));
    let known: BTreeSet<String> =
        known_keys("").into_iter().filter(|key| key != "keyspace").chain(of_keyspaces).collect();
    let tests = SOURCES.iter().flat_map(|source| source.split("/// Settings: ").skip(1));
    let mut tested = BTreeSet::new();
    for (names, test) in tests.map(|test| test.split_once("test]\n").expect("a test follows")) {
        for name in quoted(names) {
            assert!(test.contains(&format!("{} = ", name.trim_start_matches("keyspace."))), "no test sets {name}");
            tested.insert(name.to_owned());
        }
    }
    let differing: Vec<_> = known.symmetric_difference(&tested).collect();
    assert!(differing.is_empty(), "without a test in tests/e2e/settings, or no settings: {differing:?}");
}
