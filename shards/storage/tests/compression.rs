//! Compressed runs: they are smaller, follow their setting, and survive power cuts and damage like plain ones.

use bytes::Bytes;
use rondo_protocol::repair::messages::StoredRecords;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::RangeExport;
use rondo_storage::testing::{export_of, import_at, table_of};
use rondo_storage::{
    DictionaryLimits, Lsn, PageLimits, RunLimits, RunStore, SortedEntry, SortedStore, write_checkpoint,
};
use std::collections::BTreeMap;

use crate::engines::{cold_get, large};
use crate::keyring;
use crate::support::life::power_cuts;
use crate::support::traced::{Files, TracedDisk};
use crate::support::{Dice, stride};

const KEYS: u64 = 40;
/// The key `k` of the keyspace `shop`.
const ROUTED: &[u8] = b"\x04\x00shopk";
const DICTIONARIES: DictionaryLimits =
    DictionaryLimits { dictionary_bytes: 600, sample_bytes: 2000, training_interval_bytes: 30_000 };

/// The object of each key.
type Model = BTreeMap<u64, Bytes>;
type Store = RunStore<TracedDisk>;

fn token(key: u64) -> Token {
    Token(u128::from(key) << 120 | u128::from(key.wrapping_mul(0x9E37_79B9_7F4A_7C15)))
}

/// The common part of the objects of one `shape`. It does not compress by itself, so only a dictionary helps.
fn common_part(shape: u8) -> Vec<u8> {
    large(shape, 400).iter().map(|byte| b'a' + byte % 26).collect()
}

/// Opens the store. `since` is the epoch from which `shop` is compressed, if it is.
fn open(disk: &TracedDisk, since: Option<u64>) -> Store {
    let limits = RunLimits { dictionaries: DICTIONARIES, ..RunLimits::default() };
    let mut store = RunStore::with_limits(disk.clone(), limits, usize::MAX).expect("opened");
    set(&mut store, since);
    store
}

fn set(store: &mut Store, since: Option<u64>) {
    store.set_compression(since.map(|since| (b"shop".to_vec(), since)).into_iter().collect());
}

/// Writes these keys in ring order and flushes. Every seventh object is random.
fn write(store: &mut Store, model: &mut Model, shape: u8, keys: impl IntoIterator<Item = u64>) -> Lsn {
    let first = store.durable_upto().expect("readable").0 + 1;
    let object = |lsn: u64| match lsn % 7 {
        0 => large(lsn as u8, 400),
        _ => [lsn.to_string().into_bytes(), common_part(shape)].concat(),
    };
    let records: Vec<(u64, u64, Bytes)> =
        (first..).zip(keys).map(|(lsn, key)| (lsn, key, object(lsn).into())).collect();
    model.extend(records.iter().map(|(_, key, object)| (*key, object.clone())));
    let entries = records.iter().map(|(lsn, key, object)| SortedEntry {
        token: token(*key),
        routed: ROUTED,
        object: Some(object),
        lsn: Lsn(*lsn),
    });
    let upto = Lsn(first + records.len() as u64 - 1);
    write_checkpoint(store, &table_of(entries, upto)).expect("written");
    upto
}

/// Returns the number of keys that the store reports as damaged. Panics if a get or a scan returns a wrong object.
#[track_caller]
fn damaged(store: &Store, model: &Model) -> usize {
    let page = store.scan(TokenRange::ALL, PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX }, true);
    for entry in page.expect("scanned").entries {
        assert_eq!(entry.object.as_ref(), model.get(&((entry.token.0 >> 120) as u64)));
    }
    let is_damaged = |(key, object): &(&u64, &Bytes)| {
        let found = cold_get(store, token(**key), ROUTED).0;
        found.map(|found| assert_eq!(found.map(|stored| stored.object).as_ref(), Some(*object), "key {key}")).is_err()
    };
    model.iter().filter(is_damaged).count()
}

