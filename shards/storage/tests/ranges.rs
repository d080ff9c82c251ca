//! Runs that cover ranges: merges in pieces, imports and dropped ranges, against a model and through power cuts.

use crate::engines::{GONE_AT_70, GONE_LAST, all_entries, cold_get, large};
use crate::support::life::power_cuts;
use crate::support::traced::{Files, TracedDisk};
use crate::support::{Dice, stride};
use bytes::Bytes;
use rondo_protocol::repair::messages::StoredRecords;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::{ExportedPage, Import, Offered, RangeExport};
use rondo_storage::testing::{BackupChain, export_of, import_at, table_of};
use rondo_storage::{
    Compacted, DictionaryLimits, Lsn, MemorySortedStore, PageLimits, RunLimits, RunStore, SortedEntry, SortedStore,
    write_checkpoint,
};
use std::collections::BTreeMap;
use std::ops::Range;

const LIMITS: RunLimits =
    RunLimits { piece_bytes: 40_000, runs_merged: 4, stretch_bytes: 300, dictionaries: DictionaryLimits::DEFAULT };
const KEYS: u64 = 256;
const ROUTED: &[u8] = b"key";

/// The object of each key.
type Model = BTreeMap<u64, Bytes>;

/// Ascends with the key, and has random low bits for the filters.
fn token(key: u64) -> Token {
    Token(u128::from(key) << 120 | u128::from(key.wrapping_mul(0x9E37_79B9_7F4A_7C15)))
}

fn tokens(keys: &Range<u64>) -> TokenRange {
    TokenRange::new(u128::from(keys.start) << 120, (u128::from(keys.end - 1) << 120) + ((1 << 120) - 1))
}

fn write(store: &mut dyn SortedStore, objects: &BTreeMap<u64, Option<Bytes>>) {
    let before = store.durable_upto().expect("readable").0;
    let entries = objects.iter().zip(before + 1..).map(|((key, object), lsn)| SortedEntry {
        token: token(*key),
        routed: ROUTED,
        object: object.as_ref(),
        lsn: Lsn(lsn),
    });
    write_checkpoint(store, &table_of(entries, Lsn(before + objects.len() as u64))).expect("written");
}

struct World {
    disk: TracedDisk,
    store: RunStore<TracedDisk>,
    model: Model,
    version: u8,
}

impl World {
    fn new() -> World {
        let disk = TracedDisk::default();
        World { store: open(&disk, usize::MAX), disk, model: Model::new(), version: 0 }
    }

    fn objects(&mut self, keys: impl IntoIterator<Item = u64>) -> BTreeMap<u64, Option<Bytes>> {
        self.version = self.version.wrapping_add(1);
        let object =
            |key: u64| [large(self.version, 100 + 130 * (key as usize % 13)), key.to_le_bytes().into()].concat();
        keys.into_iter().map(|key| (key, Some(object(key).into()))).collect()
    }

    fn put(&mut self, keys: impl IntoIterator<Item = u64>) {
        let objects = self.objects(keys);
        write(&mut self.store, &objects);
        self.model.extend(objects.into_iter().filter_map(|(key, object)| Some((key, object?))));
    }

    /// Deletes keys, alternating between removals and purgeable objects.
    fn delete(&mut self, keys: impl IntoIterator<Item = u64>) {
        let deletes =
            keys.into_iter().map(|key| (key, (key % 2 == 0).then(|| Bytes::from_static(GONE_AT_70)))).collect();
        write(&mut self.store, &deletes);
        self.model.retain(|key, _| !deletes.contains_key(key));
    }

    /// Imports keys as one piece. Those that the store reports as hidden keep what it had.
    fn import(&mut self, keys: Range<u64>) {
        let (mut source, objects) = (MemorySortedStore::new(), self.objects(keys.clone()));
        write(&mut source, &objects);
        let absent: Vec<u64> = keys.clone().filter(|key| self.store.get(token(*key), ROUTED) == Ok(None)).collect();
        let page = source.export(&export_of(TokenRange::ALL, usize::MAX)).expect("readable");
        let import = import_at(page.records, tokens(&keys));
        let outcome = import.outcome.clone();
        self.store.import(import)().expect("imported");
        let hidden = outcome.take().hidden;
        assert!(keys.filter(|key| !absent.contains(key)).all(|key| hidden.contains(&token(key))), "{hidden:x?}");
        let shown = absent.into_iter().filter(|key| !hidden.contains(&token(*key)));
        self.model.extend(shown.filter_map(|key| Some((key, objects[&key].clone()?))));
    }

