//! Encryption at rest: no file reveals stored data, a node without the key reads and changes nothing, and plain data is
//! encrypted while it is served.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use crate::support::archive::unpack;
use crate::support::{TestCluster, TestNode, eventually, http_json, json_of, rondo, rondo_json};

const CONFIG: i32 = 78;
/// Marker strings used in a keyspace name, in keys and in values.
const MARKERS: [&str; 3] = ["marked-keyspace", "marked-key", "marked-value"];

/// A file with these cluster keys: each is one hexadecimal digit, 64 times.
fn write_keys(cluster: &TestCluster, keys: &str) -> PathBuf {
    let path = cluster.directory.path().join(format!("cluster-{keys}.key"));
    let text: String = keys.chars().map(|digit| digit.to_string().repeat(64) + "\n").collect();
    let _ = fs::remove_file(&path);
    let file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
    std::io::Write::write_all(&mut file.expect("made"), text.as_bytes()).expect("written");
    path
}

fn use_keys(cluster: &mut TestCluster, keys: &str) {
    let path = write_keys(cluster, keys);
    cluster.node(0).set("--cluster-key-file", &path.display().to_string());
}

fn data_of(cluster: &TestCluster) -> PathBuf {
    cluster.directory.path().join("n0")
}

/// All files below a directory with their content.
fn files_in(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            files.extend(files_in(&path));
        } else if let Ok(bytes) = fs::read(&path) {
            files.insert(path, bytes);
        }
    }
    files
}

/// The files that contain a marker, literally or in hexadecimal.
fn files_with(markers: &[&str], directory: &Path) -> String {
    let digits = |marker: &str| marker.bytes().map(|byte| format!("{byte:02x}")).collect::<String>();
    let markers = markers.iter().flat_map(|marker| [(*marker).to_owned(), digits(marker)]);
    let mut search = Command::new("grep");
    search.env("LC_ALL", "C").args(["--recursive", "--files-with-matches", "--text", "--fixed-strings"]);
    for marker in markers {
        search.args(["-e", &marker]);
    }
    let output = search.arg(directory).output().expect("grep starts");
    String::from_utf8(output.stdout).expect("the paths are text")
}

fn fill(cluster: &TestCluster) {
    let [keyspace, key, value] = MARKERS;
    cluster.log_in();
    let created = cluster.nodes()[0].order(&["keyspace", "create", keyspace, "--replicas", "1"]);
    assert!(created.status.success(), "{created:?}");
    let put = |at: usize| json!({ "op": "put", "keyspace": keyspace, "key": format!("{key}-{at}"), "value": value });
    assert!(cluster.batch((0..300).map(put)).iter().all(|answer| answer["result"] == "stored"));
}

fn check(cluster: &TestCluster) {
    let [keyspace, key, value] = MARKERS;
    let get = |at: usize| json!({ "op": "get", "keyspace": keyspace, "key": format!("{key}-{at}") });
    let answers = cluster.batch((0..300).map(get));
    assert!(answers.iter().all(|answer| answer["values"][0]["value"] == value), "{:?}", answers[0]);
}

/// Writes data, checkpoints, an index and a backup, then kills the node with `kill -9`.
fn live(cluster: &mut TestCluster) {
    let backups = cluster.directory.path().join("backups").display().to_string();
    cluster.node(0).restart();
    fill(cluster);
    for _ in 0..2 {
        let made = cluster.nodes()[0].order(&["backup", "create", "--to", &backups]);
        assert!(made.status.success(), "{made:?}");
        fill_again(cluster);
    }
    cluster.node(0).stop();
    cluster.node(0).restart();
    check(cluster);
    fill_again(cluster);
    cluster.node(0).kill();
}

fn fill_again(cluster: &TestCluster) {
    let [keyspace, key, value] = MARKERS;
    let put = |at: usize| json!({ "op": "put", "keyspace": keyspace, "key": format!("{key}-{at}"), "value": value });
    assert!(cluster.batch((0..100).map(put)).iter().all(|answer| answer["result"] == "stored"));
}

#[test]
#[ignore = "second tier: slow"]
fn a_stolen_disk_or_backup_shows_no_keyspace_key_or_value() {
    for engine in ["sled", "lsm"] {
        let mut cluster = TestCluster::lay_out(1, 1);
        cluster.node(0).set("--engine", engine);
        use_keys(&mut cluster, "a");
        live(&mut cluster);
        for directory in ["n0", "backups"] {
            let found = files_with(&MARKERS, &cluster.directory.path().join(directory));
            assert!(found.is_empty(), "{engine}: {found}");
        }
        check_password(&cluster);
        cluster.node(0).restart();
        check(&cluster);
    }
}

