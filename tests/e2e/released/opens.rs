//! The data directories, cursors and records of each release open whole, and serve the clients of this version and of
//! the last release. Every run of CI has these tests.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::UNIX_EPOCH;

use serde_json::Value;

use super::stored::{StoredCluster, new_program};
use super::table::{Site, archives};
use super::{FIRST, released};
use crate::support::redis::replies;
use crate::support::{eventually, skip};

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_table_has_each_release_and_each_of_its_archives() {
    let Some(first) = released(FIRST) else { return };
    let archives = archives();
    for folder in names_in(first.parent().expect("it is in a folder")) {
        let path = first.with_file_name(&folder);
        if !path.is_dir() {
            continue;
        }
        let of_release = archives.iter().filter(|archive| archive.commit == folder);
        let known: Vec<&str> = of_release.flat_map(|archive| archive.files).copied().collect();
        assert!(!known.is_empty(), "add the release {folder} to tests/e2e/released/table.rs");
        for file in names_in(&path).iter().filter(|file| file.contains(".tar")) {
            assert!(known.contains(&file.as_str()), "add {folder}/{file} to tests/e2e/released/table.rs");
        }
    }
}

fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("the folder is readable");
    entries.map(|entry| entry.expect("the folder is readable").file_name().to_string_lossy().into_owned()).collect()
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_data_of_each_release_opens_whole_and_serves_both_clients() {
    for archive in archives() {
        let Some(mut cluster) = StoredCluster::unpack(archive.clone()) else { continue };
        // The standby starts alone, so that it cannot copy again what it has failed to open.
        if let Some(standby) = archive.standby {
            cluster.start(standby);
            cluster.check(new_program(), &archive.early);
        }
        cluster.start(archive.primary);
        cluster.check(new_program(), &archive.content());
        cluster.check(&cluster.old_program(), &archive.content());
        write_with_old_client(&cluster);
        if archive.has_hash {
            check_hash(&cluster);
        }
        if archive.has_cursor {
            let events = cluster.said(new_program(), "watch --all --once --keyspace config --cursor-file cursor");
            assert!(events.contains(r#""key":"c""#), "{events}");
        }
        for line in archive.loadgen {
            run_loadgen(&cluster, line);
        }
        (archive.check_more)(&mut cluster);
    }
}

/// Overwrites and deletes a stored key with the program of the last release, and puts its value back.
fn write_with_old_client(cluster: &StoredCluster) {
    let old = |line: &str| cluster.said(&cluster.old_program(), &format!("{line} --timeout 30s"));
    let value = old("get k1");
    old("put k1 third");
    assert_eq!(cluster.said(new_program(), "get k1"), "third");
    old("delete k1");
    let deleted = cluster.run(new_program(), "shop", "get k1");
    assert_eq!(deleted.status.code(), Some(1), "{deleted:?}");
    fs::write(cluster.home.join("value"), value).expect("the folder is writable");
    cluster.said(new_program(), "put k1 @value");
}

fn check_hash(cluster: &StoredCluster) {
    let password = cluster.password("shop").expect("it is in the archive");
    let commands = format!("AUTH shop {password}\nHGET user:1 name\nHGET user:1 born");
    let server = SocketAddr::from(([127, 0, 0, 1], cluster.site.port + 4));
    let answered = || String::from_utf8_lossy(&replies(server, &commands)).into_owned();
    assert!(eventually(|| answered() == "+OK\r\n$3\r\nada\r\n$4\r\n1815\r\n+OK\r\n"), "{}", answered());
}

fn run_loadgen(cluster: &StoredCluster, line: &str) {
    let loadgen = new_program().with_file_name("rondo-loadgen");
    if !loadgen.exists() {
        return skip("the load generator is not built: run `cargo build --workspace`");
    }
    cluster.said(&loadgen, line);
}

/// The members agree on a change, although their directories were copied from another machine.
pub fn change_the_cluster(cluster: &mut StoredCluster) {
    let create = format!("keyspace create new --admin {}", cluster.site.admin);
    let is_changed = eventually(|| cluster.run(new_program(), "shop", &create).status.success());
    assert!(is_changed, "the members cannot agree on a new keyspace");
}

pub fn check_quotas(cluster: &mut StoredCluster) {
    let suspended = cluster.run(&cluster.old_program(), "idle", "get k1");
    assert!(String::from_utf8_lossy(&suspended.stderr).contains("suspended"), "{suspended:?}");
    for program in [&cluster.old_program(), new_program()] {
        let quotas = cluster.said(program, "quota list --admin n1/admin.sock");
        assert!(quotas.contains("500,000") && quotas.contains("1.00 GiB"), "{quotas}");
        let commands = cluster.said(program, "audit --admin n1/admin.sock");
        assert!(commands.contains("compression=zstd") && commands.contains("name=idle"), "{commands}");
    }
}

pub fn check_split_and_switch(cluster: &mut StoredCluster) {
    let status = cluster.run(new_program(), "shop", "cluster status --json --admin n1/admin.sock");
    assert_eq!(serde_json::from_slice::<Value>(&status.stdout).expect("JSON")["vnodes"], 32);
    let standby = await_standby(cluster);
    cluster.said(new_program(), &format!("standby switch --admin {}", standby.admin));
    check_alone(cluster, standby);
}

/// The standby catches up, and has all keys.
pub fn check_standby(cluster: &mut StoredCluster) {
    let standby = await_standby(cluster);
    check_alone(cluster, standby);
}

fn await_standby(cluster: &StoredCluster) -> Site {
    let standby = cluster.archive.standby.expect("the archive has one");
    let status = || cluster.run(new_program(), "shop", &format!("standby status --json --admin {}", standby.admin));
    let now = UNIX_EPOCH.elapsed().expect("it is after 1970").as_millis() as u64;
    let has_all_writes = || {
        let output = status();
        let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        output.status.success() && Some(now) < report["links"][0]["as_of_unix_ms"].as_u64()
    };
    assert!(eventually(has_all_writes), "{:?}", status());
    standby
}

fn check_alone(cluster: &mut StoredCluster, standby: Site) {
    cluster.kill(cluster.archive.primary);
    cluster.site = standby;
    cluster.check(new_program(), &cluster.archive.content());
}
