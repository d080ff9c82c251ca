//! The command line against real nodes: its output and exit codes.

use std::io::Write;
use std::process::{Command, Output};

use serde_json::{Value, json};

use crate::support::{REGISTERS, TestCluster, eventually, rondo, spawn};

const DONE: i32 = 0;
const NOT_FOUND: i32 = 1;
const BAD_INPUT: i32 = 2;
const REFUSED: i32 = 3;
const UNWELL: i32 = 6;
const UNAVAILABLE: i32 = 69;

/// Runs a client command against the cluster, asserts the exit code, and returns standard output.
fn check(cluster: &TestCluster, arguments: &[&str], exit: i32) -> Vec<u8> {
    let output = cluster.rondo(arguments);
    assert_exit(&output, arguments, exit);
    output.stdout
}

fn assert_exit(output: &Output, arguments: &[&str], exit: i32) {
    let errors = String::from_utf8_lossy(&output.stderr);
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(exit), "{arguments:?}: {printed}{errors}");
}

/// Runs the binary with `input` on its standard input.
fn with_input(arguments: &[&str], input: &[u8]) -> Output {
    let mut child = spawn(arguments);
    child.stdin.take().expect("it is piped").write_all(input).expect("the input is read");
    child.wait_with_output().expect("our own child can be waited for")
}

fn json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(bytes)))
}

#[test]
fn a_key_is_put_got_and_deleted_and_each_ending_has_its_number() {
    let cluster = TestCluster::start(3, 1);
    check(&cluster, &["get", "greeting"], NOT_FOUND);
    assert_eq!(check(&cluster, &["put", "greeting", "hello"], DONE), b"", "a write that went well is silent in a pipe");
    assert_eq!(check(&cluster, &["get", "greeting", "--r", "all"], DONE), b"hello", "exactly the value, no newline");
    assert_eq!(check(&cluster, &["get", "greeting", "--r", "1", "--strict"], DONE), b"hello");
    let written = json(&check(&cluster, &["put", "greeting", "hello", "--strict", "--json"], DONE));
    assert_eq!(written["receipt"]["strict"], true, "{written}");
    check(&cluster, &["delete", "greeting", "--w", "all"], DONE);
    check(&cluster, &["get", "greeting"], NOT_FOUND);
    check(&cluster, &["get", "greeting", "--keyspace", "nowhere"], REFUSED);
    check(&cluster, &["put", "greeting", "hello", "--w", "4"], REFUSED);
    check(&cluster, &["put", "greeting", "hello", "--strict", "--sloppy"], BAD_INPUT);
    check(&cluster, &["put", "", "hello"], BAD_INPUT);
    check(&cluster, &["put", &"k".repeat(4097), "hello"], BAD_INPUT);
}

#[test]
fn registers_are_changed_only_if_they_are_what_the_writer_thinks_and_count_each_addition_once() {
    let cluster = TestCluster::start_with(3, 1, REGISTERS);
    let in_registers = ["--keyspace", "registers", "--timeout", "20s"];
    let check = |arguments: &[&str], exit| check(&cluster, &[arguments, &in_registers].concat(), exit);
    check(&["put", "leader", "n1", "--if-absent"], DONE);
    check(&["put", "leader", "n2", "--if-absent"], REFUSED);
    let elsewhere = cluster.rondo(&["put", "leader", "n2", "--if-absent", "--keyspace", "carts"]);
    assert_eq!(elsewhere.status.code(), Some(REFUSED));
    assert!(String::from_utf8_lossy(&elsewhere.stderr).contains("use --keyspace registers"), "{elsewhere:?}");
    let seen = json(&check(&["get", "leader", "--json"], DONE))["context"].as_str().expect("a context").to_owned();
    check(&["put", "leader", "n2", "--if-version", &seen], DONE);
    check(&["put", "leader", "n3", "--if-version", &seen], REFUSED);
    check(&["put", "leader", "n3", "--context", &seen], REFUSED);
    check(&["delete", "leader", "--if-version", &seen], REFUSED);
    check(&["delete", "leader", "--context", &seen], REFUSED);
    assert_eq!(check(&["get", "leader"], DONE), b"n2");
    let held = json(&check(&["get", "leader", "--json"], DONE))["context"].as_str().expect("a context").to_owned();
    check(&["delete", "leader", "--if-version", &held], DONE);
    check(&["get", "leader"], NOT_FOUND);
    // All at once, through all nodes.
    std::thread::scope(|scope| (0..8).for_each(|_| drop(scope.spawn(|| check(&["add", "visits", "5"], DONE)))));
    assert_eq!(check(&["add", "visits", "-1"], DONE), b"39\n");
    check(&["delete", "visits"], DONE);
    check(&["get", "visits"], NOT_FOUND);
    check(&["put", "visits", "few"], DONE);
    check(&["add", "visits", "1"], REFUSED);
    let elsewhere = cluster.rondo(&["add", "visits", "1"]);
    assert_exit(&elsewhere, &["add", "visits", "1"], REFUSED);
}

