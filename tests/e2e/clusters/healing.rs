//! Repair after nodes were down or lost their disks, verified against a client's record of its writes.
//!
//! With `RONDO_LONG=1` the outages and data sizes are realistic: 20 s, and 200 MB on each disk.

use std::time::{Duration, Instant};

use rondo_client::blocking::Client;
use rondo_client::{Operation, Options};

use crate::clusters::founding::copy;
use crate::clusters::growing::settled;
use crate::support::account::{Account, Load, patient};
use crate::support::{TestCluster, TestNode, eventually, http_get, metric};

/// The time after its return within which a node has no stale keys, on an otherwise idle machine.
const FRESH_WITHIN: Duration = Duration::from_secs(10);

fn is_long() -> bool {
    std::env::var_os("RONDO_LONG").is_some()
}

#[test]
fn a_node_that_was_dead_while_keys_changed_soon_has_no_old_one() {
    let mut cluster = TestCluster::start(3, 2);
    let account = Account::open("absent", 3000, 100);
    account.write_all(&cluster.connect(), &patient());

    cluster.node(2).kill();
    let left = Instant::now();
    let client = cluster.connect();
    account.write_all(&client, &patient());
    while is_long() && left.elapsed() < Duration::from_secs(20) {
        account.write_all(&client, &patient());
    }
    let away = left.elapsed();

    let node = cluster.node(2);
    node.restart();
    let back = Instant::now();
    let old = account.ask_one(node).0.len();
    let is_fresh = eventually(|| account.ask_one(node).0.is_empty());
    assert!(is_fresh, "{} keys stay old", account.ask_one(node).0.len());
    let took = back.elapsed();
    println!("{old} of 3000 keys were old after {away:.1?} of absence, and none {took:.1?} after the return");
    assert!(!is_long() || took < FRESH_WITHIN, "it took {took:?}");
    // With the others down, the node can return only its own data.
    (0..2).for_each(|index| cluster.node(index).kill());
    assert_eq!(account.ask_one(cluster.node(2)), (Vec::new(), 0));
}

#[test]
#[ignore = "second tier: slow"]
fn a_restart_lists_only_the_keys_that_have_changed_even_after_a_kill() {
    const KEYS: usize = 20_000;
    const CHANGED: usize = 30;
    let mut cluster = TestCluster::start(3, 1);
    let (account, client) = (Account::open("cursors", KEYS, 20), cluster.connect());
    account.write_all(&client, &patient());
    // This moves the cursors past the load, as the next minute would.
    cluster.nodes().iter().for_each(|node| assert!(node.order(&["repair"]).status.success()));
    for stop in [TestNode::stop, TestNode::kill] {
        stop(cluster.node(2));
        assert!(account.write(&client, 0..CHANGED, &patient()).is_empty());
        cluster.node(2).restart();
        cluster.wait_until_in_sync();
        let node = cluster.node(2);
        assert_eq!(account.ask_one(node), (Vec::new(), 0));
        assert_eq!(metric(node.admin, "rondo_repair_compared_bytes_total"), 0.0, "{}", node.log());
        let scanned = metric(node.admin, "rondo_repair_scanned_keys_total");
        assert!(scanned <= (KEYS / 100 + 4 * CHANGED) as f64, "{scanned} keys were listed");
        assert!(node.order(&["repair"]).status.success());
        assert_eq!(metric(node.admin, "rondo_repair_cursor_misses_total"), 0.0);
    }
}

