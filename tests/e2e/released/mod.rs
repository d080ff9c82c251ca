//! Compatibility with released versions. The data of each one opens intact. The nodes and commands of the last one work
//! with those of this version, and older nodes are refused.
//!
//! The released programs and data are stored beside the repository, in `../shared/released`, or in `RONDO_RELEASED`.
//! Without them these tests are skipped, which fails the full run of CI.

mod admin_api;
mod backups;
mod downgrade;
mod growth;
mod joining;
mod lock;
mod opens;
mod repair;
mod store;
mod stored;
mod table;
mod too_old;
mod watch;

use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rondo_client::Login;
use rondo_client::blocking::Client;
use rondo_common::admin_api::spec::LAST_RELEASE;

use crate::support::account::{Account, Load, patient};
use crate::support::{TestCluster, eventually, skip};
use stored::new_program;

/// The released commits.
const FIRST: &str = "6621e0e";
const SECOND: &str = "3fa44d23";
const THIRD: &str = "a295e246";
const FOURTH: &str = "0b0f17cd";
const FIFTH: &str = "ed1d7901";
pub const SIXTH: &str = "75cc1762";
const SEVENTH: &str = "36835af1";
/// The release whose programs work with those of this version.
pub const LAST: &str = LAST_RELEASE;
/// The ports that their data was made with. Members whose directories *and* addresses have all changed need `rondo
/// cluster recover`.
const BASE_PORT: u16 = 9400;
const STANDBY_PORT: u16 = 9500;

/// Reserves these ports for the caller. The nodes of a killed `rondo dev` exit after it, so the previous test's nodes
/// may still listen when that test has ended.
fn take_ports() -> MutexGuard<'static, ()> {
    static PORTS: Mutex<()> = Mutex::new(());
    let reserved = PORTS.lock().unwrap_or_else(PoisonError::into_inner);
    let is_free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let ports = || (BASE_PORT..BASE_PORT + 40).chain(STANDBY_PORT..STANDBY_PORT + 10);
    assert!(eventually(|| ports().all(is_free)), "a port from {BASE_PORT} on stays in use");
    reserved
}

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
fn more_nodes_than_replicas_of_the_last_release_are_upgraded_one_by_one_without_a_failed_request() {
    let Some(folder) = released(LAST) else { return };
    let nodes = 4;
    let mut cluster = TestCluster::lay_out(nodes, 2);
    let old = unpack_program(&folder, cluster.directory.path());
    let new = PathBuf::from(env!("CARGO_BIN_EXE_rondo"));
    (0..nodes).for_each(|node| cluster.node(node).program.clone_from(&old));
    cluster.found();
    let admin = cluster.nodes()[0].admin.to_string();
    said(&old, &["keyspace", "create", "counters", "--policy", "register", "--admin", &admin]);
    let (kept, busy) = (Account::open("kept", 1000, 300), Account::open("busy", 200, 100));
    kept.write_all(&cluster.connect(), &patient());
    let load = Load::start(&busy, || cluster.connect(), &patient());

    for upgraded in 0..nodes {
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
                assert_eq!(sum, (nodes * (2 * upgraded + place) + index + 1).to_string());
            }
        }
        let name = format!("made-{upgraded}");
        said(&old, &["keyspace", "create", &name, "--admin", &cluster.nodes()[upgraded].admin.to_string()]);
        said(&new, &["keyspace", "alter", &name, "--read", "one", "--admin", &admin]);
        let address = cluster.nodes()[(upgraded + 1) % nodes].client.to_string();
        said(&new, &["put", "key", "value", "--keyspace", &name, "--addr", &address]);
        assert_eq!(said(&old, &["get", "key", "--keyspace", &name, "--addr", &address]), "value");
    }

    let client = close_under_load(&cluster, &busy, load);
    kept.check_all(&client, &patient());
}

/// Creates the first user and refuses clients without a login, while `load` writes to `busy`. Returns a client of that
/// user.
fn close_under_load(cluster: &TestCluster, busy: &Arc<Account>, load: Load) -> Client {
    let admin = cluster.nodes()[0].admin.to_string();
    let password = said(new_program(), &["user", "create", "shop", "--write", "*", "--admin-port", &admin]);
    load.wait_for_more(200);
    load.finish_well();
    let addresses: Vec<String> = cluster.nodes().iter().map(|node| node.client.to_string()).collect();
    let connect_as_shop = || Client::connect_as(Login::new("shop", &password), &addresses).expect("shop may log in");
    let load = Load::start(busy, connect_as_shop, &patient());
    load.wait_for_more(50);
    said(new_program(), &["user", "remove", "anonymous", "--yes", "--admin-port", &admin]);
    let is_closed = |address: &String| Client::connect(&[address]).is_err();
    assert!(eventually(|| addresses.iter().all(is_closed)), "clients without a login get in");
    load.wait_for_more(200);
    load.finish_well();
    let client = connect_as_shop();
    busy.check_all(&client, &patient());
    client
}
