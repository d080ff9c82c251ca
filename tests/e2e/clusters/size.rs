//! Background work ends on large virtual nodes, and reads and sends little more than it concerns.
//!
//! This is the quick form of `cargo xtask bench --only size`. Long keys and a low `repair-mib-per-second` stand in for
//! size: reading the names of the one large virtual node takes ten seconds, longer than any timeout.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::process::Output;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rondo_client::blocking::Client;
use rondo_client::{Level, Options};
use rondo_protocol::ring::ObjectKey;
use rondo_test_common::background_read_bytes;
use rustix::process::Signal;

use crate::clusters::growing::settled;
use crate::support::account::{Account, Load, patient};
use crate::support::backup::create;
use crate::support::{TestCluster, TestNode, end_of, eventually, http_json, metric, spawn};

const KEYS: usize = 20_000;
const KEY_BYTES: usize = 500;
/// The header, token, keyspace and version of a stored record.
const RECORD_OVERHEAD_BYTES: usize = 100;
const SETTINGS: &str = "vnode-bits = 2\nmemtable-mib = 4\nsweep-interval-seconds = 1\n";
const LOW_CEILINGS: &str = "repair-mib-per-second = 1\nfill-mib-per-second = 4\n";
/// A node reads each written name four times: for its two pulls, and for those of its peers. At 50 puts a second that takes
/// a ninth of the ceiling. Above 400 it takes all, and no pull catches up.
const PUT_INTERVAL: Duration = Duration::from_millis(20);
const SCANNED_KEYS: &str = "rondo_repair_scanned_keys_total";

/// Keys of `keyspace` in the first of the four virtual nodes.
fn in_first_vnode(keyspace: &str, name: &'static str, keys: usize, value_bytes: usize) -> Arc<Account> {
    let token = |key: &str| ObjectKey::new(keyspace.as_bytes(), key.as_bytes()).expect("a key").token();
    Account::open_where(name, keys, value_bytes, |key| token(key).0 <= u128::MAX / 4)
}

/// The keys that make the first virtual node large.
fn long_keys(value_bytes: usize) -> Arc<Account> {
    in_first_vnode("default", "k".repeat(KEY_BYTES).leak(), KEYS, value_bytes)
}

/// Runs a command for a node's admin port, which must end and succeed.
#[track_caller]
fn order(node: &TestNode, words: &[&str]) {
    let mut command = spawn(&[words, &["--admin-port", &node.admin.to_string()]].concat());
    if end_of(&mut command).is_none() {
        command.kill().expect("it still runs");
    }
    let Output { status, stderr, .. } = command.wait_with_output().expect("it has ended");
    assert!(status.success(), "{words:?}: {status}: {}\n{}", String::from_utf8_lossy(&stderr), node.log());
}

fn total(nodes: &[TestNode], name: &str) -> f64 {
    nodes.iter().map(|node| metric(node.admin, name)).sum()
}

fn read_bytes(node: &TestNode) -> u64 {
    background_read_bytes(node.pid()).expect("the node runs")
}

/// Leaves the nodes as an hour of rest would: all keys are in runs, the cursors are past them, and no fingerprint is
/// cached. From then on the ceilings are low.
fn rest(cluster: &mut TestCluster) {
    for has_ceilings in [false, true] {
        if has_ceilings {
            cluster.nodes().iter().for_each(|node| order(node, &["repair"]));
            cluster.configure(LOW_CEILINGS);
        }
        (0..3).for_each(|index| cluster.node(index).stop());
        (0..3).for_each(|index| cluster.node(index).launch());
        cluster.wait_until_in_sync();
    }
}

