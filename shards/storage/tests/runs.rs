//! Guarantees specific to runs: a power cut leaves the state of some flush, a fault loses only the data that it hits,
//! and results do not depend on filters or fences.

use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::testing::table_of;
use rondo_storage::{
    Disk, DiskFile, Engine, Lsn, PageLimits, RunStore, SortedEntry, SortedStore, StdDisk, run_ready, write_checkpoint,
};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::engines::{FILTER_BYTES, GONE_AT_70, Home, cold_get, get, large};
use crate::keyring;
use crate::support::life::power_cuts;
use crate::support::traced::{Files, TracedDisk};
use crate::support::{Dice, stride};

const KEYS: u64 = 40;

/// Model of a store: the record number of each key, which determines its object.
type Model = BTreeMap<u64, u64>;

fn token(key: u64) -> Token {
    Token(u128::from(key) << 120)
}

fn object(lsn: u64) -> Vec<u8> {
    large(lsn as u8, 40 + 300 * (lsn as usize % 9))
}

/// Writes these keys in ring order and flushes.
fn write(store: &mut dyn SortedStore, model: &mut Model, keys: impl IntoIterator<Item = u64>) -> Lsn {
    let first = store.durable_upto().expect("readable").0 + 1;
    let records: Vec<(u64, u64, Bytes)> =
        (first..).zip(keys).map(|(lsn, key)| (lsn, key, object(lsn).into())).collect();
    model.extend(records.iter().map(|(lsn, key, _)| (*key, *lsn)));
    let entries = records.iter().map(|(lsn, key, object)| SortedEntry {
        token: token(*key),
        routed: b"key",
        object: Some(object),
        lsn: Lsn(*lsn),
    });
    let upto = Lsn(first + records.len() as u64 - 1);
    write_checkpoint(store, &table_of(entries, upto)).expect("written");
    upto
}

/// Returns the number of keys that the store reports as damaged. Fails if any other key differs from the model.
fn damaged(store: &dyn SortedStore, model: &Model) -> Result<usize, String> {
    let mut damaged = 0;
    for (key, lsn) in model {
        match cold_get(store, token(*key), b"key").0 {
            Ok(Some(stored)) if stored.lsn == Lsn(*lsn) && stored.object == object(*lsn) => {}
            Ok(found) => return Err(format!("key {key} is at {:?}, expected {lsn}", found.map(|stored| stored.lsn))),
            Err(_) => damaged += 1,
        }
    }
    let page = store.scan(TokenRange::ALL, PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX }, true);
    let page = page.map_err(|error| error.to_string())?;
    let readable = page.entries.iter().all(|entry| model.get(&((entry.token.0 >> 120) as u64)) == Some(&entry.lsn.0));
    let is_same =
        page.gaps.is_empty() && page.unreadable.len() == damaged && page.entries.len() + damaged == model.len();
    if readable && is_same { Ok(damaged) } else { Err(format!("a scan shows something else than gets: {page:?}")) }
}

/// Runs many flushes, with merges in between. Returns the trace length, last record and model after each flush.
fn life(disk: &TracedDisk) -> Vec<(usize, Lsn, Model)> {
    let mut store = RunStore::on(disk.clone()).expect("opened");
    let (mut model, mut marks) = (Model::new(), vec![(0, Lsn(0), Model::new())]);
    for round in 0..18 {
        let upto = write(&mut store, &mut model, (0..KEYS).filter(|key| (key * 7 + round) % 5 < 2));
        marks.push((disk.trace_len(), upto, model.clone()));
        store.compact().expect("merged");
    }
    assert!(store.sizes().runs < 16, "{:?}", store.sizes());
    marks
}

