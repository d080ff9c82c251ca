//! The status and the commands for operators while replicas catch up with each other.

use std::process::Output;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::{TestCluster, VNODES, eventually, http_get, http_json, json_of, metric, rondo, send, spawn};

const DONE: i32 = 0;
const BAD_INPUT: i32 = 2;
const REFUSED: i32 = 3;
const UNWELL: i32 = 6;
const INTERRUPTED: i32 = 130;

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn put(cluster: &TestCluster, keys: std::ops::Range<usize>, value: &str) {
    let puts = keys.clone().map(|key| json!({ "op": "put", "key": format!("key-{key}"), "value": value }));
    let stored = cluster.batch(puts).iter().filter(|answer| answer["result"] == "stored").count();
    assert_eq!(stored, keys.len());
}

/// `rondo repair` at a node.
fn repair(cluster: &mut TestCluster, node: usize, more: &[&str]) -> Output {
    cluster.node(node).order(&[&["repair"], more].concat())
}

#[test]
fn a_node_that_was_away_is_ready_before_it_is_in_sync_and_everybody_says_so() {
    let mut cluster = TestCluster::start(3, 1);
    let status = json_of(&cluster.rondo(&["status", "--json"]));
    assert_eq!((&status["vnodes_below_quorum"], &status["nodes"][2]["sync"]["is_in_sync"]), (&json!(0), &json!(true)));
    assert_eq!(status["summary"]["text"], "All is well: 3 nodes answer and are in sync.");
    cluster.node(2).kill();
    put(&cluster, 0..300, "news");
    let sentence = "n2 is unreachable; all keys keep their quorum.\nStart n2 again";
    assert_eq!(cluster.rondo(&["status"]).status.code(), Some(UNWELL), "a node is away");
    // The others first compare their data: the dead node's last writes may have reached only one of them.
    let says_so = || text(&cluster.rondo(&["status"]).stdout).starts_with(sentence);
    assert!(eventually(says_so), "{:?}", cluster.rondo(&["status"]));
    let of_node = || cluster.nodes()[0].order(&["status"]);
    let says_so = || text(&of_node().stdout).starts_with(sentence) && of_node().status.code() == Some(UNWELL);
    assert!(eventually(says_so), "the node itself comes to the same: {:?}", of_node());

    // The others are in sync with all reachable nodes.
    let admin = cluster.node(0).admin;
    let said = Some((200, "in sync; unreachable: n2\n".to_owned()));
    assert!(eventually(|| http_get(admin, "/health/in-sync") == said), "{:?}", http_get(admin, "/health/in-sync"));

    cluster.node(2).restart();
    let admin = cluster.node(2).admin;
    cluster.wait_until_in_sync();
    assert_eq!(metric(admin, "rondo_in_sync"), 1.0);
    assert!(
        300.0 <= metric(admin, "rondo_repair_moved_objects_total"),
        "{}",
        metric(admin, "rondo_repair_moved_objects_total")
    );
    let status = text(&cluster.rondo(&["status"]).stdout);
    assert_eq!(status.matches("yes").count(), 3, "{status}");
    let detail = || cluster.nodes()[2].order(&["status"]);
    assert!(text(&detail().stdout).ends_with("in sync\n"), "{:?}", detail());
    assert!(
        eventually(|| detail().status.code() == Some(DONE)),
        "it has heard that the others are well: {:?}",
        detail()
    );
}

#[test]
fn a_repair_compares_everything_now_and_says_what_it_did() {
    let mut cluster = TestCluster::start(3, 2);
    put(&cluster, 0..50, "value");
    let report = json_of(&repair(&mut cluster, 0, &["--json"]));
    assert_eq!((&report["compared"], &report["result"]["comparisons"]), (&json!(true), &json!(2 * VNODES)), "{report}");
    let report = json_of(&repair(&mut cluster, 0, &["--json", "--node", "n1", "--keyspace", "carts"]));
    assert_eq!(report["result"]["comparisons"], VNODES, "{report}");
    let report = repair(&mut cluster, 0, &[]);
    assert!(text(&report.stdout).starts_with(&format!("{} comparisons of a virtual node", 2 * VNODES)), "{report:?}");

    for (flags, code, said) in [
        (["--keyspace", "cars"], BAD_INPUT, "there are: carts, default"),
        (["--node", "n7"], BAD_INPUT, "the others are: n1, n2"),
        (["--node", "n0"], BAD_INPUT, "choose another node"),
    ] {
        let refused = repair(&mut cluster, 0, &flags);
        assert_eq!(refused.status.code(), Some(code), "{refused:?}");
        assert!(text(&refused.stderr).contains(said), "{refused:?}");
    }

    cluster.node(2).kill();
    let admin = cluster.node(0).admin;
    let status = || http_json(admin, "/status").expect("it answers");
    assert!(eventually(|| status()["peers"][1]["is_up"] == false), "{}", status()["peers"]);
    let refused = repair(&mut cluster, 0, &["--node", "n2"]);
    assert_eq!(refused.status.code(), Some(REFUSED), "{refused:?}");
    assert!(text(&refused.stderr).contains("n2 is unreachable"), "{refused:?}");
    let report = repair(&mut cluster, 0, &[]);
    assert!(text(&report.stdout).starts_with(&format!("{VNODES} comparisons")), "{report:?}");
    let missed = format!("on unreachable nodes ({VNODES} of {} comparisons)", 2 * VNODES);
    assert!(text(&report.stderr).contains(&missed), "{report:?}");
}