#[test]
fn keys_and_values_may_be_any_bytes() {
    let cluster = TestCluster::start(1, 1);
    let address = cluster.addresses().join(",");
    let value: Vec<u8> = (0..1_u32 << 18).flat_map(u32::to_le_bytes).collect(); // 1 MiB, every four bytes others.
    let stored = with_input(&["put", "00ff0a", "-", "--key-hex", "--addr", &address], &value);
    assert_exit(&stored, &["put", "-"], DONE);
    assert_eq!(check(&cluster, &["get", "0x00ff0a", "--key-hex"], DONE), value);
    let file = cluster.directory.path().join("value");
    std::fs::write(&file, b"of a file\n").expect("the file is written");
    check(&cluster, &["put", "file", &format!("@{}", file.display())], DONE);
    assert_eq!(check(&cluster, &["get", "file"], DONE), b"of a file\n");
    check(&cluster, &["put", "empty", ""], DONE);
    assert_eq!(check(&cluster, &["get", "empty"], DONE), b"", "an empty value is a value");
    let longer = [value, vec![0]].concat();
    assert_exit(&with_input(&["put", "long", "-", "--addr", &address], &longer), &["put", "-"], BAD_INPUT);
    let binary = json(&check(&cluster, &["get", "00ff0a", "--key-hex", "--json"], DONE));
    assert!(binary["values"][0]["value_base64"].is_string() && binary["key_base64"].is_string(), "{binary}");
}

#[test]
fn siblings_are_shown_apart_and_merged_by_their_context() {
    let cluster = TestCluster::start(3, 1);
    let carts = ["--keyspace", "carts"];
    check(&cluster, &[&["put", "basket", "milk"][..], &carts].concat(), DONE);
    check(&cluster, &[&["put", "basket", "bread"][..], &carts].concat(), DONE);
    let shown = String::from_utf8(check(&cluster, &[&["get", "basket"][..], &carts].concat(), DONE)).expect("text");
    assert!(shown.contains("--- sibling 1 of 2, ") && shown.contains("--- sibling 2 of 2, "), "{shown}");
    assert!(shown.contains("milk\n") && shown.contains("bread\n"), "{shown}");
    let found = json(&check(&cluster, &[&["get", "basket", "--json"][..], &carts].concat(), DONE));
    assert_eq!(found["values"].as_array().map(Vec::len), Some(2), "{found}");
    let context = found["context"].as_str().expect("a context");
    let merge = [&["put", "basket", "milk, bread", "--context", context][..], &carts].concat();
    check(&cluster, &merge, DONE);
    assert_eq!(check(&cluster, &[&["get", "basket"][..], &carts].concat(), DONE), b"milk, bread");
    let other = [&["put", "another", "eggs", "--context", context][..], &carts].concat();
    check(&cluster, &other, REFUSED);
}

