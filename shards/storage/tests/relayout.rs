//! Changing the shard count of a data directory preserves every object.

use bytes::Bytes;
use core::ops::ControlFlow;
use rondo_protocol::ring::Token;
use rondo_storage::{
    Disk, DiskFile, Engine, LogRecord, NodeDir, NodeDirOptions, RecoverOptions, RelayoutError, RelayoutOptions,
    RelayoutReport, RunStore, STORE_DIR, SortedStore, StdDisk, StoreConfig, StoreLimits, WalLimits, relayout,
    run_ready,
};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use tempfile::TempDir;

use crate::keyring;
use crate::support::{Seen, Shard, small_options};

const VNODE_BITS: u8 = 6;
const LIMITS: StoreLimits = StoreLimits {
    memtable_bytes_max: 1 << 20,
    cache_bytes_max: 1 << 20,
    log_bytes_max: 8 << 20,
    pending_bytes_max: 8 << 20,
};
const WAL: WalLimits = WalLimits { segment_bytes: 1 << 20, reserve_bytes: 64 << 10 };

type Objects = BTreeMap<u64, Vec<u8>>;

/// Spreads consecutive keys far apart on the ring.
fn token(key: u64) -> Token {
    Token(u128::from(key.wrapping_mul(0x9E37_79B9_7F4A_7C15)) << 64 | u128::from(key))
}

fn owner(key: u64, shards: u16) -> u16 {
    ((token(key).0 >> (128 - u32::from(VNODE_BITS))) % u128::from(shards)) as u16
}

fn directory_options(shards: u16) -> NodeDirOptions {
    let (node_name, engine) = ("alpha".to_owned(), Engine::Sled);
    NodeDirOptions {
        cluster_id: 1,
        node_name,
        shards,
        engine,
        vnode_bits: VNODE_BITS,
        unix_seconds: 1000,
        keyring: keyring(),
    }
}

fn private_dir() -> TempDir {
    tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o700)).tempdir().expect("a directory")
}

fn open_directory(path: &Path) -> NodeDir {
    NodeDir::open_for_tool(path, &keyring(), 2000).expect("a used directory")
}

/// The shards of a node, driven directly by the test.
struct Shards {
    directory: NodeDir,
    open: Vec<(Shard<StdDisk>, Box<dyn SortedStore>)>,
}

impl Shards {
    fn open(directory: NodeDir) -> Shards {
        let (shards, engine) = (directory.identity().shards, directory.identity().engine);
        directory.create_shard_dirs(directory.identity().layout, shards).expect("made");
        let open = |shard| {
            let salt = 0x5A17 + u64::from(shard);
            let options =
                RecoverOptions { shard, salt, vnode_bits: VNODE_BITS, store: LIMITS, wal: WAL, ..small_options() };
            Shard::open_in(&directory.shard_path(shard), engine, options)
        };
        Shards { open: (0..shards).map(open).collect(), directory }
    }

    /// The shard that has `key`.
    fn of(&mut self, key: u64) -> &mut (Shard<StdDisk>, Box<dyn SortedStore>) {
        let shard = owner(key, self.directory.identity().shards);
        &mut self.open[usize::from(shard)]
    }

    fn put(&mut self, key: u64, object: &[u8]) {
        let object = Bytes::copy_from_slice(object);
        self.of(key).0.append_record(LogRecord::Object { token: token(key), routed: &key.to_be_bytes(), object });
    }

    fn remove(&mut self, key: u64) {
        self.of(key).0.append_record(LogRecord::Removed { token: token(key), routed: &key.to_be_bytes() });
    }

    fn commit(&mut self) {
        for (shard, _) in &mut self.open {
            shard.commit().expect("written");
        }
    }

    fn checkpoint(&mut self) {
        self.commit();
        for (shard, sorted) in &mut self.open {
            shard.checkpoint(&mut **sorted).expect("written");
        }
    }

    fn get(&mut self, key: u64) -> Seen {
        let (shard, sorted) = self.of(key);
        shard.look_at(&**sorted, token(key), &key.to_be_bytes())
    }
}

fn object(key: u64, version: u8) -> Vec<u8> {
    // Some objects span several pages.
    let bytes = if key.is_multiple_of(97) { 20_000 } else { 40 + (key % 50) as usize };
    (0..bytes).map(|at| version ^ (key as u8).wrapping_add(at as u8)).collect()
}

