//! Removes, empties or swaps each file and directory of a node in turn. Every key is then right, or the loss is
//! reported: the node refuses to start, or it reports the key as unreadable.

use bytes::Bytes;
use rondo_storage::scrub::{check_shard_files, check_shard_log, check_shard_store};
use rondo_storage::testing::import_of;
use rondo_storage::{
    Engine, JobProgress, NodeDir, NodeDirOptions, OpenShard, RecoverOptions, StdDisk, StoreConfig, StoreLimits,
    WalLimits, Wounds, damaged_parts, open_shard,
};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use tempfile::TempDir;

use crate::keyring;
use crate::support::{Seen, Shard, small_options, token};

const SHARD: &str = "layout-0001/shard-000";
const WAL: WalLimits = WalLimits { segment_bytes: 32 << 10, reserve_bytes: 0 };

type Model = BTreeMap<u64, Vec<u8>>;

/// The history of a node's only shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Past {
    /// All objects have bypassed the log, as on a new member.
    Filled,
    /// Checkpoints, then a fill, then several log segments, then a crash.
    Killed,
    /// A clean stop, a start, a few writes and a crash, all without a checkpoint.
    Restarted,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Removed,
    Emptied,
    /// Replaced by its counterpart from another node with the same history and other values.
    Swapped,
}

struct Node {
    directory: NodeDir,
    shard: Shard<StdDisk>,
    sorted: Box<dyn rondo_storage::SortedStore>,
}

impl Node {
    fn start(data: &Path, name: &str, salt: u64) -> Result<Node, String> {
        let (node_name, engine) = (name.to_owned(), Engine::Lsm);
        let options = NodeDirOptions {
            cluster_id: 1,
            node_name,
            shards: 1,
            engine,
            vnode_bits: 4,
            unix_seconds: 1000,
            keyring: keyring(),
        };
        let directory = NodeDir::open(data, &options).map_err(|error| error.to_string())?;
        directory.remove_leftovers().and_then(|_| directory.check_parts()).map_err(|error| error.to_string())?;
        let store = StoreConfig { engine, cache_bytes: 1 << 20, filter_bytes: 1 << 20, keyring: keyring() };
        let limits = StoreLimits { memtable_bytes_max: 1 << 20, ..small_options().store };
        let options = RecoverOptions { shard: 0, salt, store: limits, wal: WAL, ..small_options() };
        let OpenShard { recovered, sorted } =
            open_shard(&data.join(SHARD), &store, options).map_err(|error| error.to_string())?;
        directory.set_started();
        let disk = StdDisk::open(data.join(SHARD), &keyring()).expect("a disk");
        Ok(Node { directory, shard: Shard::resume(disk, recovered, WAL), sorted })
    }

    fn put(&mut self, model: &mut Model, keys: core::ops::Range<u64>, version: u8) {
        for key in keys {
            let object = self.object(key, version);
            self.shard.put(key, object.clone()).expect("written");
            model.insert(key, object);
        }
    }

    fn fill(&mut self, model: &mut Model, keys: core::ops::Range<u64>) {
        let objects: Vec<_> = keys.map(|key| (key, format!("key-{key}"), self.object(key, 0))).collect();
        let stored: Vec<Bytes> = objects.iter().map(|(.., object)| Bytes::from(object.clone())).collect();
        let entries = objects.iter().zip(&stored).map(|((key, name, _), object)| rondo_storage::SortedEntry {
            token: token(*key),
            routed: name.as_bytes(),
            object: Some(object),
            lsn: rondo_storage::Lsn(0),
        });
        let table = rondo_storage::testing::table_of(entries, rondo_storage::Lsn(0));
        crate::support::begin_fill(&mut self.shard.recovered.store, rondo_protocol::ring::TokenRange::ALL);
        self.sorted.import(import_of(&table))().expect("written");
        self.shard.recovered.store.end_change();
        model.extend(objects.into_iter().map(|(key, _, object)| (key, object)));
    }

    fn object(&self, key: u64, version: u8) -> Vec<u8> {
        format!("{key} {version} {}", self.directory.identity().node_name).into_bytes()
    }
}

