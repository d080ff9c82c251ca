//! Backups of real nodes: made under load, verified, and restored into another cluster and as a data directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Output;
use std::time::{Duration, SystemTime};

use rondo_client::blocking::Client;
use rondo_test_common::repeat_on_failure;
use rustix::process::Signal;
use serde_json::Value;

use crate::support;
use crate::support::account::{Account, Load};
use crate::support::backup::{create, name_of, options, restore};
use crate::support::{Mount, TestCluster, http_json, rondo, rondo_json, send, skip, spawn};

fn words(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// The expected value of each key; `None` if it was deleted.
type Expected = BTreeMap<String, Option<String>>;

fn assert_holds(client: &Client, expected: &Expected) {
    for (key, value) in expected {
        let got = client.get(key, &options("default")).unwrap_or_else(|error| panic!("{key}: {error}"));
        let got = got.value().map(|value| String::from_utf8_lossy(value).into_owned());
        assert_eq!(&got, value, "{key}");
    }
}

/// Writes values: some large, some overwritten, some deleted.
fn fill(client: &Client, round: usize) -> Expected {
    let mut expected = Expected::new();
    for number in 0..300 {
        let key = format!("key-{number}");
        if number % 3 != round % 3 && round > 0 {
            continue;
        }
        let bytes = if number % 50 == 0 { 300_000 } else { 20 };
        let value = format!("round {round} of {key} {}", "x".repeat(bytes));
        client.put(&key, value.clone(), &options("default")).expect("stored");
        expected.insert(key, Some(value));
    }
    for number in (round * 10)..(round * 10 + 5) {
        let key = format!("key-{number}");
        client.delete(&key, &options("default")).expect("deleted");
        expected.insert(key, None);
    }
    expected
}

/// Puts a value with a TTL of one hour, and returns its expiry time.
fn put_for_an_hour(client: &Client) -> SystemTime {
    client.put("session", "alice", &options("default").ttl(Duration::from_secs(3600))).expect("stored");
    client.get("session", &options("default")).expect("readable").expires_at.expect("it expires")
}

#[test]
fn a_backup_under_load_and_its_increment_restore_every_key_into_a_larger_cluster() {
    let mut cluster = TestCluster::start(1, 2);
    let backups = cluster.directory.path().join("backups");
    let client = cluster.connect();
    let mut expected = fill(&client, 0);
    for value in ["apples", "pears"] {
        client.put("cart", value, &options("carts")).expect("stored");
    }
    let load = Load::start(&Account::open("load", 500, 800), || cluster.connect(), &options("default"));
    let expiry = put_for_an_hour(&client);
    let full = create(&cluster, 0, &backups, &[]);
    assert_eq!((&full["parent"], full["losses"].as_array().map(Vec::len)), (&Value::Null, Some(0)));
    expected.extend(fill(&client, 1));
    let increment = create(&cluster, 0, &backups, &[]);
    load.finish_well();
    assert_eq!(increment["parent"], full["backup"]);
    let last = create(&cluster, 0, &backups, &[]);
    let idle = create(&cluster, 0, &backups, &[]);
    let records = |of: &Value| of["records"].as_u64().expect("a number");
    assert!(records(&increment) >= 100, "what was rewritten is in it: {increment}");
    assert!(records(&last) <= 500, "only the load wrote since: {last}");
    assert_eq!((records(&idle), &idle["parent"]), (0, &last["backup"]), "nothing was written since: {idle}");

    let (code, verified) = rondo_json(&["backup", "verify", &backups.display().to_string()]);
    assert_eq!((code, &verified["sound"]), (0, &Value::Bool(true)), "{verified}");
    cluster.node(0).kill();

    let fresh = TestCluster::start(3, 1);
    let id = name_of(&idle);
    let (code, restored) = restore(&fresh, &backups, &[&id], &[]);
    assert_eq!((code, restored["refused"].as_u64()), (0, Some(0)), "{restored}");
    let deleted = expected.values().filter(|value| value.is_none()).count() as u64;
    assert_eq!(restored["deleted"].as_u64(), Some(deleted), "{restored}");
    let client = fresh.connect();
    assert_holds(&client, &expected);
    let session = client.get("session", &options("default")).expect("readable").expires_at.expect("it expires");
    let moved = session.duration_since(expiry).unwrap_or_else(|earlier| earlier.duration());
    assert!(moved < Duration::from_secs(60), "it expires when it would have, and not an hour after the restore");
    let cart = client.get("cart", &options("carts")).expect("readable");
    let mut values: Vec<_> = cart.values.iter().map(|value| String::from_utf8_lossy(value).into_owned()).collect();
    values.sort();
    assert_eq!(values, ["apples", "pears"], "siblings come back as siblings");

    let (code, again) = restore(&fresh, &backups, &[&id], &[]);
    assert_eq!((code, again["restored"].as_u64()), (0, Some(0)), "a second restore finds everything there: {again}");
    client.put("key-100", "newer than the backup", &options("default")).expect("stored");
    let (_, skipped) = restore(&fresh, &backups, &[&id], &[]);
    assert_eq!(skipped["left_alone"].as_u64(), Some(1), "{skipped}");
    let (_, replaced) = restore(&fresh, &backups, &[&id], &["--existing", "overwrite"]);
    assert_eq!(replaced["restored"].as_u64(), Some(1), "{replaced}");
    assert_holds(&client, &expected);
}

#[test]
fn an_increment_reports_its_reads_and_compares_nothing_after_a_restart_or_a_kill() {
    let mut cluster = TestCluster::start(1, 2);
    let backups = cluster.directory.path().join("backups");
    fill_much(&cluster);
    let full = create(&cluster, 0, &backups, &[]);
    let number = |of: &Value, field: &str| of[field].as_u64().unwrap_or_else(|| panic!("no {field}: {of}"));
    assert!(number(&full, "bytes") < number(&full, "read_bytes") && full["compared_share"].is_null(), "{full}");
    let mut stored = number(&full, "bytes");
    for round in ["running", "stopped", "killed"] {
        cluster.connect().put("one", round, &options("default")).expect("stored");
        match round {
            "stopped" => cluster.node(0).stop(),
            "killed" => cluster.node(0).kill(),
            _ => {}
        }
        if round != "running" {
            cluster.node(0).restart();
            cluster.wait_until_in_sync();
        }
        let made = create(&cluster, 0, &backups, &[]);
        assert_eq!((number(&made, "records"), made["compared_share"].as_f64()), (1, Some(0.0)), "{round}: {made}");
        assert!(
            number(&made, "read_bytes") < 512 << 10 && number(&made, "verified_bytes") == stored,
            "{round}: {made}"
        );
        stored += number(&made, "bytes");
    }
}

#[test]
fn one_order_backs_up_every_member_and_one_name_restores_all_of_it() {
    let mut cluster = TestCluster::start(3, 1);
    let backups = cluster.directory.path().join("backups");
    let client = cluster.connect();
    let expected = fill(&client, 0);
    let made = create(&cluster, 0, &backups, &["--cluster"]);
    let members = |made: &Value| made["members"].as_object().expect("members").keys().cloned().collect::<Vec<_>>();
    assert_eq!(
        (members(&made), &made["missing"]),
        (vec!["n0".into(), "n1".into(), "n2".into()], &Value::Object(serde_json::Map::new()))
    );
    let (dir, name) = (backups.display().to_string(), name_of(&made));
    let (code, listed) = rondo_json(&["backup", "list", &dir]);
    assert_eq!(
        (code, &listed["common"][0]["name"], &listed["common"][0]["whole"]),
        (0, &name.clone().into(), &true.into())
    );
    assert_eq!(rondo_json(&["backup", "verify", &dir, &name]).0, 0);

    // The cluster tolerates the loss of one of three nodes, and so does its backup.
    client.put("late", "pears", &options("default")).expect("stored");
    cluster.node(2).kill();
    let without = create(&cluster, 0, &backups, &["--cluster"]);
    assert_eq!((members(&without), &without["whole"]), (vec!["n0".into(), "n1".into()], &Value::Bool(true)));
    assert!(without["missing"]["n2"].is_string(), "{without}");
    cluster.node(1).kill();
    let (admin, one) = (cluster.node(0).admin.to_string(), ["--cluster", "--full"]);
    let (code, alone) = rondo_json(&[&["backup", "create", "--admin", &admin, "--to", &dir][..], &one].concat());
    assert_eq!((code, &alone["result"]["whole"]), (5, &Value::Bool(false)), "{alone}");

    let fresh = TestCluster::start(1, 1);
    let (code, restored) = restore(&fresh, &backups, &[&name], &[]);
    assert_eq!(code, 0, "{restored}");
    assert_holds(&fresh.connect(), &expected);
    let (code, restored) = restore(&fresh, &backups, &[name_of(&without)], &[]);
    assert_eq!((code, restored["restored"].as_u64()), (0, Some(1)), "{restored}");
}

#[test]
fn a_lost_data_directory_is_rebuilt_under_a_new_incarnation_with_other_shards() {
    let mut cluster = TestCluster::start(1, 2);
    let backups = cluster.directory.path().join("backups");
    let expected = fill(&cluster.connect(), 0);
    let expiry = put_for_an_hour(&cluster.connect());
    let made = create(&cluster, 0, &backups, &["--full"]);
    let incarnation = incarnation_of(&mut cluster);
    cluster.node(0).kill();
    let data = cluster.directory.path().join("n0");
    let (dir, id) = (backups.display().to_string(), name_of(&made));
    let target = data.display().to_string();
    let full = rondo(&["backup", "restore", &dir, &id, "--to-data", &target]);
    assert_eq!(full.status.code(), Some(2), "a directory that holds something is left alone: {full:?}");
    fs::rename(&data, data.with_extension("lost")).expect("moved away");
    let other = rondo(&["backup", "restore", &dir, &id, "--to-data", &target, "--name", "n7"]);
    assert_eq!(other.status.code(), Some(2), "another node's name: {other:?}");
    let (code, restored) =
        rondo_json(&["backup", "restore", &dir, &id, "--to-data", &target, "--name", "n0", "--shards", "2"]);
    assert_eq!(code, 0, "{restored}");
    cluster.node(0).restart();
    assert!(incarnation < incarnation_of(&mut cluster), "a dot must never be given twice");
    assert_holds(&cluster.connect(), &expected);
    let session = cluster.connect().get("session", &options("default")).expect("readable");
    assert_eq!(session.expires_at, Some(expiry), "the bytes are the same");
    let next = create(&cluster, 0, &backups, &[]);
    assert!(next["full_because"].as_str().is_some_and(|why| why.contains("renumbered")), "{next}");
}

fn incarnation_of(cluster: &mut TestCluster) -> u64 {
    http_json(cluster.node(0).admin, "/status").expect("it answers")["incarnation"].as_u64().expect("a number")
}

#[test]
#[ignore = "second tier: slow"]
fn of_a_damaged_backup_everything_else_is_restored_and_what_is_not_is_told_exactly() {
    let mut cluster = TestCluster::start(1, 1);
    let backups = cluster.directory.path().join("backups");
    let expected = fill(&cluster.connect(), 0);
    let made = create(&cluster, 0, &backups, &[]);
    let id = name_of(&made);
    let file = backups.join(&id).join("shard-000-0000.run");
    let mut bytes = fs::read(&file).expect("readable");
    let needle = b"round 0 of key-77 ";
    let at = bytes.windows(needle.len()).position(|bytes| bytes == needle).expect("the value lies there");
    bytes[at] ^= 1;
    fs::write(&file, bytes).expect("writable");
    let dir = backups.display().to_string();
    let verified = rondo(&["backup", "verify", &dir, &id]);
    assert_eq!(verified.status.code(), Some(5), "{verified:?}");
    assert!(words(&verified).contains("shard-000-0000.run at byte"), "{verified:?}");

    let fresh = TestCluster::start(1, 1);
    let (code, restored) = restore(&fresh, &backups, &[&id], &[]);
    let number = |field: &str| restored[field].as_u64().expect("a number");
    assert_eq!(code, 5, "{restored}");
    assert!(number("lost_records") > 0 && restored["lost"][0]["records"] == 1, "{restored}");
    assert_eq!(number("restored") + number("deleted") + number("lost_records"), expected.len() as u64, "{restored}");
    let client = fresh.connect();
    let mut missing = 0;
    for (key, value) in expected.iter().filter(|(_, value)| value.is_some()) {
        let got = client.get(key, &options("default")).expect("readable");
        let got = got.value().map(|value| String::from_utf8_lossy(value).into_owned());
        assert!(got.is_none() || got == *value, "{key}");
        missing += u64::from(got.is_none());
    }
    assert!((1..=number("lost_records")).contains(&missing), "{missing} are missing: {restored}");

    cluster.node(0).kill();
    let data = cluster.directory.path().join("n0");
    fs::remove_dir_all(&data).expect("removed");
    let (code, rebuilt) = rondo_json(&["backup", "restore", &dir, &id, "--to-data", &data.display().to_string()]);
    assert_eq!((code, &rebuilt["lost_records"]), (5, &restored["lost_records"]), "{rebuilt}");
    cluster.node(0).restart();
    let client = cluster.connect();
    let lost = client.get("key-77", &options("default")).expect_err("it is lost").to_string();
    assert!(lost.contains("could not read the stored bytes"), "what is missing is not answered as absent: {lost}");
    let there = expected.iter().filter(|(_, value)| value.is_some());
    let readable = there.filter(|(key, value)| {
        client
            .get(key.as_str(), &options("default"))
            .is_ok_and(|got| got.value().map(|v| v.to_vec()) == value.as_ref().map(|text| text.clone().into_bytes()))
    });
    assert_eq!(readable.count() as u64, number("restored"));
}

#[test]
fn orders_that_cannot_be_right_are_refused_and_touch_nothing() {
    let mut cluster = TestCluster::start(1, 1);
    let admin = cluster.node(0).admin.to_string();
    let home = cluster.directory.path().to_owned();
    let at = |name: &str| home.join(name).display().to_string();
    fs::create_dir(home.join("photos")).expect("created");
    fs::write(home.join("photos/cat.jpg"), "cat").expect("written");
    std::os::unix::fs::symlink(home.join("n0"), home.join("link")).expect("made");
    let mount = Mount::bind(&home.join("n0"), &home.join("mirror"));
    let ask = |more: &[&str]| rondo(&[&["backup", "create", "--admin", &admin, "--to"], more].concat());
    let mut cases = vec![
        (vec![at("photos")], "cat.jpg"),
        (vec![at("n0/backups")], "inside the data directory"),
        (vec![at("link/backups")], "inside the data directory"),
        (vec![at("missing/../n0/backups")], "without . or .."),
        (vec![at("b"), "--keyspace".to_owned(), "none".to_owned()], "no keyspace"),
        (vec![at("b"), "--parent".to_owned(), "20261125T195117.123Z-n0".to_owned()], "there is no backup"),
        (vec![at("photos/cat.jpg")], "cat.jpg"),
    ];
    match &mount {
        Some(_) => cases.push((vec![at("mirror/new/backups")], "inside the data directory")),
        None => skip("a data directory that is mounted twice: this user may not mount it"),
    }
    for (order, why) in cases {
        let order: Vec<&str> = order.iter().map(String::as_str).collect();
        let refused = ask(&order);
        assert_eq!(refused.status.code(), Some(2), "{order:?}: {refused:?}");
        assert!(words(&refused).contains(why), "{order:?}: {refused:?}");
    }
    assert_eq!(fs::read_dir(home.join("photos")).expect("readable").count(), 1);
    assert!(!home.join("missing").exists() && !home.join("n0/backups").exists() && !home.join("n0/new").exists());
    let gone = rondo(&["backup", "create", "--admin", "127.0.0.1:1", "--to", &at("b")]);
    assert_eq!(gone.status.code(), Some(3), "{gone:?}");
    let list = rondo(&["backup", "list", &at("photos")]);
    assert_eq!(list.status.code(), Some(2), "{list:?}");
}

#[test]
fn a_web_page_cannot_give_orders_and_an_unknown_job_is_not_found() {
    let mut cluster = TestCluster::start(1, 1);
    let admin = cluster.node(0).admin;
    let page = "origin: http://evil.example\r\ncontent-type: application/json\r\n";
    assert_eq!(post(admin, "/admin/scrub", page, "{}"), 403);
    assert_eq!(post(admin, "/admin/scrub", "content-type: text/plain\r\n", "{}"), 400);
    assert_eq!(post(admin, "/admin/backup", "content-type: application/json\r\n", "{\"too\": 1}"), 400);
    assert_eq!(post(admin, "/admin/jobs/77/cancel", "", ""), 404);
    let (status, jobs) = support::http_get(admin, "/admin/jobs").expect("it answers");
    assert_eq!((status, jobs.trim()), (200, "{\"jobs\":[]}"));
}

/// Writes enough data that a job runs for a while.
fn fill_much(cluster: &TestCluster) {
    let client = cluster.connect();
    for number in 0..150 {
        let value = format!("{number} ").repeat(60_000);
        client.put(format!("much-{number}"), value, &options("default")).expect("stored");
    }
}

fn jobs(admin: std::net::SocketAddr) -> Value {
    http_json(admin, "/admin/jobs").expect("it answers")
}

/// Starts the command and sends it Ctrl-C once its job runs. `None` if the job was done before that.
fn interrupt(admin: std::net::SocketAddr, arguments: &[&str]) -> Option<Output> {
    let before = jobs(admin)["jobs"][0]["id"].clone();
    let child = spawn(&[arguments, &["--admin", &admin.to_string()]].concat());
    let is_begun = support::eventually(|| jobs(admin)["jobs"][0]["id"] != before);
    assert!(is_begun, "no job of {arguments:?} was begun");
    send(child.id(), Signal::INT);
    let output = child.wait_with_output().expect("our own child can be waited for");
    (output.status.code() != Some(0)).then_some(output)
}

#[test]
fn ctrl_c_ends_the_job_of_a_backup_or_scrub_and_leaves_nothing_that_counts() {
    let mut cluster = TestCluster::start(1, 1);
    fill_much(&cluster);
    let admin = cluster.node(0).admin;
    let to = cluster.directory.path().join("backups");
    let dir = to.display().to_string();
    let backup = ["backup", "create", "--full", "--to", &dir];
    for (kind, arguments) in [("backup", &backup[..]), ("scrub", &["scrub", "--share", "1"])] {
        let attempt = || interrupt(admin, arguments).ok_or_else(|| format!("the {kind} ended before the signal"));
        let cancelled = repeat_on_failure(10, attempt);
        assert_eq!(cancelled.status.code(), Some(130), "{kind}: {cancelled:?}");
        assert!(words(&cancelled).contains("cancelling"), "{kind}: {cancelled:?}");
        let last = &jobs(admin)["jobs"][0];
        assert_eq!((&last["kind"], &last["state"]), (&kind.into(), &"cancelled".into()), "{last}");
    }
    let (_, listed) = rondo_json(&["backup", "list", &dir]);
    assert_eq!(listed["partial"].as_array().map(Vec::len), Some(0), "{listed}");
    create(&cluster, 0, &to, &["--full"]);
    let (code, verified) = rondo_json(&["backup", "verify", &dir]);
    assert_eq!(code, 0, "{verified}");
    let (code, scrubbed) = rondo_json(&["scrub", "--admin", &admin.to_string(), "--share", "100"]);
    assert_eq!(code, 0, "{scrubbed}");
}

#[test]
#[ignore = "second tier: slow"]
fn a_manual_scrub_continues_after_a_killed_command_and_a_restart_only_on_request() {
    let mut cluster = TestCluster::start(1, 1);
    fill_much(&cluster);
    let (admin, shell) = (cluster.node(0).admin, support::shell::Shell::beside(&cluster));
    let last = || jobs(admin)["jobs"][0].clone();
    let objects = || last()["result"]["objects"].as_u64();
    let interrupt = || {
        let is_under_way = |job: Value| job["state"] == "running" && Some(0) < job["progress"]["keys"].as_u64();
        shell.kill_when("rondo scrub --share 1", || is_under_way(last()));
        let (id, json) = (last()["id"].clone(), "content-type: application/json\r\n");
        assert_eq!((post(admin, "/admin/scrub", json, "{\"resume\":true}"), &last()["id"]), (202, &id));
        post(admin, &format!("/admin/jobs/{id}/cancel"), "", "");
        assert!(support::eventually(|| last()["state"] == "cancelled"));
        objects().expect("a count")
    };
    let checked = interrupt();
    cluster.node(0).kill();
    cluster.node(0).restart();
    shell.run("rondo scrub --share 100 --resume");
    assert_eq!((objects(), last()["progress"]["keys"].as_u64()), (Some(150), Some(150 - checked)));
    interrupt();
    shell.run("rondo scrub --share 100");
    assert_eq!(objects(), Some(150));
    interrupt();
    // The schedule overwrites the file once, when it notices the scrub that has just ended.
    assert!(support::eventually(|| {
        let state = last()["state"].clone();
        if state == "cancelled" {
            shell.run("echo 1000 > n0/last-scrub");
        }
        state == "done"
    }));
    assert_eq!(objects(), Some(150), "the scheduled scrub begins at the start");
}

#[test]
#[ignore = "second tier: slow"]
fn a_node_that_is_killed_amid_a_backup_leaves_none_and_makes_the_next_one() {
    let mut cluster = TestCluster::start(1, 1);
    fill_much(&cluster);
    let admin = cluster.node(0).admin;
    let to = cluster.directory.path().join("backups");
    let dir = to.display().to_string();
    let first = create(&cluster, 0, &to, &[]);
    let child = spawn(&["backup", "create", "--full", "--to", &dir, "--admin", &admin.to_string()]);
    let half_done = || -> Option<PathBuf> {
        let paths = fs::read_dir(&to).ok()?.filter_map(|entry| Some(entry.ok()?.path()));
        paths.filter(|path| path.extension().is_some_and(|end| end == "partial")).last()
    };
    assert!(support::eventually(|| half_done().is_some()), "no backup was begun");
    cluster.node(0).kill();
    assert!(half_done().is_some(), "it was done before the node was killed: make it larger");
    let ended = child.wait_with_output().expect("our own child can be waited for");
    // Exit code 4: the node died before it confirmed the start of the backup.
    assert!(matches!(ended.status.code(), Some(3 | 4)), "{ended:?}");
    assert!(ended.status.code() == Some(4) || words(&ended).contains("does not answer"), "{ended:?}");
    let (code, listed) = rondo_json(&["backup", "list", &dir]);
    let count = |of: &str| listed[of].as_array().map(Vec::len);
    assert_eq!((code, count("backups"), count("partial")), (0, Some(1), Some(1)), "{listed}");
    cluster.node(0).restart();
    let next = create(&cluster, 0, &to, &[]);
    assert_eq!(next["parent"], first["backup"], "it goes on where the last whole one ended: {next}");
    let (code, verified) = rondo_json(&["backup", "verify", &dir]);
    assert_eq!((code, verified["backups"].as_array().map(Vec::len)), (0, Some(2)), "{verified}");
    assert!(half_done().is_none(), "the leftover is gone");
}

fn post(admin: std::net::SocketAddr, path: &str, headers: &str, body: &str) -> u16 {
    support::http(admin, &format!("POST {path}"), &format!("host: localhost\r\n{headers}"), body).expect("it answers").0
}

#[test]
fn a_full_backup_disk_is_said_and_leaves_no_backup_behind() {
    let mut cluster = TestCluster::start(1, 1);
    fill(&cluster.connect(), 0);
    let small = cluster.directory.path().join("small");
    let Some(_mount) = Mount::tmpfs(&small, "size=1m") else {
        return skip("a small tmpfs cannot be mounted here");
    };
    let (admin, to) = (cluster.node(0).admin.to_string(), small.join("backups").display().to_string());
    let full = rondo(&["backup", "create", "--admin", &admin, "--to", &to]);
    assert_eq!(full.status.code(), Some(70), "{full:?}");
    assert!(words(&full).contains("Free some space"), "{full:?}");
    let (_, listed) = rondo_json(&["backup", "list", &to]);
    assert_eq!(
        (listed["backups"].as_array().map(Vec::len), listed["partial"].as_array().map(Vec::len)),
        (Some(0), Some(0))
    );
    cluster.connect().put("after", "all", &options("default")).expect("the node goes on");
}

#[test]
fn a_scrub_of_a_sound_node_ends_well_and_a_damaged_identity_is_named() {
    let mut cluster = TestCluster::start(1, 2);
    fill(&cluster.connect(), 0);
    let admin = cluster.node(0).admin;
    let (code, scrubbed) = rondo_json(&["scrub", "--admin", &admin.to_string(), "--share", "100"]);
    assert_eq!((code, scrubbed["result"]["damaged"].as_u64()), (0, Some(0)), "{scrubbed}");
    assert_eq!(scrubbed["result"]["objects"].as_u64(), Some(300), "{scrubbed}");
    assert_eq!(support::metric(admin, "rondo_scrub_objects_total"), 300.0);
    let status = http_json(admin, "/status").expect("it answers");
    assert_eq!(status["last_scrub"]["state"], "done");
    let copy = cluster.directory.path().join("n0/identity.copy");
    let mut bytes = fs::read(&copy).expect("readable");
    bytes[20] ^= 1;
    fs::write(&copy, bytes).expect("writable");
    let (code, scrubbed) = rondo_json(&["scrub", "--admin", &admin.to_string(), "--share", "100"]);
    assert_eq!((code, scrubbed["result"]["damaged"].as_u64()), (5, Some(1)), "{scrubbed}");
    assert!(scrubbed["message"].as_str().is_some_and(|said| said.contains("identity.copy")), "{scrubbed}");
}

#[test]
#[ignore = "second tier: slow"]
fn a_scrub_that_is_due_begins_by_itself_and_is_noted() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let data = cluster.directory.path().join("n0");
    cluster.node(0).restart();
    cluster.node(0).kill();
    fs::write(data.join("last-scrub"), "1000\n").expect("writable");
    cluster.node(0).restart();
    let admin = cluster.node(0).admin;
    let is_noted = support::eventually(|| {
        let text = fs::read_to_string(data.join("last-scrub")).unwrap_or_default();
        text.trim().parse::<u64>().is_ok_and(|at| at > 1000)
    });
    let jobs = jobs(admin);
    assert!(is_noted, "{jobs}");
    assert_eq!((&jobs["jobs"][0]["kind"], &jobs["jobs"][0]["state"]), (&"scrub".into(), &"done".into()), "{jobs}");
}