    fn drop_ranges(&mut self, ranges: &[Range<u64>]) {
        self.store.drop_ranges(&ranges.iter().map(tokens).collect::<Vec<_>>())().expect("dropped");
        self.model.retain(|key, _| !ranges.iter().any(|keys| keys.contains(key)));
    }

    /// One random change.
    fn step(&mut self, dice: &mut Dice) {
        let first = dice.roll(KEYS);
        let range = first..KEYS.min(first + 1 + dice.roll(60));
        let some: Vec<u64> = (0..1 + dice.roll(40)).map(|_| dice.roll(KEYS)).collect();
        match dice.roll(16) {
            0..=5 => self.put(some),
            6 => self.delete(some),
            7 => self.import(range),
            8 => self.drop_ranges(&[range]),
            9 => self.store.set_horizon(70),
            _ => assert_ne!(self.store.compact_step().expect("merged"), Compacted::NoRoom),
        }
    }

    fn runs(&self) -> Vec<String> {
        self.disk.paths().into_iter().filter(|path| path.starts_with("run-")).collect()
    }
}

fn open(disk: &TracedDisk, index_bytes: usize) -> RunStore<TracedDisk> {
    RunStore::with_limits(disk.clone(), LIMITS, index_bytes).expect("opened")
}

#[test]
fn fills_that_share_a_store_of_many_runs_read_its_records_about_once() {
    const RUNS: u64 = 40;
    const KEYS_OF_RUN: u64 = 2000;
    let disk = TracedDisk::default();
    let mut store = RunStore::with_limits(disk.clone(), RunLimits::default(), usize::MAX).expect("opened");
    let object = Bytes::from(vec![7; 400]);
    for run in 0..RUNS {
        let keys: Vec<_> = (0..KEYS_OF_RUN).map(|key| (run * KEYS_OF_RUN + key).to_le_bytes()).collect();
        let (lsn, object) = (Lsn(run + 1), Some(&object));
        let entries = keys.iter().map(|routed| SortedEntry { token: Token::of_routed(routed), routed, object, lsn });
        write_checkpoint(&mut store, &table_of(entries, lsn)).expect("written");
    }
    disk.take_reads();
    let quarter = |slot: u128| Some(TokenRange::new(slot << 126, (slot << 126) | (u128::MAX >> 2)));
    let (mut slots, mut sent) = ([0, 1, 2, 3].map(quarter), 0);
    while slots.iter().any(Option::is_some) {
        for slot in &mut slots {
            let Some(range) = *slot else { continue };
            let page = store.export(&export_of(range, 256 << 10)).expect("readable");
            sent += page.records.records.len();
            *slot = page.next.map(|first| TokenRange { first, ..range });
        }
    }
    let (_, read) = disk.take_reads();
    assert!((RUNS * KEYS_OF_RUN * 400) as usize <= sent && read < 2 * sent, "{read} bytes read for {sent}");
}

/// The content of the store according to gets. Asserts that a scan returns the same.
fn content(store: &dyn SortedStore) -> Model {
    let found = |key| Some((key, cold_get(store, token(key), ROUTED).0.expect("readable")?.object));
    let got: Model = (0..KEYS).filter_map(found).filter(|(_, object)| object != GONE_AT_70).collect();
    let scanned =
        all_entries(store).into_iter().filter_map(|entry| Some(((entry.token.0 >> 120) as u64, entry.object?)));
    assert!(scanned.filter(|(_, object)| object != GONE_AT_70).eq(got.clone()), "a scan differs from the gets");
    got
}

#[test]
fn gets_scans_and_backups_find_the_newest_objects_whatever_is_merged_imported_or_dropped() {
    for seed in (0..12).step_by(stride()) {
        let (mut world, mut dice, mut backups) = (World::new(), Dice(seed), BackupChain::default());
        for step in 1..=150 {
            world.step(&mut dice);
            if dice.roll(20) == 0 {
                world.store = open(&world.disk, [0, 4000, 9000, usize::MAX][dice.roll(4) as usize]);
            }
            if step % 15 == 0 {
                assert!(
                    content(&world.store) == world.model && world.store.losses().is_empty(),
                    "seed {seed}, step {step}"
                );
                assert!(backups.back_up(&world.store, &TracedDisk::default()).expect("copied").is_empty());
                let restored = backups.objects().expect("readable").into_iter();
                let restored = restored.map(|((token, _), stored)| ((token.0 >> 120) as u64, stored.object));
                assert!(
                    restored.filter(|(_, object)| object != GONE_AT_70).eq(world.model.clone()),
                    "seed {seed}, step {step}"
                );
            }
        }
        world.store.compact().expect("merged");
        assert!(content(&world.store) == world.model, "seed {seed}");
        assert!(world.store.sizes().runs_per_key < 4 * LIMITS.runs_merged as u64, "{:?}", world.store.sizes());
    }
}