#[test]
#[ignore = "second tier: slow"]
fn a_repair_reads_each_name_about_once_beside_writes_and_a_scrub_holds_up_no_sweep() {
    let mut cluster = TestCluster::start_with(3, 1, SETTINGS);
    let large = long_keys(24);
    large.write_all(&cluster.connect(), &patient());
    rest(&mut cluster);
    let (nodes, client) = (cluster.nodes(), cluster.connect());
    let load = Load::paced(&large, || cluster.connect(), &patient(), PUT_INTERVAL);
    load.wait_for_more(100);

    let before: Vec<f64> = nodes.iter().map(|node| metric(node.admin, SCANNED_KEYS)).collect();
    order(&nodes[0], &["repair"]);
    for (index, (node, before)) in nodes.iter().zip(before).enumerate() {
        let scanned = metric(node.admin, SCANNED_KEYS) - before;
        // Each of the two other replicas also pulls what has been written since the start.
        let written = metric(node.admin, "rondo_wal_records_total");
        assert!(scanned <= 1.5 * KEYS as f64 + 2.0 * written, "n{index} read {scanned} names beside {written} puts");
    }

    order(&nodes[1], &["scrub", "--share", "100"]);
    let swept = || metric(nodes[0].admin, "rondo_swept_total");
    let before = swept();
    client.put("deleted", "value", &patient()).expect("stored");
    client.delete("deleted", &patient()).expect("deleted");
    assert!(eventually(|| before + 3.0 <= swept()), "{:?}", http_json(nodes[0].admin, "/status"));
    load.finish_well();
    assert!(client.get("deleted", &patient()).expect("answered").value().is_none());
    large.check_all(&client, &patient());
}

#[test]
#[ignore = "second tier: slow"]
fn a_start_hints_and_a_damaged_record_cost_little_of_a_large_keyspace() {
    const VALUE_BYTES: usize = 2000;
    const MARK: &str = "a value that is damaged on one disk";
    let mut cluster = TestCluster::start_with(3, 1, SETTINGS);
    let (large, busy) = (long_keys(VALUE_BYTES), Account::open("busy", 50, 24));
    let damaged = in_first_vnode("default", "damaged", 1, 24).keys().next().expect("a key");
    let (client, small) = (cluster.connect(), patient().keyspace("small"));
    client.put(&damaged, MARK, &patient().level(Level::All)).expect("stored");
    large.write_all(&client, &patient());
    rest(&mut cluster);
    let little = (KEYS * (KEY_BYTES + VALUE_BYTES) / 10) as u64;
    let load = Load::start(&busy, || cluster.connect(), &patient());

    // The owner of the large virtual node has its only copy of the small keyspace. The others may hold hints there.
    let away = owner_of_first_vnode(&cluster);
    let holders: Vec<usize> = (0..3).filter(|index| *index != away).collect();
    let start = |cluster: &mut TestCluster| {
        wait_until_cursors_are_saved(cluster, holders[0]);
        cluster.node(holders[0]).kill();
        let log = log_bytes(cluster, holders[0]);
        cluster.node(holders[0]).restart();
        cluster.wait_until_in_sync();
        log
    };
    let log = start(&mut cluster);
    let usual = read_bytes(cluster.node(holders[0])).saturating_sub(log);
    order(&cluster.nodes()[0], &["keyspace", "create", "small", "--replicas", "1"]);
    let hinted = in_first_vnode("small", "hinted", 200, 24);
    hinted.write_all(&client, &small);
    let log = start(&mut cluster);

    cluster.node(away).kill();
    hinted.write_all(&client, &small);
    let of_holders = |cluster: &TestCluster, count: fn(&TestNode) -> u64| {
        holders.iter().map(|index| count(&cluster.nodes()[*index])).sum::<u64>()
    };
    let hint_bytes = |cluster: &TestCluster| of_holders(cluster, |node| metric(node.admin, "rondo_hint_bytes") as u64);
    assert!(eventually(|| 0 < hint_bytes(&cluster)), "no put became a hint");
    let start_read = read_bytes(cluster.node(holders[0])).saturating_sub(log);
    assert!(start_read < usual + little, "a start read {start_read} bytes, and {usual} without the small keyspace");
    let before = of_holders(&cluster, read_bytes);
    cluster.node(away).restart();
    assert!(eventually(|| hint_bytes(&cluster) == 0), "{} bytes of hints are left", hint_bytes(&cluster));
    cluster.wait_until_in_sync();
    hinted.check_all(&client, &small);
    let read = of_holders(&cluster, read_bytes) - before;
    assert!(read < little, "the holders of the hints read {read} bytes");

    damage(&cluster, MARK);
    let (nodes, own_copy) = (cluster.nodes(), Options::new().level(Level::One));
    let before: u64 = nodes.iter().map(read_bytes).sum();
    client.set_rack("r0");
    let is_repaired = eventually(|| {
        let value = client.get(&damaged, &own_copy).map(|found| found.value().cloned());
        assert!(value.is_err() || value.is_ok_and(|value| value.is_some_and(|value| value == MARK)));
        // Beside a keyspace with N = 1, `rondo_wounds` keeps the record of a loss until an operator accepts it.
        let of_node = |name| metric(nodes[0].admin, name);
        0.0 < of_node("rondo_vnodes_healed_total") && of_node("rondo_vnodes_wounded") == 0.0
    });
    assert!(is_repaired, "{}", nodes[0].log());
    let read = nodes.iter().map(read_bytes).sum::<u64>() - before;
    assert!(read < little, "the repair of one record read {read} bytes");

    load.finish_well();
    large.check_all(&client, &patient());
    busy.check_all(&client, &patient());
    (1..3).for_each(|index| cluster.node(index).kill());
    assert!(client.get(&damaged, &own_copy).expect("answered").value().is_some_and(|value| value == MARK));
}

