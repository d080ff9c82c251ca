//! Listings through each interface read each key name about once.

use serde_json::json;

use crate::support::redis::replies;
use crate::support::{TestCluster, eventually, metric};

const KEYS: usize = 6000;

/// Lists all keys with `SCAN`, and returns their number.
fn scan(cluster: &TestCluster, count: usize) -> usize {
    let (mut cursor, mut keys) = ("0".to_owned(), 0);
    loop {
        let reply = replies(cluster.nodes()[0].redis, &format!("SELECT default\nSCAN {cursor} COUNT {count}"));
        let reply = String::from_utf8(reply).expect("the keys are text");
        // The lines are +OK, *2, the length of the cursor, the cursor, and the number of keys.
        let lines: Vec<&str> = reply.lines().collect();
        keys += lines[4].trim_start_matches('*').parse::<usize>().expect("a number of keys");
        cursor = lines[3].to_owned();
        if cursor == "0" {
            return keys;
        }
    }
}

#[test]
fn keys_scan_and_export_read_each_name_about_once() {
    for bits in [2, 10] {
        let cluster = TestCluster::start_with(1, 2, &format!("vnode-bits = {bits}\nmemtable-mib = 1\n"));
        cluster.batch((0..KEYS).map(|number| json!({ "op": "put", "key": format!("k{number}"), "value": "v" })));
        let lines = |words: &[&str]| String::from_utf8_lossy(&cluster.rondo(words).stdout).lines().count();
        let listings: [(&str, &dyn Fn() -> usize); 3] = [
            ("keys", &|| lines(&["keys", "default", "--all"])),
            ("SCAN", &|| scan(&cluster, 100)),
            ("export", &|| lines(&["export", "--keyspace", "default"])),
        ];
        for (name, list) in listings {
            let scanned = || metric(cluster.nodes()[0].admin, "rondo_list_scanned_keys_total");
            let before = scanned();
            assert_eq!(list(), KEYS, "{name}");
            // The shards publish their counters at intervals.
            assert!(eventually(|| before + KEYS as f64 <= scanned()), "{name}");
            let reads = (scanned() - before) / KEYS as f64;
            assert!(reads <= 1.5, "{name} with {bits} bits reads each name {reads:.2} times");
        }
    }
}