fn ratio(store: &Store) -> Option<f64> {
    store.compressed_bytes().get(&b"shop"[..])?.ratio()
}

fn runs(disk: &TracedDisk) -> Vec<String> {
    disk.paths().into_iter().filter(|path| path.starts_with("run-")).collect()
}

/// True if a run has the beginning of the common part of `shape`, in an object or in a dictionary.
fn is_on_disk(disk: &TracedDisk, shape: u8) -> bool {
    let part = &common_part(shape)[..40];
    runs(disk).iter().any(|path| disk.content(path).windows(part.len()).any(|window| window == part))
}

#[test]
fn stored_objects_follow_the_setting_and_a_get_stays_one_read() {
    let (disk, mut model) = (TracedDisk::default(), Model::new());
    let mut store = open(&disk, None);
    write(&mut store, &mut model, 1, 0..200);
    let plain_bytes = store.sizes().disk_bytes;
    assert_eq!(ratio(&store), None);

    set(&mut store, Some(5));
    store.compact().expect("rewritten");
    assert!(ratio(&store).is_some_and(|ratio| 3.0 < ratio), "{:?}", ratio(&store));
    assert!(store.sizes().disk_bytes < plain_bytes * 3 / 4, "{:?} of {plain_bytes}", store.sizes());
    let mut store = open(&disk, Some(5));
    store.compact().expect("nothing to do");
    assert_eq!(damaged(&store, &model), 0);
    assert!(model.keys().all(|key| cold_get(&store, token(*key), ROUTED).1 == Some(1)));

    set(&mut store, None);
    store.compact().expect("rewritten");
    assert_eq!((ratio(&store), store.sizes().disk_bytes, damaged(&store, &model)), (None, plain_bytes, 0));
}

/// Sizes the disk so that `free` bytes are free above a reserve of a quarter of the disk.
fn leave_above_reserve(disk: &TracedDisk, free: usize) {
    disk.limit(1 << 40);
    let used = (1 << 40) - rondo_storage::Disk::space(disk).expect("it has a size").free_bytes as usize;
    disk.limit((used + free) * 4 / 3);
}

/// A store with compressed objects whose compression is off. Its disk has space for merges, but none for growth.
fn short_of_space() -> (TracedDisk, Store, Model) {
    let (disk, mut model) = (TracedDisk::default(), Model::new());
    disk.put_file("other", &vec![1; 8 << 20]);
    let mut store = open(&disk, Some(5));
    write(&mut store, &mut model, 1, 0..200);
    leave_above_reserve(&disk, 0);
    set(&mut store, None);
    (disk, store, model)
}

#[test]
fn decompression_pauses_above_the_limit_for_puts_and_continues_with_space() {
    let (disk, store, model) = short_of_space();
    let before = runs(&disk);
    store.compact().expect("nothing fits");
    assert_eq!((runs(&disk), store.sizes().is_expansion_paused), (before, true));

    leave_above_reserve(&disk, 1 << 20);
    store.compact().expect("rewritten");
    assert_eq!((ratio(&store), store.sizes().is_expansion_paused, damaged(&store, &model)), (None, false, 0));
}

#[test]
fn other_rewrites_keep_objects_compressed_while_decompression_is_paused() {
    let (disk, mut store, mut model) = short_of_space();
    for key in 200..211 {
        write(&mut store, &mut model, 1, [key]);
    }
    store.compact().expect("merged");
    assert_eq!((store.sizes().runs, store.sizes().is_expansion_paused), (1, true));
    store.drop_ranges(&[TokenRange::new(0, token(20).0)])().expect("dropped");
    model.retain(|key, _| 20 < *key);
    store.compact().expect("merged");
    assert!(ratio(&store).is_some_and(|ratio| 3.0 < ratio), "{:?}", ratio(&store));

    drop(store);
    let store = open(&disk, None);
    assert_eq!(damaged(&store, &model), 0);
    leave_above_reserve(&disk, 1 << 20);
    store.compact().expect("rewritten");
    assert_eq!((ratio(&store), damaged(&store, &model)), (None, 0));
}

