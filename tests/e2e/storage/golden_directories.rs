//! Data directories of past versions, unmodified: the current node must open them and find all data.
//!
//! `cargo test -p rondo --test e2e -- golden_directories:: --ignored` creates missing ones from real nodes, and never
//! changes existing ones. Each holds values in the store and in the log, some overwritten, some deleted, siblings and a
//! large value. One also has a wound.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::support::TestCluster;
use crate::support::archive::{pack, unpack};

const VERSION: u16 = 5;

/// The description of a golden directory.
struct Golden {
    engine: &'static str,
    shards: usize,
    is_wounded: bool,
}

const GOLDEN: [Golden; 2] =
    [Golden { engine: "sled", shards: 1, is_wounded: true }, Golden { engine: "lsm", shards: 2, is_wounded: false }];

impl Golden {
    fn path(&self) -> PathBuf {
        let name = format!("v{VERSION}-{}-{}.rondodir", self.engine, self.shards);
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/directories").join(name)
    }

    /// One node, not started, that will use the directory.
    fn node(&self) -> TestCluster {
        let mut cluster = TestCluster::lay_out(1, self.shards);
        cluster.node(0).set("--engine", self.engine);
        cluster
    }

    fn unpack_for(&self, cluster: &TestCluster) {
        let archive = fs::read(self.path()).expect("the golden directory is kept in the repository");
        unpack(&archive, &data_of(cluster));
    }
}

fn data_of(cluster: &TestCluster) -> PathBuf {
    cluster.directory.path().join("n0")
}

fn large() -> String {
    "large ".repeat(1000) + &"x".repeat(100_000)
}

/// Writes the content that all golden directories share.
fn fill(cluster: &mut TestCluster) {
    cluster.node(0).restart();
    (0..20).for_each(|key| cluster.put(&format!("stored-{key}"), &format!("value {key}")));
    cluster.put("large", &large());
    for sibling in ["milk", "bread"] {
        assert!(cluster.rondo(&["put", "cart", sibling, "--keyspace", "carts"]).status.success());
    }
    // The restart moves the log's records into the store; later writes stay in the log.
    cluster.node(0).stop();
    cluster.node(0).restart();
    (10..15).for_each(|key| cluster.put(&format!("stored-{key}"), &format!("newer {key}")));
    for key in 15..20 {
        assert!(cluster.rondo(&["delete", &format!("stored-{key}")]).status.success());
    }
    (0..20).for_each(|key| cluster.put(&format!("logged-{key}"), &format!("value {key}")));
}

#[test]
#[ignore = "makes the golden directories of this version; they are kept in the repository"]
fn make_the_golden_directories_that_are_missing() {
    for golden in GOLDEN.iter().filter(|golden| !golden.path().exists()) {
        let mut cluster = golden.node();
        fill(&mut cluster);
        if golden.is_wounded {
            cluster.put("wounded", "this will rot");
            cluster.put("behind", "the wound");
        }
        cluster.node(0).kill();
        if golden.is_wounded {
            cluster.rot("this will rot");
            // This start detects the damage, and records the wound.
            cluster.node(0).restart();
            cluster.put("after", "the wound");
            cluster.node(0).kill();
        }
        fs::create_dir_all(golden.path().parent().expect("a directory")).expect("made");
        fs::write(golden.path(), pack(&data_of(&cluster))).expect("written");
    }
}

/// The value of each of `keys`, or the kind of error.
fn get(cluster: &TestCluster, keys: &[String]) -> Vec<Result<String, String>> {
    let found = |answer: &Value| {
        let word = answer["result"].as_str().expect("a word").to_owned();
        answer["values"][0]["value"].as_str().map(str::to_owned).ok_or(word)
    };
    cluster.batch(keys.iter().map(|key| json!({ "op": "get", "key": key }))).iter().map(found).collect()
}