/// Fills a directory with 600 keys: a third only in the log, a third only in the stores, and a third in both, with a
/// newer version in the log. Forty more keys are stored and then removed; half of the removals are only in the log.
fn filled(path: &Path, shards: u16) -> Objects {
    let mut objects = Objects::new();
    let mut node = Shards::open(NodeDir::open(path, &directory_options(shards)).expect("fresh"));
    let mut put = |node: &mut Shards, keys: core::ops::Range<u64>, version| {
        for key in keys {
            node.put(key, &object(key, version));
            objects.insert(key, object(key, version));
        }
    };
    (600..640).for_each(|key| node.put(key, &object(key, 1)));
    put(&mut node, 0..400, 1);
    node.checkpoint();
    (600..620).for_each(|key| node.remove(key));
    node.checkpoint();
    (620..640).for_each(|key| node.remove(key));
    put(&mut node, 200..400, 2);
    node.commit();
    put(&mut node, 400..600, 2);
    node.open[0].0.append_record(LogRecord::HlcBound(77_000));
    node.commit();
    node.directory.close_clean().expect("closed");
    objects
}

fn check(path: &Path, objects: &Objects) {
    let mut node = Shards::open(open_directory(path));
    for (&key, expected) in objects {
        assert_eq!(node.get(key), Seen::Object(expected.clone()), "key {key}");
    }
    for absent in (600..640).chain(10_000..10_050) {
        assert_eq!(node.get(absent), Seen::Absent);
    }
    assert!(node.open.iter().map(|(shard, _)| shard.recovered.store.hlc_bound()).min() >= Some(0));
    node.directory.close_as_found(false).expect("closed");
}

fn options(shards: u16) -> RelayoutOptions {
    RelayoutOptions { shards, salt: 99, unix_seconds: 2000, limits: LIMITS, wal: WAL }
}

fn relayout_at(path: &Path, shards: u16) -> Result<RelayoutReport, RelayoutError> {
    let mut directory = open_directory(path);
    let outcome = relayout(&mut directory, &options(shards), &|_| ControlFlow::Continue(()));
    directory.close_as_found(false).expect("closed");
    outcome
}

