//! Deletes free space on a full disk: compaction does what fits and the rest later, and no power cut meanwhile loses
//! data.

use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::testing::{table_of, write_deletes_ahead};
use rondo_storage::{Lsn, PageLimits, RunStore, SortedEntry, SortedStore, SortedStoreError, write_checkpoint};
use std::collections::BTreeMap;

use crate::engines::{GONE_LAST, large};
use crate::support::life::power_cuts;
use crate::support::traced::{Files, TracedDisk};
use crate::support::{Dice, stride};

const DISK_BYTES: usize = 3 << 20;
/// The space that the log's reserve gives up on a full disk.
const LENT_BYTES: usize = 256 << 10;
const VALUE_BYTES: usize = 20_000;
const KEYS: u64 = 16;

/// For each key: the record that wrote it last, and whether that was a delete.
type Model = BTreeMap<u64, (u64, bool)>;

fn token(key: u64) -> Token {
    Token(u128::from(key) << 100)
}

/// A store on a small disk, with a model of its content.
struct Small {
    disk: TracedDisk,
    store: RunStore<TracedDisk>,
    model: Model,
    lsn: u64,
    /// The length of the trace and the model after each write.
    marks: Vec<(usize, Model)>,
}

impl Small {
    fn new() -> Small {
        let disk = TracedDisk::default();
        disk.limit(DISK_BYTES);
        let store = RunStore::on(disk.clone()).expect("opened");
        Small { disk, store, model: Model::new(), lsn: 0, marks: vec![(0, Model::new())] }
    }

    /// Writes values or tombstones; without `is_checkpoint` ahead of their checkpoint, as version 0.5.0 does.
    fn write(
        &mut self,
        keys: impl Iterator<Item = u64>,
        are_deletes: bool,
        is_checkpoint: bool,
    ) -> Result<(), SortedStoreError> {
        let records: Vec<(u64, u64, Bytes)> = (self.lsn + 1..)
            .zip(keys)
            .map(|(lsn, key)| {
                (lsn, key, if are_deletes { GONE_LAST.into() } else { large(lsn as u8, VALUE_BYTES).into() })
            })
            .collect();
        let entries = records.iter().map(|(lsn, key, object)| SortedEntry {
            token: token(*key),
            routed: b"key",
            object: Some(object),
            lsn: Lsn(*lsn),
        });
        let upto = self.lsn + records.len() as u64;
        if is_checkpoint {
            write_checkpoint(&mut self.store, &table_of(entries, Lsn(upto)))?;
        } else {
            write_deletes_ahead(&mut self.store, entries)?;
        }
        self.lsn = upto;
        self.model.extend(records.iter().map(|(lsn, key, _)| (*key, (*lsn, are_deletes))));
        self.marks.push((self.disk.trace_len(), self.model.clone()));
        Ok(())
    }

    /// Reacts to a full disk as a shard does.
    fn find_full(&mut self) {
        self.disk.limit(DISK_BYTES + LENT_BYTES);
        self.store.set_full(true);
        self.store.compact().expect("nothing is due");
    }

    /// Writes new keys until the disk is full, and returns their number.
    fn fill(&mut self, first: u64) -> u64 {
        let mut keys = 0;
        loop {
            if let Err(error) = self.write(first + keys..first + keys + KEYS, false, true) {
                println!("{keys} keys, then: {error}; {:?}", self.store.sizes());
                return keys;
            }
            keys += KEYS;
        }
    }
}

impl Small {
    /// Checks that after any power cut each key has its last written version, or the one being written.
    fn check_power_cuts(&self) {
        let (trace, mut dice, mut states) = (self.disk.trace(), Dice(1), 0);
        for (at, cut) in power_cuts(&Files::new(), &trace).step_by(4 * stride()) {
            let written = self.marks.iter().rposition(|(mark, _)| *mark <= at).expect("one at the beginning");
            let models = &self.marks[written..self.marks.len().min(written + 2)];
            for files in cut.states(&mut dice).into_iter().take(2) {
                let store = RunStore::on(TracedDisk::with(&files)).expect("opened");
                assert!(store.losses().is_empty(), "after change {at}");
                check(&store, models);
                states += 1;
            }
        }
        println!("{states} states");
        assert!(states * stride() > 50, "{states}");
    }
}