/// No file has the password of the user, encrypted or not: neither data nor backups nor logs.
fn check_password(cluster: &TestCluster) {
    assert_eq!(files_with(&[&cluster.password()], cluster.directory.path()), "");
}

#[test]
fn without_the_key_files_are_plain_and_with_it_they_are_encrypted_while_they_are_served() {
    let mut cluster = TestCluster::lay_out(1, 1);
    live(&mut cluster);
    let found = files_with(&MARKERS, cluster.directory.path());
    for place in ["n0/topology", "wal/", "runs/run-", "backups/"] {
        assert!(found.contains(place), "{place} is not in {found}");
    }
    check_password(&cluster);
    use_keys(&mut cluster, "a");
    cluster.node(0).restart();
    let data = data_of(&cluster);
    assert!(eventually(|| files_with(&MARKERS, &data).is_empty()), "{}", files_with(&MARKERS, &data));
    check(&cluster);
}

#[test]
fn an_idle_node_that_gets_a_key_removes_a_plain_log_whose_records_are_all_stored() {
    let mut cluster = TestCluster::start(1, 1);
    cluster.put("key", MARKERS[2]);
    assert!(cluster.rondo(&["scrub"]).status.success());
    cluster.node(0).stop();
    use_keys(&mut cluster, "a");
    cluster.node(0).restart();
    let data = data_of(&cluster);
    assert!(eventually(|| files_with(&MARKERS, &data).is_empty()), "{}", files_with(&MARKERS, &data));
    cluster.node(0).kill();
    cluster.node(0).restart();
    cluster.log_in();
    assert!(cluster.rondo(&["get", "key"]).stdout.starts_with(MARKERS[2].as_bytes()));
}

/// The node must refuse its directory with these words and change nothing.
fn refused(node: &mut TestNode, data: &Path, words: &str) {
    let before = files_in(data);
    node.launch();
    assert_eq!(node.wait().code(), Some(CONFIG), "{}", node.log());
    assert!(node.log().contains(words), "{words:?} is not in {}", node.log());
    let after = files_in(data);
    let changed: Vec<&PathBuf> = before.keys().filter(|path| before.get(*path) != after.get(*path)).collect();
    assert!(changed.is_empty() && before.len() == after.len(), "{changed:?}");
}

#[test]
fn an_encrypted_directory_takes_no_plain_topology_and_its_node_dumps_no_core() {
    let mut cluster = TestCluster::start_with(1, 1, "vnode-bits = 4\n");
    cluster.node(0).stop();
    let data = data_of(&cluster);
    let plain =
        ["topology", "topology.copy"].map(|name| (data.join(name), fs::read(data.join(name)).expect("it is there")));
    use_keys(&mut cluster, "a");
    cluster.node(0).restart();
    let pid = cluster.node(0).pid();
    assert_eq!(fs::read_to_string(format!("/proc/{pid}/coredump_filter")).expect("it runs"), "00000000\n");
    cluster.node(0).stop();
    plain.iter().for_each(|(path, bytes)| fs::write(path, bytes).expect("written"));
    refused(cluster.node(0), &data, "its topology is not");
}

#[test]
fn a_node_without_the_key_refuses_its_directory_and_changes_nothing() {
    let mut cluster = TestCluster::lay_out(1, 1);
    use_keys(&mut cluster, "a");
    cluster.node(0).restart();
    fill(&cluster);
    cluster.node(0).kill();
    let data = data_of(&cluster);
    use_keys(&mut cluster, "b");
    refused(cluster.node(0), &data, "encrypted with a key that");
    cluster.node(0).set("--cluster-key-file", "");
    refused(cluster.node(0), &data, "--cluster-key-file");
    use_keys(&mut cluster, "a");
    cluster.node(0).restart();
    check(&cluster);
}

/// The first head of each encrypted file.
fn heads_in(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut heads = files_in(directory);
    heads.retain(|_, bytes| bytes.starts_with(b"RONDOENC"));
    heads.values_mut().for_each(|bytes| bytes.truncate(88));
    heads
}