#[test]
fn a_batch_means_the_same_as_its_lines_one_after_the_other() {
    let cluster = TestCluster::start(3, 1);
    let address = cluster.addresses().join(",");
    let batch = |input: &[u8], exit: i32| {
        let output = with_input(&["batch", "-", "--addr", &address], input);
        assert_exit(&output, &["batch"], exit);
        let lines = output.stdout.split(|&byte| byte == b'\n').filter(|line| !line.is_empty());
        lines.map(json).collect::<Vec<Value>>()
    };
    let input = br#"{"op":"put","key":"a","value":"1"}
{"op":"get","key":"a"}
{"op":"put","key":"a","value":"2"}
{"op":"put","key":"a","value":"3"}
{"op":"get","key":"a"}

{"op":"delete","key":"a"}
{"op":"get","key":"a"}
"#;
    let lines = batch(input, NOT_FOUND);
    let results: Vec<&str> = lines.iter().filter_map(|line| line["result"].as_str()).collect();
    assert_eq!(results, ["stored", "found", "stored", "stored", "found", "deleted", "not_found"]);
    assert_eq!(lines[1]["values"][0]["value"], "1");
    assert_eq!(lines[4]["values"][0]["value"], "3");

    // An invalid line gets an error at its position, and the other lines are executed.
    let input = b"{\"op\":\"put\",\"key\":\"a\",\"value\":\"1\"}\nnonsense\n{\"op\":\"get\",\"key\":\"a\"}\n";
    let lines = batch(input, BAD_INPUT);
    assert_eq!(lines.len(), 3);
    assert_eq!((&lines[1]["result"], &lines[1]["line"]), (&Value::from("bad_input"), &Value::from(2)));
    assert_eq!(lines[2]["values"][0]["value"], "1");
}

#[test]
fn a_value_goes_when_its_time_is_over_and_a_lock_has_one_owner_at_a_time() {
    let mut cluster = TestCluster::start(3, 1);
    let admin = cluster.node(0).admin.to_string();
    let keyspace = |arguments: &[&str], exit| {
        let arguments = [&["keyspace"], arguments, &["--admin", &admin]].concat();
        assert_exit(&rondo(&arguments), &arguments, exit);
    };
    keyspace(&["create", "locks", "--policy", "register", "--ttl", "1s", "--ttl-max", "1h"], DONE);
    keyspace(&["create", "bad", "--ttl", "2h", "--ttl-max", "1h"], REFUSED);
    keyspace(&["create", "bad", "--ttl", "soon"], BAD_INPUT);
    keyspace(&["alter", "locks", "--ttl", "2h"], REFUSED);
    let listed = json(&rondo(&["keyspace", "list", "--admin", &admin, "--json"]).stdout);
    let locks = listed["keyspaces"].as_array().into_iter().flatten().find(|keyspace| keyspace["name"] == "locks");
    assert_eq!(locks.map(|locks| (&locks["ttl"], &locks["ttl_max"])), Some((&"1s".into(), &"1h".into())), "{listed}");

    check(&cluster, &["put", "session", "alice", "--ttl", "1h"], DONE);
    let session = json(&check(&cluster, &["get", "session", "--json"], DONE));
    assert!(session["ttl_ms"].as_u64().is_some_and(|left| 0 < left && left <= 3_600_500), "{session}");
    check(&cluster, &["put", "session", "alice", "--ttl", "300ms"], DONE);
    assert!(eventually(|| cluster.rondo(&["get", "session"]).status.code() == Some(NOT_FOUND)));
    check(&cluster, &["put", "session", "alice", "--ttl", "never"], DONE);
    assert_eq!(json(&check(&cluster, &["get", "session", "--json"], DONE))["expires_at"], Value::Null);
    check(&cluster, &["put", "session", "alice", "--ttl", "0s"], BAD_INPUT);

    // The new keyspace takes a moment to reach each node.
    let take = |owner: &str, more: &[&str]| {
        let lock = ["put", "door", owner, "--if-absent", "--keyspace", "locks", "--timeout", "20s"];
        cluster.rondo(&[&lock, more].concat()).status.code()
    };
    assert!(eventually(|| take("n1", &["--ttl", "1h"]) == Some(DONE)));
    assert_eq!(take("n2", &[]), Some(REFUSED));
    assert_eq!(take("n2", &["--ttl", "2h"]), Some(REFUSED), "longer than the keyspace allows");
    check(&cluster, &["delete", "door", "--keyspace", "locks"], DONE);
    assert_eq!(take("n2", &[]), Some(DONE), "for a second, as the keyspace says");
    assert!(eventually(|| take("n3", &["--ttl", "1h"]) == Some(DONE)));
    assert_eq!(check(&cluster, &["get", "door", "--keyspace", "locks"], DONE), b"n3");
}