#[test]
fn values_of_a_new_shape_get_a_new_dictionary() {
    let (disk, mut model) = (TracedDisk::default(), Model::new());
    let mut store = open(&disk, Some(5));
    write(&mut store, &mut model, 1, 0..100);
    write(&mut store, &mut model, 2, 100..200);
    assert!(ratio(&store).is_some_and(|ratio| 2.5 < ratio), "{:?}", ratio(&store));
    assert_eq!(damaged(&store, &model), 0);
}

/// Drops the keys of a compressed keyspace, and writes others to a new one of the same name. Returns true if a file
/// still has data of the first.
fn outlives_its_keyspace() -> bool {
    let (disk, mut model) = (TracedDisk::default(), Model::new());
    let mut store = open(&disk, Some(5));
    write(&mut store, &mut model, 1, 0..KEYS);
    assert!(is_on_disk(&disk, 1));
    store.drop_ranges(&[TokenRange::ALL])().expect("dropped");
    set(&mut store, Some(9));
    write(&mut store, &mut model, 2, 0..KEYS);
    store.compact().expect("merged");
    assert_eq!(damaged(&store, &model), 0);
    is_on_disk(&disk, 1)
}

#[test]
fn a_dictionary_goes_with_its_keyspace() {
    assert!(!outlives_its_keyspace());
}

#[test]
fn a_dictionary_is_encrypted_like_the_objects() {
    let disk = TracedDisk::default();
    write(&mut open(&disk, Some(5)), &mut Model::new(), 1, 0..KEYS);
    let part = &common_part(1)[..40];
    let is_readable = disk.files().values().any(|bytes| bytes.windows(part.len()).any(|window| window == part));
    assert_eq!(is_readable, !keyring().encrypts());
}

#[test]
fn every_power_cut_while_the_setting_changes_leaves_all_that_was_flushed() {
    let (disk, mut model) = (TracedDisk::default(), Model::new());
    let (mut store, mut marks) = (open(&disk, None), vec![(0, Lsn(0), Model::new())]);
    for round in 0..12 {
        set(&mut store, [None, Some(1), Some(1), Some(1), None, Some(6)][round as usize / 2]);
        let upto = write(&mut store, &mut model, round as u8 / 5, (0..KEYS).filter(|key| (key * 7 + round) % 5 < 2));
        marks.push((disk.trace_len(), upto, model.clone()));
        store.compact().expect("merged");
    }
    let (mut dice, mut states) = (Dice(1), 0);
    for (at, cut) in power_cuts(&Files::new(), &disk.trace()).step_by(7 * stride()) {
        let flushed = marks.iter().rposition(|(mark, ..)| *mark <= at).expect("one at the beginning");
        for files in cut.states(&mut dice) {
            let store = open(&TracedDisk::with(&files), [None, Some(1), Some(6)][states % 3]);
            let upto = store.durable_upto().expect("readable");
            let (.., model) = marks[flushed..].iter().take(2).find(|mark| mark.1 == upto).expect("one of the flushes");
            assert_eq!((damaged(&store, model), store.losses().len()), (0, 0), "after change {at}");
            store.compact().expect("merged");
            assert_eq!(damaged(&store, model), 0, "after change {at} and a merge");
            states += 1;
        }
    }
    assert!(300 < states * stride(), "{states}");
}

#[test]
fn a_flipped_bit_costs_at_most_the_record_that_it_hits() {
    let (disk, mut model) = (TracedDisk::default(), Model::new());
    write(&mut open(&disk, Some(5)), &mut model, 1, 0..KEYS);
    let (files, path, mut hit) = (disk.files(), &runs(&disk)[0], 0);
    for at in (0..files[path].len()).step_by(13 * stride()) {
        let mut rotten = files.clone();
        rotten.get_mut(path).expect("there")[at] ^= 1 << (at % 8);
        let store = open(&TracedDisk::with(&rotten), Some(5));
        // In an encrypted file a flipped bit corrupts 16 bytes, which may belong to two records.
        let (lost, lost_max) = (damaged(&store, &model), if keyring().encrypts() { 2 } else { 1 });
        assert!(lost <= lost_max && store.losses().is_empty(), "byte {at}: {lost} keys");
        hit += lost;
    }
    assert!(200 < hit * stride(), "{hit}");
}