#[test]
fn another_key_replaces_the_first_one_even_if_the_node_is_killed_meanwhile() {
    let mut cluster = TestCluster::lay_out(1, 1);
    use_keys(&mut cluster, "a");
    cluster.node(0).restart();
    fill(&cluster);
    cluster.node(0).stop();
    // Many files, so that there is time to interrupt the work on them.
    let aside = data_of(&cluster).join("set-aside");
    let manifest = data_of(&cluster).join("layout-0001/shard-000/manifest");
    fs::create_dir_all(&aside).expect("made");
    for number in 0..60 {
        fs::copy(&manifest, aside.join(format!("manifest.damaged-{number}"))).expect("copied");
    }
    let before = heads_in(&aside);
    let replaced = || heads_in(&aside).iter().filter(|(path, head)| before.get(*path) != Some(head)).count();
    use_keys(&mut cluster, "ba");
    let mut interrupted = 0;
    for part in 1..=4 {
        cluster.node(0).launch();
        assert!(eventually(|| before.len() * part / 6 <= replaced()), "{}", cluster.node(0).log());
        cluster.node(0).kill();
        interrupted += usize::from(replaced() < before.len());
    }
    assert!(0 < interrupted, "each start had ended its work when it was killed");
    cluster.node(0).restart();
    check(&cluster);
    cluster.node(0).kill();
    use_keys(&mut cluster, "b");
    cluster.node(0).restart();
    check(&cluster);
}

#[test]
fn a_plain_directory_of_a_released_version_is_encrypted_while_it_is_served() {
    let mut cluster = TestCluster::lay_out(1, 2);
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/directories/v5-lsm-2.rondodir");
    let data = data_of(&cluster);
    unpack(&fs::read(archive).expect("it is kept in the repository"), &data);
    // Parts of its keys and values.
    let markers = ["stored-", "logged-", "newer 1", "large large", "milk", "bread"];
    assert!(!files_with(&markers, &data).is_empty());
    cluster.node(0).set("--engine", "lsm");
    use_keys(&mut cluster, "a");
    cluster.node(0).restart();
    let admin = cluster.nodes()[0].admin;
    let unencrypted = || http_json(admin, "/status").and_then(|status| status["unencrypted_bytes"].as_u64());
    let is_done = eventually(|| unencrypted() == Some(0) && files_with(&markers, &data).is_empty());
    assert!(is_done, "{:?} bytes are plain: {}", unencrypted(), files_with(&markers, &data));
    for _ in 0..2 {
        let keys = (0..15).map(|key| json!({ "op": "get", "key": format!("stored-{key}") }));
        for (key, answer) in cluster.batch(keys).iter().enumerate() {
            let word = if key < 10 { "value" } else { "newer" };
            assert_eq!(answer["values"][0]["value"], format!("{word} {key}"));
        }
        cluster.node(0).kill();
        cluster.node(0).restart();
    }
}

#[test]
fn commands_that_read_files_take_the_key() {
    let mut cluster = TestCluster::lay_out(1, 1);
    use_keys(&mut cluster, "a");
    live(&mut cluster);
    let place = |name: &str| cluster.directory.path().join(name).display().to_string();
    let (backups, key, other) =
        (place("backups"), place("cluster-a.key"), write_keys(&cluster, "b").display().to_string());
    for command in ["list", "verify"] {
        let (code, said) = rondo_json(&["backup", command, &backups, "--cluster-key-file", &key]);
        assert_eq!((code, said["backups"].as_array().map(Vec::len)), (0, Some(2)), "{said}");
        for arguments in
            [&["backup", command, &backups][..], &["backup", command, &backups, "--cluster-key-file", &other]]
        {
            let refused = rondo(arguments);
            assert_eq!(refused.status.code(), Some(CONFIG), "{refused:?}");
        }
    }
    let listed = json_of(&rondo(&["backup", "list", &backups, "--cluster-key-file", &key, "--json"]));
    let id = listed["backups"][1]["id"].as_str().expect("a name");
    let restored = place("restored");
    let restore = ["backup", "restore", &backups, id, "--to-data", &restored, "--cluster-key-file"];
    assert_eq!(rondo(&restore[..6]).status.code(), Some(CONFIG));
    let output = rondo(&[&restore[..], &[&key]].concat());
    assert!(output.status.success(), "{output:?}");
    assert!(files_with(&MARKERS, Path::new(&restored)).is_empty());
    let damage = rondo(&["damage", "list", "--data", &restored, "--cluster-key-file", &key]);
    assert!(damage.status.success(), "{damage:?}");
}
