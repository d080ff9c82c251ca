//! Founding a cluster, and the cases in which nodes must not form one.

use std::collections::BTreeSet;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;
use std::{fs, thread};

use rustix::process::Signal;

use crate::support::{TestCluster, TestNode, eventually, http_get, http_json, rondo};

const REFUSED: i32 = 3;
const UNKNOWN: i32 = 4;
const CONFIG: i32 = 78;

fn init(node: &TestNode) -> Output {
    node.order(&["cluster", "init"])
}

/// Asserts that the command is eventually refused for this reason.
fn refused(node: &TestNode, why: &str) {
    let mut output = init(node);
    let is_told = eventually(|| {
        output = init(node);
        output.status.code() == Some(REFUSED) && String::from_utf8_lossy(&output.stderr).contains(why)
    });
    assert!(is_told, "no {why:?} in {output:?}");
}

/// Asserts that the running node exits for this reason.
fn ends(node: &mut TestNode, why: &str) {
    assert_eq!(node.wait().code(), Some(CONFIG), "{}", node.log());
    assert!(node.log().contains(why), "no {why:?} in {}", node.log());
}

#[test]
fn nodes_that_wait_for_each_other_become_one_cluster_when_all_are_there_and_somebody_says_so() {
    let mut cluster = TestCluster::lay_out(3, 1);
    cluster.node(0).launch();
    refused(cluster.node(0), "does not answer, and may already belong to a cluster");
    cluster.node(1).set("--cluster", "shop");
    cluster.node(1).launch();
    cluster.node(2).launch();
    refused(cluster.node(0), "is configured for cluster shop, and this node for rondo");
    cluster.node(1).kill();
    cluster.node(1).set("--cluster", "rondo");
    cluster.node(1).set("--name", "n2");
    cluster.node(1).launch();
    refused(cluster.node(0), "are both called n2");
    cluster.node(1).kill();
    cluster.node(1).set("--name", "n1");
    cluster.node(1).launch();
    assert!(eventually(|| cluster.nodes()[1].log().contains("run once: rondo cluster init")));
    cluster.init();
    refused(cluster.node(1), "n1 is a member of a cluster already");
    assert!(cluster.rondo(&["put", "key", "value", "--w", "all"]).status.success());

    // A node that has lost its disk rejoins the same cluster, whichever other nodes are up.
    cluster.node(2).kill();
    cluster.node(2).lose_disk();
    cluster.node(2).restart();
    cluster.wait_until_in_sync();
    assert_eq!(cluster.rondo(&["get", "key", "--r", "all"]).stdout, b"value");
}

/// Starts three nodes with one key, and takes the disk and the seeds of the first.
fn cluster_with_lost_first_node() -> TestCluster {
    let mut cluster = TestCluster::start(3, 1);
    assert!(cluster.rondo(&["put", "order", "paid", "--w", "all"]).status.success());
    cluster.node(0).kill();
    cluster.node(0).lose_disk();
    cluster.node(0).unset("--join");
    cluster
}

fn get_at(node: &TestNode, key: &str) -> Vec<u8> {
    rondo(&["get", key, "--addr", &node.client.to_string()]).stdout
}

#[test]
fn a_cluster_that_was_founded_while_the_members_were_down_is_set_aside_when_they_return() {
    let mut cluster = cluster_with_lost_first_node();
    (1..3).for_each(|index| cluster.node(index).kill());
    cluster.node(0).restart();
    assert!(rondo(&["put", "stray", "kept", "--addr", &cluster.node(0).client.to_string()]).status.success());
    cluster.node(0).stop();
    cluster.node(0).restart();
    (1..3).for_each(|index| cluster.node(index).launch());
    assert!(eventually(|| get_at(&cluster.nodes()[0], "order") == b"paid"), "{}", cluster.node(0).log());
    cluster.wait_until_in_sync();

    let files = std::fs::read_dir(cluster.directory.path().join("n0")).expect("it exists");
    let mut paths = files.map(|file| file.expect("it is readable").path().display().to_string());
    let aside = paths.find(|path| path.contains("abandoned-")).expect("the files are kept");
    (0..3).for_each(|index| cluster.node(index).kill());
    cluster.node(0).set("--data", &aside);
    cluster.node(0).restart();
    assert_eq!(get_at(cluster.node(0), "stray"), b"kept");
}

