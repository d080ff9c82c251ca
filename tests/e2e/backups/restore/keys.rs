//! A restore of one key or of a prefix, from the backup that a time selects.

use std::sync::{Arc, Mutex};

use chrono::{DateTime, SecondsFormat};
use rondo_client::Operation;
use rondo_storage::backup::millis_of;
use serde_json::Value;

use crate::support::account::{Account, patient};
use crate::support::backup::options;
use crate::support::faulty_s3::FaultyS3;
use crate::support::shell::{Shell, first_word};
use crate::support::{REGISTERS, TestCluster, eventually};

const CREATE: &str = "rondo backup create --cluster --to backups";

fn shell_of(cluster: &TestCluster) -> Shell {
    let mut shell = Shell::beside(cluster);
    shell.define("RESTORE", "rondo backup restore backups --timeout 20s");
    shell
}

/// The time at which the backup `name` began, plus `millis`, in RFC 3339.
fn time_of(name: &str, millis: i64) -> String {
    let began = millis_of(name).expect("the name of a backup") as i64;
    DateTime::from_timestamp_millis(began + millis).expect("a time").to_rfc3339_opts(SecondsFormat::Millis, true)
}

fn values(cluster: &TestCluster, keyspace: &str, key: &str) -> Vec<String> {
    let got = cluster.connect().get(key, &options(keyspace)).expect("readable");
    let mut values: Vec<String> = got.values.iter().map(|value| String::from_utf8_lossy(value).into_owned()).collect();
    values.sort();
    values
}

/// Replaces all values of a key.
fn replace(cluster: &TestCluster, keyspace: &str, key: &str, value: &'static str) {
    let (client, options) = (cluster.connect(), options(keyspace));
    let put = Operation::put(key.to_owned(), value).seen(client.get(key, &options).expect("readable").context);
    client.batch(vec![put], &options).remove(0).expect("stored");
}

#[test]
fn a_key_of_an_earlier_time_replaces_the_current_value_under_every_policy() {
    let cluster = TestCluster::start_with(3, 1, REGISTERS);
    let (shell, client) = (shell_of(&cluster), cluster.connect());
    let keyspaces = ["default", "carts", "registers"];
    let write = |value| {
        keyspaces
            .iter()
            .for_each(|keyspace| ["7", "70"].iter().for_each(|key| replace(&cluster, keyspace, key, value)));
    };
    write("old");
    client.put("7", "sibling", &options("carts")).expect("stored");
    let first = first_word(&shell.run(CREATE));
    write("new");
    let second = first_word(&shell.run(CREATE));
    write("current");
    client.put("7", "current sibling", &options("carts")).expect("stored");

    for keyspace in keyspaces {
        let old: &[&str] = if keyspace == "carts" { &["old", "sibling"] } else { &["old"] };
        let restore = format!("RESTORE {} --keyspace {keyspace} --key 7", time_of(&second, -1));
        let said = shell.expect(&restore, 3, "add --existing overwrite");
        assert!(said.contains(&format!("by then is {first}")), "{said}");
        shell.expect(&format!("{restore} --existing skip"), 0, "0 keys restored");
        assert_eq!(values(&cluster, keyspace, "7")[0], "current");
        shell.expect(&format!("{restore} --existing overwrite"), 0, "1 key restored");
        assert_eq!(values(&cluster, keyspace, "7"), old, "{keyspace}");
        assert_eq!(values(&cluster, keyspace, "70"), ["current"], "{keyspace}");
        shell.expect(&restore, 0, "1 already existed");

        shell.run(&format!("rondo delete 7 --keyspace {keyspace} --timeout 20s"));
        shell.expect(&format!("RESTORE {} --keyspace {keyspace} --key 7", time_of(&second, 0)), 0, "1 key restored");
        assert_eq!(values(&cluster, keyspace, "7"), ["new"], "{keyspace}");
    }
}