/// A shard saves its cursors soon after a start or a new epoch, and a kill before that costs a comparison. This waits for a
/// later save, which comes every few seconds beside puts.
fn wait_until_cursors_are_saved(cluster: &TestCluster, node: usize) {
    let values = cluster.directory.path().join(format!("n{node}/layout-0001/shard-000/catalogue/values"));
    let due = SystemTime::now() + Duration::from_secs(2);
    let is_written = || fs::metadata(&values).and_then(|file| file.modified()).is_ok_and(|time| due < time);
    assert!(eventually(is_written), "none was saved");
}

/// The size of the segments of a node's log, which a start after a kill reads whole.
fn log_bytes(cluster: &TestCluster, node: usize) -> u64 {
    let files = fs::read_dir(cluster.directory.path().join(format!("n{node}/layout-0001/shard-000/wal")));
    let files = files.expect("a log").map(|file| file.expect("a file"));
    let segments = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log"));
    segments.map(|segment| segment.metadata().expect("the node is down").len()).sum()
}

fn owner_of_first_vnode(cluster: &TestCluster) -> usize {
    let ring = http_json(cluster.nodes()[0].admin, "/ring").expect("it answers");
    let owner = &ring["nodes"][ring["owners"][0].as_u64().expect("an index") as usize];
    owner["name"].as_str().expect("a name")[1..].parse().expect("a number")
}

/// Flips a bit of `value` in each run of the first node that has it.
fn damage(cluster: &TestCluster, value: &str) {
    let runs = fs::read_dir(cluster.directory.path().join("n0/layout-0001/shard-000/runs")).expect("a store");
    let mut damaged = 0;
    for path in runs.map(|file| file.expect("a file").path()).filter(|path| path.to_string_lossy().contains("/run-")) {
        // A merge may remove the run meanwhile.
        let (Ok(file), Ok(bytes)) = (File::options().write(true).open(&path), fs::read(&path)) else { continue };
        if let Some(offset) = bytes.windows(value.len()).position(|window| window == value.as_bytes()) {
            file.write_all_at(&[bytes[offset] ^ 1], offset as u64).and_then(|()| file.sync_data()).expect("written");
            damaged += 1;
        }
    }
    assert!(0 < damaged, "no run has the value");
}

