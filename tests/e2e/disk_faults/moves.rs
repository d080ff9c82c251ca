//! Moves and restores check that the keys fit on the disks, and commands that free space work on a full disk.

use rondo_client::Level;
use rondo_client::blocking::Client;
use serde_json::Value;

use super::volume::Volume;
use super::{made, options};
use crate::support::{TestCluster, eventually, http_json, json_of, metric};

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

/// Starts four of five nodes, with n1 on `volume`, and stores 4 MB.
fn four_of_five(volume: &Volume) -> TestCluster {
    let mut cluster = TestCluster::lay_out(5, 1);
    cluster.node(1).set("--data", &volume.path().join("n1").display().to_string());
    cluster.found_with_first(4);
    let client = Client::connect(&cluster.addresses()[..4]).expect("a node answers");
    for number in 0..200 {
        client.put(format!("key-{number}"), "v".repeat(20_000), &options()).expect("stored");
    }
    cluster
}

/// Waits until the output of a command contains `wanted`.
#[track_caller]
fn await_words(cluster: &TestCluster, words: &[&str], wanted: &str) {
    let is_said = eventually(|| order(cluster, words).1.contains(wanted));
    assert!(is_said, "{}\n{}\n{}", order(cluster, words).1, order(cluster, &["status"]).1, cluster.nodes()[1].log());
}

#[track_caller]
fn succeed(cluster: &TestCluster, words: &[&str]) {
    let mut said = String::new();
    let is_done = eventually(|| {
        let is_done;
        (is_done, said) = order(cluster, words);
        is_done
    });
    assert!(is_done, "{said}");
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn a_move_that_does_not_fit_is_refused_and_a_new_node_may_join() {
    let Some(volume) = made(|| Volume::create(512, &[])) else { return };
    let mut cluster = four_of_five(&volume);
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

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn a_move_pauses_at_the_reserve_can_be_aborted_and_continues_with_space() {
    let Some(volume) = made(|| Volume::create(512, &[])) else { return };
    let cluster = four_of_five(&volume);
    let (leave, status) = (["cluster", "leave", "n3", "--yes", "--even-if-full"], ["cluster", "status"]);
    let filler = volume.path().join("first-filler");
    std::fs::rename(volume.fill(100), &filler).expect("the filler is renamed");
    await_words(&cluster, &leave[..3], "That does not fit.");
    succeed(&cluster, &leave);
    await_words(&cluster, &status, "paused for lack of disk space on n1");
    await_words(&cluster, &["status"], "The move of keys to n1 is paused");
    assert!(cluster.nodes()[1].log().contains("the move of keys is paused"));
    let client = Client::connect(&cluster.addresses()[..4]).expect("a node answers");
    for number in 0..20 {
        client.put(format!("more-{number}"), "v", &options().level(Level::All)).expect("all replicas accept puts");
    }

    volume.fill(50);
    await_words(&cluster, &["status"], "is full");
    succeed(&cluster, &["cluster", "abort"]);
    await_words(&cluster, &status, "No keys are moving");

    succeed(&cluster, &leave);
    await_words(&cluster, &status, "paused for lack of disk space on n1");
    std::fs::remove_file(filler).expect("the filler is deleted");
    await_words(&cluster, &status, "No keys are moving");
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn a_full_node_that_has_missed_writes_hands_keys_to_a_new_node() {
    let Some(volume) = made(|| Volume::create(512, &[])) else { return };
    let mut cluster = four_of_five(&volume);
    let (client, status) = (Client::connect(&cluster.addresses()[..1]).expect("a node answers"), ["cluster", "status"]);
    volume.fill(55);
    await_words(&cluster, &["status"], "is full");
    for number in 0..100 {
        assert!(eventually(|| client.put(format!("missed-{number}"), "v", &options()).is_ok()));
    }

    cluster.node(4).restart();
    succeed(&cluster, &["cluster", "add", "--yes"]);
    await_words(&cluster, &status, "No keys are moving");
    let full = &cluster.nodes()[1];
    assert!(eventually(|| 0.0 < metric(full.admin, "rondo_vnodes_dropped_total")), "{}", full.log());
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn a_node_without_any_space_leaves() {
    let Some(volume) = made(|| Volume::create(512, &[])) else { return };
    let mut cluster = four_of_five(&volume);
    volume.fill(0);
    await_words(&cluster, &["status"], "is full");
    succeed(&cluster, &["cluster", "leave", "n1", "--yes"]);
    await_words(&cluster, &["cluster", "status"], "No keys are moving");
    assert!(cluster.node(1).wait().success());
}

#[test]
#[ignore = "second tier: needs root and loop devices"]
fn a_dropped_keyspace_frees_the_space_of_a_full_node() {
    let Some(volume) = made(|| Volume::create(512, &[])) else { return };
    let cluster = four_of_five(&volume);
    let client = Client::connect(&cluster.addresses()[..1]).expect("a node answers");
    succeed(&cluster, &["keyspace", "create", "old"]);
    let (value, old) = ("v".repeat(900_000), options().keyspace("old").level(Level::All));
    for number in 0..80 {
        assert!(eventually(|| client.put(format!("key-{number}"), value.clone(), &old).is_ok()));
    }
    // A search for large keys begins with a checkpoint.
    succeed(&cluster, &["bigkeys"]);
    volume.fill(55);
    await_words(&cluster, &["status"], "is full");
    for number in 0..20 {
        assert!(eventually(|| client.put(format!("missed-{number}"), "v", &options()).is_ok()));
    }
    succeed(&cluster, &["keyspace", "drop", "old", "--yes"]);
    await_words(&cluster, &["status"], "All is well");
    succeed(&cluster, &["keyspace", "create", "old"]);
}
