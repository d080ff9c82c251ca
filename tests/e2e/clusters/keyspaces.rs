//! A small keyspace beside a large one: listed, counted and dropped through the catalogue.

use std::collections::BTreeSet;
use std::fs;

use rondo_client::{Level, Options};
use serde_json::{Value, json};

use crate::support::http::Http;
use crate::support::{TestCluster, eventually, http_json, json_of, metric};

/// More than a replica reads for one page of a listing.
const LARGE_KEYS: u64 = 24_000;

#[test]
fn a_small_keyspace_beside_a_large_one_is_listed_counted_and_dropped() {
    let mut cluster = TestCluster::start_with(1, 1, "memtable-mib = 1\n");
    let (admin, rest) = (cluster.node(0).admin, cluster.node(0).http);
    let create = |cluster: &TestCluster| cluster.nodes()[0].order(&["keyspace", "create", "settings"]).status.success();
    let listed = || {
        let page = Http::connect(rest).ask("GET /v1/kv/settings", "", b"").json();
        (page["cursor"] == "0").then(|| page["keys"].as_array().map_or(0, Vec::len))
    };
    let size = |cluster: &TestCluster, name: &str| {
        let list = json_of(&cluster.nodes()[0].order(&["keyspace", "list", "--json"]));
        let found = list["keyspaces"].as_array().into_iter().flatten().find(|keyspace| keyspace["name"] == name);
        found.map_or((None, Value::Null), |keyspace| (keyspace["keys"].as_u64(), keyspace["is_estimate"].clone()))
    };
    assert!(create(&cluster));
    for key in ["colour", "size", "speed"] {
        assert_eq!(Http::connect(rest).ask(&format!("PUT /v1/kv/settings/{key}"), "", b"1").status, 201);
    }
    assert!(eventually(|| size(&cluster, "settings") == (Some(3), json!(false))), "before any checkpoint");
    cluster.batch((0..LARGE_KEYS).map(|number| json!({ "op": "put", "key": format!("k{number}"), "value": "v" })));

    for is_restarted in [false, true] {
        if is_restarted {
            cluster.node(0).kill();
            cluster.node(0).restart();
        }
        assert!(eventually(|| listed() == Some(3)), "one page has all keys");
        let scanned = || metric(admin, "rondo_list_scanned_keys_total");
        let reads_few = || {
            let before = scanned();
            listed() == Some(3) && eventually(|| before < scanned()) && scanned() - before < 100.0
        };
        assert!(eventually(reads_few), "the names of the large keyspace are not read");
        let is_near = |(keys, is_estimate): (Option<u64>, Value)| {
            is_estimate == true && keys.is_some_and(|keys| keys.abs_diff(LARGE_KEYS) < LARGE_KEYS / 10)
        };
        assert!(eventually(|| is_near(size(&cluster, "default"))), "{:?}", size(&cluster, "default"));
        assert_eq!(metric(admin, "rondo_keyspace_keys{keyspace=\"settings\"}"), 3.0);
        let bytes = metric(admin, "rondo_keyspace_bytes{keyspace=\"settings\"}");
        assert!((30.0..600.0).contains(&bytes), "{bytes} bytes for three short keys and values");
        assert_eq!(metric(admin, "rondo_catalogue_failures_total"), 0.0);
    }
    let shown = http_json(admin, "/overview").expect("an answer");
    assert!(shown["keyspaces"].as_array().is_some_and(|all| all.iter().any(|one| one["keys"] == 3)), "{shown}");

    assert!(cluster.nodes()[0].order(&["keyspace", "drop", "settings", "--yes"]).status.success());
    assert!(eventually(|| create(&cluster)), "the name is free again");
    assert!(eventually(|| listed() == Some(0) && size(&cluster, "settings").0 == Some(0)));
}

#[test]
fn an_idle_node_frees_the_space_of_a_dropped_keyspace() {
    let cluster = TestCluster::start(1, 1);
    let order = |words: &[&str]| assert!(cluster.nodes()[0].order(words).status.success(), "{words:?}");
    order(&["keyspace", "create", "pictures"]);
    let value = "v".repeat(50_000);
    cluster.batch(
        (0..80)
            .map(|number| json!({ "op": "put", "keyspace": "pictures", "key": format!("k{number}"), "value": value })),
    );
    order(&["scrub"]);
    let stored = || rondo_storage::disk_bytes(&cluster.directory.path().join("n0/layout-0001/shard-000/runs"));
    assert!(4_000_000 < stored());
    order(&["keyspace", "drop", "pictures", "--yes"]);
    assert!(eventually(|| stored() < 1_000_000), "{} bytes", stored());
}

#[test]
fn a_lost_run_brings_back_no_key_of_a_dropped_keyspace() {
    let mut cluster = TestCluster::start(3, 1);
    let directory = cluster.directory.path().join("n0/layout-0001/shard-000/runs");
    let runs = || -> BTreeSet<_> {
        let names = fs::read_dir(&directory).expect("it exists").map(|file| file.expect("an entry").file_name());
        names.filter(|name| name.to_string_lossy().starts_with("run-")).collect()
    };
    let all = Options::new().keyspace("baskets").level(Level::All);
    let order = |words: &[&str]| cluster.nodes()[0].order(words).status.success();
    assert!(order(&["keyspace", "create", "baskets"]));
    assert!(eventually(|| cluster.connect().put("old", "v", &all).is_ok()));
    // Beside this value the dropped key is too little garbage for a merge.
    cluster.connect().put("other", "v".repeat(100_000), &Options::new().level(Level::All)).expect("it is stored");
    assert!(order(&["scrub"]));
    let before = runs();
    assert!(order(&["keyspace", "drop", "baskets", "--yes"]));
    assert!(eventually(|| order(&["keyspace", "create", "baskets"])), "the name is free again");

    cluster.node(0).kill();
    let after = runs();
    assert!(!before.is_empty() && before.is_subset(&after) && before != after, "{before:?}, then {after:?}");
    after.difference(&before).for_each(|name| fs::remove_file(directory.join(name)).expect("it is removed"));
    cluster.node(0).restart();
    cluster.wait_until_in_sync();
    let client = cluster.connect();
    assert!(eventually(|| client.get("old", &all).is_ok_and(|found| found.value().is_none())), "the key is back");
}
