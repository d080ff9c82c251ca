//! Compression as an operator uses it, and the reads that a cluster saves.

use std::fs;

use serde_json::{Value, json};

use crate::support::backup::{create, name_of, options, restore};
use crate::support::{TestCluster, eventually, http_json, json_of, metric};

const KEYS: usize = 3000;
const RATIO: &str = "rondo_keyspace_compression_ratio{keyspace=\"orders\"}";

fn value(number: usize) -> String {
    let item = |item: usize| json!({ "article": number * 7919 % 1000 + item, "state": "on its way to the customer" });
    json!({ "order": number, "items": (0..10).map(item).collect::<Vec<_>>() }).to_string()
}

fn write_orders(cluster: &TestCluster) {
    let put =
        |number| json!({ "op": "put", "keyspace": "orders", "key": format!("k{number}"), "value": value(number) });
    cluster.batch((0..KEYS).map(put));
}

#[track_caller]
fn check_orders(cluster: &TestCluster) {
    let client = cluster.connect();
    for number in (0..KEYS).step_by(7) {
        let found = client.get(format!("k{number}"), &options("orders")).expect("answered");
        assert_eq!(found.value().map(|value| value.to_vec()), Some(value(number).into_bytes()));
    }
}

/// Runs a command on the first node, and returns its exit code and all that it printed.
fn order(cluster: &TestCluster, line: &str) -> (i32, String) {
    let output = cluster.nodes()[0].order(&line.split(' ').collect::<Vec<_>>());
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn listed(cluster: &TestCluster) -> Value {
    let list = json_of(&cluster.nodes()[0].order(&["keyspace", "list", "--json"]));
    let mut keyspaces = list["keyspaces"].as_array().into_iter().flatten();
    keyspaces.find(|keyspace| keyspace["name"] == "orders").cloned().unwrap_or_default()
}

#[test]
fn stored_values_follow_the_setting_and_a_backup_keeps_it() {
    let mut cluster = TestCluster::start(1, 1);
    let (admin, runs) = (cluster.node(0).admin, cluster.directory.path().join("n0/layout-0001/shard-000/runs"));
    assert_eq!(order(&cluster, "keyspace create orders").0, 0);
    write_orders(&cluster);
    assert_eq!(order(&cluster, "scrub").0, 0);
    let plain_bytes = rondo_storage::disk_bytes(&runs);
    assert_eq!(listed(&cluster)["compression"], "off");
    let (code, said) = order(&cluster, "keyspace alter orders --compression gzip");
    assert!(code == 2 && said.contains("\"zstd\" or \"off\""), "{code}: {said}");

    assert_eq!(order(&cluster, "keyspace alter orders --compression zstd").0, 0);
    assert!(eventually(|| rondo_storage::disk_bytes(&runs) < plain_bytes / 2 && 3.0 < metric(admin, RATIO)));
    assert!(eventually(|| listed(&cluster)["compression_ratio"].as_f64() > Some(3.0)), "{}", listed(&cluster));
    assert!(order(&cluster, "keyspace list").1.contains("zstd"));
    let shown = http_json(admin, "/overview").expect("an answer");
    assert!(
        shown["keyspaces"].as_array().into_iter().flatten().any(|one| one["compression_ratio"].is_f64()),
        "{shown}"
    );
    cluster.node(0).kill();
    cluster.node(0).restart();
    check_orders(&cluster);

    let (place, other) = (cluster.directory.path().join("backups"), TestCluster::start(1, 1));
    let (name, other_admin) = (name_of(&create(&cluster, 0, &place, &[])), other.nodes()[0].admin.to_string());
    let (code, said) = restore(&other, &place, &[name], &["--cluster", "--admin-port", &other_admin]);
    assert_eq!((code, &listed(&other)["compression"]), (0, &json!("zstd")), "{said}");
    check_orders(&other);

    assert_eq!(order(&cluster, "keyspace alter orders --compression off").0, 0);
    assert!(eventually(|| listed(&cluster)["compression_ratio"].is_null() && metric(admin, RATIO) == 1.0));
    cluster.node(0).kill();
    cluster.node(0).restart();
    check_orders(&cluster);
}

#[test]
fn a_scrub_finds_a_damaged_dictionary_and_the_node_replaces_it() {
    let cluster = TestCluster::start_with(1, 1, "[[keyspace]]\nname = \"orders\"\ncompression = \"zstd\"\n");
    write_orders(&cluster);
    assert_eq!(order(&cluster, "scrub").0, 0);
    let files = fs::read_dir(cluster.directory.path().join("n0/layout-0001/shard-000/runs")).expect("it is there");
    let run =
        files.flatten().find(|file| file.file_name().to_string_lossy().starts_with("run-")).expect("a run").path();
    let mut bytes = fs::read(&run).expect("readable");
    let last_copy = bytes.windows(6).rposition(|window| window == b"orders").expect("the table names the keyspace");
    bytes[last_copy] ^= 1;
    std::os::unix::fs::FileExt::write_all_at(&fs::File::options().write(true).open(&run).expect("opened"), &bytes, 0)
        .expect("written");

    let (code, said) = order(&cluster, "scrub");
    assert!(code != 0 && said.contains("dictionaries"), "{said}");
    assert!(eventually(|| !run.exists()));
    assert_eq!(order(&cluster, "scrub").0, 0);
    check_orders(&cluster);
}

#[test]
fn compression_is_turned_on_while_a_member_is_down() {
    let mut cluster = TestCluster::start(3, 1);
    cluster.node(2).kill();
    let (code, said) = order(&cluster, "keyspace create orders --compression zstd");
    assert_eq!(code, 0, "{said}");
    assert_eq!(listed(&cluster)["compression"], "zstd");
}

#[test]
fn a_cold_quorum_get_reads_one_disk_and_an_overwrite_none() {
    let mut cluster = TestCluster::start(3, 1);
    let sum = |cluster: &TestCluster, name| cluster.nodes().iter().map(|node| metric(node.admin, name)).sum::<f64>();
    assert_eq!(order(&cluster, "keyspace create orders --write all").0, 0);
    write_orders(&cluster);
    assert!(eventually(|| (2 * KEYS * value(0).len()) as f64 <= sum(&cluster, "rondo_cross_rack_sent_bytes_total")));
    // A scrub moves the keys to the runs, a restart empties the caches, and a repair advances the cursors.
    for node in 0..3 {
        assert!(cluster.nodes()[node].order(&["scrub"]).status.success());
        cluster.node(node).stop();
        cluster.node(node).restart();
        cluster.wait_until_in_sync();
    }
    cluster.nodes().iter().for_each(|node| assert!(node.order(&["repair"]).status.success()));
    cluster.wait_until_in_sync();
    let gets = KEYS.div_ceil(7) as f64;
    check_orders(&cluster);
    let answers = || sum(&cluster, "rondo_covered_reads_total") + sum(&cluster, "rondo_cover_checks_total");
    assert!(eventually(|| 0.8 * gets < answers()), "{} of {gets}", answers());
    assert!(0.0 < sum(&cluster, "rondo_cover_checks_total") && sum(&cluster, "rondo_cover_misses_total") == 0.0);

    write_orders(&cluster);
    assert!(eventually(|| KEYS as f64 <= sum(&cluster, "rondo_blind_overwrites_total")));
    check_orders(&cluster);
}