#[test]
fn every_power_cut_leaves_all_that_was_flushed_and_nothing_half_done() {
    let disk = TracedDisk::default();
    let (marks, mut dice, mut states) = (life(&disk), Dice(1), 0);
    for (at, cut) in power_cuts(&Files::new(), &disk.trace()).step_by(7 * stride()) {
        let flushed = marks.iter().rposition(|(mark, ..)| *mark <= at).expect("one at the beginning");
        for files in cut.states(&mut dice) {
            let store = RunStore::on(TracedDisk::with(&files)).expect("opened");
            let upto = store.durable_upto().expect("readable");
            let (_, _, model) =
                marks[flushed..].iter().take(2).find(|mark| mark.1 == upto).expect("one of the flushes");
            assert_eq!((damaged(&store, model), store.losses().len()), (Ok(0), 0), "after change {at}");
            store.compact().expect("merged");
            assert_eq!(damaged(&store, model), Ok(0), "after change {at} and a merge");
            states += 1;
        }
    }
    println!("{states} states");
    assert!(states * stride() > 500, "{states}");
}

#[test]
#[ignore = "second tier: slow"]
fn a_flipped_bit_costs_at_most_the_record_that_it_hits() {
    let (disk, mut model) = (TracedDisk::default(), Model::new());
    let mut store = RunStore::on(disk.clone()).expect("opened");
    write(&mut store, &mut model, 0..KEYS);
    write(&mut store, &mut model, (0..KEYS).step_by(3));
    let (files, mut hit) = (disk.files(), 0);
    for path in files.keys() {
        for at in (0..files[path].len()).step_by(29 * stride()) {
            let mut rotten = files.clone();
            rotten.get_mut(path).expect("there")[at] ^= 1 << (at % 8);
            let store = RunStore::on(TracedDisk::with(&rotten)).expect("opened");
            let lost = damaged(&store, &model).unwrap_or_else(|what| panic!("{path}, byte {at}: {what}"));
            // In an encrypted file a flipped bit corrupts 16 bytes, which may belong to two records.
            let lost_max = if keyring().encrypts() { 2 } else { 1 };
            assert!(lost <= lost_max && store.losses().is_empty(), "{path}, byte {at}: {lost} keys");
            hit += lost;
        }
    }
    assert!(hit * stride() > 500, "{hit}");
}

#[test]
fn a_lost_page_costs_no_more_than_the_records_on_it() {
    let (disk, mut model) = (TracedDisk::default(), Model::new());
    write(&mut RunStore::on(disk.clone()).expect("opened"), &mut model, 0..KEYS);
    let files = disk.files();
    let (path, file) = files.iter().find(|(path, _)| path.starts_with("run")).expect("a run");
    for page in 0..file.len() / 4096 {
        let mut rotten = files.clone();
        rotten.get_mut(path).expect("there")[page * 4096..][..4096].fill(0);
        let store = RunStore::on(TracedDisk::with(&rotten)).expect("opened");
        let lost = damaged(&store, &model).unwrap_or_else(|what| panic!("page {page}: {what}"));
        assert!(lost <= 9 && store.losses().is_empty(), "page {page}: {lost} keys");
    }
}

/// Opens the store and waits for its filters and fences.
fn indexed(home: &Home) -> RunStore {
    let store = home.open_runs();
    store.settle();
    assert!(store.sizes().is_indexed);
    store
}

/// The files whose names begin with `prefix`, in the order of their names.
fn files_of(home: &Home, prefix: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(home.path()).expect("there").map(|file| file.expect("a file").path());
    let mut files: Vec<PathBuf> = files.filter(|path| path.to_string_lossy().contains(&format!("/{prefix}"))).collect();
    files.sort_unstable();
    files
}

/// Writes two runs, each with keys of its own, and closes the store.
fn two_runs(home: &Home, keys: [core::ops::Range<u64>; 2]) -> Model {
    let (mut store, mut model) = (home.open_runs(), Model::new());
    for keys in keys {
        write(&mut store, &mut model, keys);
    }
    store.settle();
    model
}

#[test]
fn a_filter_that_is_lost_damaged_or_of_another_run_is_rebuilt_and_hides_no_key() {
    spoil_index_file("filter-");
}

#[test]
fn an_outline_that_is_lost_damaged_or_of_another_run_is_rebuilt_and_hides_no_key() {
    spoil_index_file("outline-");
}