#[test]
fn a_node_of_another_name_at_a_members_address_founds_a_cluster_only_on_command() {
    let mut cluster = cluster_with_lost_first_node();
    cluster.node(0).set("--name", "other");
    cluster.node(0).launch();
    let is_told = eventually(|| cluster.nodes()[0].log().contains("it has no member called other"));
    assert!(is_told, "{}", cluster.node(0).log());
    assert!(init(cluster.node(0)).status.success());
    cluster.node(0).wait_until_ready();
    assert_eq!(get_at(cluster.node(0), "order"), b"");
}

#[test]
fn orders_can_follow_the_founding_and_a_restart_at_once() {
    let mut cluster = TestCluster::lay_out(3, 1);
    (0..3).for_each(|index| cluster.node(index).launch());
    let is_asked_for = |node: &TestNode| node.log().contains("run once: rondo cluster init");
    assert!(eventually(|| cluster.nodes().iter().all(is_asked_for)));
    let output = init(&cluster.nodes()[0]);
    assert!(output.status.success(), "{output:?}");
    for name in ["first", "second", "third"] {
        let output = cluster.nodes()[0].order(&["keyspace", "create", name]);
        assert!(output.status.success(), "{output:?}");
        cluster.node(0).kill();
        cluster.node(0).launch();
        assert!(eventually(|| http_get(cluster.nodes()[0].admin, "/health/live").is_some()));
    }
}

#[test]
fn the_service_manager_hears_that_a_node_runs_before_there_is_a_cluster() {
    let mut cluster = TestCluster::lay_out(2, 1);
    let place = cluster.directory.path().join("notify");
    let manager = UnixDatagram::bind(&place).expect("a socket");
    manager.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout can be set");
    cluster.node(0).launch_under(&["env", &format!("NOTIFY_SOCKET={}", place.display())]);
    let mut heard = [0; 512];
    let length = manager.recv(&mut heard).expect("it says how it is");
    let heard = String::from_utf8_lossy(&heard[..length]);
    assert!(heard.starts_with("READY=1\n") && heard.contains("rondo cluster init"), "{heard}");
}

#[test]
#[ignore = "second tier: slow"]
fn strangers_are_not_let_in_and_hear_why() {
    let mut cluster = TestCluster::lay_out(3, 1);
    // A node that joins only itself becomes a cluster on an operator's command.
    let member = cluster.nodes()[0].peer.to_string();
    (0..3).for_each(|index| cluster.node(index).set("--join", &member));
    cluster.node(0).launch();
    cluster.init();
    cluster.node(1).set("--cluster", "shop");
    cluster.node(1).launch();
    ends(cluster.node(1), "not shop: check `join`, `cluster` and `data` in the settings");
    cluster.node(1).set("--cluster", "rondo");
    cluster.node(1).restart();

    // Another running node has the same name.
    let admin = cluster.nodes()[0].admin;
    let link = "rondo_peer_link_up{shard=\"0\",peer=\"n1\"} 1";
    let sees_both = || http_get(admin, "/metrics").is_some_and(|(_, said)| said.contains(link));
    cluster.node(2).set("--name", "n1");
    cluster.node(2).launch();
    ends(cluster.node(2), "a member called n1 is already running");

    // The node is paused until the other one is admitted. When it resumes, it does not reclaim its membership.
    cluster.node(1).signal(Signal::STOP);
    assert!(eventually(|| !sees_both()));
    cluster.node(2).restart();
    cluster.node(1).signal(Signal::CONT);
    assert!(cluster.node(1).wait().success());
    let log = cluster.node(1).log();
    assert!(log.contains("has replaced this node"), "{log}");
    cluster.node(1).launch();
    ends(cluster.node(1), "has since used a newer one");
}

pub(super) fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status().expect("cp starts");
    assert!(copied.success());
}

