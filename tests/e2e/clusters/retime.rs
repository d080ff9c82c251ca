//! `rondo cluster retime` on real nodes whose clocks were a day ahead.

use std::path::Path;

use rondo_test_common::skip;

use crate::support::shell::Shell;
use crate::support::{FAKETIME, REGISTERS, TestCluster, eventually, metric};

const SETTINGS: &str = "rewind-clock = true\nsweep-interval-seconds = 1\n";

fn has_faketime() -> bool {
    let is_there = Path::new(FAKETIME).exists();
    if !is_there {
        skip(&format!("retime: {FAKETIME} is missing"));
    }
    is_there
}

/// Stops all nodes, and starts them with clocks that are a day ahead.
fn jump_ahead(cluster: &mut TestCluster) {
    let (count, preload) = (cluster.nodes().len(), format!("LD_PRELOAD={FAKETIME}"));
    (0..count).for_each(|index| cluster.node(index).stop());
    let wrapper = ["env", &preload, "FAKETIME=+86400", "FAKETIME_DONT_FAKE_MONOTONIC=1"];
    (0..count).for_each(|index| cluster.node(index).launch_under(&wrapper));
    cluster.wait_until_in_sync();
}

#[test]
#[ignore = "second tier: needs libfaketime"]
fn all_policies_keep_their_values_with_a_member_down_and_sweeps_in_the_future() {
    if !has_faketime() {
        return;
    }
    let mut cluster = TestCluster::start_with(3, 2, &format!("{SETTINGS}{REGISTERS}"));
    let shell = Shell::beside(&cluster);
    let each = |line: &str| format!("for k in default carts registers; do {line} --keyspace $k || exit; done");
    jump_ahead(&mut cluster);
    let sweeps = |cluster: &TestCluster| metric(cluster.nodes()[0].admin, "rondo_swept_total");
    shell.wait_for("rondo put gone value && rondo delete gone", 0, "");
    assert!(eventually(|| 3.0 <= sweeps(&cluster)), "the horizon is in the future");
    shell.run(&each("rondo put kept first"));
    shell.run("rondo put changed first --w all && rondo put deleted first --w all");
    shell.run("rondo lock job --keyspace registers -- sh -c 'echo $RONDO_FENCE > fence'");
    (0..3).for_each(|index| cluster.node(index).kill());

    (0..2).for_each(|index| cluster.node(index).launch());
    shell.wait_for("rondo cluster retime", 6, "rondo:fence");
    shell.expect("rondo cluster retime --yes", 3, "--even-if-fences-may-fall");
    shell.wait_for("rondo cluster retime --yes --even-if-fences-may-fall", 0, "n2 has not answered");
    shell.run("rondo put changed second && rondo delete deleted");
    shell.run("rondo lock job --keyspace registers -- sh -c 'test $RONDO_FENCE -gt $(cat fence)'");

    cluster.node(2).restart();
    shell.wait_for("rondo status", 0, "All is well");
    shell.expect("rondo cluster retime", 0, "No version is in the future");
    let before = sweeps(&cluster);
    assert!(eventually(|| before + 3.0 <= sweeps(&cluster)), "the correction ends, and the tombstone is purged");
    assert_eq!(shell.run(&each("rondo get kept")).matches("first").count(), 3);
    shell.expect("rondo get changed --r all", 0, "second");
    shell.expect("rondo get deleted --r all", 1, "");
    shell.run(&each("rondo put kept second"));
}

#[test]
#[ignore = "second tier: needs libfaketime"]
fn the_status_names_the_keys_and_a_standby_and_its_switch_go_on_after_the_command() {
    if !has_faketime() {
        return;
    }
    let (mut primary, standby) = (TestCluster::start_with(1, 2, "rewind-clock = true\n"), TestCluster::start(1, 1));
    let mut shell = Shell::beside(&primary);
    shell.define("@B", standby.nodes()[0].client);
    shell.run(&format!("rondo standby follow {} --addr @B", primary.nodes()[0].client));
    jump_ahead(&mut primary);
    let puts = (0..3000).map(|number| serde_json::json!({ "op": "put", "key": format!("key-{number}"), "value": "v" }));
    primary.batch(puts);
    shell.run("rondo put session value --ttl 1h");
    primary.node(0).kill();
    primary.node(0).restart();

    shell.wait_for("rondo status", 6, "they block moves, refills, standbys and switches");
    shell.expect("rondo cluster retime", 6, "3001 keys");
    shell.expect("rondo cluster retime --yes --addr @B", 3, "run the command at the primary");
    shell.expect("rondo cluster retime --yes", 0, "Retimed 3001 keys");
    shell.wait_for("rondo status", 0, "All is well");
    shell.wait_for("rondo standby switch --addr @B", 0, "");
    shell.expect("rondo keys default --all --addr @B | wc -l", 0, "3001");
    shell.wait_for("rondo put key-7 later --addr @B", 0, "");
    shell.wait_for("rondo get key-7", 0, "later");
}
