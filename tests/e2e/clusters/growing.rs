//! A cluster that grows and shrinks while a client tracks and verifies its writes.

mod detours;
mod life_cycle;
mod long_moves;

use rondo_client::Options;
use rondo_client::blocking::Client;
use rondo_protocol::wire::request::Level;
use serde_json::Value;

use crate::support::account::{Account, Load, patient};
use crate::support::{TestCluster, TestNode, eventually, http_get, http_json};

/// A client seeded with the first two nodes, which always stay up.
fn connect(cluster: &TestCluster) -> Client {
    Client::connect(&cluster.addresses()[..2]).expect("a node answers")
}

fn order(cluster: &TestCluster, words: &[&str]) -> String {
    ask(cluster, &[&["cluster"], words].concat()).expect("it is done")
}

/// Runs a command, and returns its output or its error.
fn ask(cluster: &TestCluster, words: &[&str]) -> Result<String, String> {
    ask_at(cluster, 0, words)
}

fn ask_at(cluster: &TestCluster, node: usize, words: &[&str]) -> Result<String, String> {
    let output = cluster.nodes()[node].order(words);
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

fn members(cluster: &TestCluster) -> Option<(u64, Vec<(String, u64)>)> {
    // The last founder stays to the end of every test, unless it is the node that is killed.
    let found = cluster.nodes().iter().take(4).find_map(|node| http_json(node.admin, "/admin/cluster"))?;
    let member = |member: &Value| Some((member["name"].as_str()?.to_owned(), member["kept_vnodes"].as_u64()?));
    Some((found["steps_left"].as_u64()?, found["members"].as_array()?.iter().filter_map(member).collect()))
}

/// Waits until no keys move, and returns the names of the nodes that own keys.
pub(crate) fn settled(cluster: &TestCluster) -> Vec<String> {
    let mut found: Option<(u64, _)> = None;
    while !matches!(found, Some((0, _))) {
        let steps = found.as_ref().map_or(u64::MAX, |(steps, _)| *steps);
        let has_advanced = eventually(|| {
            found = members(cluster);
            found.as_ref().is_some_and(|(left, _)| *left < steps)
        });
        assert!(has_advanced, "keys move for ever: {found:?}; {}", cluster.nodes()[0].log());
    }
    let (_, members) = found.expect("it was there a moment ago");
    members.into_iter().filter(|(_, kept)| 0 < *kept).map(|(name, _)| name).collect()
}

/// A StatefulSet that shrinks and grows again starts a node under the name and the addresses of one that has left.
#[test]
#[ignore = "second tier: slow"]
fn a_node_that_has_left_joins_again_only_with_an_empty_directory() {
    let mut cluster = TestCluster::three_of_five();
    let add = |cluster: &mut TestCluster| {
        cluster.node(3).restart();
        order(cluster, &["add", "--yes"]);
        assert_eq!(settled(cluster), ["n0", "n1", "n2", "n3"]);
    };
    add(&mut cluster);
    order(&cluster, &["leave", "n3", "--yes"]);
    assert!(cluster.node(3).wait().success());
    cluster.node(3).launch();
    assert_eq!(cluster.node(3).wait().code(), Some(78));
    cluster.node(3).lose_disk();
    add(&mut cluster);
}

#[test]
#[ignore = "second tier: slow"]
fn three_nodes_become_five_lose_one_for_good_and_go_back_to_three_under_load() {
    let mut cluster = TestCluster::three_of_five();
    let (kept, busy) = (Account::open("kept", 1000, 500), Account::open("busy", 200, 100));
    kept.write_all(&connect(&cluster), &patient());
    let load = Load::start(&busy, || connect(&cluster), &patient());

    cluster.node(3).restart();
    cluster.node(4).restart();
    let plan = order(&cluster, &["add"]);
    assert!(plan.contains("Nothing has changed yet"), "{plan}");
    order(&cluster, &["add", "--yes"]);
    cluster.node(1).kill();
    load.wait_for_more(50);
    cluster.node(1).restart();
    assert_eq!(settled(&cluster), ["n0", "n1", "n2", "n3", "n4"]);
    kept.check_all(&connect(&cluster), &patient());

    cluster.node(2).kill();
    order(&cluster, &["leave", "n2", "--yes"]);
    assert_eq!(settled(&cluster), ["n0", "n1", "n3", "n4"]);
    order(&cluster, &["remove", "n2"]);
    order(&cluster, &["leave", "n4", "--yes"]);
    assert_eq!(settled(&cluster), ["n0", "n1", "n3"]);
    let left = cluster.node(4).wait();
    assert!(left.success(), "{left}: {}", cluster.nodes()[4].log());
    load.wait_for_more(50);

    load.finish_well();
    kept.check_all(&connect(&cluster), &patient());
    busy.check_all(&connect(&cluster), &patient());

    // A node that was removed while it was down learns that when it starts, and exits.
    cluster.node(2).launch();
    cluster.node(2).wait();
    assert!(cluster.nodes()[2].log().contains("no longer a member of the cluster"), "{}", cluster.nodes()[2].log());
}

#[test]
#[ignore = "second tier: slow"]
fn three_nodes_become_fifteen_through_a_split_and_go_back_under_load() {
    let mut cluster = TestCluster::lay_out(15, 2);
    // The low rate makes the move last until the kills.
    cluster.configure("vnode-bits = 4\nfill-mib-per-second = 1\n");
    for index in 0..15 {
        cluster.node(index).set("--rack", &format!("r{}", index % 3));
    }
    cluster.found_with_first(3);
    let (kept, busy) = (Account::open("kept", 4000, 4000), Account::open("busy", 200, 100));
    kept.write_all(&connect(&cluster), &patient());
    // A stop writes the memtables into runs, which fills copy.
    for index in 0..3 {
        cluster.node(index).stop();
        cluster.node(index).restart();
    }
    (3..15).for_each(|index| cluster.node(index).restart());
    cluster.wait_until_in_sync();
    let load = Load::start(&busy, || connect(&cluster), &patient());

    let bytes = |node| {
        let plan = ask_at(&cluster, node, &["cluster", "add", "--json"]).expect("a plan");
        serde_json::from_str::<Value>(&plan).expect("JSON")["bytes"].as_f64().expect("a number")
    };
    let expected = 3.0 * 4000.0 * 4000.0 * 12.0 / 15.0;
    for (node, planned) in [0, 14].map(|node| (node, bytes(node))) {
        assert!((0.9..1.3).contains(&(planned / expected)), "n{node} plans {planned} bytes");
    }
    let plan = order(&cluster, &["add", "--yes"]);
    assert!(plan.contains("first split into 256 virtual nodes"), "{plan}");
    // A node that has just become a member has no links yet, and the status then begins with that.
    let mut status = String::new();
    let is_moving = eventually(|| {
        status = String::from_utf8(cluster.rondo(&["status"]).stdout).expect("text");
        status.starts_with("Keys are moving: ")
    });
    assert!(is_moving && status.contains("--]") && !status.contains("cluster add"), "{status}");
    let has_received = |index: &usize| Some(0) < cluster.nodes()[*index].repair("objects_taken_over");
    let first_receiver = || [4, 7, 10, 13].into_iter().find(has_received);
    assert!(eventually(|| first_receiver().is_some()), "nothing moves");
    // Both die together, because the move could end during a restart. They share a rack, so each key keeps its quorum.
    let source_and_receiver = [1, first_receiver().expect("it was found")];
    source_and_receiver.into_iter().for_each(|index| cluster.node(index).kill());
    let found = members(&cluster);
    assert!(matches!(found, Some((1.., _))), "the move has ended too early: {found:?}");
    load.wait_for_more(40);
    source_and_receiver.into_iter().for_each(|index| cluster.node(index).launch());
    source_and_receiver.into_iter().for_each(|index| cluster.node(index).wait_until_ready());
    assert_eq!(settled(&cluster).len(), 15);
    kept.check_all(&connect(&cluster), &patient());

    let leaving: Vec<String> = (3..15).map(|index| format!("n{index}")).collect();
    order(&cluster, &["leave", "--yes"].into_iter().chain(leaving.iter().map(String::as_str)).collect::<Vec<_>>());
    assert_eq!(settled(&cluster), ["n0", "n1", "n2"]);
    load.finish_well();
    kept.check_all(&connect(&cluster), &patient());
    busy.check_all(&connect(&cluster), &patient());
}

#[test]
fn keys_get_fewer_copies_and_more_again_under_load() {
    let mut cluster = TestCluster::three_of_five();
    let (kept, busy) = (Account::open("kept", 500, 500), Account::open("busy", 100, 100));
    kept.write_all(&connect(&cluster), &patient());
    let load = Load::start(&busy, || connect(&cluster), &patient());
    for replicas in ["1", "3", "5"] {
        let said = ask(&cluster, &["keyspace", "alter", "default", "--replicas", replicas]).expect("it is done");
        assert_eq!(said.contains("There are 3 nodes with keys"), replicas == "5", "{said}");
        settled(&cluster);
        load.wait_for_more(20);
        kept.check_all(&connect(&cluster), &patient());
    }
    let listed = ask(&cluster, &["keyspace", "list"]).expect("a table");
    assert!(listed.contains("default  lww       5 "), "{listed}");
    // Another node has them too.
    cluster.node(2).kill();
    kept.check_all(&connect(&cluster), &patient());
    load.finish_well();
    busy.check_all(&connect(&cluster), &patient());
}

#[test]
#[ignore = "second tier: slow"]
fn orders_count_who_answers_now_and_say_what_the_cluster_can_lose() {
    let mut cluster = TestCluster::three_of_five();
    let plan = order(&cluster, &["leave", "n2"]);
    assert!(plan.contains("up to 3 copies now, and 2 afterwards") && plan.contains("No node can be lost"), "{plan}");
    let plan = ask(&cluster, &["keyspace", "alter", "default", "--write", "3"]).expect("there are three");
    assert!(plan.contains("Any one node, or all nodes of any one rack, can be lost"), "{plan}");
    let why = ask(&cluster, &["cluster", "leave", "n2", "--yes"]).expect_err("writes could not be served");
    assert!(why.contains("rondo keyspace alter default --write quorum"), "{why}");
    ask(&cluster, &["keyspace", "alter", "default", "--write", "quorum"]).expect("it is possible");

    // After this restart, no node has had contact with the third one.
    (0..3).for_each(|index| cluster.node(index).stop());
    (0..2).for_each(|index| cluster.node(index).launch());
    let is_ready = |node: &TestNode| http_get(node.admin, "/health/ready").is_some_and(|(status, _)| status == 200);
    assert!(eventually(|| cluster.nodes()[..2].iter().all(is_ready)), "{}", cluster.nodes()[0].log());
    let why = ask(&cluster, &["cluster", "leave", "n1", "--yes"]).expect_err("one of two copies would be left");
    assert!(why.contains("n2 does not answer: start it again, or run `rondo cluster leave` for it first"), "{why}");
    order(&cluster, &["leave", "n2", "--yes"]);
    assert_eq!(settled(&cluster), ["n0", "n1"]);
}

#[test]
fn a_new_node_takes_the_place_of_a_dead_one_and_nothing_else_moves() {
    let mut cluster = TestCluster::three_of_five();
    let kept = Account::open("kept", 500, 500);
    kept.write_all(&connect(&cluster), &patient());
    let advice = order(&cluster, &["advise"]);
    assert!(advice.contains("With one more node, in a new rack") && advice.contains("another-node"), "{advice}");
    cluster.node(3).restart();
    let refused = |words: &[&str]| ask(&cluster, words).expect_err("it makes no sense");
    assert!(refused(&["cluster", "replace", "n2", "n3", "--yes"]).contains("n2 is still running"));
    assert!(refused(&["cluster", "replace", "n2", "n1", "--even-if-alive"]).contains("n1 already stores"));
    assert!(refused(&["cluster", "replace", "n2", "n9", "--even-if-alive"]).contains("there is no member n9"));
    assert!(refused(&["cluster", "leave", "n0", "n1", "n2", "n3"]).contains("the last member cannot leave"));

    cluster.node(2).kill();
    // The plan counts the nodes that answer: n3, which has just been started again, among them.
    let is_noticed =
        || ask(&cluster, &["cluster", "replace", "n2", "n3"]).is_ok_and(|plan| plan.contains("Any one node"));
    assert!(eventually(is_noticed), "{:?}", ask(&cluster, &["cluster", "replace", "n2", "n3"]));
    let plan = order(&cluster, &["replace", "n2", "n3", "--yes"]);
    let moves: Vec<&str> = plan.lines().skip_while(|line| !line.starts_with("FROM")).skip(1).collect();
    assert!(moves[0].starts_with("n2    n3 ") && moves[1].starts_with("NAME"), "somebody else gives keys: {plan}");
    assert_eq!(settled(&cluster), ["n0", "n1", "n3"]);
    order(&cluster, &["remove", "n2"]);
    order(&cluster, &["set-rack", "n3", "r2", "--yes"]);
    assert_eq!(settled(&cluster), ["n0", "n1", "n3"]);
    kept.check_all(&connect(&cluster), &patient());
}

#[test]
#[ignore = "second tier: slow"]
fn a_cluster_goes_on_without_most_of_its_keepers() {
    let mut cluster = TestCluster::lay_out(5, 1);
    cluster.configure("vnode-bits = 7\n");
    // Three racks, so that the first three are the keepers.
    (0..5).for_each(|index| cluster.node(index).set("--rack", &format!("r{}", index % 3)));
    cluster.found();
    let connect = |cluster: &TestCluster| Client::connect(&cluster.addresses()[2..]).expect("a node answers");
    let kept = Account::open("kept", 500, 500);
    kept.write_all(&connect(&cluster), &patient());
    cluster.wait_until_in_sync();
    let recover = |cluster: &TestCluster, more: &[&str]| {
        ask_at(cluster, 3, &[&["cluster", "recover", "--lost", "n0,n1"], more].concat())
    };
    assert!(recover(&cluster, &[]).expect_err("they are there").contains("n0 is reachable"));

    (0..2).for_each(|index| cluster.node(index).kill());
    assert!(eventually(|| recover(&cluster, &[]).is_ok()), "{:?}", recover(&cluster, &[]));
    let said = recover(&cluster, &["--yes"]).expect("three of five are left");
    assert!(said.contains("The members continue without n0, n1 (epoch 281474976710656)"), "{said}");
    let said = recover(&cluster, &["--write-off", "--yes"]).expect("there are keepers again");
    assert!(said.contains("served from the remaining copies"), "{said}");
    kept.check_until_answered(&connect(&cluster), &patient());
    ask_at(&cluster, 3, &["cluster", "leave", "n0", "n1", "--yes"]).expect("they can leave");
    assert_eq!(settled(&cluster), ["n2", "n3", "n4"]);
    kept.check_all(&connect(&cluster), &patient());

    // A keeper that was written off has no vote.
    cluster.node(0).launch();
    cluster.node(0).wait();
    assert!(cluster.nodes()[0].log().contains("no longer a member of the cluster"), "{}", cluster.nodes()[0].log());
}

#[test]
fn a_dropped_keyspace_takes_its_keys_along_and_its_name_comes_back_without_them() {
    let mut cluster = TestCluster::three_of_five();
    let client = connect(&cluster);
    let carts = Options::new().keyspace("carts");
    let put = |number: usize| client.put(format!("k{number}"), "old", &carts);
    (0..300).for_each(|number| drop(put(number).expect("it is stored")));
    let said = ask(&cluster, &["keyspace", "drop", "carts"]).expect("it only says what it would do");
    assert!(said.contains("would be permanently deleted"), "{said}");
    client.get("k1", &carts).expect("it is still there");

    // A node that is down removes the keys when it returns. Until then the name cannot be reused.
    cluster.node(2).kill();
    ask(&cluster, &["keyspace", "drop", "carts", "--yes"]).expect("it is dropped");
    assert!(eventually(|| client.get("k1", &carts).is_err()), "it is refused like any that is not there");
    let create = || ask(&cluster, &["keyspace", "create", "carts", "--policy", "siblings"]);
    assert!(create().expect_err("n2 has keys of it").contains("still being removed"));
    cluster.node(2).restart();
    let create = || ask(&cluster, &["keyspace", "create", "carts", "--policy", "siblings"]);
    assert!(eventually(|| create().is_ok()), "{:?}", create());
    let client = Client::connect(&cluster.addresses()[..3]).expect("a node answers");
    let all = Options::new().keyspace("carts").level(Level::All);
    assert!(eventually(|| client.get("k0", &all).is_ok()), "all nodes hear of it");
    for number in 0..300 {
        let found = client.get(format!("k{number}"), &all).expect("all replicas answer");
        assert!(found.value().is_none(), "k{number} is back");
    }
}
