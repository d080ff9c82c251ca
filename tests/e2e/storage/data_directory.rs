//! Unusable or suspicious data directories: the node reports each problem with a remedy.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::support::account::{Account, Load, patient};
use crate::support::{Mount, TestCluster, TestNode, eventually, rondo, skip};

const BAD_INPUT: i32 = 2;
const UNAVAILABLE: i32 = 69;
const CONFIG: i32 = 78;

/// Starts the node on `data`, and asserts that it exits immediately with a message containing `words`.
fn refused(node: &mut TestNode, data: &Path, words: &[&str]) {
    let before = node.log().len();
    node.set("--data", &data.display().to_string());
    node.launch();
    let code = node.wait().code();
    let said = node.log().split_off(before);
    assert!(matches!(code, Some(BAD_INPUT | UNAVAILABLE | CONFIG)), "{code:?}: {said}");
    for word in words {
        assert!(said.contains(word), "{word:?} is not in: {said}");
    }
}

fn show(data: &Path) -> Value {
    let output = rondo(&["engine", "show", "--json", "--data", &data.display().to_string()]);
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&output.stderr)))
}

#[test]
fn a_copy_of_a_running_nodes_directory_starts_as_a_new_incarnation_with_all_that_was_acknowledged() {
    let mut original = TestCluster::start(1, 2);
    (0..50).for_each(|key| original.put(&format!("k{key}"), "before the copy"));
    let mut copy = TestCluster::lay_out(1, 2);
    let (from, to) = (original.directory.path().join("n0"), copy.directory.path().join("n0"));
    let load = Load::start(&Account::open("load", 1000, 10_000), || original.connect(), &patient());
    load.wait_for_more(1);
    let copied = Command::new("cp").arg("-a").arg(&from).arg(&to).status().expect("cp starts");
    assert!(copied.success());
    load.finish_well();
    let incarnation = show(&from)["incarnation"].clone();
    original.node(0).kill();
    copy.node(0).restart();
    assert!(copy.node(0).log().contains("was copied, restored or moved"), "{}", copy.node(0).log());
    assert_ne!(show(&to)["incarnation"], incarnation);
    for key in 0..50 {
        assert_eq!(copy.rondo(&["get", &format!("k{key}")]).stdout, b"before the copy");
    }
    // A single node has the only vote, and knows its own promises.
    let created = copy.node(0).order(&["keyspace", "create", "more"]);
    assert!(created.status.success(), "{created:?}");
}

#[test]
fn what_a_crash_leaves_behind_is_swept_away_and_hides_nothing() {
    let mut cluster = TestCluster::start(1, 1);
    let data = cluster.directory.path().join("n0");
    (0..50).for_each(|key| cluster.put(&format!("k{key}"), "acknowledged"));
    cluster.node(0).kill();
    let shard = data.join("layout-0001/shard-000");
    let left = [
        data.join("identity.new"),
        data.join("layout-0002/shard-000/wal/new"),
        shard.join("manifest.new"),
        shard.join("wal/new"),
        shard.join("wal/spare"),
        shard.join("runs/new-run"),
        shard.join("runs/index-0009/db"),
    ];
    for path in &left {
        fs::create_dir_all(path.parent().expect("it lies in a directory")).expect("made");
        fs::write(path, "half of it").expect("written");
    }
    cluster.node(0).restart();
    for key in 0..50 {
        assert_eq!(cluster.rondo(&["get", &format!("k{key}")]).stdout, b"acknowledged");
    }
    cluster.node(0).stop();
    // A temporary file may remain until its target is next written.
    let is_as_it_was = |path: &&PathBuf| fs::read(path).is_ok_and(|bytes| bytes == b"half of it");
    let stayed: Vec<_> = left.iter().filter(|path| path.extension().is_none()).filter(is_as_it_was).collect();
    assert!(stayed.is_empty(), "{stayed:?}");
}