#[test]
#[ignore = "second tier: slow"]
fn a_changed_n_lists_no_keys_of_the_other_keyspaces() {
    const KEYS: usize = 20_000;
    let mut cluster = TestCluster::three_of_five();
    cluster.node(3).restart();
    let order = |words: &[&str]| assert!(cluster.nodes()[0].order(words).status.success(), "{words:?}");
    order(&["cluster", "add", "--yes"]);
    settled(&cluster);
    order(&["keyspace", "create", "small", "--replicas", "2"]);
    let (client, nodes) = (Client::connect(&cluster.addresses()[..2]).expect("a node answers"), &cluster.nodes()[..4]);
    let (large, small) = (Account::open("large", KEYS, 20), Account::open("small", 100, 20));
    large.write_all(&client, &patient());
    small.write_all(&client, &patient().keyspace("small"));
    let compare = || nodes.iter().for_each(|node| assert!(node.order(&["repair"]).status.success()));
    let total = |name: &str| nodes.iter().map(|node| metric(node.admin, name)).sum::<f64>();
    // A scrub writes a checkpoint, at which the cursor of a fill begins. The comparison moves the other cursors past the load.
    nodes.iter().for_each(|node| assert!(node.order(&["scrub"]).status.success()));
    compare();
    let before = total("rondo_repair_scanned_keys_total");
    for replicas in ["3", "4", "3", "2"] {
        order(&["keyspace", "alter", "small", "--replicas", replicas]);
        settled(&cluster);
        cluster.wait_until_in_sync();
        let has_cursors = || total("rondo_repair_pairs_with_cursor") == total("rondo_repair_pairs");
        assert!(eventually(has_cursors), "N = {replicas}: pairs stay without a cursor");
        let scanned = total("rondo_repair_scanned_keys_total") - before;
        // One comparison of all pairs would list each of the three copies four times. Single pairs may still compare.
        assert!(scanned <= (KEYS / 2) as f64, "N = {replicas}: {scanned} keys were listed");
    }
    small.check_all(&client, &patient().keyspace("small"));
    compare();
    assert_eq!(total("rondo_repair_cursor_misses_total"), 0.0);
}

#[test]
#[ignore = "second tier: slow"]
fn lost_disks_are_filled_again_and_nobody_answers_from_a_gap() {
    lose_disks(3);
}

#[test]
#[ignore = "second tier: slow"]
fn lost_disks_of_five_nodes_are_filled_again() {
    lose_disks(5);
}

fn lose_disks(nodes: usize) {
    let mut cluster = TestCluster::start(nodes, 2);
    let value_bytes = if is_long() { 65_000 } else { 2 * 1024 };
    let (kept, busy) = (Account::open("kept", 3000, value_bytes), Account::open("busy", 500, 1000));
    let client = cluster.connect();
    kept.write_all(&client, &patient());
    busy.write_all(&client, &patient());
    cluster.wait_until_in_sync();
    let load = Load::start(&busy, || cluster.connect(), &patient());
    load.wait_for_more(100);
    for lost in [2, 1] {
        let node = cluster.node(lost);
        node.kill();
        node.lose_disk();
        node.restart();
        let back = Instant::now();
        let mut refused = 0;
        let is_whole = eventually(|| {
            let is_in_sync = node.is_in_sync();
            let (wrongs, silent) = kept.ask_one(node);
            assert!(wrongs.is_empty(), "node {lost} answers from its gaps: {} {:?}", wrongs.len(), wrongs[0]);
            refused += silent;
            is_in_sync
        });
        assert!(is_whole, "{:?} vnodes are still wounded; {}", node.repair("vnodes_wounded"), node.log());
        println!("node {lost} was whole again after {:.1?}, and had refused {refused} reads", back.elapsed());
        kept.check_all(&client, &Options::new());
        load.wait_for_more(100);
    }
    load.finish_well();
    // After the kill, some keys are only on the two nodes that lost their disks.
    cluster.wait_until_in_sync();
    cluster.node(0).kill();
    kept.check_all(&client, &patient());
    busy.check_all(&client, &patient());
}

#[test]
#[ignore = "second tier: slow"]
fn nodes_are_restarted_one_after_the_other_under_load_and_no_request_fails() {
    restart_each(3);
}

#[test]
#[ignore = "second tier: slow"]
fn five_nodes_are_restarted_under_load_and_no_request_fails() {
    restart_each(5);
}