/// Damages these copies (0, 1) of the dictionary in the only run. They are the last two places with the common part.
fn spoil_dictionaries(disk: &TracedDisk, copies: &[usize]) {
    let part = &common_part(1)[..40];
    disk.spoil(&runs(disk)[0], |bytes| {
        let places = bytes.windows(part.len()).enumerate().filter(|(_, window)| *window == part);
        let mut pages: Vec<usize> = places.map(|(at, _)| at).collect();
        pages.dedup_by_key(|at| *at / 4096);
        copies.iter().for_each(|copy| bytes[pages[pages.len() - 2 + copy]] ^= 1);
    });
}

#[test]
fn a_damaged_copy_of_a_dictionary_is_replaced_without_a_loss() {
    // `spoil` gives an encrypted file a new key, which an open store lacks.
    let cases = [(0, false), (1, false), (0, true), (1, true)].into_iter();
    for (copy, is_restarted) in cases.filter(|(_, is_restarted)| *is_restarted || !keyring().encrypts()) {
        let (disk, mut model) = (TracedDisk::default(), Model::new());
        let mut store = open(&disk, Some(5));
        write(&mut store, &mut model, 1, 0..KEYS);
        store.compact().expect("nothing to do");
        let before = runs(&disk);
        spoil_dictionaries(&disk, &[copy]);
        if is_restarted {
            store = open(&disk, Some(5));
        }
        store.check_dictionaries();
        store.compact().expect("rewritten");
        assert_ne!(runs(&disk), before);
        spoil_dictionaries(&disk, &[1 - copy]);
        assert_eq!(damaged(&open(&disk, Some(5)), &model), 0);
    }
}

#[test]
fn without_either_copy_of_its_dictionary_an_object_is_damaged_and_never_wrong() {
    let (disk, mut model) = (TracedDisk::default(), Model::new());
    write(&mut open(&disk, Some(5)), &mut model, 1, 0..KEYS);
    spoil_dictionaries(&disk, &[0, 1]);
    let store = open(&disk, Some(5));
    let is_wrong = |(key, object): (&u64, &Bytes)| match cold_get(&store, token(*key), ROUTED).0 {
        Ok(Some(stored)) => stored.object != *object,
        Ok(None) => store.losses().is_empty(),
        Err(_) => false,
    };
    assert!(!model.iter().any(is_wrong));
    let is_read = |key: &u64| cold_get(&store, token(*key), ROUTED).0.is_ok_and(|found| found.is_some());
    assert!(!model.keys().all(is_read));
}

/// The bytes that zstd writes may change with its version, so this file is only read.
#[test]
fn a_run_of_version_2_is_read_as_it_was_written() {
    let (disk, mut model) = (TracedDisk::default(), Model::new());
    write(&mut open(&disk, Some(5)), &mut model, 1, 0..12);
    let (name, read) = (&runs(&disk)[0], TracedDisk::default());
    read.put_file(name, &crate::support::golden::golden("run-v2.hex", &disk.content(name)));
    let store = open(&read, Some(5));
    assert_eq!(damaged(&store, &model), 0);
    assert!(ratio(&store).is_some_and(|ratio| 1.5 < ratio), "{:?}", ratio(&store));
}