#[test]
fn a_prefix_selects_its_keys_and_a_key_that_the_backup_lacks_is_reported() {
    let cluster = TestCluster::start(1, 2);
    let shell = shell_of(&cluster);
    ["user:1", "user:2", "user", "order:1", "deleted"].iter().for_each(|key| cluster.put(key, "old"));
    replace(&cluster, "carts", "user:3", "old");
    shell.run("rondo delete deleted && rondo put --key-hex 00ff old");
    let name = first_word(&shell.run(CREATE));
    ["user:1", "user:9", "user", "order:1"].iter().for_each(|key| cluster.put(key, "new"));
    shell.run("rondo delete user:2 && rondo delete --key-hex 00ff");

    let said = shell.expect("RESTORE now --prefix user:", 3, "add --existing overwrite");
    assert!(said.contains("1 key restored; 0 already existed, 1 has a different value"), "{said}");
    let told = shell.run("RESTORE now --prefix user: --existing overwrite --json 2> /dev/null");
    let told: Value = serde_json::from_str(&told).expect("JSON");
    assert!(told["backup"] == name && told["restored"] == 1 && told["already"] == 1, "{told}");
    let found = ["user:1", "user:2", "user:9", "user", "order:1"].map(|key| values(&cluster, "default", key).concat());
    assert_eq!(found, ["old", "old", "new", "new", "new"]);
    shell.expect("RESTORE now --key 00ff --key-hex", 0, "1 key restored");
    shell.expect("RESTORE now --prefix 00 --prefix-hex", 0, "1 already existed");

    shell.expect("RESTORE now --key user:9 --existing overwrite", 1, "user:9 of keyspace default did not exist");
    assert_eq!(values(&cluster, "default", "user:9"), ["new"]);
    shell.expect("RESTORE now --key deleted", 1, "when the backup");
    shell.expect("RESTORE now --prefix nobody:", 1, "no live key with the prefix nobody:");
    for flags in ["--key ''", "--prefix ''", "--key a --prefix a", "--key a --cluster", "--key a --to-data d"] {
        shell.expect(&format!("RESTORE now {flags}"), 2, "");
    }

    shell.run(&format!("rondo put brief old --ttl 1s && {CREATE}"));
    shell.wait_for("RESTORE now --key brief", 1, "nothing was restored");

    shell.run("rm backups/*/*.run");
    let id = shell.run("ls backups | grep Z- | head -1");
    let said = shell.expect(&format!("RESTORE {} --key user:1", id.trim()), 5, "is missing");
    assert!(!said.contains("did not exist"), "{said}");
}

#[test]
fn a_time_selects_only_a_complete_backup_and_a_dropped_keyspace_is_found() {
    let mut cluster = TestCluster::start(3, 1);
    let mut shell = shell_of(&cluster);
    shell.run("rondo keyspace create single --replicas 1 && rondo keyspace create dropped");
    shell.wait_for("rondo put k old --keyspace dropped --w all", 0, "");
    cluster.put("k", "old");
    let first = first_word(&shell.run(CREATE));
    let second = first_word(&shell.run(CREATE));
    shell.run("rondo keyspace drop dropped --yes");
    let mut third = String::new();
    let lacks_it = || {
        third = first_word(&shell.try_run(CREATE).1);
        shell.try_run(&format!("RESTORE {third} --keyspace dropped --as none --key none")).0 == 2
    };
    assert!(eventually(lacks_it), "each backup has the dropped keyspace");
    let said = shell.expect("RESTORE now --keyspace dropped --key k", 2, "the newest backup that has it is ");
    let named = said.split("has it is ").nth(1).and_then(|rest| rest.split(';').next()).expect("a name");
    assert!((&*second..&*third).contains(&named), "{said}");
    shell.expect("RESTORE latest --keyspace never", 2, "no readable backup in backups has it");
    shell.expect(&format!("RESTORE {second} --keyspace dropped --as found --key k"), 0, "1 key restored");

    shell.expect(&format!("RESTORE {} --key k", time_of(&first, -1)), 2, &format!("oldest complete one is {first}"));
    shell.expect("RESTORE 2999-01-01 --key k", 2, "in the future");
    shell.expect("RESTORE tomorrow --key k", 2, "such as yesterday");
    // The name of a backup that is not there never selects another one.
    shell.expect("RESTORE 29990101T000000.000Z --key k", 2, "there is no backup");
    // A time without a zone is local. The sign of a POSIX zone is inverted.
    shell.environment.push("TZ=XXX-02".to_owned());
    let local = time_of(&first, 2 * 3_600_000).replace('T', " ").replace('Z', "");
    shell.expect(&format!("RESTORE '{local}' --key k"), 0, &format!("by then is {first}"));

    cluster.node(2).kill();
    let partial = first_word(&shell.expect(CREATE, 5, ""));
    shell.expect("RESTORE now --key k", 0, &format!("by then is {partial}"));
    let (_, said) = shell.try_run("RESTORE now --keyspace single --key k");
    assert!(said.contains(&format!("by then is {third}")) && said.contains(&format!("up to {partial}")), "{said}");
}

#[test]
fn the_restores_in_the_manual_run_as_written() {
    let cluster = TestCluster::start(1, 1);
    let mut shell = Shell::beside(&cluster);
    ["7", "user:7:a", "user:7:b"].iter().for_each(|key| replace(&cluster, "carts", key, "old"));
    // The backup of a single node is complete if that node is the cluster.
    shell.run("rondo backup create --to backups");
    ["7", "user:7:a", "user:7:b"].iter().for_each(|key| replace(&cluster, "carts", key, "new"));
    shell.define("PLACE", "backups");
    ["yesterday", "36h", "'2026-11-25 14:00'"].iter().for_each(|time| shell.define(time, "now"));
    let lines = include_str!("../../../../docs/backups.md").lines();
    let commands: Vec<&str> = lines.filter_map(|line| line.strip_prefix("$ ")).collect();
    assert_eq!(commands.len(), 3);
    commands.iter().for_each(|command| drop(shell.expect(command, 0, " restored;")));
    let found = [("carts", "7"), ("old-carts", "7"), ("carts", "user:7:b")];
    assert_eq!(found.map(|(keyspace, key)| values(&cluster, keyspace, key).concat()), ["old"; 3]);
}