#[test]
fn no_power_cut_leaves_a_gap_or_half_of_a_change() {
    let (mut world, mut dice, mut states) = (World::new(), Dice(3), 0);
    let mut marks = vec![(0, Model::new())];
    for _ in 0..60 {
        world.step(&mut dice);
        marks.push((world.disk.trace_len(), world.model.clone()));
    }
    assert!(world.runs().iter().any(|name| name.contains('.')), "no run was cut");
    for (at, cut) in power_cuts(&Files::new(), &world.disk.trace()).step_by(7 * stride()) {
        let done = marks.iter().rposition(|(mark, _)| *mark <= at).expect("one at the beginning");
        for files in cut.states(&mut dice).into_iter().take(2) {
            let store = open(&TracedDisk::with(&files), usize::MAX);
            let found = content(&store);
            assert!(store.losses().is_empty(), "after change {at}");
            assert!(marks[done..].iter().take(2).any(|(_, model)| *model == found), "after change {at}");
            states += 1;
        }
    }
    assert!(states * stride() > 100, "{states}");
}

/// A world whose newest four checkpoints wait for a merge. They delete the keys 100 to 179, which no older run has.
fn with_deletes_on_top() -> World {
    let mut world = World::new();
    world.put(0..40);
    (100..180).step_by(20).for_each(|first| world.delete(first..first + 20));
    world.store.set_horizon(70);
    world
}

#[test]
fn a_merge_uncovers_no_record_that_a_fill_has_meanwhile_placed_below_it() {
    let mut world = with_deletes_on_top();
    let rest_of_merge = world.store.begin_compact_step();
    world.import(100..180);
    assert_eq!(rest_of_merge().expect("merged"), Compacted::Piece);
    assert!(content(&world.store) == world.model);
    world.store.compact().expect("merged");
    assert!(content(&world.store) == world.model);
}

#[test]
fn fills_that_overtake_every_merge_do_not_stop_compaction() {
    let mut world = with_deletes_on_top();
    let before = world.store.sizes().runs_per_key;
    for first in [100, 140] {
        let rest_of_merge = world.store.begin_compact_step();
        world.import(first..first + 40);
        assert_eq!(rest_of_merge().expect("merged"), Compacted::Piece);
        assert!(content(&world.store) == world.model);
    }
    assert!(world.store.sizes().runs_per_key < before, "{:?}", world.store.sizes());
}

/// A world whose four checkpoints of new keys wait for a merge in several pieces.
fn loaded() -> World {
    let mut world = World::new();
    (0..4).for_each(|part| world.put((0..KEYS).filter(|key| key % 4 == part)));
    world
}

#[test]
fn a_merge_needs_space_for_about_one_piece_and_a_get_one_read() {
    let mut world = loaded();
    let (before, mut most) = (world.store.sizes(), 0);
    while world.store.compact_step().expect("merged") == Compacted::Piece {
        most = most.max(world.store.sizes().disk_bytes);
    }
    let after = world.store.sizes();
    assert!(4 <= after.runs && (before.runs_per_key, after.runs_per_key) == (4, 1), "{after:?}");
    assert!(most < after.disk_bytes + 2 * LIMITS.piece_bytes, "{most} bytes, then {after:?}");
    assert!((0..KEYS).all(|key| cold_get(&world.store, token(key), ROUTED).1 == Some(1)));
    world.put(0..1);
    assert!(content(&world.store) == world.model);
}

#[test]
fn runs_get_no_holes_while_an_executor_may_read_them() {
    let world = loaded();
    let view = world.store.filter();
    assert_eq!(world.store.compact_step().expect("merged"), Compacted::Piece);
    let inputs = |disk: &TracedDisk| {
        disk.files().into_iter().filter(|(name, _)| !name.contains('.') && name.starts_with("run-"))
    };
    assert!(
        view.is_outdated() && inputs(&world.disk).all(|(_, bytes)| bytes.chunks(4096).all(|page| page != [0; 4096]))
    );
    drop(view);
    world.store.compact_step().expect("merged");
    assert!(inputs(&world.disk).all(|(_, bytes)| bytes.chunks(4096).any(|page| page == [0; 4096])));
}