/// Opens a store whose regular trainings are as far apart as those of a node, and compresses these keyspaces.
fn open_with(disk: &TracedDisk, names: &[String]) -> Store {
    let dictionaries = DictionaryLimits { training_interval_bytes: 1 << 30, ..DICTIONARIES };
    let limits = RunLimits { dictionaries, ..RunLimits::default() };
    let mut store = RunStore::with_limits(disk.clone(), limits, usize::MAX).expect("opened");
    store.set_compression(names.iter().map(|name| (name.clone().into_bytes(), 5)).collect());
    store
}

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("part{number:03}")).collect()
}

/// Flushes one run. Each of `parts` is a keyspace, its number of new keys, and the common part of their objects.
fn load<'a>(store: &mut Store, parts: impl IntoIterator<Item = (&'a str, usize, Vec<u8>)>) {
    let (mut lsn, mut records) = (store.durable_upto().expect("readable").0, Vec::new());
    for (name, count, common) in parts {
        for _ in 0..count {
            lsn += 1;
            let routed = [&[name.len() as u8, 0], name.as_bytes(), b"k"].concat();
            records.push((lsn, routed, Bytes::from([lsn.to_string().as_bytes(), &common].concat())));
        }
    }
    let entries = records.iter().map(|(lsn, routed, object)| SortedEntry {
        token: Token(u128::from(lsn.wrapping_mul(0x9E37_79B9_7F4A_7C15)) << 64),
        routed,
        object: Some(object),
        lsn: Lsn(*lsn),
    });
    write_checkpoint(store, &table_of(entries, Lsn(lsn))).expect("written");
}

/// The stored bytes of each object that `add` writes to the keyspace `name`, if it writes `count` of them.
fn bytes_each(store: &mut Store, name: &str, count: u64, add: impl FnOnce(&mut Store)) -> u64 {
    let stored = |store: &Store| store.compressed_bytes().get(name.as_bytes()).map_or(0, |bytes| bytes.stored);
    let before = stored(store);
    add(store);
    stored(store).saturating_sub(before) / count
}

#[test]
fn ending_the_compression_of_a_tiny_keyspace_rewrites_no_large_run() {
    // With 8 objects the keyspace has a dictionary, with 2 it has none.
    for count in [2, 8] {
        let disk = TracedDisk::default();
        let mut store = open_with(&disk, &["trial".to_owned()]);
        load(&mut store, [("trial", count, common_part(1))]);
        (0..11).for_each(|_| load(&mut store, [("bulk", 500, vec![7; 1500])]));
        store.compact().expect("merged");
        let before = runs(&disk);
        store.set_compression(BTreeMap::new());
        store.compact().expect("nothing to do");
        assert_eq!((runs(&disk), store.sizes().is_expansion_paused), (before, false), "{count} objects");
    }
}

#[test]
fn a_setting_reaches_data_that_is_divided_among_many_small_keyspaces() {
    let (disk, names) = (TracedDisk::default(), names(100));
    let mut store = open_with(&disk, &[]);
    load(&mut store, names.iter().map(|name| (name.as_str(), 4, vec![7; 400])));
    let plain_bytes = store.sizes().disk_bytes;
    let mut store = open_with(&disk, &names);
    store.compact().expect("rewritten");
    assert!(store.sizes().disk_bytes < plain_bytes / 2, "{:?} of {plain_bytes}", store.sizes());
    store.set_compression(BTreeMap::new());
    store.compact().expect("rewritten");
    assert_eq!(store.sizes().disk_bytes, plain_bytes);
}

/// The stored bytes of each object of a new shape, after `earlier` objects of another one.
fn bytes_after_change(earlier: usize, is_restarted: bool) -> u64 {
    let (disk, names) = (TracedDisk::default(), ["shop".to_owned()]);
    let mut store = open_with(&disk, &names);
    load(&mut store, [("shop", earlier, common_part(1))]);
    if is_restarted {
        store = open_with(&disk, &names);
    }
    bytes_each(&mut store, "shop", 2000, |store| load(store, [("shop", 2000, common_part(2))]))
}