#[test]
#[ignore = "second tier: slow"]
fn a_higher_n_a_lost_disk_a_join_whose_sources_pause_and_a_backup_end_beside_writes() {
    const VALUE_BYTES: usize = 1000;
    let mut cluster = TestCluster::lay_out(4, 1);
    cluster.configure(&format!("{SETTINGS}{LOW_CEILINGS}[[keyspace]]\nname = \"default\"\nreplicas = 1\n"));
    cluster.found_with_first(3);
    let addresses = cluster.addresses();
    let connect = || Client::connect(&addresses[..2]).expect("a node answers");
    let (large, busy) = (long_keys(VALUE_BYTES), Account::open("busy", 2000, 24));
    large.write_all(&connect(), &patient());
    busy.write_all(&connect(), &patient());
    let load = Load::start(&busy, connect, &patient());

    order(&cluster.nodes()[0], &["keyspace", "alter", "default", "--replicas", "3"]);
    settled(&cluster);
    cluster.wait_until_in_sync();

    cluster.node(1).kill();
    cluster.node(1).lose_disk();
    cluster.node(1).restart();
    cluster.wait_until_in_sync();
    load.finish_well();

    // A new node replaces a member, because `rondo cluster add` may move only empty virtual nodes.
    let load = Load::start(&busy, connect, &patient());
    cluster.node(3).restart();
    cluster.node(2).kill();
    let (sources, new) = (&cluster.nodes()[..2], &cluster.nodes()[3]);
    assert!(eventually(|| sources[0].order(&["cluster", "replace", "n2", "n3", "--yes"]).status.success()));
    let of_new = |name| metric(new.admin, name);
    assert!(eventually(|| 8e6 < of_new("rondo_repair_moved_bytes_total")), "no fill begins: {}", new.log());
    let suspicions = of_new("rondo_peer_suspicions_total");
    sources.iter().for_each(|node| node.signal(Signal::STOP));
    let is_noticed = eventually(|| suspicions + 2.0 <= of_new("rondo_peer_suspicions_total"));
    sources.iter().for_each(|node| node.signal(Signal::CONT));
    assert!(is_noticed, "the new node has not missed its sources");
    assert_eq!(settled(&cluster), ["n0", "n1", "n3"]);
    assert!(eventually(|| sources[0].order(&["cluster", "remove", "n2"]).status.success()));
    cluster.wait_until_in_sync();
    let received = of_new("rondo_network_received_bytes_total{port=\"peer\"}");
    // Requests may have failed while no majority answered.
    load.finish();

    let backup = create(&cluster, 3, &cluster.directory.path().join("backups"), &[]);
    assert_eq!(backup["records"], large.len() + busy.len());
    let needed = (KEYS * (KEY_BYTES + VALUE_BYTES + RECORD_OVERHEAD_BYTES)) as f64;
    assert!(received <= 1.2 * needed, "{received} bytes arrived for {needed}");
    assert_eq!(http_json(new.admin, "/admin/cluster").expect("it answers")["vnodes"], 4);
    // Only the two nodes that were filled are left.
    cluster.node(0).kill();
    large.check_all(&connect(), &patient());
    busy.check_all(&connect(), &patient());
}

#[test]
#[ignore = "second tier: slow"]
fn nodes_of_sixteen_shards_keep_and_list_their_keys_through_a_kill_and_a_join() {
    const SHARDS: usize = 16;
    let mut cluster = TestCluster::lay_out(4, SHARDS);
    let memory = "memtable-mib = 1\ncache-mib = 2\nstore-cache-mib = 8\nfilter-mib = 2\nconnections-max = 100\n";
    cluster.configure(&format!("share-cores = true\nvnode-bits = 6\n{memory}"));
    cluster.found_with_first(3);
    let addresses = cluster.addresses();
    let connect = || Client::connect(&addresses[..2]).expect("a node answers");
    let (kept, busy) = (Account::open("kept", 3000, 7000), Account::open("busy", 200, 100));
    kept.write_all(&connect(), &patient());
    busy.write_all(&connect(), &patient());
    let load = Load::start(&busy, connect, &patient());

    cluster.node(2).kill();
    assert!(kept.write(&connect(), 0..200, &patient()).is_empty());
    cluster.node(2).restart();
    cluster.wait_until_in_sync();
    assert_eq!(kept.ask_one(cluster.node(2)).0, []);

    cluster.node(3).restart();
    assert!(eventually(|| cluster.nodes()[0].order(&["cluster", "add", "--yes"]).status.success()));
    assert_eq!(settled(&cluster), ["n0", "n1", "n2", "n3"]);
    load.finish_well();
    cluster.wait_until_in_sync();
    for node in cluster.nodes() {
        let status = http_json(node.admin, "/status").expect("it answers");
        assert_eq!(status["shards"].as_array().map(Vec::len), Some(SHARDS));
    }
    assert!(eventually(|| 0.0 < total(&cluster.nodes()[..3], "rondo_vnodes_dropped_total")), "no keys have left");

    let listing = cluster.rondo(&["keys", "default", "--all", "--timeout", "60s"]);
    assert!(listing.status.success(), "{}", String::from_utf8_lossy(&listing.stderr));
    let mut listed: Vec<&str> = str::from_utf8(&listing.stdout).expect("text").lines().collect();
    let mut expected: Vec<String> = kept.keys().chain(busy.keys()).collect();
    listed.sort_unstable();
    expected.sort_unstable();
    assert!(listed == expected, "{} names are listed for {} keys", listed.len(), expected.len());

    kept.check_all(&connect(), &patient());
    busy.check_all(&connect(), &patient());
}
