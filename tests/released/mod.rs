//! Compatibility with released versions: their data opens intact, their nodes can be upgraded one by one under load and
//! then get users and TLS, and their command lines keep working.
//!
//! The released programs and data are stored beside the repository, in `../shared/released`, or in `RONDO_RELEASED`.
//! Without them these tests are skipped.

mod admin_api;
mod closed;
mod joining;
mod lock;
mod store;
mod watch;

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::{Mutex, PoisonError};

use rondo_client::Login;
use rondo_client::blocking::Client;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::account::{Account, Load, patient};
use crate::support::dev::Dev;
use crate::support::{TestCluster, eventually, skip};

/// The released commits.
const FIRST: &str = "6621e0e";
const SECOND: &str = "3fa44d23";
const THIRD: &str = "a295e246";
/// The ports that their data was made with. Members whose directories *and* addresses have all changed need `rondo
/// cluster recover`.
const BASE_PORT: u16 = 9400;
/// Held by the test that uses these ports.
static PORTS: Mutex<()> = Mutex::new(());

/// The directory of the release. Prints a skip and returns `None` if it is missing.
pub fn released(commit: &str) -> Option<PathBuf> {
    let beside = || Path::new(env!("CARGO_MANIFEST_DIR")).join("../shared/released");
    let folder = std::env::var_os("RONDO_RELEASED").map_or_else(beside, PathBuf::from).join(commit);
    if !folder.join("rondo.xz").is_file() {
        skip(&format!("{} has no program of {commit}", folder.display()));
        return None;
    }
    Some(folder)
}

/// Runs a shell command that must succeed.
fn sh(command: &str, arguments: &[&Path]) {
    let status = Command::new("sh").args(["-euc", command, "sh"]).args(arguments).status().expect("sh starts");
    assert!(status.success(), "{command}: {status}");
}

/// The released program, ready to run.
pub fn unpack_program(folder: &Path, to: &Path) -> PathBuf {
    let program = to.join("released-rondo");
    sh("xz -dc \"$1\" > \"$2\"; chmod +x \"$2\"", &[&folder.join("rondo.xz"), &program]);
    program
}

fn run(program: &Path, arguments: &[&str]) -> Output {
    Command::new(program).args(arguments).stdin(Stdio::null()).output().expect("the program starts")
}

