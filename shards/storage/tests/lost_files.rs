//! A shard whose sorted store is missing or corrupt still opens, reports the loss, and never returns an outdated value.
//! A change of the engine loses nothing.

use rondo_storage::{Engine, RecoverOptions, STORE_DIR, SortedStore, StdDisk, StoreLimits, WalLimits};
use std::fs;
use std::path::Path;
use tempfile::TempDir;

use crate::support::{Seen, Shard, small_options};

type Opened = (Shard<StdDisk>, Box<dyn SortedStore>);

fn open(dir: &Path, engine: Engine) -> Opened {
    let wal = WalLimits { segment_bytes: 1 << 20, reserve_bytes: 0 };
    Shard::open_in(dir, engine, RecoverOptions { store: StoreLimits::default(), wal, ..small_options() })
}

fn object(key: u64, version: u8) -> Vec<u8> {
    [vec![version], vec![key as u8; 500]].concat()
}

/// A shard with the keys 0 to 199 in version 1 in its store, and the first twenty in version 2 in its log.
fn fill(dir: &Path, engine: Engine) {
    let (mut shard, mut sorted) = open(dir, engine);
    shard.put_all(0..200, |key| object(key, 1));
    shard.checkpoint(&mut *sorted).expect("written");
    shard.put_all(0..20, |key| object(key, 2));
}

/// Version of a key, 0 if it is absent; `None` if it is unreadable.
fn look((shard, sorted): &mut Opened, key: u64) -> Option<u8> {
    match shard.look(&**sorted, key) {
        Seen::Object(found) => {
            assert_eq!(found, object(key, found[0]), "key {key}");
            Some(found[0])
        }
        Seen::Absent => Some(0),
        Seen::Unreadable => None,
    }
}

/// Opens the shard twice: the loss is reported once, and the wounds persist.
fn reopen(dir: &Path) -> Opened {
    let (first, _) = open(dir, Engine::Sled);
    let wounds = first.recovered.store.wounds().clone();
    assert!(first.recovered.report.has_lost(), "{:?}", first.recovered.report);
    drop(first);
    let mut second = open(dir, Engine::Sled);
    assert_eq!(second.0.recovered.store.wounds(), &wounds);
    assert!(!second.0.recovered.report.has_lost(), "{:?}", second.0.recovered.report);
    for key in 0..20 {
        assert_eq!(look(&mut second, key), Some(2), "key {key} is newer than what was lost");
    }
    second
}

#[test]
fn a_store_whose_directory_is_gone_is_missed_key_by_key() {
    let dir = TempDir::new().expect("a directory");
    fill(dir.path(), Engine::Sled);
    fs::remove_dir_all(dir.path().join(STORE_DIR)).expect("removed");
    let mut shard = reopen(dir.path());
    assert!((20..200).all(|key| look(&mut shard, key).is_none()));
}

#[test]
fn a_file_that_is_all_rot_is_set_aside_and_missed() {
    let dir = TempDir::new().expect("a directory");
    fill(dir.path(), Engine::Sled);
    let store = dir.path().join(STORE_DIR);
    let names = || fs::read_dir(&store).expect("there").map(|file| file.expect("a file").file_name().into_string());
    let run = names().flatten().find(|name| name.starts_with("run-")).expect("a run");
    let bytes = fs::metadata(store.join(&run)).expect("there").len() as usize;
    fs::write(store.join(&run), vec![0x5A; bytes]).expect("spoiled");
    let mut shard = reopen(dir.path());
    assert!((20..200).all(|key| look(&mut shard, key).is_none()));
    assert!(names().flatten().any(|name| name.starts_with(&format!("{run}.damaged-"))), "only a human removes it");
}

#[test]
fn another_engine_makes_an_index_of_its_own_and_every_key_is_there() {
    let dir = TempDir::new().expect("a directory");
    fill(dir.path(), Engine::Sled);
    for engine in [Engine::Lsm, Engine::Sled] {
        let mut shard = open(dir.path(), engine);
        assert!(!shard.0.recovered.report.has_lost());
        assert!((0..200).all(|key| look(&mut shard, key) == Some(if key < 20 { 2 } else { 1 })), "{engine}");
    }
}