fn spoil_index_file(prefix: &str) {
    let filters_of = |home| files_of(home, prefix);
    let (home, other) = (Home::with_filters(FILTER_BYTES), Home::with_filters(FILTER_BYTES));
    let model = two_runs(&home, [0..KEYS, KEYS..2 * KEYS]);
    two_runs(&other, [2 * KEYS..3 * KEYS, 3 * KEYS..4 * KEYS]);
    let (files, foreign) = (filters_of(&home), fs::read(&filters_of(&other)[0]).expect("readable"));
    assert_eq!(files.len(), 2);
    // Each encrypted file has its own keys, so compare the decrypted content.
    let content = |file: &Path| {
        let bytes = fs::metadata(file).expect("there").len() as usize;
        let disk = StdDisk::open(home.path(), &keyring()).expect("a disk");
        let name = file.file_name().expect("a name").to_string_lossy();
        run_ready(run_ready(disk.open(&name)).expect("there").read_at(0, bytes)).expect("readable")
    };
    let good: Vec<Vec<u8>> = files.iter().map(|file| fs::read(file).expect("readable")).collect();
    let expected = content(&files[0]);
    assert_eq!(files[0].file_name(), filters_of(&other)[0].file_name());
    let mut flipped = good[0].clone();
    // On the last page: the first ones of an encrypted file are its head.
    let at = flipped.len() - 4096 + 100;
    flipped[at] ^= 1;
    let truncated = good[0][..100].to_vec();
    for spoilt in [None, Some(flipped), Some(truncated), Some(Vec::new()), Some(good[1].clone()), Some(foreign)] {
        match &spoilt {
            Some(bytes) => fs::write(&files[0], bytes).expect("written"),
            None => fs::remove_file(&files[0]).expect("removed"),
        }
        let store = home.open_runs();
        assert_eq!(damaged(&store, &model), Ok(0));
        store.settle();
        assert_eq!(damaged(&store, &model), Ok(0));
        assert!(content(&files[0]) == expected, "{spoilt:?}");
    }
}

#[test]
fn the_index_of_an_earlier_version_is_removed() {
    let home = Home::with_filters(FILTER_BYTES);
    let model = two_runs(&home, [0..KEYS, KEYS..2 * KEYS]);
    fs::create_dir_all(home.path().join("index-0001/blobs")).expect("made");
    fs::write(home.path().join("index.seal"), "{}").expect("written");
    assert_eq!(damaged(&indexed(&home), &model), Ok(0));
    assert!(!home.path().join("index-0001").exists() && !home.path().join("index.seal").exists());
}

#[test]
fn what_is_written_over_leaves_the_disk() {
    for home in Home::all() {
        let (engine, mut model) = (home.engine, Model::new());
        let mut store = indexed(&home);
        for _ in 0..60 {
            write(&mut store, &mut model, 0..KEYS);
        }
        store.settle();
        let sizes = store.sizes();
        assert!(sizes.runs <= 2 && sizes.is_indexed, "{engine}: {sizes:?}");
        assert_eq!(damaged(&store, &model), Ok(0), "{engine}");
        assert_eq!(get(&store, token(KEYS), "key"), None);
    }
}

#[test]
fn a_run_that_is_gone_is_told_until_it_is_noted() {
    let (home, mut model) = (Home::new(Engine::Sled), Model::new());
    // This store has no thread that could merge the two runs.
    let mut store = RunStore::on(StdDisk::open(home.path(), &keyring()).expect("a disk")).expect("a store");
    let lost = write(&mut store, &mut model, 0..KEYS);
    write(&mut store, &mut model, KEYS..2 * KEYS);
    drop(store);
    let [first, _] = &files_of(&home, "run-")[..] else { panic!("there are not two runs") };
    fs::remove_file(first).expect("removed");
    for _ in 0..2 {
        let losses = home.open_runs().losses();
        let said: Vec<_> = losses.iter().map(|loss| (loss.from, loss.to, loss.upto)).collect();
        assert_eq!(said, [(Token::MIN, Token::MAX, lost)]);
    }
    home.open_runs().forget_losses().expect("noted");
    let store = indexed(&home);
    model.retain(|key, _| KEYS <= *key);
    assert_eq!((damaged(&store, &model), store.losses().len()), (Ok(0), 0));
}

