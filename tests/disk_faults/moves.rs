//! A command that moves keys checks that they fit on the disks of the receivers.

use serde_json::Value;

use super::volume::Volume;
use super::{made, options};
use crate::support::{TestCluster, eventually, http_json, json_of};

/// Runs a command at the first node, and returns whether it succeeded, and its output.
fn order(cluster: &TestCluster, words: &[&str]) -> (bool, String) {
    let output = cluster.nodes()[0].order(words);
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// The entry of `member` in the plan of a command; null if it receives nothing.
fn planned(cluster: &TestCluster, words: &[&str], member: &str) -> Value {
    let plan = json_of(&cluster.nodes()[0].order(&[words, &["--json"]].concat()));
    let mut members = plan["space"].as_array().into_iter().flatten();
    members.find(|one| one["name"] == member).cloned().unwrap_or_default()
}

fn steps_left(cluster: &TestCluster) -> Option<u64> {
    http_json(cluster.nodes()[0].admin, "/admin/cluster")?["steps_left"].as_u64()
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn a_move_that_does_not_fit_is_refused_and_a_new_node_may_join() {
    let Some(volume) = made(|| Volume::create(512, &[])) else { return };
    let mut cluster = TestCluster::lay_out(5, 1);
    let founders = [0, 1, 2, 3].map(|index| cluster.nodes()[index].peer.to_string()).join(",");
    (0..5).for_each(|index| cluster.node(index).set("--join", &founders));
    cluster.node(1).set("--data", &volume.path().join("n1").display().to_string());
    (0..4).for_each(|index| cluster.node(index).launch());
    cluster.init();
    let client = rondo_client::blocking::Client::connect(&cluster.addresses()[..4]).expect("a node answers");
    for number in 0..200 {
        client.put(&format!("key-{number}"), "v".repeat(20_000), &options()).expect("stored");
    }
    let leave = ["cluster", "leave", "n3"];
    assert_eq!(planned(&cluster, &leave, "n1")["verdict"], "fits");

    // The disk still accepts puts, but has less than its reserve.
    volume.fill(100);
    assert!(eventually(|| planned(&cluster, &leave, "n1")["verdict"] == "lacks"));
    let needed = planned(&cluster, &leave, "n1")["needed_bytes"].as_u64().expect("a size");
    assert!((500_000..3_000_000).contains(&needed), "a quarter of 4 MB is not {needed}");
    for words in [&["cluster", "leave", "n3", "--yes"][..], &["keyspace", "alter", "default", "--replicas", "4"]] {
        let (is_done, said) = order(&cluster, words);
        assert!(!is_done && said.contains("n1 needs about") && said.contains("--even-if-full"), "{said}");
        assert_eq!(steps_left(&cluster), Some(0));
    }

    cluster.node(4).restart();
    let (is_done, said) = order(&cluster, &["cluster", "add", "--yes"]);
    assert!(is_done, "{said}");
    assert!(eventually(|| steps_left(&cluster) == Some(0)));
    let (is_done, said) = order(&cluster, &["cluster", "leave", "n3", "n4", "--yes", "--even-if-full"]);
    assert!(is_done && said.contains("That does not fit."), "{said}");
}

#[test]
fn a_plan_names_a_receiver_whose_free_space_is_unknown() {
    let mut cluster = TestCluster::start(3, 1);
    assert!(order(&cluster, &["keyspace", "create", "pairs", "--replicas", "2", "--read", "one", "--write", "one"]).0);
    cluster.node(2).stop();
    let mut said = String::new();
    let is_raised = eventually(|| {
        let is_done;
        (is_done, said) = order(&cluster, &["keyspace", "alter", "pairs", "--replicas", "3"]);
        is_done
    });
    assert!(is_raised, "{said}");
    let line = |name: &str| said.lines().find(|line| line.starts_with(name)).unwrap_or_default();
    assert!(line("n1 needs").contains("are free"), "{said}");
    assert!(line("n2 needs").contains("its free space is unknown"), "{said}");
}
