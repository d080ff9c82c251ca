//! A node that has lost data reports the loss, never answers "absent" or a stale value for it, and waits for an
//! operator.

use serde_json::Value;

use crate::support::{TestCluster, eventually, http_get, http_json, json_of, metric, rondo};

const DONE: i32 = 0;
const NOT_FOUND: i32 = 1;
const BAD_INPUT: i32 = 2;
const REFUSED: i32 = 3;

fn code_of_get(cluster: &TestCluster, key: &str) -> Option<i32> {
    cluster.rondo(&["get", key]).status.code()
}

#[test]
#[ignore = "second tier: slow"]
fn a_loss_is_told_exactly_and_stays_until_it_is_accepted() {
    let mut cluster = TestCluster::start(1, 1);
    let data = cluster.directory.path().join("n0").display().to_string();
    (0..40).for_each(|key| cluster.put(&format!("k{key}"), &format!("value of k{key}!")));
    let incarnation =
        |data: &str| json_of(&rondo(&["engine", "show", "--data", data, "--json"]))["incarnation"].clone();
    let before = incarnation(&data);
    cluster.node(0).kill();
    cluster.rot("value of k17!");
    cluster.node(0).restart();

    // The get of the damaged key is refused; all other keys are readable.
    assert_eq!(code_of_get(&cluster, "k17"), Some(REFUSED));
    for key in [0, 16, 18, 39] {
        assert_eq!(code_of_get(&cluster, &format!("k{key}")), Some(DONE), "k{key}");
    }
    assert_ne!(incarnation(&data), before);
    let admin = cluster.node(0).admin;
    let is_told = eventually(|| http_json(admin, "/status").is_some_and(|status| status["shards"][0]["wounds"] == 1));
    assert!(is_told, "{:?}", http_get(admin, "/status"));
    // No other replica has the key, so the node does not wait for one.
    assert_eq!((metric(admin, "rondo_wounds"), metric(admin, "rondo_vnodes_wounded")), (1.0, 0.0));
    assert!(cluster.node(0).log().contains("see `rondo damage list`"), "{}", cluster.node(0).log());

    let said = json_of(&rondo(&["damage", "list", "--data", &data, "--json"]));
    let wounds = said["shards"][0]["wounds"].as_array().expect("a list");
    let [wound] = wounds.as_slice() else { panic!("one wound, not {wounds:?}") };
    assert_eq!((&wound["keys"], &wound["cause"]), (&Value::from(1), &Value::from("log-rot")));
    assert_eq!(wound["vnodes"].as_array().map(Vec::len), Some(1));
    assert!(said["set_aside"].as_array().is_some_and(|aside| !aside.is_empty()), "the segment was set aside: {said}");

    let accept = ["damage", "accept", "--data", data.as_str(), "--json"];
    assert_eq!(rondo(&accept).status.code(), Some(REFUSED), "a node runs");
    cluster.node(0).stop();
    assert_eq!(rondo(&accept).status.code(), Some(BAD_INPUT), "nobody has said yes");
    cluster.node(0).restart();
    assert_eq!(code_of_get(&cluster, "k17"), Some(REFUSED), "the loss stays over restarts");
    cluster.node(0).stop();
    let said = json_of(&rondo(&[&accept[..], &["--yes"]].concat()));
    assert_eq!(said["accepted"][0]["wounds"].as_array().map(Vec::len), Some(1));
    cluster.node(0).restart();
    assert_eq!(code_of_get(&cluster, "k17"), Some(NOT_FOUND));
    assert_eq!(code_of_get(&cluster, "k18"), Some(DONE));
    let said = rondo(&["damage", "list", "--data", &data]);
    assert!(String::from_utf8_lossy(&said.stdout).starts_with("nothing is missing"));
}

#[test]
#[ignore = "second tier: slow"]
fn each_verdict_listing_count_export_and_feed_of_a_single_node_reports_its_loss() {
    const DAMAGED: i32 = 5;
    const UNWELL: i32 = 6;
    let mut cluster = TestCluster::start(1, 1);
    let data = cluster.directory.path().join("n0");
    (0..3).for_each(|key| cluster.put(&format!("k{key}"), "value"));
    assert_eq!(cluster.rondo(&["scrub"]).status.code(), Some(DONE));
    let files = std::fs::read_dir(data.join("layout-0001/shard-000/runs")).expect("a store").flatten();
    let run = files.map(|file| file.path()).find(|path| path.to_string_lossy().contains("/run-")).expect("a run");
    std::fs::remove_file(&run).expect("removed");
    assert_eq!(cluster.rondo(&["scrub"]).status.code(), Some(DAMAGED), "the node still has the file open");
    cluster.node(0).stop();
    let data = data.display().to_string();
    let listed = rondo(&["damage", "list", "--data", &data]);
    assert!(String::from_utf8_lossy(&listed.stdout).contains("missing or replaced: runs/run-"), "{listed:?}");
    cluster.node(0).restart();

    let commands: [(&[&str], i32, &str); 5] = [
        (&["status"], UNWELL, "lost data that no other node has"),
        (&["keyspace", "list"], DAMAGED, "keys may be missing from the counts of carts, default"),
        (&["export", "default"], REFUSED, "the only copy of some keys of default is lost"),
        (&["watch", "--all", "--once"], REFUSED, "the only copy of some keys of default is lost"),
        (&["scrub"], DAMAGED, "data that no other node has is lost"),
    ];
    assert!(eventually(|| cluster.rondo(&["status"]).status.code() == Some(UNWELL)));
    for (command, code, words) in commands {
        let output = cluster.rondo(command);
        let printed = String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned();
        assert!(output.status.code() == Some(code) && printed.contains(words), "{command:?}: {output:?}");
    }
    cluster.node(0).stop();
    assert_eq!(rondo(&["damage", "accept", "--data", &data, "--yes"]).status.code(), Some(DONE));
    cluster.node(0).restart();
    for (command, ..) in commands {
        assert!(eventually(|| cluster.rondo(command).status.code() == Some(DONE)), "{command:?}");
    }
}