/// Asserts that each key matches one of the models.
fn check(store: &dyn SortedStore, models: &[(usize, Model)]) {
    let (_, last) = models.last().expect("one at least");
    for key in last.keys() {
        let found = store.get(token(*key), b"key").expect("readable").map(|stored| {
            let lsn = stored.lsn.0;
            let is_deleted = stored.object == GONE_LAST;
            assert!(is_deleted || stored.object == large(lsn as u8, VALUE_BYTES), "key {key}: not as it was written");
            (lsn, is_deleted)
        });
        assert!(models.iter().any(|(_, model)| model.get(key).copied() == found), "key {key} is at {found:?}");
    }
}

#[test]
fn deletes_make_room_again_and_no_power_cut_meanwhile_loses_anything() {
    let mut small = Small::new();
    let keys = small.fill(0);
    assert!(2 * KEYS < keys, "{keys}");
    small.find_full();
    // Delete a quarter of each run per round: at first no run is worth compacting, then some are, finally all.
    for part in 0..4 {
        small.write((0..keys).filter(|key| key % 4 == part), true, part % 2 == 0).expect("deletes are small");
        small.store.compact().expect("merged as far as there is room");
        check(&small.store, &small.marks[small.marks.len() - 1..]);
    }
    let refilled = small.fill(keys);
    assert!(keys - KEYS <= refilled, "{refilled} of {keys} keys have room again");
    small.check_power_cuts();
}

#[test]
fn a_run_without_room_for_another_like_it_moves_in_parts_and_no_power_cut_loses_any_of_it() {
    let mut small = Small::new();
    let large = 5 * KEYS;
    small.write(0..large, false, true).expect("there is room");
    let keys = large + small.fill(large);
    small.find_full();
    small.write((0..large).filter(|key| key % 4 == 0), true, true).expect("deletes are small");
    // Enough for pieces that free more than the heads of encrypted files take, and far less than the run.
    small.disk.limit(DISK_BYTES + 2 * LENT_BYTES);
    let before = small.store.sizes().disk_bytes;
    small.store.compact().expect("moved as far as it needs to");
    check(&small.store, &small.marks[small.marks.len() - 1..]);
    let freed = before.saturating_sub(small.store.sizes().disk_bytes);
    assert!(large / 8 * VALUE_BYTES as u64 <= freed, "{} deleted keys freed {freed} bytes", large / 4);
    assert!(KEYS <= small.fill(keys));
    small.check_power_cuts();
}

#[test]
fn a_part_of_what_was_deleted_gives_its_room_back_too() {
    let mut small = Small::new();
    let keys = small.fill(0);
    small.find_full();
    small.write((0..keys).filter(|key| key % 3 == 0), true, true).expect("deletes are small");
    small.store.compact().expect("merged as far as there is room");
    let refilled = small.fill(keys);
    assert!(keys / 3 <= refilled + KEYS, "{refilled} of {keys} keys have room again");
}

/// A fill relies on this: other replicas get an object that it finds with an LSN by a pull from the record before.
#[test]
fn a_delete_whose_checkpoint_is_lost_claims_no_lsn() {
    const LIMITS: PageLimits = PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX };
    let lsns = |store: &dyn SortedStore| -> Vec<Lsn> {
        store.scan(TokenRange::ALL, LIMITS, false).expect("readable").entries.iter().map(|entry| entry.lsn).collect()
    };
    let (disk, tombstone) = (TracedDisk::default(), Bytes::from(GONE_LAST));
    let delete = || [SortedEntry { token: token(1), routed: b"key", object: Some(&tombstone), lsn: Lsn(2) }];
    let mut store = RunStore::on(disk.clone()).expect("opened");
    write_deletes_ahead(&mut store, delete()).expect("written");
    assert_eq!(lsns(&store), [Lsn(2)]);
    write_checkpoint(&mut store, &table_of(delete(), Lsn(3))).expect("written");
    write_checkpoint(&mut store, &table_of([], Lsn(4))).expect("written");
    assert_eq!(lsns(&store), [Lsn(2)]);
    drop(store);

    disk.lose("run-00000002-00000002-00000002");
    let mut store = RunStore::on(disk).expect("opened");
    store.forget_losses().expect("recorded");
    assert_eq!(store.scan_since(TokenRange::ALL, LIMITS, false, Lsn(1)).expect("readable").entries, []);
    assert_eq!(lsns(&store), [Lsn(0)]);
}