#[test]
#[ignore = "second tier: slow"]
fn a_lost_disk_waits_for_a_node_that_is_gone_until_an_operator_accepts_that() {
    let mut cluster = TestCluster::start(3, 1);
    put(&cluster, 0..100, "value");
    cluster.node(2).kill();
    cluster.node(1).kill();
    cluster.node(1).lose_disk();
    cluster.node(1).launch();
    let admin = cluster.node(1).admin;
    let address = admin.to_string();
    let damage = || http_json(admin, "/admin/damage");
    let waits_for_one = || {
        let is_it = |vnode: &Value| vnode["waits_for"] == json!([{ "name": "n2", "is_up": false }]);
        damage().is_some_and(|damage| damage["healing"].as_array().is_some_and(|all| all.iter().all(is_it)))
    };
    assert!(eventually(waits_for_one), "{:?}", damage());
    let said = http_get(admin, "/health/in-sync").expect("it answers");
    assert_eq!(said.0, 503);
    assert!(said.1.starts_with(&format!("not in sync: {VNODES} virtual nodes are missing data")), "{said:?}");
    let told = text(&rondo(&["damage", "list", "--admin", &address]).stdout);
    assert!(told.contains("waiting for n2 (unreachable)") && told.contains("rondo damage accept"), "{told}");

    let accept = ["damage", "accept", "--admin", &address];
    assert_eq!(rondo(&accept).status.code(), Some(BAD_INPUT), "nobody has said yes");
    let accepted = json_of(&rondo(&[&accept[..], &["--yes", "--json", "--vnode", "7"]].concat()));
    assert_eq!(accepted, json!({ "accepted": [7], "served": 1, "still_filled": 0 }));
    let again = rondo(&[&accept[..], &["--yes", "--vnode", "7"]].concat());
    assert!(text(&again.stderr).contains("no data is missing in virtual node 7"), "{again:?}");
    let accepted = json_of(&rondo(&[&accept[..], &["--yes", "--json"]].concat()));
    assert_eq!(accepted["served"], VNODES - 1);
    let in_sync = Some((200, "in sync; unreachable: n2\n".to_owned()));
    assert!(eventually(|| http_get(admin, "/health/in-sync") == in_sync), "{:?}", http_get(admin, "/health/in-sync"));
    for key in 0..100 {
        let found = cluster.rondo(&["get", &format!("key-{key}"), "--strict"]);
        assert_eq!(found.stdout, b"value", "{found:?}");
    }
}

#[test]
#[ignore = "second tier: slow"]
fn where_two_disks_were_lost_at_once_it_is_said_that_writes_may_be_gone() {
    let mut cluster = TestCluster::start(3, 1);
    let said = "possible data loss: two replicas";
    assert!((0..3).all(|node| !cluster.node(node).log().contains(said)), "a new cluster has lost nothing");
    put(&cluster, 0..100, "value");
    for lost in [1, 2] {
        cluster.node(lost).kill();
        cluster.node(lost).lose_disk();
    }
    (1..3).for_each(|lost| cluster.node(lost).launch());
    cluster.wait_until_in_sync();
    assert!(eventually(|| (1..3).any(|node| cluster.node(node).log().contains(said))));
    let uncertain = |cluster: &mut TestCluster, node: usize| {
        let damage = json_of(&cluster.node(node).order(&["damage", "list", "--json"]));
        assert_eq!(damage["healing"], json!([]), "all is healed");
        damage["uncertain"].as_array().map_or(0, Vec::len)
    };
    assert_ne!(uncertain(&mut cluster, 1) + uncertain(&mut cluster, 2), 0);
    assert_eq!(uncertain(&mut cluster, 0), 0);
}

#[test]
fn a_repair_ends_at_ctrl_c_and_leaves_nothing_to_do() {
    // More comparisons than can finish immediately.
    let mut cluster = TestCluster::start_with(2, 1, "vnode-bits = 13\n");
    let admin = cluster.node(0).admin;
    let child = spawn(&["repair", "--json", "--admin", &admin.to_string()]);
    let job = || http_json(admin, "/admin/jobs").expect("it answers");
    assert!(eventually(|| job()["jobs"][0]["state"] == "running"));
    send(child.id(), Signal::INT);
    let output = child.wait_with_output().expect("it ends");
    assert_eq!(output.status.code(), Some(INTERRUPTED), "{output:?}");
    assert_eq!(job()["jobs"][0]["state"], "cancelled");
    assert!(http_get(admin, "/health/in-sync").is_some_and(|(status, _)| status == 200));
}

#[test]
fn a_key_that_everybody_asks_for_is_found_whichever_node_they_ask() {
    let mut cluster = TestCluster::start(2, 2);
    let admins: Vec<String> = (0..2).map(|node| cluster.node(node).admin.to_string()).collect();
    let ask = |more: &[&str]| rondo(&[&["hotkeys", "--admin", &admins.join(",")], more].concat());
    assert_eq!(json_of(&ask(&["--json"]))["keys"], json!([]), "nobody has asked for anything");

    let keys = std::iter::repeat_n("popular\u{7}".to_owned(), 150).chain((0..50).map(|key| format!("key-{key}")));
    cluster.batch(keys.map(|key| json!({ "op": "get", "key": key })));
    let told = json_of(&ask(&["--json", "--top", "1"]));
    let hottest = &told["keys"][0];
    assert_eq!((&hottest["key"], &hottest["keyspace"]), (&json!("popular\u{7}"), &json!("default")), "{told}");
    assert!((hottest["share"].as_f64().expect("a number") - 0.75).abs() < 0.05, "{told}");
    let shown = text(&ask(&[]).stdout);
    assert!(shown.contains("0x706f70756c617207") && !shown.contains('\u{7}'), "no terminal rings: {shown}");

    // An unreachable node is named, and the others are shown.
    cluster.node(1).kill();
    let output = ask(&[]);
    assert_eq!(output.status.code(), Some(REFUSED));
    assert!(text(&output.stderr).contains(&admins[1]), "{}", text(&output.stderr));
}