#[test]
fn status_ring_and_ping_show_the_cluster() {
    let mut cluster = TestCluster::start(3, 1);
    let status = json(&check(&cluster, &["status", "--json"], DONE));
    assert_eq!(status["nodes"].as_array().map(Vec::len), Some(3), "{status}");
    let ring = json(&check(&cluster, &["ring", "--json"], DONE));
    let owned: u64 =
        ring["nodes"].as_array().into_iter().flatten().filter_map(|node| node["owned_vnodes"].as_u64()).sum();
    assert_eq!(Some(owned), ring["vnodes"].as_u64(), "every vnode has one owner");
    assert!(String::from_utf8_lossy(&check(&cluster, &["ring"], DONE)).contains("n2"));
    assert!(String::from_utf8_lossy(&check(&cluster, &["ping"], DONE)).contains("responded in"));
    let node = json(&cluster.node(1).order(&["status", "--json"]).stdout);
    assert_eq!(node["name"], "n1");
    cluster.node(2).kill();
    assert!(String::from_utf8_lossy(&check(&cluster, &["status"], UNWELL)).contains("no: "));
}

#[test]
fn a_password_in_an_address_is_in_no_output() {
    for address in ["me:secret@127.0.0.1:1", "rondo://me:secret@127.0.0.1:1", "rondo://127.0.0.1:1?password=secret"] {
        for words in [&["get", "k"][..], &["get", "--help"], &["cluster", "status"], &["ping", address]] {
            let mut command = Command::new(env!("CARGO_BIN_EXE_rondo"));
            let output = command.args(words).env("RONDO_ADDR", address).env("RONDO_ADMIN", address).output();
            let Output { stdout, stderr, .. } = output.expect("the program starts");
            let said = String::from_utf8([stdout, stderr].concat()).expect("text");
            assert!(said.contains("127.0.0.1") && !said.contains("secret"), "{words:?}: {said}");
        }
    }
}