/// The existing keys, each with its purge time.
fn scan(store: &dyn SortedStore) -> Vec<(u64, u64)> {
    let all = PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX };
    let page = store.scan(TokenRange::ALL, all, false).expect("readable");
    let held = page.entries.iter().filter(|entry| entry.digest.is_some());
    held.map(|entry| ((entry.token.0 >> 120) as u64, entry.purge_at)).collect()
}

#[test]
fn what_is_gone_leaves_the_disk_and_nothing_older_comes_up() {
    for (memory, deleted) in [0, FILTER_BYTES].into_iter().flat_map(|memory| [(memory, 3), (memory, KEYS)]) {
        let (home, mut model) = (Home::with_filters(memory), Model::new());
        let mut store = indexed(&home);
        let upto = write(&mut store, &mut model, 0..KEYS).next();
        let grave = Bytes::from_static(GONE_AT_70);
        let graves =
            (0..deleted).map(|key| SortedEntry { token: token(key), routed: b"key", object: Some(&grave), lsn: upto });
        write_checkpoint(&mut store, &table_of(graves, upto)).expect("written");
        store.set_horizon(69);
        store.settle();
        let before = store.sizes();
        assert_eq!((scan(&store)[0], before.dead_objects), ((0, 70), deleted), "{memory}: too early");
        store.set_horizon(70);
        store.settle();
        let left: Vec<(u64, u64)> = (deleted..KEYS).map(|key| (key, 0)).collect();
        assert_eq!((scan(&store), store.sizes().dead_objects), (left.clone(), 0), "{memory}");
        if deleted == KEYS {
            assert!(store.sizes().live_bytes < before.live_bytes / 4, "{memory}: {before:?}, {:?}", store.sizes());
        }
        drop(store);
        for _ in 0..2 {
            let store = indexed(&home);
            assert_eq!((scan(&store), get(&store, token(0), "key")), (left.clone(), None), "{memory}");
            drop(store);
            files_of(&home, "outline-").into_iter().for_each(|file| fs::remove_file(file).expect("removed"));
        }
    }
}

#[test]
fn a_get_that_a_checkpoint_overtakes_starts_again_without_the_store_thread() {
    use rondo_storage::{ColdRead, ColdStep, ShardStore, StoreLimits};
    for (overtaken, is_slow) in [(1, false), (2, false), (3, true)] {
        let (mut store, mut model) = (RunStore::on(TracedDisk::default()).expect("opened"), Model::new());
        let mut newest = write(&mut store, &mut model, [7]);
        let mut memory = ShardStore::new(StoreLimits::default(), 4, newest, 0, false);
        memory.take_filter(store.filter());
        let (mut get, mut step) = memory.begin_get(ColdRead { tag: 0, token: token(7), routed: "key".into() });
        let mut reads = 0;
        while let ColdStep::Read(pages) = step {
            let mut pages = pages.perform().expect("readable");
            reads += 1;
            if reads <= overtaken {
                newest = write(&mut store, &mut model, [7]);
                memory.take_filter(store.filter());
            }
            step = memory.continue_get(&mut get, Ok(&mut pages));
        }
        match step {
            ColdStep::Done(Some(stored)) => assert_eq!((stored.lsn, is_slow), (newest, false)),
            step => assert!(is_slow && matches!(step, ColdStep::Slow), "{overtaken}: {step:?}"),
        }
    }
}