#[test]
fn a_lost_piece_is_missed_for_its_range_alone_also_while_its_inputs_are_there() {
    for steps in [1, 100] {
        let mut world = loaded();
        for _ in 0..steps {
            world.store.compact_step().expect("merged");
        }
        let piece = world.runs().into_iter().find(|name| name.contains(".0000")).expect("the first piece");
        world.disk.lose(&piece);
        let mut store = open(&world.disk, usize::MAX);
        let [loss] = &store.losses()[..] else { panic!("{:?}", store.losses()) };
        assert!(loss.from == Token(0) && loss.to < token(KEYS / 2) && loss.upto == Lsn(KEYS), "{loss:?}");
        world.model.retain(|key, _| loss.to < token(*key));
        store.compact().expect("nothing hides the loss");
        assert_eq!(open(&world.disk, usize::MAX).losses().len(), 1);
        store.forget_losses().expect("recorded");
        let store = open(&world.disk, usize::MAX);
        assert!(store.losses().is_empty() && content(&store) == world.model);
    }
}

#[test]
fn a_dropped_range_frees_its_space_without_a_rewrite_of_the_others() {
    let mut world = loaded();
    world.store.compact().expect("merged");
    let before = world.store.sizes();
    world.drop_ranges(&[0..50, 50..100, 200..KEYS]);
    world.store.compact().expect("freed");
    let after = world.store.sizes();
    assert!(content(&world.store) == world.model);
    assert!(after.live_bytes < before.live_bytes * 6 / 10, "{before:?}, {after:?}");
    assert!(after.written_bytes_total - before.written_bytes_total <= 2 * 4096, "{before:?}, {after:?}");
}