/// Runs a command that must succeed, and returns its output.
fn said(program: &Path, arguments: &[&str]) -> String {
    let output = run(program, arguments);
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("text").trim_end().to_owned()
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn nodes_of_the_first_release_are_upgraded_one_by_one_without_a_failed_request() {
    upgrade_under_load(FIRST);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn nodes_of_the_second_release_are_upgraded_one_by_one_without_a_failed_request() {
    upgrade_under_load(SECOND);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn nodes_of_the_third_release_are_upgraded_one_by_one_without_a_failed_request() {
    upgrade_under_load(THIRD);
}

fn upgrade_under_load(commit: &str) {
    let Some(folder) = released(commit) else { return };
    let mut cluster = TestCluster::lay_out(3, 2);
    let old = unpack_program(&folder, cluster.directory.path());
    let new = PathBuf::from(env!("CARGO_BIN_EXE_rondo"));
    for node in 0..3 {
        cluster.node(node).program.clone_from(&old);
        cluster.node(node).unset("--redis-listen");
    }
    cluster.found();
    let admin = cluster.nodes()[0].admin.to_string();
    said(&old, &["keyspace", "create", "counters", "--policy", "register", "--admin", &admin]);
    let (kept, busy) = (Account::open("kept", 1000, 300), Account::open("busy", 200, 100));
    kept.write_all(&cluster.connect(), &patient());
    let load = Load::start(&busy, || cluster.connect(), &patient());

    for upgraded in 0..3 {
        cluster.node(upgraded).stop();
        cluster.node(upgraded).program.clone_from(&new);
        cluster.node(upgraded).restart();
        cluster.wait_until_in_sync();
        load.wait_for_more(50);
        // Both programs speak to old and new nodes, and both kinds of nodes agree on changes.
        for (place, program) in [&old, &new].into_iter().enumerate() {
            for (index, node) in cluster.nodes().iter().enumerate() {
                let address = node.client.to_string();
                let sum = said(program, &["add", "visits", "1", "--keyspace", "counters", "--addr", &address]);
                assert_eq!(sum, (6 * upgraded + 3 * place + index + 1).to_string());
            }
        }
        let name = format!("made-{upgraded}");
        said(&old, &["keyspace", "create", &name, "--admin", &cluster.nodes()[upgraded].admin.to_string()]);
        said(&new, &["keyspace", "alter", &name, "--read", "one", "--admin", &admin]);
        let address = cluster.nodes()[(upgraded + 1) % 3].client.to_string();
        said(&new, &["put", "key", "value", "--keyspace", &name, "--addr", &address]);
        assert_eq!(said(&old, &["get", "key", "--keyspace", &name, "--addr", &address]), "value");
    }

    // The first user brings keys for all members, and links between them move to TLS.
    let password = said(&new, &["user", "create", "shop", "--write", "*", "--admin-port", &admin]);
    load.wait_for_more(200);
    load.finish_well();
    let addresses: Vec<String> = cluster.nodes().iter().map(|node| node.client.to_string()).collect();
    let connect_as_shop = || Client::connect_as(Login::new("shop", &password), &addresses).expect("shop may log in");
    let load = Load::start(&busy, connect_as_shop, &patient());
    load.wait_for_more(50);
    said(&new, &["user", "remove", "anonymous", "--yes", "--admin-port", &admin]);
    let is_closed = |address: &String| Client::connect(&[address]).is_err();
    assert!(eventually(|| addresses.iter().all(is_closed)), "clients without a login get in");
    load.wait_for_more(200);
    load.finish_well();
    kept.check_all(&connect_as_shop(), &patient());
    busy.check_all(&connect_as_shop(), &patient());
}

/// Gets each key with `rondo batch`, and returns its values; none if it is absent.
fn get(dev: &Dev, keyspace: &str, keys: &[String]) -> Vec<Vec<String>> {
    let directory = TempDir::new().expect("a temporary directory");
    let file = directory.path().join("gets");
    let gets = keys.iter().map(|key| format!("{}\n", json!({ "op": "get", "key": key }))).collect::<String>();
    std::fs::write(&file, gets).expect("written");
    let file = file.to_str().expect("the path is text");
    let own = Path::new(env!("CARGO_BIN_EXE_rondo"));
    let output = run(own, &["batch", file, "--keyspace", keyspace, "--addr", &dev.client(0)]);
    let answers = String::from_utf8(output.stdout).expect("JSON is text");
    let values_of = |line: &str| {
        let answer: Value = serde_json::from_str(line).expect("JSON");
        assert!(["found", "not_found"].contains(&answer["result"].as_str().expect("a word")), "{answer}");
        let values = answer["values"].as_array().into_iter().flatten();
        let mut values: Vec<_> = values.map(|value| value["value"].as_str().expect("text").to_owned()).collect();
        values.sort();
        values
    };
    answers.lines().map(values_of).collect()
}

fn check(dev: &Dev, keyspace: &str, expected: &[(String, Vec<&str>)]) {
    let keys: Vec<String> = expected.iter().map(|(key, _)| key.clone()).collect();
    let found = get(dev, keyspace, &keys);
    assert_eq!(found.len(), keys.len());
    for ((key, expected), found) in expected.iter().zip(found) {
        assert!(found == *expected, "{keyspace} {key}: {:.80}", format!("{found:?}"));
    }
}

/// The expected content of the keyspace `default`, according to `released/README.md`.
fn stored_keys(was_killed: bool) -> Vec<(String, Option<String>)> {
    let last = if was_killed { 600 } else { 400 };
    let value = |number: u32| match number {
        401.. => Some(format!("late-{number}")),
        _ if number.is_multiple_of(10) => None,
        _ if number.is_multiple_of(2) => Some(format!("first-{number}")),
        _ => Some(format!("second-{number}")),
    };
    (1..=last).map(|number| (format!("k{number}"), value(number))).collect()
}

/// The directories were copied to another machine.
#[test]
#[ignore = "second tier: needs the released programs"]
fn released_data_opens_whole_and_its_cluster_can_be_changed() {
    let Some(folder) = released(FIRST) else { return };
    let _ports = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    for (archive, was_killed) in [("clean-sled.tar.xz", false), ("killed-sled.tar.xz", true)] {
        let directory = TempDir::new().expect("a temporary directory");
        sh("tar -xJf \"$1\" -C \"$2\"", &[&folder.join(archive), directory.path()]);
        let dev = Dev::start_on(directory, "data-sled", BASE_PORT, ":", 2);

        let stored = stored_keys(was_killed);
        let large = "x".repeat(700_000);
        let mut expected: Vec<(String, Vec<&str>)> =
            stored.iter().map(|(key, value)| (key.clone(), value.as_deref().into_iter().collect())).collect();
        expected.extend([("long".to_owned(), vec!["ttl"]), ("big".to_owned(), vec![&large])]);
        check(&dev, "default", &expected);
        check(&dev, "carts", &["c1", "c2", "c3"].map(|key| (key.to_owned(), vec!["apples", "pears"])));
        let first = if was_killed { "108" } else { "8" };
        let registers = [("n1", first), ("n2", "15"), ("n3", "22"), ("lease", "me")];
        check(&dev, "registers", &registers.map(|(key, value)| (key.to_owned(), vec![value])));
        check(&dev, "released", &[("r1".to_owned(), vec!["v1"])]);

        let admin = dev.admin(0).to_string();
        let create = ["keyspace", "create", "new", "--admin", &admin];
        let is_changed = eventually(|| run(Path::new(env!("CARGO_BIN_EXE_rondo")), &create).status.success());
        assert!(is_changed, "the members cannot agree on a new keyspace");
    }
}
