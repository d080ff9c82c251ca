//! A node that has lost data reports the loss, never answers "absent" or a stale value for it, and waits for an
//! operator.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::support::shell::Shell;
use crate::support::{TestCluster, eventually, http, http_get, http_json, json_of, metric, rondo};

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

/// Stores `value of KEY!` under the keys `order0` to `order19`, and lets the record of `order7` rot in its run. The
/// first node must be the only member.
fn rot_stored_record(cluster: &mut TestCluster) {
    (0..20).for_each(|key| cluster.put(&format!("order{key}"), &format!("value of order{key}!")));
    // A scrub begins with a checkpoint.
    assert_eq!(cluster.rondo(&["scrub", "--share", "100"]).status.code(), Some(DONE));
    cluster.node(0).stop();
    let (runs, value) = (cluster.directory.path().join("n0/layout-0001/shard-000/runs"), b"value of order7!");
    for path in std::fs::read_dir(runs).expect("a store").map(|file| file.expect("a file").path()) {
        let mut bytes = std::fs::read(&path).expect("readable");
        if let Some(at) = bytes.windows(value.len()).position(|window| window == value) {
            bytes[at] ^= 1;
            std::fs::write(&path, bytes).expect("writable");
        }
    }
    cluster.node(0).restart();
}

#[test]
fn a_damaged_key_is_named_to_those_who_may_read_it_and_to_nobody_else() {
    let mut cluster = TestCluster::start(1, 1);
    rot_stored_record(&mut cluster);
    let (shell, named) = (Shell::beside(&cluster), "key order7 in default");
    shell.expect("rondo scrub --share 100", 5, named);
    shell.wait_for("rondo damage list --addr $RONDO_ADDR", 0, named);
    shell.wait_for("rondo damage list --data n0", 0, named);
    let admin = cluster.nodes()[0].admin;
    let status = http_get(admin, "/status").expect("it answers").1;
    assert!(!status.contains("order7") && !cluster.nodes()[0].log().contains("order7"), "{status}");

    for (user, rights) in [("reader", "--read default --monitor"), ("other", "--read carts --monitor")] {
        shell.run(&format!("sudo rondo user create {user} {rights} > {user}.password"));
    }
    shell.run("sudo rondo cluster ca --out ca.pem");
    let list = |user: &str, keyspace: &str| {
        let login = format!("RONDO_USER={user} RONDO_PASSWORD=$(cat {user}.password) RONDO_CACERT=ca.pem");
        format!("{login} rondo damage list --admin {admin} --keyspace {keyspace}")
    };
    shell.expect(&list("reader", "default"), 0, named);
    shell.expect(&list("other", "default"), REFUSED, "--read");
    assert!(!shell.run(&list("other", "carts")).contains("order7"));
    for (user, is_named) in [("reader", true), ("other", false)] {
        let login = STANDARD.encode(format!("{user}:{}", shell.run(&format!("cat {user}.password")).trim()));
        let headers = format!("authorization: Basic {login}\r\n");
        let (code, jobs) = http(admin, "GET /admin/jobs", &headers, "").expect("it answers");
        assert_eq!((code, jobs.contains("token"), jobs.contains("order7")), (200, true, is_named), "{jobs}");
    }
}

#[test]
#[ignore = "second tier: slow"]
fn a_move_that_waits_for_a_damaged_only_copy_ends_after_one_acceptance() {
    let mut cluster = TestCluster::lay_out(2, 1);
    let first = cluster.nodes()[0].peer.to_string();
    cluster.node(0).unset("--join");
    cluster.node(1).set("--join", &first);
    cluster.node(0).restart();
    let mut shell = Shell::beside(&cluster);
    shell.define("@NEW", cluster.nodes()[1].client);
    shell.run("rondo keyspace alter default --replicas 1 && rondo keyspace alter carts --replicas 1");
    rot_stored_record(&mut cluster);
    cluster.node(1).restart();
    shell.wait_for("rondo cluster leave n0 --yes", 0, "");
    shell.wait_for("rondo status", 6, "rondo damage accept");

    cluster.node(0).stop();
    shell.run("rondo damage accept --data n0 --yes");
    cluster.node(0).launch();
    shell.wait_for("rondo cluster status --addr @NEW", 0, "");
    shell.expect("rondo get order7 --addr @NEW", NOT_FOUND, "");
    assert_eq!(shell.run("rondo keys default --all --addr @NEW").lines().count(), 19);
}