#[test]
fn a_restore_reads_only_the_parts_of_the_files_that_it_needs() {
    const KEYS: u64 = 4000;
    const VALUE_BYTES: u64 = 4000;
    let (mut cluster, s3) = (TestCluster::lay_out(1, 2), FaultyS3::start());
    let environment = s3.environment();
    cluster.node(0).launch_under(&[&["env"][..], &environment.each_ref().map(String::as_str)].concat());
    cluster.init();
    let (mut shell, client) = (Shell::beside(&cluster), cluster.connect());
    shell.environment.extend(environment);
    let put = |key: u64| {
        let noise = (0..VALUE_BYTES / 8).map(|word| xxhash_rust::xxh3::xxh3_64_with_seed(&word.to_le_bytes(), key));
        Operation::put(format!("k{key}"), noise.flat_map(u64::to_le_bytes).collect::<Vec<u8>>())
    };
    for first in (0..KEYS).step_by(100) {
        let answers = client.batch((first..first + 100).map(put).collect(), &options("default"));
        answers.into_iter().for_each(|answer| drop(answer.expect("stored")));
    }
    ["rare:1", "rare:2", "rare:3"].iter().for_each(|key| cluster.put(key, "value"));
    shell.run(&format!("{CREATE} && rondo backup create --cluster --to s3://bucket/shop"));

    // The object, and the number of bytes, of each read of a run.
    let downloads = Arc::new(Mutex::new(Vec::<(String, u64)>::new()));
    let noted = Arc::clone(&downloads);
    s3.set_rule(move |request| {
        let (first, last) = request.headers.get("range")?.strip_prefix("bytes=")?.split_once('-')?;
        let bytes = last.parse::<u64>().ok()? + 1 - first.parse::<u64>().ok()?;
        noted.lock().expect("no panic").extend(request.key.ends_with(".run").then(|| (request.key.clone(), bytes)));
        None
    });
    let download = |flags: &str, result: &str| {
        shell.expect(&format!("rondo backup restore s3://bucket/shop now --timeout 20s {flags}"), 0, result);
        std::mem::take(&mut *downloads.lock().expect("no panic"))
    };
    for (flags, result, bytes_max) in
        [("--key k7", "; 1 already", 200_000), ("--prefix rare:", "; 3 already", KEYS * VALUE_BYTES / 20)]
    {
        // The counters of a process include those of the children that it has waited for.
        let restore = format!("rondo backup restore backups now --timeout 20s {flags} && grep rchar /proc/$$/io; true");
        let said = shell.expect(&restore, 0, result);
        let read = said.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse::<u64>().ok()).expect("a count");
        let requests = download(flags, result);
        let downloaded: u64 = requests.iter().map(|(_, bytes)| bytes).sum();
        println!("{flags}: {read} bytes read, {downloaded} downloaded in {} requests", requests.len());
        assert!([read, downloaded].iter().all(|bytes| (VALUE_BYTES..bytes_max).contains(bytes)), "{read} {requests:?}");
        let is_one_file = requests.iter().all(|(object, _)| *object == requests[0].0);
        assert_eq!(is_one_file, flags.starts_with("--key"), "{requests:?}");
    }
    let requests = download("--prefix k", &format!("; {KEYS} already"));
    assert!(requests.len() < 60, "dense keys are read ahead in large requests: {requests:?}");
}

#[test]
#[ignore = "second tier: slow"]
fn a_killed_restore_continues_and_checks_its_earlier_keys() {
    let (cluster, kept) = (TestCluster::start(1, 1), Account::open("kept", 6000, 10));
    let mut shell = shell_of(&cluster);
    kept.write_all(&cluster.connect(), &patient());
    shell.define("COPY", "latest --keyspace default --as copy");
    shell.run(&format!("{CREATE} && rondo quota set --user anonymous --requests 500"));
    shell.kill_when("RESTORE COPY", || shell.try_run("cp restore-*.progress saved").0 == 0);
    shell.run("rondo quota set --user anonymous --requests none");
    let name = shell.run("ls restore-*.progress");
    shell.expect("RESTORE COPY --resume --existing overwrite", 2, "with other options");
    shell.run(&format!("sed 's/\"version\":2,//' saved > {name}"));
    shell.expect("RESTORE COPY --resume", 2, "omit --resume to start again");

    let keys = shell.run("rondo keys copy --all");
    let [changed, deleted] = [0, 1].map(|index| keys.lines().nth(index).expect("a group is restored"));
    shell.run(&format!(
        "cp saved {name} rondo put {changed} changed --keyspace copy && rondo delete {deleted} --keyspace copy"
    ));
    let said = shell.expect("RESTORE COPY --resume", 0, "1 has a different value");
    let counts = said.split_whitespace().filter_map(|word| word.parse::<usize>().ok());
    assert!(counts.take(3).sum::<usize>() == kept.len() && said.contains("continues after"), "{said}");

    shell.run(&format!("! ls {} && rondo delete {changed} --keyspace copy", name.trim()));
    shell.expect("RESTORE COPY --resume", 0, "1 key restored; 5999 already existed");
    kept.check_all(&cluster.connect(), &patient().keyspace("copy"));
}