/// Gives the node `name` its `past` in `data`, and returns it still running.
fn live(past: Past, data: &Path, name: &str) -> (Node, Model) {
    let salt = u64::from(name.as_bytes()[0]) << 32;
    let (mut node, mut model) = (Node::start(data, name, salt).expect("a new directory"), Model::new());
    match past {
        Past::Filled => [0..4, 4..8].into_iter().for_each(|keys| node.fill(&mut model, keys)),
        Past::Killed => {
            node.put(&mut model, 0..4, 1);
            node.shard.checkpoint(&mut *node.sorted).expect("written");
            node.fill(&mut model, 20..24);
            node.put(&mut model, 2..12, 2);
        }
        Past::Restarted => {
            node.put(&mut model, 0..4, 1);
            node.shard.seal().expect("sealed");
            drop(node);
            node = Node::start(data, name, salt + 1000).expect("its own directory");
            node.put(&mut model, 2..6, 2);
        }
    }
    (node, model)
}

/// Lists all files and directories below `root`, relative to it. The catalogue's engine counts as one entry.
fn entries(root: &Path) -> Vec<PathBuf> {
    let (mut found, mut left) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(directory) = left.pop() {
        for entry in fs::read_dir(root.join(&directory)).expect("a directory") {
            let path = directory.join(entry.expect("an entry").file_name());
            left.extend(
                Some(path.clone()).filter(|path| root.join(path).is_dir() && !directory.ends_with("catalogue")),
            );
            found.push(path);
        }
    }
    found.sort();
    found
}

fn copy(from: &Path, to: &Path) {
    if from.is_file() {
        return fs::write(to, fs::read(from).expect("readable")).expect("written");
    }
    fs::create_dir(to).expect("created");
    for entry in fs::read_dir(from).expect("a directory") {
        let name = entry.expect("an entry").file_name();
        copy(&from.join(&name), &to.join(&name));
    }
}

fn inflict(fault: Fault, path: &Path, counterpart: &Path) {
    let is_directory = path.is_dir();
    if is_directory { fs::remove_dir_all(path) } else { fs::remove_file(path) }.expect("removed");
    match fault {
        Fault::Emptied if is_directory => fs::create_dir(path).expect("created"),
        Fault::Emptied => fs::write(path, "").expect("created"),
        Fault::Swapped if counterpart.exists() => copy(counterpart, path),
        Fault::Swapped | Fault::Removed => {}
    }
}

/// Returns how many of the faults were reported.
///
/// # Errors
/// Describes the first key that has a wrong value, or none.
fn try_each(past: Past, is_wanted: impl Fn(&Path) -> bool) -> Result<usize, String> {
    let home = TempDir::new().expect("a directory");
    let [own, other, data] = ["own", "other", "data"].map(|name| home.path().join(name));
    let (model, _) = (live(past, &own, "a").1, live(past, &other, "b").1);
    let mut reported = 0;
    for entry in entries(&own).into_iter().filter(|entry| is_wanted(entry)) {
        for fault in [Fault::Removed, Fault::Emptied, Fault::Swapped] {
            copy(&own, &data);
            inflict(fault, &data.join(&entry), &other.join(&entry));
            let mut is_reported = true;
            if let Ok(mut node) = Node::start(&data, "a", 77) {
                is_reported = node.shard.recovered.report.has_lost();
                for (key, object) in &model {
                    match node.shard.look(&*node.sorted, *key) {
                        Seen::Object(found) if found == *object => {}
                        Seen::Unreadable if is_reported => {}
                        seen => return Err(format!("{} {fault:?}: key {key} is {seen:?}", entry.display())),
                    }
                }
            }
            let is_spare = ["manifest", "identity", "started", "inventory", "filter-", "outline-", "has-", "replaced"];
            let name = entry.file_name().expect("a name").to_string_lossy();
            if is_reported && fault != Fault::Swapped && is_spare.iter().any(|spare| name.starts_with(spare)) {
                return Err(format!("{} {fault:?}: a loss is reported, but nothing is lost", entry.display()));
            }
            reported += usize::from(is_reported);
            fs::remove_dir_all(&data).expect("removed");
        }
    }
    Ok(reported)
}