/// Repair reads the objects that a replica lacks: single keys, short ranges, and pages that overlap.
#[test]
fn a_scan_of_a_few_keys_does_not_read_every_run_again() {
    const RUNS: u64 = 20;
    const ALL: u64 = 400 * RUNS;
    let (disk, object) = (TracedDisk::default(), Bytes::from(vec![7; 100]));
    let mut store = RunStore::on(disk.clone()).expect("opened");
    let token = |key: u64| u128::MAX / u128::from(ALL) * u128::from(key);
    for run in 0..RUNS {
        let entry =
            |key| SortedEntry { token: Token(token(key)), routed: b"key", object: Some(&object), lsn: Lsn(run + 1) };
        let entries = (run..ALL).step_by(RUNS as usize).map(entry);
        write_checkpoint(&mut store, &table_of(entries, Lsn(run + 1))).expect("written");
    }
    let reads_of_a_scan = |keys: u64, step: usize| {
        disk.take_reads();
        for first in (0..).step_by(step).take(100) {
            let limits = PageLimits { entries_max: 512, bytes_max: usize::MAX };
            let page = store
                .scan_since(TokenRange::new(token(first), token(first + keys - 1)), limits, true, Lsn(0))
                .expect("read");
            assert_eq!(page.entries.len() as u64, keys);
        }
        disk.take_reads().0 as f64 / 100.0
    };
    let reads = [reads_of_a_scan(1, 71), reads_of_a_scan(2, 31), reads_of_a_scan(30, 15)];
    // Each key that no earlier scan has covered costs one read, because its neighbours are in other runs.
    assert!(reads.iter().zip([1.0, 2.0, 15.0]).all(|(reads, new_keys)| *reads < new_keys + 2.0), "{reads:?}");
}

/// Writes a run of 17 MiB into the store of a node, opens its file, and lets the store replace it.
fn replaced_run(keep: impl Fn(&Path, &fs::File)) -> (u64, u64) {
    use std::os::unix::fs::MetadataExt;
    let home = tempfile::tempdir().expect("a directory");
    let (cache_bytes, filter_bytes) = (1 << 20, 1 << 20);
    let config = rondo_storage::StoreConfig { engine: Engine::Sled, cache_bytes, filter_bytes, keyring: keyring() };
    let (directory, object) = (home.path().join("runs"), Bytes::from(vec![7; 1 << 20]));
    let mut store = RunStore::open(&directory, &config).expect("opened");
    let entry = |key| SortedEntry { token: token(key), routed: b"key", object: Some(&object), lsn: Lsn(1) };
    write_checkpoint(&mut store, &table_of((0..17).map(entry), Lsn(1))).expect("written");
    store.settle();
    let mut paths = fs::read_dir(&directory).expect("listed").map(|entry| entry.expect("listed").path());
    let path = paths.find(|path| path.metadata().is_ok_and(|about| 17 << 20 < about.len())).expect("a run");
    let file = fs::File::open(&path).expect("opened");
    let mut end = [0; 64];
    let length = file.metadata().expect("measured").len();
    std::os::unix::fs::FileExt::read_exact_at(&file, &mut end, length - 64).expect("read");
    assert_ne!(end, [0; 64], "the footer is at the end, not preallocated space");
    keep(&path, &file);
    store.drop_ranges(&[TokenRange::ALL])().expect("dropped");
    store.settle();
    assert!(!path.exists());
    let free = StdDisk::open(&directory, &keyring()).expect("a disk").space().map_or(0, |space| space.free_bytes);
    (file.metadata().expect("measured").blocks() >> 11, free)
}

#[test]
fn a_replaced_run_is_freed_in_steps_unless_a_backup_reads_it_or_it_has_another_name() {
    let (locked, _) = replaced_run(|_, file| file.lock_shared().expect("locked"));
    let (linked, _) = replaced_run(|path, _| fs::hard_link(path, path.with_file_name("../link")).expect("linked"));
    assert_eq!((locked, linked), (17, 17), "MiB that are left");
    let (left, free) = replaced_run(|_, _| ());
    assert!(left == 1 || free < 2 * rondo_storage::limits::AMPLE_FREE_BYTES, "{left} MiB are left");
}
