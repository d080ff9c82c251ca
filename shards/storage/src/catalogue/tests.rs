use super::*;
use crate::bulk::RangeExport;
use crate::keys::keyspace_of;
use crate::memory::frozen::FrozenMemtable;
use crate::reads::scan::{Scan, read_page};
use crate::record::Lsn;
use crate::sorted_store::{Engine, FlushTask, SortedEntry, StoreSizes, Stored};
use crate::testing::{export_of, import_of, purged_at, table_of};
use crate::{LogRecord, MemorySortedStore, ShardStore, StoreLimits};
use core::ops::Range;
use core::sync::atomic::{AtomicUsize, Ordering};
use proptest::prelude::*;
use rondo_protocol::ring::Token;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;

const LIMITS: CatalogueLimits =
    CatalogueLimits { space_bytes: 640 << 10, tiny_keys_max: 40, sample_max: 256, step_keys: 256, step_names: 64 };
const ALL: PageLimits = PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX };

/// A store that outlives its catalogues.
#[derive(Clone, Default)]
struct Watched {
    store: Arc<Mutex<MemorySortedStore>>,
    /// The number of keys that scans have read.
    scanned: Arc<AtomicUsize>,
    /// A range that scans cannot read.
    gap: Arc<Mutex<Option<TokenRange>>>,
}

impl Watched {
    fn store(&self) -> MutexGuard<'_, MemorySortedStore> {
        lock(&self.store)
    }

    fn take_scanned(&self) -> usize {
        self.scanned.swap(0, Ordering::Relaxed)
    }
}

impl SortedStore for Watched {
    fn get(&self, token: Token, routed: &[u8]) -> Result<Option<Stored>, SortedStoreError> {
        self.store().get(token, routed)
    }
    fn scan(&self, tokens: TokenRange, limits: PageLimits, whole: bool) -> Result<ScanPage, SortedStoreError> {
        let mut page = self.store().scan(tokens, limits, whole)?;
        if let Some(gap) =
            lock(&self.gap).filter(|gap| gap.first <= page.next.unwrap_or(tokens.last) && tokens.first <= gap.last)
        {
            page.entries.retain(|entry| !gap.contains(entry.token));
            page.gaps.push(crate::Wound::of_store(gap, Lsn(0), None, "unreadable", 0));
        }
        self.scanned.fetch_add(page.entries.len(), Ordering::Relaxed);
        Ok(page)
    }
    fn checkpoint(&mut self, table: &Arc<FrozenMemtable>) -> FlushTask {
        self.store().checkpoint(table)
    }
    fn scan_since(
        &self,
        tokens: TokenRange,
        limits: PageLimits,
        whole: bool,
        since: Lsn,
    ) -> Result<ScanPage, SortedStoreError> {
        self.store().scan_since(tokens, limits, whole, since)
    }
    fn export(&self, export: &crate::bulk::RangeExport) -> Result<crate::bulk::ExportedPage, SortedStoreError> {
        self.store().export(export)
    }
    fn import(&mut self, import: crate::bulk::Import) -> FlushTask {
        self.store().import(import)
    }
    fn drop_ranges(&mut self, ranges: &[TokenRange]) -> FlushTask {
        self.store().drop_ranges(ranges)
    }
    fn durable_upto(&self) -> Result<Lsn, SortedStoreError> {
        self.store().durable_upto()
    }
    fn sizes(&self) -> StoreSizes {
        self.store().sizes()
    }
}

fn routed(keyspace: &str, number: u32) -> Vec<u8> {
    [&(keyspace.len() as u16).to_le_bytes(), keyspace.as_bytes(), format!("secret-{number:06}").as_bytes()].concat()
}