#[test]
fn no_fault_of_a_file_goes_unnoticed_after_a_crash() {
    assert!(try_each(Past::Killed, |_| true).expect("right or reported") >= 8 * 3);
}

#[test]
fn no_fault_of_the_store_goes_unnoticed_on_a_new_member() {
    let is_wanted = |entry: &Path| entry.to_string_lossy().contains("run") || Path::new(SHARD).starts_with(entry);
    assert!(try_each(Past::Filled, is_wanted).expect("right or reported") >= 5 * 3);
}

#[test]
fn no_fault_of_the_log_goes_unnoticed_before_the_first_checkpoint() {
    let is_wanted = |entry: &Path| entry.starts_with(Path::new(SHARD).join("wal"));
    assert!(try_each(Past::Restarted, is_wanted).expect("right or reported") >= 3 * 3);
}

#[test]
fn a_scrub_names_each_file_with_data_that_is_lost_under_a_running_node() {
    let home = TempDir::new().expect("a directory");
    let [own, other, data] = ["own", "other", "data"].map(|name| home.path().join(name));
    drop((live(Past::Killed, &own, "a"), live(Past::Killed, &other, "b")));
    let scrub = |data: &Path| {
        let (shard, never) = (data.join(SHARD), AtomicBool::new(false));
        let mut found = check_shard_store(
            &shard,
            &keyring(),
            &Wounds::default(),
            Default::default(),
            &JobProgress::default(),
            &never,
        );
        found.add(check_shard_files(&shard, &keyring()));
        found.add(check_shard_log(&shard, &keyring(), 0, &never));
        let parts = damaged_parts(data, &keyring()).expect("an identity").into_iter().map(|(place, _)| place);
        found.damage.into_iter().map(|damage| damage.place).chain(found.cut_short).chain(parts).collect::<String>()
    };
    let sound = scrub(&own);
    assert!(!sound.contains("layout"), "{sound}");
    for entry in entries(&own) {
        let name = entry.file_name().expect("a name").to_string_lossy();
        if !name.starts_with("run") && !name.ends_with(".log") && name != "wal" {
            continue;
        }
        for fault in [Fault::Removed, Fault::Emptied, Fault::Swapped] {
            copy(&own, &data);
            inflict(fault, &data.join(&entry), &other.join(&entry));
            assert!(scrub(&data).contains(&*entry.to_string_lossy()), "{} {fault:?}", entry.display());
            fs::remove_dir_all(&data).expect("removed");
        }
    }
}

#[test]
fn a_store_that_returns_after_its_loss_was_recorded_is_set_aside_and_not_deleted() {
    let home = TempDir::new().expect("a directory");
    let (data, away) = (home.path().join("data"), home.path().join("away"));
    drop(live(Past::Filled, &data, "a"));
    let runs = data.join(SHARD).join("runs");
    fs::rename(&runs, &away).expect("unmounted");
    assert!(Node::start(&data, "a", 5).expect("it starts").shard.recovered.report.has_lost());
    fs::remove_dir_all(&runs).and_then(|()| fs::rename(&away, &runs)).expect("mounted");
    drop(Node::start(&data, "a", 6).expect("it starts"));
    let is_kept = |entry: &&PathBuf| rondo_storage::is_set_aside(&entry.to_string_lossy());
    assert_eq!(entries(&runs).iter().filter(is_kept).count(), 3, "two pieces, and the empty run below them");
}

#[test]
fn another_layout_is_not_deleted_while_the_current_one_is_missing() {
    let home = TempDir::new().expect("a directory");
    let data = home.path().join("data");
    drop(live(Past::Filled, &data, "a"));
    fs::rename(data.join("layout-0001"), data.join("layout-0002")).expect("as with an older identity");
    let refusal = Node::start(&data, "a", 5).err().expect("refused");
    assert!(
        refusal.contains("layout-0002 exists") && data.join("layout-0002/shard-000/manifest").exists(),
        "{refusal}"
    );
}
