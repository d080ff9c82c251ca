//! One test for each release: its data opens whole, and its client works with this version's nodes. Every run of CI has
//! them.

use std::net::SocketAddr;
use std::path::Path;

use rondo_client::Login;
use rondo_client::blocking::Client;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::stored::{CLOSED, COMPRESSED, RUNS, SITES, StoredCluster};
use super::{
    BASE_PORT, FIFTH, FIRST, FOURTH, SECOND, STANDBY_PORT, THIRD, released, run, sh, take_ports, unpack_program,
};
use crate::support::backup::options;
use crate::support::dev::Dev;
use crate::support::eventually;
use crate::support::redis::replies;

const NEW: &str = env!("CARGO_BIN_EXE_rondo");

/// The directories were copied to another machine.
#[test]
#[ignore = "second tier: needs the released programs"]
fn the_data_of_the_first_release_serves_both_clients_and_its_cluster_can_be_changed() {
    let Some(folder) = released(FIRST) else { return };
    let _ports = take_ports();
    for (archive, was_killed) in [("clean-sled.tar.xz", false), ("killed-sled.tar.xz", true)] {
        let directory = TempDir::new().expect("a temporary directory");
        sh("tar -xJf \"$1\" -C \"$2\"", &[&folder.join(archive), directory.path()]);
        let old = unpack_program(&folder, directory.path());
        let dev = Dev::start_on(directory, "data-sled", BASE_PORT, ":", 2);

        let stored = CLOSED.keys(was_killed);
        let large = "x".repeat(700_000);
        let mut expected: Vec<(String, Vec<&str>)> =
            stored.iter().map(|(key, value)| (key.clone(), value.as_deref().into_iter().collect())).collect();
        expected.extend([("long".to_owned(), vec!["ttl"]), ("big".to_owned(), vec![&large])]);
        check(Path::new(NEW), &dev, "default", &expected);
        check(&old, &dev, "default", &expected);
        check(&old, &dev, "carts", &["c1", "c2", "c3"].map(|key| (key.to_owned(), vec!["apples", "pears"])));
        let first = if was_killed { "108" } else { "8" };
        let registers = [("n1", first), ("n2", "15"), ("n3", "22"), ("lease", "me")];
        check(&old, &dev, "registers", &registers.map(|(key, value)| (key.to_owned(), vec![value])));
        check(&old, &dev, "released", &[("r1".to_owned(), vec!["v1"])]);

        let admin = dev.admin(0).to_string();
        let create = ["keyspace", "create", "new", "--admin", &admin];
        let is_changed = eventually(|| run(Path::new(NEW), &create).status.success());
        assert!(is_changed, "the members cannot agree on a new keyspace");
    }
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_closed_cluster_of_the_second_release_serves_both_clients() {
    open_closed_cluster(SECOND);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_closed_cluster_and_the_merged_runs_of_the_third_release_serve_both_clients() {
    open_closed_cluster(THIRD);
    let Some(mut cluster) = StoredCluster::unpack(THIRD, RUNS) else { return };
    RUNS.check_keys(&cluster.start(), true);
    use_old_client(&cluster);
    resume_feed(&cluster);
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_compressed_cluster_of_the_fourth_release_keeps_its_quotas_and_serves_both_clients() {
    let Some(mut cluster) = StoredCluster::unpack(FOURTH, COMPRESSED) else { return };
    COMPRESSED.check_keys(&cluster.start(), true);
    use_old_client(&cluster);
    resume_feed(&cluster);

    let suspended = cluster.command(&cluster.old_program, "idle", "get k1").output().expect("it starts");
    assert!(String::from_utf8_lossy(&suspended.stderr).contains("suspended"), "{suspended:?}");
    for program in [&cluster.old_program, Path::new(NEW)] {
        let quotas = cluster.said(program, "quota list --admin n1/admin.sock");
        assert!(quotas.contains("500,000") && quotas.contains("1.00 GiB"), "{quotas}");
        let commands = cluster.said(program, "audit --admin n1/admin.sock");
        assert!(commands.contains("compression=zstd") && commands.contains("name=idle"), "{commands}");
    }
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn the_split_ring_of_the_fifth_release_serves_both_clients_and_its_standby_catches_up() {
    let Some(mut cluster) = StoredCluster::unpack(FIFTH, SITES) else { return };
    SITES.check_keys(&cluster.start(), true);
    for program in [&cluster.old_program, Path::new(NEW)] {
        assert_eq!(cluster.said(program, "get visits --keyspace counters"), "42");
    }
    let report = |line: &str| {
        let output = cluster.command(Path::new(NEW), "shop", line).output().expect("it starts");
        (output.status.success(), serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default())
    };
    assert_eq!(report("cluster status --json --admin n1/admin.sock").1["vnodes"], 32);
    let standby = || report("standby status --json --admin b1/admin.sock");
    assert!(eventually(|| standby().0), "{}", standby().1);
    use_old_client(&cluster);
    cluster.said(&cluster.old_program, "put k1 second-1");
    cluster.said(Path::new(NEW), "standby switch --admin b1/admin.sock");

    cluster.kill_all_but_last();
    let login = Login::new("shop", cluster.password("shop").expect("it is in the archive"));
    let client = Client::connect_as(login, &[format!("127.0.0.1:{STANDBY_PORT}")]).expect("the new primary answers");
    SITES.check_keys(&client, true);
}

fn open_closed_cluster(commit: &str) {
    let Some(mut cluster) = StoredCluster::unpack(commit, CLOSED) else { return };
    let client = cluster.start();
    CLOSED.check_keys(&client, true);
    assert_eq!(client.get("c1", &options("carts")).expect("answered").values.len(), 2);
    use_old_client(&cluster);

    let password = cluster.password("shop").expect("it is in the archive");
    let commands = format!("AUTH shop {password}\nGET greeting\nGET visits\nHGET user:1 born");
    let expected = "+OK\r\n$5\r\nhello\r\n$2\r\n42\r\n$4\r\n1815\r\n+OK\r\n";
    let answered =
        || String::from_utf8_lossy(&replies(SocketAddr::from(([127, 0, 0, 1], BASE_PORT + 4)), &commands)).into_owned();
    assert!(eventually(|| answered() == expected), "{}", answered());
}

/// Reads, overwrites and deletes a stored key with the program of the release.
fn use_old_client(cluster: &StoredCluster) {
    let old = |line: &str| cluster.said(&cluster.old_program, &format!("{line} --timeout 30s"));
    assert!(old("get k1").starts_with("second-1"));
    old("put k1 third");
    assert_eq!(cluster.said(Path::new(NEW), "get k1"), "third");
    old("delete k1");
    let deleted = cluster.command(Path::new(NEW), "shop", "get k1").output().expect("it starts");
    assert_eq!(deleted.status.code(), Some(1), "{deleted:?}");
}

/// The cursor in the archive is from before the key `c`.
fn resume_feed(cluster: &StoredCluster) {
    let events = cluster.said(Path::new(NEW), "watch --all --once --keyspace config --cursor-file cursor");
    assert!(events.contains(r#""key":"c""#), "{events}");
}

/// Gets each key with the command `batch` of `program`, and returns its values; none if it is absent.
fn get(program: &Path, dev: &Dev, keyspace: &str, keys: &[String]) -> Vec<Vec<String>> {
    let directory = TempDir::new().expect("a temporary directory");
    let file = directory.path().join("gets");
    let gets = keys.iter().map(|key| format!("{}\n", json!({ "op": "get", "key": key }))).collect::<String>();
    std::fs::write(&file, gets).expect("written");
    let file = file.to_str().expect("the path is text");
    let output = run(program, &["batch", file, "--keyspace", keyspace, "--addr", &dev.client(0)]);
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

fn check(program: &Path, dev: &Dev, keyspace: &str, expected: &[(String, Vec<&str>)]) {
    let keys: Vec<String> = expected.iter().map(|(key, _)| key.clone()).collect();
    let found = get(program, dev, keyspace, &keys);
    assert_eq!(found.len(), keys.len());
    for ((key, expected), found) in expected.iter().zip(found) {
        assert!(found == *expected, "{keyspace} {key}: {:.80}", format!("{found:?}"));
    }
}