fn restart_each(nodes: usize) {
    let mut cluster = TestCluster::start(nodes, 2);
    let account = Account::open("rolling", 1000, 500);
    account.write_all(&cluster.connect(), &patient());
    let load = Load::start(&account, || cluster.connect(), &Options::new());
    for index in 0..nodes {
        load.wait_for_more(200);
        cluster.node(index).stop();
        load.wait_for_more(200);
        cluster.node(index).restart();
        println!("in sync {:.1?} after the restart of node {index}", cluster.wait_until_in_sync());
    }
    load.finish_well();
    account.check_all(&cluster.connect(), &Options::new());
}

#[test]
#[ignore = "second tier: slow"]
fn deleted_keys_leave_the_disks_when_every_member_has_heard_of_it() {
    const KEYS: usize = 2000;
    let mut cluster = TestCluster::start_with(3, 1, "sweep-interval-seconds = 1\n");
    let account = Account::open("dead", KEYS, 1000);
    account.write_all(&cluster.connect(), &patient());
    // A scrub begins with a checkpoint.
    let scrub = |node: &TestNode| {
        let output = node.order(&["scrub", "--share", "100"]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    };
    cluster.nodes().iter().for_each(scrub);
    let held = |node: &TestNode| metric(node.admin, "rondo_store_disk_bytes");
    assert!(cluster.nodes().iter().all(|node| eventually(|| KEYS as f64 * 1000.0 < held(node))));

    cluster.node(2).kill();
    let client = cluster.connect();
    let deletes = (0..KEYS).map(|key| Operation::delete(format!("dead-{key}"))).collect();
    assert!(client.batch(deletes, &patient()).iter().all(Result::is_ok), "two of three are enough");
    let first = cluster.nodes()[0].admin;
    let names_the_absent = || {
        let blocked = http_get(first, "/status").is_some_and(|(_, said)| said.contains(r#""name":"n2","seconds":"#));
        blocked && KEYS as f64 <= metric(first, "rondo_dead_objects")
    };
    assert!(eventually(names_the_absent), "{:?}", http_get(first, "/status"));

    cluster.node(2).restart();
    let has_dead = |node: &TestNode| 0.0 < metric(node.admin, "rondo_dead_objects");
    let are_gone = eventually(|| !cluster.nodes().iter().any(has_dead));
    assert!(are_gone, "{:?}", http_get(first, "/status"));
    assert!(3.0 <= metric(first, "rondo_swept_total"));
    cluster.nodes().iter().for_each(scrub);
    for node in cluster.nodes() {
        assert!(eventually(|| held(node) < 1_000_000.0), "{} bytes are left", held(node));
    }
    assert!(client.get("dead-7", &patient()).expect("answered").value().is_none());
}

#[test]
#[ignore = "second tier: slow"]
fn a_copy_of_a_directory_that_has_missed_the_sweeps_brings_no_deleted_key_back() {
    let mut cluster = TestCluster::start_with(3, 2, "sweep-interval-seconds = 1\n");
    let keys = ["deleted", "kept"];
    keys.iter().for_each(|key| cluster.put(key, "value"));
    cluster.wait_until_in_sync();
    let (data, old) = (cluster.directory.path().join("n2"), cluster.directory.path().join("old"));
    cluster.node(2).stop();
    copy(&data, &old);
    cluster.node(2).restart();
    assert!(cluster.connect().batch(vec![Operation::delete("deleted")], &patient())[0].is_ok());
    let is_swept = |node: &TestNode| {
        3.0 <= metric(node.admin, "rondo_swept_total") && metric(node.admin, "rondo_dead_objects") == 0.0
    };
    assert!(eventually(|| cluster.nodes().iter().all(is_swept)));

    cluster.node(2).stop();
    std::fs::remove_dir_all(&data).expect("it can be removed");
    std::fs::rename(&old, &data).expect("it can be moved");
    cluster.node(2).restart();
    cluster.wait_until_in_sync();
    let (client, all) = (cluster.connect(), patient().level(rondo_client::Level::All));
    assert_eq!(keys.map(|key| client.get(key, &all).expect("answered").value().is_some()), [false, true]);
}