#[test]
fn the_tables_of_status_and_backup_list_fit_80_columns_and_a_pipe_gets_whole_rows() {
    let mut cluster = TestCluster::start(3, 1);
    let shell = crate::support::shell::Shell::beside(&cluster);
    for value in ["1", "2", "3"] {
        cluster.put("key", value);
        shell.run("rondo backup create --cluster --to backups");
    }
    shell.run("rm $(ls backups/*-n0/*.run | head -1) && echo x > $(ls backups/*-n1/manifest | tail -1)");
    cluster.node(2).kill();
    let starts_row = |line: &&str| line.starts_with(['n', '2']) && line.contains("  ");
    for (command, rows, cell) in
        [("rondo status", 3, "no: "), ("rondo backup list backups", 9, "no: its file shard-000-0000.run is missing")]
    {
        let (_, piped) = shell.try_run(&format!("env -u COLUMNS {command}"));
        let table: Vec<&str> = piped.lines().skip_while(|line| !starts_row(line)).take(rows).collect();
        assert!(table.len() == rows && table.iter().all(starts_row) && piped.contains(cell), "{piped}");

        let (_, narrow) = shell.try_run(&format!("COLUMNS=80 {command}"));
        let from_first_row = narrow.lines().skip_while(|line| !starts_row(line));
        let table: Vec<&str> = from_first_row.take_while(|line| !line.contains("the whole cluster")).collect();
        assert!(table.iter().all(|line| line.chars().count() <= 80), "{narrow}");
        assert!((rows..=4 * rows).contains(&table.len()) && narrow.contains(cell), "{narrow}");
    }
}