#[test]
fn another_engine_is_a_restart_and_every_key_is_there() {
    let mut cluster = TestCluster::start(1, 2);
    let data = cluster.directory.path().join("n0").display().to_string();
    (0..50).for_each(|key| cluster.put(&format!("k{key}"), "acknowledged"));
    for engine in ["lsm", "sled"].into_iter().chain(cfg!(feature = "rocksdb").then_some("rocksdb")) {
        cluster.node(0).kill();
        cluster.node(0).set("--engine", engine);
        cluster.node(0).restart();
        for key in 0..50 {
            assert_eq!(cluster.rondo(&["get", &format!("k{key}")]).stdout, b"acknowledged", "{engine}");
        }
        let shown = rondo(&["engine", "show", "--data", &data]);
        assert!(String::from_utf8_lossy(&shown.stdout).contains(&format!("engine {engine}, 2 shards")), "{shown:?}");
    }
}

#[test]
fn a_directory_where_this_user_may_not_write_is_refused() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let data = cluster.directory.path().join("roots");
    if !rustix::process::geteuid().is_root() {
        return skip("starting a node as another user: root is needed");
    }
    fs::create_dir(&data).expect("made");
    fs::set_permissions(cluster.directory.path(), fs::Permissions::from_mode(0o755)).expect("ours");
    let node = cluster.node(0);
    node.set("--data", &data.display().to_string());
    let nobody = Command::new(env!("CARGO_BIN_EXE_rondo"))
        .args(node.arguments())
        .uid(65534)
        .gid(65534)
        .stdin(Stdio::null())
        .output();
    // The binary may be in a directory that other users cannot access.
    let Ok(output) = nobody else { return skip("starting a node as another user: it may not run the binary") };
    let said = String::from_utf8_lossy(&output.stderr).into_owned() + &String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(CONFIG), "{said}");
    assert!(said.contains("Permission denied") && said.contains("choose another directory"), "{said}");
}

#[test]
fn a_disk_that_is_full_or_read_only_is_told_apart_with_the_remedy() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let place = cluster.directory.path().join("disk");
    let Some(mount) = Mount::tmpfs(&place, "size=128k,mode=0700") else {
        return skip("a full disk: this user may not mount one");
    };
    fs::write(place.join("filler"), vec![0; 128 << 10]).expect("it just fits");
    let node = cluster.node(0);
    refused(node, &place.join("data"), &["No space left on device", "Free some space on that disk"]);
    fs::remove_file(place.join("filler")).expect("removed");
    mount.remount("ro");
    refused(node, &place.join("data"), &["Read-only file system", "Mount it writable"]);
}

#[test]
fn a_move_to_another_number_of_shards_needs_little_room_and_without_any_changes_nothing() {
    let mut cluster = TestCluster::lay_out(1, 1);
    let place = cluster.directory.path().join("disk");
    let Some(_mount) = Mount::tmpfs(&place, "size=200m,mode=0700") else {
        return skip("a disk without room: this user may not mount one");
    };
    let data = place.join("data");
    cluster.node(0).set("--data", &data.display().to_string());
    cluster.node(0).restart();
    cluster.put("key", "value");
    cluster.node(0).kill();
    let room = rustix::fs::statvfs(&place).expect("mounted");
    let free = room.f_bavail * room.f_frsize;
    fs::write(place.join("filler"), vec![7; free as usize]).expect("it fits");
    cluster.node(0).set("--shards", "2");
    refused(cluster.node(0), &data, &["cannot change the number of shards from 1 to 2", "--shards 1"]);
    fs::write(place.join("filler"), vec![7; free.saturating_sub(3 << 20) as usize]).expect("it fits");
    cluster.node(0).launch();
    assert!(eventually(|| cluster.nodes()[0].log().contains("moved all vnodes")), "{}", cluster.nodes()[0].log());
    // The log of the second shard needs more room than the move.
    fs::remove_file(place.join("filler")).expect("it is there");
    cluster.node(0).wait_until_ready();
    assert_eq!(cluster.rondo(&["get", "key"]).stdout, b"value");
    assert_eq!(show(&data)["shards"].as_array().map(Vec::len), Some(2));
}