/// A table with these keys; an empty value removes them.
fn table(keyspace: &str, numbers: Range<u32>, value: impl AsRef<[u8]>, upto: Lsn) -> Arc<FrozenMemtable> {
    let (keys, value): (Vec<_>, _) =
        (numbers.map(|number| routed(keyspace, number)).collect(), Bytes::copy_from_slice(value.as_ref()));
    let object = Some(&value).filter(|value| !value.is_empty());
    table_of(keys.iter().map(|routed| SortedEntry { token: Token::of_routed(routed), routed, object, lsn: upto }), upto)
}

fn write(store: &mut CataloguedStore, keyspace: &str, numbers: Range<u32>, value: impl AsRef<[u8]>) {
    let upto = store.durable_upto().expect("known").next();
    store.checkpoint(&table(keyspace, numbers, value, upto))().expect("written");
}

fn open(store: &Watched, home: impl CatalogueHome + 'static) -> CataloguedStore {
    CataloguedStore::open(Box::new(store.clone()), Box::new(home), LIMITS, &Keyring::PLAIN)
}

fn settle(store: &CataloguedStore) -> CatalogueReport {
    (0..10_000).map(|_| store.step(0, None)).find(|report| !report.has_work).expect("the work ends")
}

/// All pages of a listing; `None` if the store would be scanned for one of them.
fn listed(store: &CataloguedStore, keyspace: &str) -> Option<Vec<Bytes>> {
    let (mut keys, mut next) = (Vec::new(), Some(Token::MIN));
    while let Some(first) = next {
        let page = store.list(
            keyspace.as_bytes(),
            TokenRange { first, last: Token::MAX },
            PageLimits { entries_max: 7, ..ALL },
        )?;
        assert!(page.entries.len() <= 7);
        keys.extend(page.entries.into_iter().map(|entry| entry.routed));
        next = page.next;
    }
    Some(keys)
}

fn stored(store: &Watched, keyspace: &str) -> Vec<Bytes> {
    let entries = store.store().scan(TokenRange::ALL, ALL, false).expect("read").entries.into_iter();
    let keys = entries.filter(|entry| entry.digest.is_some()).map(|entry| entry.routed);
    keys.filter(|routed| keyspace_of(routed) == Some(keyspace.as_bytes())).collect()
}