/// Replaces a directory by a copy: the same bytes in other files.
fn replace_by_copy(data: &Path) {
    let copied = data.with_extension("copied");
    copy(data, &copied);
    fs::remove_dir_all(data).expect("it can be removed");
    fs::rename(&copied, data).expect("it can be moved");
}

#[test]
fn what_has_a_successor_or_was_removed_does_not_come_back_not_even_as_a_copy() {
    let mut cluster = TestCluster::start(3, 1);
    let (data, old) = (cluster.directory.path().join("n1"), cluster.directory.path().join("old"));
    cluster.node(1).stop();
    fs::rename(&data, &old).expect("it can be moved");
    cluster.node(1).restart();
    cluster.wait_until_in_sync();
    cluster.node(1).stop();
    fs::remove_dir_all(&data).expect("it can be removed");
    fs::rename(&old, &data).expect("it can be moved");
    // At its first start the node does not know yet that its directory is outdated.
    cluster.node(1).launch();
    cluster.node(1).wait();
    for _ in 0..2 {
        cluster.node(1).launch();
        ends(cluster.node(1), "has since used a newer one");
        replace_by_copy(&data);
    }

    cluster.node(1).lose_disk();
    cluster.node(1).restart();
    cluster.wait_until_in_sync();
    cluster.node(1).kill();
    let order = |words: &[&str]| cluster.nodes()[0].order(&[&["cluster"], words].concat()).status.success();
    // The cluster may still be changing its topology for the new disk, which outdates a plan.
    assert!(eventually(|| {
        let left = cluster.nodes()[0].order(&["cluster", "leave", "n1", "--yes"]);
        assert!(left.status.success() || String::from_utf8_lossy(&left.stderr).contains("plan it again"), "{left:?}");
        left.status.success()
    }));
    assert!(eventually(|| order(&["status"]) && order(&["remove", "n1"])));
    for _ in 0..2 {
        replace_by_copy(&data);
        cluster.node(1).launch();
        ends(cluster.node(1), "is no longer a member of the cluster");
    }
}

#[test]
#[ignore = "second tier: slow"]
fn keepers_that_come_back_empty_get_a_vote_again_when_an_operator_gives_up_what_they_had() {
    let mut cluster = TestCluster::start(3, 1);
    assert!(cluster.rondo(&["put", "key", "value", "--w", "all"]).status.success());
    for lost in 1..3 {
        cluster.node(lost).kill();
        cluster.node(lost).lose_disk();
    }
    (1..3).for_each(|lost| cluster.node(lost).launch());
    cluster.wait_until_in_sync();
    let order = |words: &[&str]| cluster.nodes()[0].order(words);
    let remedy = ["cluster", "recover", "--lost", "n1,n2", "--force"];
    let says = |what: &str| String::from_utf8_lossy(&order(&["cluster", "status"]).stdout).contains(what);
    assert!(eventually(|| says(&remedy.join(" "))));
    assert_eq!(order(&["keyspace", "create", "before"]).status.code(), Some(UNKNOWN));
    let given_up = order(&[&remedy[..], &["--yes"]].concat());
    assert!(given_up.status.success(), "{given_up:?}");
    assert!(eventually(|| !says("recover")));
    assert!(order(&["keyspace", "create", "after"]).status.success());
    assert_eq!(cluster.rondo(&["get", "key", "--r", "all"]).stdout, b"value");
}

#[test]
fn two_who_found_a_cluster_at_once_found_the_same_one() {
    let mut cluster = TestCluster::lay_out(3, 1);
    (0..3).for_each(|index| cluster.node(index).launch());
    let waits = |node: &TestNode| node.log().contains("run once: rondo cluster init");
    assert!(eventually(|| cluster.nodes().iter().all(waits)));
    thread::scope(|scope| {
        cluster.nodes()[..2].iter().for_each(|node| drop(scope.spawn(|| init(node))));
    });
    let clusters = || -> BTreeSet<String> {
        let statuses = cluster.nodes().iter().map(|node| http_json(node.admin, "/status"));
        statuses.map(|status| status.map_or_else(String::new, |status| status["cluster_id"].to_string())).collect()
    };
    assert!(eventually(|| !clusters().contains("") && !clusters().contains("null")));
    assert_eq!(clusters().len(), 1);
}
