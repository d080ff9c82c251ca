//! The closed, encrypted cluster of the second release: its data, its user, its Redis keys and its backup.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::PoisonError;

use rondo_client::blocking::Client;
use rondo_client::{Login, Options};
use tempfile::TempDir;

use super::{BASE_PORT, PORTS, SECOND, released, sh, stored_keys};
use crate::support::account::patient;
use crate::support::backup::options;
use crate::support::redis::{Program, replies};
use crate::support::{TestCluster, eventually};

/// The name of the backup of the whole cluster.
const BACKUP: &str = "20261226T134256.732Z";

fn unpack(folder: &Path) -> TempDir {
    let directory = TempDir::new().expect("a temporary directory");
    sh(
        "tar -xJf \"$1\" -C \"$2\"; chmod 600 \"$2/cluster/cluster.key\"",
        &[&folder.join("closed-killed.tar.xz"), directory.path()],
    );
    directory
}

fn check_keys(client: &Client, was_killed: bool) {
    for (key, value) in stored_keys(was_killed) {
        let found = client.get(key.clone(), &patient()).expect("answered");
        assert_eq!(found.value().map(|value| value.to_vec()), value.map(String::into_bytes), "{key}");
    }
    assert_eq!(client.get("c1", &options("carts")).expect("answered").values.len(), 2);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_closed_cluster_opens_whole_after_a_kill() {
    let Some(folder) = released(SECOND) else { return };
    let (directory, _ports) = (unpack(&folder), PORTS.lock().unwrap_or_else(PoisonError::into_inner));
    let home = directory.path().join("cluster");
    let _nodes = ["n1.toml", "n2.toml", "n3.toml"].map(|config| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rondo"));
        command.args(["serve", "--config", config]).current_dir(&home).stdin(Stdio::null()).stderr(Stdio::null());
        Program(command.spawn().expect("the program starts"))
    });
    let password = fs::read_to_string(home.join("shop.password")).expect("it is in the archive");
    let connect = || Client::connect_as(Login::new("shop", password.trim()), &[format!("127.0.0.1:{BASE_PORT}")]);
    let is_up = || connect().is_ok_and(|client| client.get("k1", &Options::new()).is_ok());
    assert!(eventually(is_up), "the cluster does not answer its user");
    check_keys(&connect().expect("shop may log in"), true);

    let commands = format!("AUTH shop {}\nGET greeting\nGET visits\nHGET user:1 born", password.trim());
    let expected = "+OK\r\n$5\r\nhello\r\n$2\r\n42\r\n$4\r\n1815\r\n+OK\r\n";
    let answered =
        || String::from_utf8_lossy(&replies(SocketAddr::from(([127, 0, 0, 1], BASE_PORT + 4)), &commands)).into_owned();
    assert!(eventually(|| answered() == expected), "{}", answered());
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_backup_of_the_closed_cluster_restores_into_a_new_one() {
    let Some(folder) = released(SECOND) else { return };
    let directory = unpack(&folder);
    let (backups, key) = (directory.path().join("cluster/backup"), directory.path().join("cluster/cluster.key"));
    let cluster = TestCluster::start_with(1, 1, "[[keyspace]]\nname = \"db0\"\npolicy = \"register\"\n");
    let (backups, key) = (backups.to_str().expect("text"), key.to_str().expect("text"));
    let restored = cluster.rondo(&["backup", "restore", backups, BACKUP, "--cluster-key-file", key]);
    assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));
    check_keys(&cluster.connect(), false);
    assert_eq!(replies(cluster.nodes()[0].redis, "GET visits"), b"$2\r\n41\r\n+OK\r\n");
}