fn count(report: &CatalogueReport, keyspace: &str) -> KeyspaceCount {
    report.keyspaces.get(keyspace.as_bytes()).copied().unwrap_or_default()
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).expect("listed").map(|file| file.expect("listed").path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn a_small_keyspace_is_listed_and_counted_without_reading_a_large_one() {
    let (runs, home) = (Watched::default(), MemoryHome::default());
    let mut store = open(&runs, home.clone());
    write(&mut store, "small", 0..30, "value");
    (0..20).for_each(|part| write(&mut store, "large", part * 1000..(part + 1) * 1000, "value"));
    let report = settle(&store);
    assert_eq!((listed(&store, "small"), listed(&store, "none")), (Some(stored(&runs, "small")), Some(Vec::new())));
    assert_eq!((listed(&store, "large"), runs.take_scanned()), (None, 0));
    assert_eq!(
        count(&report, "small"),
        KeyspaceCount { keys: 30, expiring: 0, bytes: 30 * 25, live_bytes: 30 * 25, is_estimate: false }
    );
    let large = count(&report, "large");
    assert!(large.is_estimate && (16_000..24_000).contains(&large.keys), "{large:?}");
    assert!(report.names <= 30 + 256 && home.changes() < 2000, "{} names, {} changes", report.names, home.changes());
}

/// Scans the whole ring for the objects of `keyspace`, and returns their keys and the number of values that were read.
fn scan_among(store: &CataloguedStore, keyspace: &'static str) -> (Vec<Bytes>, usize) {
    let (mut keys, mut bytes, mut next) = (Vec::new(), 0, Some(Token::MIN));
    while let Some(first) = next {
        let ranges = vec![TokenRange { first, last: Token::MAX }];
        let among = Some([Bytes::from(keyspace)].into());
        let scan = Scan {
            tag: 0,
            ranges,
            whole: true,
            since: None,
            keyspace: None,
            among,
            bytes_max: 1 << 20,
            entries_max: 20,
        };
        let page = read_page(store, &scan, Lsn(0)).expect("read");
        assert!(page.entries.iter().all(|entry| entry.object.as_deref() == Some(b"value") && entry.lsn != Lsn(0)));
        keys.extend(page.entries.into_iter().map(|entry| entry.routed));
        (bytes, next) = (bytes + page.bytes as usize, page.upto.map(|upto| Token(upto.0 + 1)));
    }
    (keys, bytes / (routed(keyspace, 0).len() + "value".len()))
}

#[test]
fn a_scan_or_a_fill_of_a_small_keyspace_reads_no_values_of_a_large_one() {
    let (runs, home) = (Watched::default(), MemoryHome::default());
    let mut store = open(&runs, home);
    write(&mut store, "small", 0..30, "value");
    write(&mut store, "large", 0..5000, "value");
    settle(&store);
    runs.take_scanned();
    assert_eq!((scan_among(&store, "small"), runs.take_scanned()), ((stored(&runs, "small"), 30), 30));
    assert_eq!((scan_among(&store, "empty"), runs.take_scanned()), ((Vec::new(), 0), 0));
    let export = RangeExport { prefixes: vec![b"\x05\0small".to_vec()], ..export_of(TokenRange::ALL, 1 << 20) };
    let (searched, scanned) = (export.clone().read(&store), export.read(&runs));
    assert_eq!((searched.records, searched.next, searched.lsn_max), (scanned.records, None, scanned.lsn_max));
    assert_eq!(scan_among(&store, "large").0, stored(&runs, "large"));
    // Without the catalogue, only the names of the other keyspace are read.
    store.doubt(&[TokenRange::ALL]);
    assert_eq!(scan_among(&store, "small"), (stored(&runs, "small"), 30));
}

fn assert_near(report: &CatalogueReport, keyspace: &str, bytes: u64) {
    let count = count(report, keyspace);
    assert!(count.is_estimate && count.bytes.abs_diff(bytes) < bytes / 5, "{keyspace}: {count:?}, not {bytes} bytes");
}

#[test]
fn a_few_large_values_count_in_the_size_until_they_are_overwritten() {
    let (runs, home, large) = (Watched::default(), MemoryHome::default(), vec![b'v'; 100_000]);
    let mut store = open(&runs, home.clone());
    write(&mut store, "a", 0..6000, "value");
    write(&mut store, "a", 6000..6008, &large);
    assert_near(&settle(&store), "a", 6008 * 21 + 800_000);
    drop(store);
    let mut store = open(&runs, home);
    assert_near(&settle(&store), "a", 6008 * 21 + 800_000);
    assert_near(&settle(&open(&runs, MemoryHome::default())), "a", 6008 * 21 + 800_000);
    write(&mut store, "a", 6000..6004, "value");
    write(&mut store, "a", 6004..6006, "");
    assert_near(&settle(&store), "a", 6006 * 21 + 200_000);
}

#[test]
fn a_few_large_values_of_the_memtable_count_in_the_size() {
    let store = open(&Watched::default(), MemoryHome::default());
    let mut memory = ShardStore::new(StoreLimits::default(), 4, Lsn(0), 0, false);
    for number in 0..20_000 {
        let routed = &routed("a", number);
        let object = Bytes::from(vec![b'v'; if number % 2500 == 0 { 500_005 } else { 5 }]);
        memory
            .append(Lsn(u64::from(number) + 1), LogRecord::Object { token: Token::of_routed(routed), routed, object });
    }
    let mut recent = RecentKeys::default();
    while !memory.sample_recent(&mut recent) {}
    assert_near(&store.step(0, Some(recent)), "a", 20_000 * 21 + 4_000_000);
}

#[test]
fn a_keyspace_is_entered_again_when_it_has_become_small() {
    let runs = Watched::default();
    let mut store = open(&runs, MemoryHome::default());
    write(&mut store, "first", 0..300, "value");
    write(&mut store, "tiny", 0..3, "value");
    settle(&store);
    assert_eq!(listed(&store, "first"), None, "it is most of the store");
    write(&mut store, "second", 0..5000, "value");
    store.step(0, None);
    assert_eq!((listed(&store, "first"), listed(&store, "tiny")), (None, Some(stored(&runs, "tiny"))));
    assert_eq!((count(&settle(&store), "first").keys, listed(&store, "first")), (300, Some(stored(&runs, "first"))));
    write(&mut store, "second", 0..5000, "");
    assert_eq!((settle(&store).keyspaces.get(&b"second"[..]), listed(&store, "second")), (None, Some(Vec::new())));
}

#[test]
fn the_names_of_many_keyspaces_stay_within_their_space() {
    let runs = Watched::default();
    let mut store = open(&runs, MemoryHome::default());
    (0..60).for_each(|number| write(&mut store, &format!("k{number}"), 0..35, "value"));
    let names = store.catalogue.write(|writer| writer.report(0, None)).names;
    assert!(
        names * crate::limits::CATALOGUE_NAME_BYTES <= LIMITS.space_bytes * 8 / 7,
        "{names} names without any step"
    );
    let report = settle(&store);
    assert!(report.names * crate::limits::CATALOGUE_NAME_BYTES <= LIMITS.space_bytes, "{} names", report.names);
    assert_eq!(report.keyspaces.len(), 60);
}

#[test]
fn keys_of_the_memtable_count_before_their_checkpoint() {
    let mut store = open(&Watched::default(), MemoryHome::default());
    write(&mut store, "a", 0..10, "value");
    let mut memory = ShardStore::new(StoreLimits::default(), 4, Lsn(1), 0, false);
    for (lsn, number) in (2..).map(Lsn).zip(7..15) {
        let routed = &routed("a", number);
        let (token, object) = (Token::of_routed(routed), Bytes::from("longer value"));
        memory.append(
            lsn,
            if number < 9 { LogRecord::Removed { token, routed } } else { LogRecord::Object { token, routed, object } },
        );
    }
    let mut recent = RecentKeys::default();
    assert!(memory.sample_recent(&mut recent));
    let expected = KeyspaceCount {
        keys: 13,
        expiring: 0,
        bytes: 7 * 21 + 6 * 28,
        live_bytes: 7 * 21 + 6 * 28,
        is_estimate: false,
    };
    assert_eq!(count(&store.step(0, Some(recent)), "a"), expected);
    memory.committed(Lsn(9));
    store.checkpoint(&memory.freeze().expect("a table"))().expect("written");
    assert_eq!(count(&store.step(0, None), "a"), expected);
}

#[test]
fn a_key_of_the_memtable_that_a_fill_also_brings_counts_once() {
    let mut store = open(&Watched::default(), MemoryHome::default());
    let mut memory = ShardStore::new(StoreLimits::default(), 4, Lsn(0), 0, false);
    for (lsn, routed) in (1..).map(Lsn).zip((0..10).map(|number| routed("a", number))) {
        memory.append(
            lsn,
            LogRecord::Object { token: Token::of_routed(&routed), routed: &routed, object: "value".into() },
        );
    }
    let mut recent = RecentKeys::default();
    assert!(memory.sample_recent(&mut recent));
    assert_eq!(count(&store.step(0, Some(recent)), "a").keys, 10);
    store.import(import_of(&table("a", 3..12, "value", Lsn(0))))().expect("written");
    assert_eq!(count(&settle(&store), "a").keys, 12);
}

#[test]
fn keys_leave_the_counts_when_they_expire_and_the_catalogue_when_they_are_purged() {
    let mut store = open(&Watched::default(), MemoryHome::default());
    write(&mut store, "a", 0..10, "value");
    write(&mut store, "a", 6..14, purged_at(5));
    let keys_at = |store: &CataloguedStore, now| {
        let KeyspaceCount { keys, expiring, .. } = count(&store.step(now, None), "a");
        (keys, expiring)
    };
    assert_eq!((keys_at(&store, 4), keys_at(&store, 5)), ((14, 8), (6, 0)));
    write(&mut store, "a", 13..14, "value");
    store.set_horizon(5);
    assert_eq!((settle(&store).names, keys_at(&store, 6)), (7, (7, 0)));
}

#[test]
fn purgeable_keys_that_are_still_stored_return_with_a_lower_horizon() {
    let mut store = open(&Watched::default(), MemoryHome::default());
    write(&mut store, "a", 0..10, purged_at(5));
    // Compaction has not dropped them yet.
    store.catalogue.write(|writer| writer.set_horizon(5));
    assert_eq!(settle(&store).names, 0);
    store.set_horizon(0);
    assert_eq!(settle(&store).names, 10);
}

#[test]
fn no_step_runs_while_a_fill_is_being_written() {
    let runs = Watched::default();
    let mut store = open(&runs, MemoryHome::default());
    let task = store.import(import_of(&table("a", 0..20, "value", Lsn(0))));
    assert!((0..100).all(|_| !store.step(0, None).is_complete));
    task().expect("written");
    assert_eq!((count(&settle(&store), "a").keys, listed(&store, "a")), (20, Some(stored(&runs, "a"))));
}

#[test]
fn recording_a_damaged_record_reads_no_name_again() {
    let runs = Watched::default();
    let mut store = open(&runs, MemoryHome::default());
    write(&mut store, "a", 0..20, "value");
    settle(&store);
    runs.take_scanned();
    store.forget_losses().expect("there are none");
    assert!(settle(&store).is_complete);
    assert_eq!(runs.take_scanned(), 0);
}

#[test]
fn a_full_disk_is_not_written_to() {
    let (runs, home) = (Watched::default(), MemoryHome::default());
    let mut store = open(&runs, home.clone());
    let changes = home.changes();
    store.set_full(true);
    write(&mut store, "a", 0..20, "value");
    store.keep_value("cursors", "kept".into());
    assert_eq!((settle(&store).is_complete, listed(&store, "a"), home.changes()), (false, None, changes));
    store.set_full(false);
    settle(&store);
    let store = open(&runs, home);
    assert_eq!((listed(&store, "a"), &store.values()["cursors"][..]), (Some(stored(&runs, "a")), &b"kept"[..]));
}

#[test]
fn named_values_outlast_an_engine_that_a_power_cut_has_broken() {
    let (runs, home) = (Watched::default(), MemoryHome::default());
    open(&runs, home.clone()).keep_value("cursors", "kept".into());
    home.roll_back(usize::MAX, 0);
    home.break_engine();
    let store = open(&runs, home);
    assert_eq!((settle(&store).failures, &store.values()["cursors"][..]), (1, &b"kept"[..]));
}

#[test]
fn a_range_that_cannot_be_read_stays_stale_until_it_can() {
    let runs = Watched::default();
    let mut store = open(&runs, MemoryHome::default());
    write(&mut store, "a", 0..30, "value");
    *lock(&runs.gap) = Some(TokenRange::new(1 << 126, 1 << 127));
    store.scan(TokenRange::ALL, ALL, false).expect("read");
    assert!((0..1000).all(|_| !store.step(0, None).is_complete));
    assert!(runs.take_scanned() < 100, "it rests between attempts");
    let before = store.list(b"a", TokenRange::ALL, ALL).expect("the range before it is listed");
    assert_eq!((before.next, listed(&store, "a")), (Some(Token(1 << 126)), None));
    *lock(&runs.gap) = None;
    assert_eq!((count(&settle(&store), "a").keys, listed(&store, "a")), (30, Some(stored(&runs, "a"))));
}

#[derive(Clone, Debug)]
enum Step {
    Write(usize, Range<u32>, bool),
    Ingest(usize, Range<u32>),
    Value(usize),
    Work,
    Full(bool),
    Crash { syncs_lost: usize, changes_kept: usize, damage: Option<usize> },
    Panic,
}

const KEYSPACES: [&str; 3] = ["a", "b", "c"];

fn step() -> impl Strategy<Value = Step> {
    let keys = || {
        (0..3usize, 0..300u32, 0..60u32)
            .prop_map(|(keyspace, first, keys)| (keyspace, first..first + (keys << keyspace) / 4))
    };
    let crash = (0..3usize, 0..30usize, prop::option::weighted(0.2, 0..1000usize));
    prop_oneof![
        6 => (keys(), prop::bool::weighted(0.7)).prop_map(|((keyspace, keys), is_put)| Step::Write(keyspace, keys, is_put)),
        2 => keys().prop_map(|(keyspace, keys)| Step::Ingest(keyspace, keys)),
        2 => (1..6000usize).prop_map(Step::Value),
        4 => Just(Step::Work),
        1 => prop::bool::weighted(0.3).prop_map(Step::Full),
        3 => crash.prop_map(|(syncs_lost, changes_kept, damage)| Step::Crash { syncs_lost, changes_kept, damage }),
        1 => Just(Step::Panic),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_listing_is_the_stores_whatever_happens_to_the_engine(steps in prop::collection::vec(step(), 1..25)) {
        let (runs, home) = (Watched::default(), MemoryHome::default());
        let (mut store, mut values) = (open(&runs, home.clone()), Vec::new());
        for step in steps {
            match step {
                Step::Write(keyspace, keys, is_put) => write(&mut store, KEYSPACES[keyspace], keys, if is_put { "value" } else { "" }),
                Step::Ingest(keyspace, keys) => store.import(import_of(&table(KEYSPACES[keyspace], keys, "given", Lsn(0))))().expect("written"),
                Step::Value(bytes) => {
                    values.push(Bytes::from(vec![values.len() as u8; bytes]));
                    store.keep_value("value", values[values.len() - 1].clone());
                }
                Step::Work => (0..12).for_each(|_| drop(store.step(0, None))),
                Step::Full(is_full) => store.set_full(is_full),
                Step::Crash { syncs_lost, changes_kept, damage } => {
                    home.roll_back(syncs_lost, changes_kept);
                    damage.inspect(|choice| home.damage(*choice));
                    store = open(&runs, home.clone());
                }
                Step::Panic => home.break_engine(),
            }
            prop_assert!(store.values().values().all(|value| values.contains(value)));
            for keyspace in KEYSPACES {
                prop_assert!(listed(&store, keyspace).is_none_or(|keys| keys == stored(&runs, keyspace)), "{keyspace}");
            }
        }
        store.set_full(false);
        write(&mut store, "a", 0..1, "value");
        let report = settle(&store);
        prop_assert!(report.is_complete);
        for keyspace in KEYSPACES {
            let (keys, count) = (stored(&runs, keyspace), count(&report, keyspace));
            prop_assert!(count.is_estimate || count.keys == keys.len() as u64 && listed(&store, keyspace) == Some(keys));
        }
    }
}

#[test]
fn each_engine_keeps_names_and_values_over_a_restart() {
    for engine in Engine::ALL {
        let (directory, runs) = (tempfile::tempdir().expect("a directory"), Watched::default());
        let home = |engine| DirectoryHome::new(directory.path(), engine, 1 << 20);
        let mut store = open(&runs, home(engine));
        write(&mut store, "small", 0..30, "value");
        write(&mut store, "small", 5..10, "");
        write(&mut store, "large", 0..2000, "value");
        store.keep_value("cursors", vec![1; 300_000].into());
        store.keep_value("cursors", vec![2; 5000].into());
        let before = settle(&store);
        drop(store);
        let store = open(&runs, home(engine));
        assert_eq!((settle(&store).keyspaces, runs.take_scanned()), (before.keyspaces, 0), "{engine}");
        assert_eq!(listed(&store, "small"), Some(stored(&runs, "small")), "{engine}");
        assert_eq!(store.values()["cursors"], vec![2; 5000], "{engine}");
        drop(store);
        let store = open(&runs, home(if engine == Engine::Lsm { Engine::Sled } else { Engine::Lsm }));
        assert_eq!(count(&settle(&store), "small").keys, 25, "after {engine}");
        let names = fs::read_dir(directory.path().join(CATALOGUE_DIR)).expect("listed").count();
        assert_eq!(names, 3, "after {engine}: one engine, the seal and the values");
    }
}

#[test]
fn a_flipped_bit_in_an_engines_files_costs_no_name() {
    for engine in Engine::ALL {
        let (directory, runs) = (tempfile::tempdir().expect("a directory"), Watched::default());
        let home = || DirectoryHome::new(directory.path(), engine, 1 << 20);
        write(&mut open(&runs, home()), "small", 0..30, "value");
        for round in 0..12u8 {
            let mut files = files(directory.path());
            files.retain(|file| fs::metadata(file).is_ok_and(|about| 0 < about.len()));
            files.sort();
            let path = &files[usize::from(round) % files.len()];
            let mut bytes = fs::read(path).expect("read");
            let used = bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1);
            bytes[xxhash_rust::xxh3::xxh3_128(&[round]) as usize % used] ^= 1 << (round % 8);
            fs::write(path, bytes).expect("written");
            let store = open(&runs, home());
            assert!(listed(&store, "small").is_none_or(|keys| keys == stored(&runs, "small")), "{path:?}");
            settle(&store);
            assert_eq!(listed(&store, "small"), Some(stored(&runs, "small")), "{path:?}");
        }
    }
}

#[test]
fn under_a_cluster_key_no_file_has_a_name_or_a_token() {
    let (directory, runs) = (tempfile::tempdir().expect("a directory"), Watched::default());
    let is_on_disk = |text: &[u8]| {
        let has = |file: &PathBuf| fs::read(file).expect("read").windows(text.len()).any(|window| window == text);
        files(directory.path()).iter().any(has)
    };
    let token = Token::of_routed(&routed("payroll", 3)).0.to_be_bytes();
    for keyring in [Keyring::PLAIN, Keyring::of_test_keys(&[1]), Keyring::of_test_keys(&[2, 1])] {
        let home = Box::new(DirectoryHome::new(directory.path(), Engine::Sled, 1 << 20));
        let mut store = CataloguedStore::open(Box::new(runs.clone()), home, LIMITS, &keyring);
        write(&mut store, "payroll", 0..30, "value");
        store.keep_value("cursors", "a position".into());
        assert_eq!(listed(&store, "payroll"), Some(stored(&runs, "payroll")));
        drop(store);
        let found = [&b"secret-"[..], b"payroll", b"a position", &token[..8]].map(is_on_disk);
        assert_eq!(found, [!keyring.encrypts(); 4]);
    }
}

#[test]
fn a_new_cluster_key_is_no_failure_but_an_unknown_one_is() {
    let (directory, runs) = (tempfile::tempdir().expect("a directory"), Watched::default());
    let keyrings = [&[1][..], &[2, 1], &[2], &[3]].map(Keyring::of_test_keys);
    for (keyring, failures) in [Keyring::PLAIN].iter().chain(&keyrings).zip([0, 0, 0, 0, 1]) {
        let home = Box::new(DirectoryHome::new(directory.path(), Engine::Sled, 1 << 20));
        let mut store = CataloguedStore::open(Box::new(runs.clone()), home, LIMITS, keyring);
        write(&mut store, "payroll", 0..30, "value");
        assert_eq!(listed(&store, "payroll"), Some(stored(&runs, "payroll")));
        assert_eq!(store.step(0, None).failures, failures);
    }
}