fn check(cluster: &TestCluster, golden: &Golden) {
    let absent = || Err("not_found".to_owned());
    let mut expected: Vec<(String, Result<String, String>)> = Vec::new();
    for key in 0..20 {
        let stored = match key {
            0..10 => Ok(format!("value {key}")),
            10..15 => Ok(format!("newer {key}")),
            _ => absent(),
        };
        expected.push((format!("stored-{key}"), stored));
        expected.push((format!("logged-{key}"), Ok(format!("value {key}"))));
    }
    expected.extend([("large".to_owned(), Ok(large())), ("absent".to_owned(), absent())]);
    if golden.is_wounded {
        let behind = || Ok("the wound".to_owned());
        let wounded = ("wounded".to_owned(), Err("refused".to_owned()));
        expected.extend([wounded, ("behind".to_owned(), behind()), ("after".to_owned(), behind())]);
    }
    let (keys, expected): (Vec<_>, Vec<_>) = expected.into_iter().unzip();
    let found = get(cluster, &keys);
    assert_eq!(found.len(), keys.len());
    for ((key, found), expected) in keys.iter().zip(found).zip(expected) {
        assert!(found == expected, "{}: {key} is {found:?}", golden.path().display());
    }
    let cart = cluster.rondo(&["get", "cart", "--keyspace", "carts"]).stdout;
    let cart = String::from_utf8(cart).expect("text");
    assert!(cart.contains("milk") && cart.contains("bread") && cart.contains("2 of 2"), "{cart}");
}

#[test]
fn every_golden_directory_is_opened_with_everything_in_it_and_written_on() {
    for golden in &GOLDEN {
        let mut cluster = golden.node();
        golden.unpack_for(&cluster);
        cluster.node(0).restart();
        check(&cluster, golden);
        cluster.put("stored-0", "value 0");
        cluster.node(0).stop();
        cluster.node(0).restart();
        check(&cluster, golden);
    }
}

/// The files that belong together under `name`.
fn files_of(data: &Path, name: &str) -> Vec<PathBuf> {
    let shard = data.join("layout-0001/shard-000");
    let directory = match name {
        "identity" => data.to_owned(),
        "log" => shard.join("wal"),
        _ => shard,
    };
    let paths = fs::read_dir(directory).expect("a directory").map(|file| file.expect("a file").path());
    paths
        .filter(|path| path.extension().is_some_and(|ext| ext == name) || path.file_stem() == Some(name.as_ref()))
        .collect()
}

/// Rewrites a file as a later version may write it. The header of a segment takes two pages, all others one.
fn of_version_77(mut bytes: Vec<u8>) -> Vec<u8> {
    for page in bytes.chunks_mut(4096).take(2) {
        let text = String::from_utf8(page.to_vec()).expect("text");
        let (first, rest) = text.split_once('\n').expect("lines");
        let ((name, _), (content, _)) =
            first.rsplit_once(' ').zip(rest.rsplit_once("crc32c ")).expect("a version and a checksum");
        let body = format!("{name} 77\n{content}");
        let sealed = format!("{body}crc32c {:08x}\n", crc32c::crc32c(body.as_bytes()));
        page[..sealed.len()].copy_from_slice(sealed.as_bytes());
    }
    bytes
}

#[test]
fn files_of_a_version_to_come_are_refused_by_name_and_left_as_they_are() {
    let golden = &GOLDEN[0];
    for name in ["identity", "manifest", "wounds", "log"] {
        let mut cluster = golden.node();
        golden.unpack_for(&cluster);
        let mut written = Vec::new();
        for path in files_of(&data_of(&cluster), name) {
            let bytes = of_version_77(fs::read(&path).expect("readable"));
            fs::write(&path, &bytes).expect("writable");
            written.push((path, bytes));
        }
        assert!(!written.is_empty(), "{name}");
        let node = cluster.node(0);
        node.launch();
        assert_eq!(node.wait().code(), Some(78), "{name}: {}", node.log());
        assert!(node.log().contains("version 77"), "{name}: {}", node.log());
        for (path, bytes) in written {
            assert!(fs::read(&path).expect("readable") == bytes, "{} was changed", path.display());
        }
    }
}