#[test]
fn an_import_is_written_once_and_one_with_a_damaged_record_not_at_all() {
    let mut world = World::new();
    (0..8).for_each(|part| world.import(part * 32..(part + 1) * 32));
    assert_eq!((world.store.compact_step().expect("merged"), world.store.sizes().runs_per_key), (Compacted::Idle, 1));
    assert!(content(&world.store) == world.model && world.model.len() == KEYS as usize);
    let export = RangeExport { replaced: vec![token(1)], ..export_of(TokenRange::ALL, 10_000) };
    let ExportedPage { records, next, .. } = world.store.export(&export).expect("readable");
    let mut other = World::new();
    let mut damaged = records.records.to_vec();
    *damaged.last_mut().expect("it has records") ^= 1;
    assert!(other.store.import(import_at(StoredRecords::plain(damaged.into()), TokenRange::ALL))().is_err());
    assert!(content(&other.store).is_empty());
    let accept = Box::new(|offered: Offered<'_>| offered.token != token(2));
    other.store.import(Import { accept, ..import_at(records, TokenRange::ALL) })().expect("imported");
    world.model.retain(|key, _| Some(token(*key)) < next && ![1, 2].contains(key));
    assert!(content(&other.store) == world.model && 5 < world.model.len());
}

#[test]
fn a_scan_of_new_records_reads_no_older_run() {
    let mut world = loaded();
    world.store.compact().expect("merged");
    let (since, older) = (world.store.durable_upto().expect("readable"), world.runs());
    world.put([3, 200]);
    older.iter().for_each(|run| world.disk.fail_reads(run, 0..100));
    let limits = PageLimits { entries_max: 100, bytes_max: 1 << 20 };
    let page = world.store.scan_since(TokenRange::ALL, limits, true, since).expect("readable");
    assert_eq!(page.entries.iter().map(|entry| entry.token).collect::<Vec<_>>(), [token(3), token(200)]);
    assert!(page.gaps.is_empty() && page.unreadable.is_empty());
}

#[test]
fn a_page_of_old_entries_takes_no_longer_than_one_of_new_entries() {
    let mut world = World::new();
    world.put(0..KEYS);
    let since = Lsn(world.store.durable_upto().expect("readable").0 - 1);
    let limits = PageLimits { entries_max: 5, bytes_max: 1 << 20 };
    let page = world.store.scan_since(TokenRange::ALL, limits, false, since).expect("readable");
    assert_eq!(page.next, Some(token(20)), "four old entries take as long as a new one");
}

#[test]
fn an_export_reads_its_range_in_few_reads_and_little_beyond_it() {
    let mut world = World::new();
    world.put(0..KEYS);
    world.disk.take_reads();
    let page = world.store.export(&export_of(tokens(&(100..130)), usize::MAX)).expect("readable");
    let (records, next) = (page.records.records, page.next);
    let (reads, bytes) = world.disk.take_reads();
    assert_eq!(next, None);
    // The summary is a tenth of the records, and an encrypted file is read in whole pages.
    assert!(
        reads <= 4 && bytes <= records.len() * 9 / 8 + reads * 4096,
        "{reads} reads, {bytes} for {} bytes",
        records.len()
    );
}

#[test]
fn expired_values_free_their_space_between_long_lived_ones() {
    let mut world = World::new();
    let object = |key| Some(if key % 50 == 0 { Bytes::from_static(GONE_LAST) } else { Bytes::from_static(GONE_AT_70) });
    write(&mut world.store, &(0..KEYS).map(|key| (key, object(key))).collect());
    world.store.set_horizon(70);
    world.store.compact().expect("merged");
    assert_eq!(all_entries(&world.store).len(), 6);
}

#[test]
fn short_memory_costs_reads_and_loses_no_key() {
    let mut world = loaded();
    world.store.compact().expect("merged");
    world.put((0..KEYS).step_by(16));
    let whole = world.store.sizes().memory_bytes as usize;
    for index_bytes in [whole, whole * 9 / 10, whole * 7 / 10, whole / 2] {
        let store = open(&world.disk.copy(), index_bytes);
        store.compact().expect("fitted");
        assert!(store.sizes().memory_bytes as usize <= index_bytes, "{:?} of {index_bytes}", store.sizes());
        let reads =
            (0..KEYS).map(|key| cold_get(&store, token(key), ROUTED).1.expect("the fences stay")).sum::<usize>();
        assert!(content(&store) == world.model && reads <= 2 * KEYS as usize, "{reads} reads in {index_bytes} bytes");
    }
}

#[test]
fn a_block_that_cannot_be_read_holds_up_its_merge_until_it_is_removed() {
    let mut world = loaded();
    flip_first_block(&world);
    world.store = open(&world.disk, usize::MAX);
    assert!(world.store.compact().is_err());
    let findings = world.store.take_findings().expect("the block is reported");
    let [loss] = &Vec::from(findings.wounds)[..] else { panic!("not one wound") };
    world.model.retain(|key, _| key % 4 != 0 || !(loss.from..=loss.to).contains(&token(*key)));
    world.store.compact().expect("the merges that do not need the block");
    assert!(1 < world.store.sizes().runs_per_key);
    world.store.remove_unreadable().expect("removed");
    world.store.compact().expect("merged");
    assert_eq!((world.store.sizes().runs_per_key, world.store.take_findings()), (1, None));
    assert!(content(&world.store) == world.model && KEYS as usize - 10 < world.model.len());
}

/// Damages the first records of the oldest run and their entries, or undoes that.
fn flip_first_block(world: &World) {
    world.disk.spoil(&world.runs()[0], |bytes| {
        let summary_at = u64::from_le_bytes(bytes[32..40].try_into().expect("eight bytes")) as usize;
        [4096, summary_at].into_iter().for_each(|at| bytes[at..at + 64].iter_mut().for_each(|byte| *byte ^= 0x5A));
    });
}

#[test]
fn a_block_whose_error_has_passed_stays_unreadable_for_all_and_is_intact_after_a_start() {
    let mut world = loaded();
    flip_first_block(&world);
    world.store = open(&world.disk, usize::MAX);
    assert!(world.store.compact().is_err());
    flip_first_block(&world);
    world.store.compact().expect("the merges that do not need the block");
    let limits = PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX };
    assert!(!world.store.scan(TokenRange::ALL, limits, false).expect("a page").gaps.is_empty());
    assert!(cold_get(&world.store, token(0), ROUTED).0.is_err());

    world.store = open(&world.disk, usize::MAX);
    world.store.compact().expect("merged");
    assert!(content(&world.store) == world.model && world.store.take_findings().is_none());
}

#[test]
fn newer_runs_are_merged_while_an_unreadable_block_stays() {
    let mut world = loaded();
    flip_first_block(&world);
    world.store = open(&world.disk, usize::MAX);
    assert!(world.store.compact().is_err());
    for _ in 0..40 {
        world.put(0..KEYS);
        world.store.compact().expect("merged around the block");
    }
    assert!(world.store.sizes().runs_per_key < 12, "{:?}", world.store.sizes());
}

#[test]
fn compaction_joins_the_small_runs_of_many_fills() {
    let mut world = World::new();
    (0..KEYS / 2).for_each(|pair| world.import(2 * pair..2 * pair + 2));
    let before = world.runs().len();
    world.store.compact().expect("joined");
    let pieces = world.store.sizes().disk_bytes.div_ceil(LIMITS.piece_bytes) as usize;
    assert!(100 < before && world.runs().len() <= 4 * pieces, "{before} runs became {:?}", world.runs());
    assert_eq!((content(&world.store), world.model.len() as u64), (world.model.clone(), KEYS));
}