fn names(path: &Path) -> Vec<String> {
    let names = fs::read_dir(path).expect("a directory").map(|file| file.expect("a file").file_name());
    let mut names: Vec<String> = names.map(|name| name.to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// Overwrites some keys and removes others. In even rounds a checkpoint covers a part of that.
fn change(path: &Path, objects: &mut Objects, round: u64) {
    let mut node = Shards::open(open_directory(path));
    for key in (0..600).filter(|key| (key * 7 + round) % 5 < 2) {
        if (key + round).is_multiple_of(3) {
            node.remove(key);
            objects.remove(&key);
        } else {
            node.put(key, &object(key, round as u8 + 10));
            objects.insert(key, object(key, round as u8 + 10));
        }
        if key == 300 && round.is_multiple_of(2) {
            node.checkpoint();
        }
    }
    node.commit();
    node.directory.close_as_found(false).expect("closed");
}

/// Runs all due compaction on every shard.
fn merge(path: &Path) {
    let directory = open_directory(path);
    let store = StoreConfig { engine: Engine::Sled, cache_bytes: 1 << 20, filter_bytes: 1 << 20, keyring: keyring() };
    for shard in 0..directory.identity().shards {
        RunStore::open(&directory.shard_path(shard).join(STORE_DIR), &store).expect("opened").settle();
    }
    directory.close_as_found(false).expect("closed");
}

#[test]
fn objects_follow_their_vnodes_to_any_number_of_shards_whatever_is_written_on_the_way() {
    let dir = private_dir();
    let mut objects = filled(dir.path(), 2);
    for (round, shards) in (0..).zip([1, 5, 3, 2]) {
        let report = relayout_at(dir.path(), shards).expect("moved");
        assert_eq!(report, RelayoutReport { has_lost: false, leftover: None });
        check(dir.path(), &objects);
        // The removed and overwritten keys have older versions in files that several shards share.
        change(dir.path(), &mut objects, round);
        if round % 3 == 1 {
            merge(dir.path());
        }
        check(dir.path(), &objects);
    }
    assert_eq!(names(dir.path()), ["LOCK", "identity", "identity.copy", "layout-0005"]);
}

#[test]
fn a_move_copies_no_object_and_what_nobody_needs_any_more_goes_with_the_merges() {
    let dir = private_dir();
    let objects = filled(dir.path(), 1);
    let store = |layout: u32, shard: u16| dir.path().join(format!("layout-{layout:04}/shard-{shard:03}/{STORE_DIR}"));
    let files = |path: &Path| {
        let runs = fs::read_dir(path).expect("a store").map(|file| file.expect("a file"));
        let runs = runs.filter(|file| file.file_name().to_string_lossy().starts_with("run-"));
        runs.map(|file| file.metadata().expect("a file")).map(|about| (about.ino(), about.nlink())).collect::<Vec<_>>()
    };
    relayout_at(dir.path(), 3).expect("moved");
    assert!(files(&store(2, 0)).iter().all(|(_, links)| *links == 3), "every shard has it, and nobody else");
    merge(dir.path());
    assert!((0..3).all(|shard| files(&store(2, shard)).iter().all(|(_, links)| *links == 1)), "each has its own now");
    check(dir.path(), &objects);
}

#[test]
fn record_numbers_go_on_above_the_highest_of_all_and_every_new_shard_has_a_lineage_of_its_own() {
    let dir = private_dir();
    filled(dir.path(), 2);
    let last = |node: &Shards| node.open.iter().map(|(shard, _)| shard.recovered.store.last_lsn()).collect::<Vec<_>>();
    let before = last(&Shards::open(open_directory(dir.path())));
    relayout_at(dir.path(), 3).expect("moved");
    let node = Shards::open(open_directory(dir.path()));
    let highest = before.into_iter().max().expect("two shards");
    assert_eq!(last(&node), [highest; 3]);
    let manifests: Vec<_> = node.open.iter().map(|(shard, _)| &shard.recovered.manifest).collect();
    assert!(manifests.iter().all(|manifest| manifest.hlc_bound == 77_000));
    assert_ne!(manifests[0].lineage, manifests[1].lineage);
}

#[test]
fn a_move_that_is_interrupted_anywhere_leaves_the_old_layout_in_force() {
    let dir = private_dir();
    let objects = filled(dir.path(), 2);
    for stop_at in 0.. {
        let calls = AtomicUsize::new(0);
        let on_progress = |_| match calls.fetch_add(1, Ordering::Relaxed) {
            call if call < stop_at => ControlFlow::Continue(()),
            _ => ControlFlow::Break(()),
        };
        let mut directory = open_directory(dir.path());
        let outcome = relayout(&mut directory, &options(3), &on_progress);
        directory.close_as_found(false).expect("closed");
        match outcome {
            Err(RelayoutError::Interrupted) => assert!(!names(dir.path()).contains(&"layout-0002".to_owned())),
            outcome => {
                outcome.expect("nobody stopped it");
                assert!(stop_at > 5, "it was stopped at {stop_at} places");
                break;
            }
        }
        check(dir.path(), &objects);
    }
    check(dir.path(), &objects);
    let identity = rondo_storage::Identity::read(dir.path()).expect("readable");
    assert_eq!((identity.shards, identity.layout, identity.is_clean), (3, 2, true));
}

#[test]
fn half_a_layout_that_a_crash_left_behind_is_in_nobodys_way() {
    let dir = private_dir();
    let objects = filled(dir.path(), 2);
    let half = dir.path().join("layout-0002/shard-000");
    fs::create_dir_all(half.join(STORE_DIR)).expect("made");
    fs::write(half.join("manifest"), "half a page").expect("written");
    relayout_at(dir.path(), 1).expect("moved");
    check(dir.path(), &objects);
}

#[test]
fn what_was_set_aside_survives_its_layout() {
    let dir = private_dir();
    filled(dir.path(), 2);
    let aside = "0000000000000001.log.damaged-5-rot";
    fs::write(dir.path().join("layout-0001/shard-001/wal").join(aside), "rot").expect("written");
    relayout_at(dir.path(), 1).expect("moved");
    assert_eq!(names(&dir.path().join("set-aside")), [format!("layout-0001-shard-001-{aside}")]);
}

/// Flips a bit in the stored object of `key`, directly in the file.
fn spoil(path: &Path, key: u64, shards: u16) {
    let store = path.join(format!("layout-0001/shard-{:03}/{STORE_DIR}", owner(key, shards)));
    let stored_key = [&token(key).0.to_be_bytes()[..], &key.to_be_bytes()].concat();
    assert!(rot(&store, &stored_key, stored_key.len()), "key {key} is not there");
}

/// Flips a bit `behind` bytes after the beginning of `marker`, in the first file of a directory that has it.
fn rot(directory: &Path, marker: &[u8], behind: usize) -> bool {
    let disk = StdDisk::open(directory, &keyring()).expect("a disk");
    let is_file = |name: &String| directory.join(name).is_file();
    run_ready(disk.list("")).expect("names").iter().filter(|name| is_file(name)).any(|name| {
        let file = run_ready(disk.open(name)).expect("readable");
        let length = run_ready(file.len()).expect("measured") as usize;
        let mut bytes = run_ready(file.read_at(0, length)).expect("readable");
        let found = bytes.windows(marker.len()).position(|window| window == marker);
        if let Some(at) = found {
            bytes[at + behind] ^= 1;
            run_ready(file.write_at(bytes, 0)).expect("writable");
        }
        found.is_some()
    })
}

/// The keys that are unreadable; the others must hold what is expected.
fn unreadable(path: &Path, objects: &Objects) -> Vec<u64> {
    let mut node = Shards::open(open_directory(path));
    let mut found = Vec::new();
    for (&key, expected) in objects {
        match node.get(key) {
            Seen::Unreadable => found.push(key),
            seen => assert_eq!(seen, Seen::Object(expected.clone()), "key {key}"),
        }
    }
    node.directory.close_as_found(false).expect("closed");
    found
}

#[test]
fn what_cannot_be_read_stays_unreadable_wherever_it_goes_until_it_is_written_again() {
    let dir = private_dir();
    let mut objects = filled(dir.path(), 2);
    // The third key has a newer version in the log, so it loses nothing.
    [11, 42, 300].into_iter().for_each(|key| spoil(dir.path(), key, 2));
    relayout_at(dir.path(), 3).expect("moved");
    assert_eq!(unreadable(dir.path(), &objects), [11, 42]);
    let mut node = Shards::open(open_directory(dir.path()));
    node.put(11, b"again");
    objects.insert(11, b"again".to_vec());
    node.checkpoint();
    drop(node);
    for shards in [1, 2, 5] {
        relayout_at(dir.path(), shards).expect("moved");
        merge(dir.path());
        assert_eq!(unreadable(dir.path(), &objects), [42]);
    }
}

#[test]
fn an_old_object_that_a_wound_hides_stays_hidden_wherever_it_goes() {
    let dir = private_dir();
    let objects = filled(dir.path(), 1);
    // Corrupt the log record with the second version of key 250. The store's version is then outdated.
    let wal = dir.path().join("layout-0001/shard-000/wal");
    let newer = [&250u64.to_be_bytes()[..], &object(250, 2)].concat();
    assert!(rot(&wal, &newer, 20));
    for (shards, has_lost) in [(2, true), (3, false), (1, false)] {
        assert_eq!(relayout_at(dir.path(), shards).expect("moved").has_lost, has_lost);
        assert_eq!(unreadable(dir.path(), &objects), [250]);
    }
    let node = Shards::open(open_directory(dir.path()));
    let wounds = node.open[0].0.recovered.store.wounds();
    assert_eq!(wounds.iter().map(|wound| (wound.from, wound.keys)).collect::<Vec<_>>(), [(token(250), Some(1))]);
}

/// A run that is lost after a relayout may have held any earlier write, but no later one.
#[test]
fn a_run_that_vanishes_after_a_move_casts_doubt_on_all_that_is_older() {
    let dir = private_dir();
    filled(dir.path(), 2);
    relayout_at(dir.path(), 1).expect("moved");
    let mut node = Shards::open(open_directory(dir.path()));
    node.put(5, b"newer");
    node.checkpoint();
    drop(node);
    let store = dir.path().join(format!("layout-0002/shard-000/{STORE_DIR}"));
    fs::remove_file(store.join(names(&store).into_iter().find(|name| name.starts_with("run-")).expect("a run")))
        .expect("removed");
    let mut node = Shards::open(open_directory(dir.path()));
    assert_eq!(node.get(5), Seen::Object(b"newer".to_vec()));
    assert!((0..600).filter(|key| *key != 5).all(|key| node.get(key) == Seen::Unreadable));
}
