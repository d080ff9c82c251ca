//! A restore through the ring restores all data unchanged, or reports the missing keys.

mod keys;

use std::path::Path;
use std::time::{Duration, SystemTime};

use rondo_client::blocking::Client;
use serde_json::{Value, json};

use crate::support::archive::unpack;
use crate::support::backup::{create, name_of, options, restore};
use crate::support::{TestCluster, eventually, http_json, rondo, rondo_json};

/// Runs an admin command on a node, and returns its output.
fn order(cluster: &TestCluster, node: usize, words: &[&str]) -> String {
    let output = cluster.nodes()[node].order(words);
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Backs up one node, and returns the name of the backup.
fn back_up(cluster: &TestCluster, node: usize, to: &Path) -> String {
    name_of(&create(cluster, node, to, &[]))
}

fn text(client: &Client, keyspace: &str, key: &str) -> Option<String> {
    let got = client.get(key, &options(keyspace)).unwrap_or_else(|error| panic!("{key}: {error}"));
    got.value().map(|value| String::from_utf8_lossy(value).into_owned())
}

/// The remaining TTL of a value in whole seconds; `None` if it does not expire.
fn seconds_left(client: &Client, key: &str) -> Option<u64> {
    let got = client.get(key, &options("sessions")).expect("readable");
    assert!(got.is_found(), "{key} is gone");
    got.expires_at.map(|at| at.duration_since(SystemTime::now()).unwrap_or_default().as_secs())
}

#[test]
fn values_keep_their_ends_whatever_the_new_keyspace_gives_to_others() {
    let (old, fresh) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let backups = old.directory.path().join("backups");
    order(&old, 0, &["keyspace", "create", "sessions"]);
    order(&fresh, 0, &["keyspace", "create", "sessions", "--ttl", "1h", "--ttl-max", "2h"]);
    let (client, restored) = (old.connect(), fresh.connect());
    let sessions = options("sessions");
    client.put("stays", "for ever", &sessions).expect("stored");
    client.put("day", "a day", &sessions.clone().ttl(Duration::from_secs(86_400))).expect("stored");
    let id = [back_up(&old, 0, &backups)];

    let (addresses, dir) = (fresh.addresses().join(","), backups.display().to_string());
    let refused = rondo(&["backup", "restore", &dir, &id[0], "--addr", &addresses]);
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert_eq!(refused.status.code(), Some(3), "{said}");
    assert!(said.contains("values above it: 2") && said.contains("alter sessions --ttl-max never"), "{said}");
    assert_eq!(text(&restored, "sessions", "day"), None, "nothing was put");

    order(&fresh, 0, &["keyspace", "alter", "sessions", "--ttl-max", "never"]);
    let (code, told) = restore(&fresh, &backups, &id, &[]);
    assert_eq!((code, &told["restored"]), (0, &json!(2)), "{told}");
    assert_eq!(seconds_left(&restored, "stays"), None);
    let left = seconds_left(&restored, "day").expect("it expires");
    assert!((80_000..=86_401).contains(&left), "{left}");

    // Simulate the result of a restore by an earlier version.
    restored.put("stays", "for ever", &sessions.clone().ttl(Duration::from_secs(3600))).expect("stored");
    let (_, skipped) = restore(&fresh, &backups, &id, &[]);
    assert_eq!((&skipped["left_alone"], &skipped["already"]), (&json!(1), &json!(1)), "{skipped}");
    let (_, replaced) = restore(&fresh, &backups, &id, &["--existing", "overwrite"]);
    assert_eq!(replaced["restored"], 1, "{replaced}");
    assert_eq!(seconds_left(&restored, "stays"), None);

    order(&fresh, 0, &["keyspace", "alter", "sessions", "--ttl-max", "2h"]);
    restored.delete("stays", &sessions).expect("deleted");
    let (code, fitted) = restore(&fresh, &backups, &id, &["--fit"]);
    assert_eq!((code, &fitted["restored"]), (0, &json!(1)), "{fitted}");
    let left = seconds_left(&restored, "stays").expect("as long as it may");
    assert!((7000..=7201).contains(&left), "{left}");
}

#[test]
fn the_backups_of_the_released_version_are_restored_whole() {
    let mut fresh = TestCluster::start(1, 1);
    fresh.wait_until_in_sync();
    let backups = fresh.directory.path().join("backups");
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backups/v3-sled-3.rondodir");
    unpack(&std::fs::read(archive).expect("it is kept in the repository"), &backups);
    let dir = backups.display().to_string();
    let (code, verified) = rondo_json(&["backup", "verify", &dir]);
    assert_eq!((code, &verified["sound"]), (0, &json!(true)), "{verified}");
    let ids = ["20261221T224541.005Z-n1", "20261221T224541.633Z-n2", "20261221T224541.842Z-n3"].map(str::to_owned);
    let addresses = fresh.addresses().join(",");
    let homeless = rondo(&["backup", "restore", &dir, &ids[0], "--addr", &addresses]);
    let said = String::from_utf8_lossy(&homeless.stderr).into_owned();
    assert_eq!(homeless.status.code(), Some(3), "{said}");
    assert!(said.contains("rondo keyspace create released --policy register"), "{said}");

    order(&fresh, 0, &["keyspace", "create", "released", "--policy", "register"]);
    order(&fresh, 0, &["keyspace", "create", "registers", "--policy", "register"]);
    let (code, told) = restore(&fresh, &backups, &ids, &[]);
    assert_eq!((code, &told["refused"], &told["whole"]), (0, &json!(0), &Value::Null), "{told}");
    let client = fresh.connect();
    for number in 1..=400 {
        let expected = match number {
            _ if number % 10 == 0 => None,
            _ if number % 2 == 0 => Some(format!("first-{number}")),
            _ => Some(format!("second-{number}")),
        };
        assert_eq!(text(&client, "default", &format!("k{number}")), expected, "k{number}");
    }
    assert_eq!(text(&client, "default", "big").map(|value| value.len()), Some(700_000));
    for cart in ["c1", "c2", "c3"] {
        let mut values = client.get(cart, &options("carts")).expect("readable").values;
        values.sort();
        assert_eq!(values, ["apples", "pears"], "{cart}");
    }
    for (key, value) in [("n1", "8"), ("n2", "15"), ("n3", "22"), ("lease", "me")] {
        assert_eq!(text(&client, "registers", key).as_deref(), Some(value), "{key}");
    }
    assert_eq!(text(&client, "released", "r1").as_deref(), Some("v1"));
    fresh.node(0).stop();
}

/// Waits until no keys move.
fn settle(cluster: &TestCluster) {
    let look = || http_json(cluster.nodes()[0].admin, "/admin/cluster");
    let is_over = eventually(|| look().is_some_and(|found| found["steps_left"] == 0));
    assert!(is_over, "keys move for ever: {}", cluster.nodes()[0].log());
}

#[test]
fn a_restore_says_when_keys_moved_between_the_backups_of_the_nodes() {
    let mut cluster = TestCluster::three_of_five();
    let backups = cluster.directory.path().join("backups");
    order(&cluster, 0, &["keyspace", "create", "single", "--replicas", "1"]);
    let client = Client::connect(&cluster.addresses()[..3]).expect("a node answers");
    let keys: Vec<String> = (0..300).map(|number| format!("key-{number}")).collect();
    keys.iter().for_each(|key| drop(client.put(key, key.clone(), &options("single")).expect("stored")));

    (3..5).for_each(|index| cluster.node(index).restart());
    order(&cluster, 0, &["cluster", "add", "--yes"]);
    let mut ids: Vec<String> = (3..5).map(|node| back_up(&cluster, node, &backups)).collect();
    settle(&cluster);
    ids.extend((0..3).map(|node| back_up(&cluster, node, &backups)));

    let fresh = TestCluster::start(1, 1);
    order(&fresh, 0, &["keyspace", "create", "single", "--replicas", "1"]);
    let (code, told) = restore(&fresh, &backups, &ids, &[]);
    let restored = fresh.connect();
    let missing = keys.iter().filter(|key| text(&restored, "single", key).is_none()).count();
    assert!(missing == 0 || told["whole"] == false && code == 5, "{missing} keys are missing: {told}");
}