#[test]
fn the_dictionary_of_earlier_values_is_replaced_soon_also_after_a_start() {
    for (earlier, is_restarted) in [(8, false), (8, true), (2000, false), (2000, true)] {
        let bytes = bytes_after_change(earlier, is_restarted);
        assert!(bytes < 80, "{bytes} bytes after {earlier} objects, restarted: {is_restarted}");
    }
}

#[test]
fn merges_train_a_dictionary_if_checkpoints_are_too_small_for_that() {
    let mut store = open_with(&TracedDisk::default(), &["shop".to_owned()]);
    load(&mut store, [("shop", 8, common_part(1))]);
    for _ in 0..48 {
        load(&mut store, [("shop", 3, common_part(2))]);
        store.compact().expect("merged");
    }
    let bytes = bytes_each(&mut store, "shop", 3, |store| load(store, [("shop", 3, common_part(2))]));
    assert!(bytes < 80, "{bytes}");
}

#[test]
fn a_large_keyspace_gets_a_dictionary_although_small_ones_came_first() {
    let (disk, names) = (TracedDisk::default(), names(41));
    let (mut store, last) = (open_with(&disk, &names), names[40].as_str());
    for (shape, name) in (1..).zip(&names[..40]) {
        load(&mut store, [(name.as_str(), 8, common_part(shape))]);
    }
    let bytes = bytes_each(&mut store, last, 1000, |store| load(store, [(last, 1000, common_part(50))]));
    assert!(bytes < 80, "{bytes}");
    let mut store = open_with(&disk, &names);
    let bytes = bytes_each(&mut store, last, 3, |store| load(store, [(last, 3, common_part(50))]));
    assert!(bytes < 80, "{bytes} after a start");
}

#[test]
fn compression_frees_space_on_a_disk_that_is_full_or_almost_full() {
    // The data takes 8 MB. The limit for puts is an eighth of the disk.
    for (free, is_full) in [(600_000, true), (1_400_000, false)] {
        let disk = TracedDisk::default();
        let mut store = open_with(&disk, &[]);
        (0..8).for_each(|_| load(&mut store, [("shop", 100, vec![7; 10_000])]));
        let plain_bytes = store.sizes().disk_bytes;
        disk.limit(disk.files().values().map(Vec::len).sum::<usize>() + free);
        store.set_full(is_full);
        set(&mut store, Some(5));
        store.compact().expect("rewritten");
        assert!(store.sizes().disk_bytes < plain_bytes / 4, "full: {is_full}, {:?}", store.sizes());
    }
}

#[test]
fn a_fill_moves_compressed_records_with_their_dictionary_and_refuses_damaged_ones() {
    let (mut source, mut model) = (open(&TracedDisk::default(), Some(5)), Model::new());
    write(&mut source, &mut model, 1, 0..200);
    source.compact().expect("rewritten");
    let export = |keeps_compression| {
        let page = source.export(&RangeExport { keeps_compression, ..export_of(TokenRange::ALL, usize::MAX) });
        page.expect("readable").records
    };
    let (stored, plain) = (export(true), export(false));
    assert!(stored.bytes() < plain.bytes() / 2 && !stored.dictionaries.is_empty() && plain.entries.is_empty());
    for (records, since) in [(&stored, Some(5)), (&plain, Some(5)), (&stored, None)] {
        let disk = TracedDisk::default();
        open(&disk, since).import(import_at(records.clone(), TokenRange::ALL))().expect("imported");
        let filled = open(&disk, since);
        assert_eq!(damaged(&filled, &model), 0);
        filled.compact().expect("rewritten");
        assert_eq!((damaged(&filled, &model), ratio(&filled).is_some()), (0, since.is_some()));
    }
    let mut flipped = stored.records.to_vec();
    flipped[1000] ^= 1;
    let disk = TracedDisk::default();
    let import = import_at(StoredRecords { records: flipped.into(), ..stored }, TokenRange::ALL);
    assert!(open(&disk, Some(5)).import(import)().is_err());
    assert_eq!(damaged(&open(&disk, Some(5)), &Model::new()), 0, "the store is empty");
}