#[test]
fn a_reader_that_goes_away_is_no_panic() {
    let script = format!("'{}' completions bash | head -c 1; exit ${{PIPESTATUS[0]}}", env!("CARGO_BIN_EXE_rondo"));
    let output = Command::new("bash").args(["-c", &script]).output().expect("bash starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(matches!(output.status.code(), Some(0 | 141)), "{:?} {errors}", output.status);
    assert_eq!(errors, "");
}

#[test]
fn a_directory_or_port_in_use_is_refused_and_disturbs_nobody() {
    let mut cluster = TestCluster::start(1, 1);
    let own = cluster.node(0).arguments().to_vec();
    let refused = |changes: &[(&str, &str)], said: &str| {
        let mut arguments = own.clone();
        for (flag, value) in changes {
            let place = arguments.iter().position(|word| word == flag).expect("the flag is there");
            arguments[place + 1] = (*value).to_owned();
        }
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let output = rondo(&arguments);
        assert_exit(&output, &arguments, UNAVAILABLE);
        assert!(String::from_utf8_lossy(&output.stderr).contains(said), "{}", String::from_utf8_lossy(&output.stderr));
    };
    let elsewhere = cluster.directory.path().join("elsewhere").display().to_string();
    let any = "127.0.0.1:0";
    refused(&[("--data", &elsewhere), ("--peer-listen", any), ("--admin-listen", any)], "cannot listen");
    refused(&[("--data", &elsewhere), ("--listen", any), ("--admin-listen", any)], "cannot listen");
    refused(&[("--data", &elsewhere), ("--listen", any), ("--peer-listen", any)], "cannot listen");
    refused(&[("--listen", any), ("--peer-listen", any), ("--admin-listen", any)], "in use");
    check(&cluster, &["put", "still", "here"], DONE);
    assert_eq!(check(&cluster, &["get", "still"], DONE), b"here");
}

/// Runs the binary with a login.
fn rondo_as((user, password): (&str, &str), arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rondo"));
    command
        .args(arguments)
        .env("RONDO_USER", user)
        .env("RONDO_PASSWORD", password)
        .output()
        .expect("the program starts")
}

#[test]
fn a_password_is_shown_once_and_a_closed_cluster_asks_for_it() {
    let cluster = TestCluster::start(1, 1);
    let (admin, client) = (cluster.nodes()[0].admin.to_string(), cluster.nodes()[0].client.to_string());
    let socket = cluster.directory.path().join("n0/admin.sock").display().to_string();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    // Here --admin is a right.
    let create = |name: &str| rondo(&["user", "create", name, "--write", "carts", "--admin-port", &admin]);
    for name in ["sh:op", "café"] {
        let refused = create(name);
        assert_exit(&refused, &["user", "create", name], BAD_INPUT);
        assert!(text(&refused.stderr).contains("A-Z a-z 0-9"), "{refused:?}");
    }
    let created = create("shop");
    assert_exit(&created, &["user", "create", "shop"], DONE);
    let password = text(&created.stdout).trim_end().to_owned();
    assert!(password.len() == 32 && text(&created.stderr).contains("it is not shown again"), "{created:?}");
    let ca = check(&cluster, &["cluster", "ca"], DONE);
    assert!(ca.starts_with(b"-----BEGIN CERTIFICATE-----\n"), "{}", text(&ca));
    let both = text(&check(&cluster, &["cluster", "ca", "--renew"], DONE));
    assert!(both.starts_with(&text(&ca)) && both.len() > ca.len(), "the old one, and then the new one: {both}");
    assert!(both.ends_with(&text(&check(&cluster, &["cluster", "ca", "--renew"], DONE))));

    let asked = check(&cluster, &["user", "remove", "anonymous"], REFUSED);
    assert!(text(&asked).contains("shop") && text(&asked).contains("--yes"), "{}", text(&asked));
    assert_eq!(json(&check(&cluster, &["user", "list", "--json"], DONE))["anonymous"], true, "nothing has changed");
    check(&cluster, &["user", "remove", "anonymous", "--yes"], DONE);

    let refused = rondo(&["user", "list", "--admin", &admin]);
    assert_exit(&refused, &["user", "list"], REFUSED);
    assert!(text(&refused.stderr).contains("RONDO_USER"), "{refused:?}");
    let listed = rondo(&["user", "list", "--json", "--admin", &socket]);
    assert_exit(&listed, &["user", "list"], DONE);
    let listed = json(&listed.stdout);
    assert_eq!((&listed["anonymous"], &listed["users"][0]["write"][0]), (&json!(false), &json!("carts")), "{listed}");
    let shop = ("shop", password.as_str());
    let put = ["put", "7", "milk", "--addr", &client, "--keyspace"];
    assert_exit(&rondo_as(shop, &[&put[..], &["carts"]].concat()), &put, DONE);
    assert_exit(&rondo_as(shop, &[&put[..], &["default"]].concat()), &put, REFUSED);
    let denied = rondo_as(shop, &["user", "list", "--admin", &admin]);
    assert_exit(&denied, &["user", "list"], REFUSED);
    let pid = cluster.nodes()[0].pid().to_string();
    assert_exit(&rondo(&["health", "--pid", &pid]), &["health"], DONE);
    assert_exit(&rondo(&["status", "--admin", &socket]), &["status"], DONE);
}
