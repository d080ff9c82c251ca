//! Damage among two versions of each key. An accepted loss is not found again, and takes no other key with it.

use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::limits::PAGE_BYTES;
use rondo_storage::sorted_store::ScanPage;
use rondo_storage::testing::{locate, table_of};
use rondo_storage::{
    Lsn, PageLimits, RunLimits, RunStore, SortedEntry, SortedStore, StoreDamage, Wound, WoundCause, Wounds,
    write_checkpoint,
};

use crate::support::Dice;
use crate::support::traced::TracedDisk;

const KEYS: u64 = 40;

fn token(key: u64) -> Token {
    Token(u128::from(key) << 120)
}

fn open(disk: &TracedDisk) -> RunStore<TracedDisk> {
    let limits = RunLimits { stretch_bytes: 300, ..RunLimits::default() };
    RunStore::with_limits(disk.clone(), limits, usize::MAX).expect("opened")
}

/// A store with two versions of each key, in two runs. The LSN of a key's newer version is 100 more than the key.
fn two_versions() -> TracedDisk {
    let (disk, object) = (TracedDisk::default(), Bytes::from(vec![7; 2 * PAGE_BYTES]));
    let mut store = open(&disk);
    for base in [0, 100] {
        let entry =
            |key| SortedEntry { token: token(key), routed: b"key", object: Some(&object), lsn: Lsn(base + key) };
        write_checkpoint(&mut store, &table_of((1..=KEYS).map(entry), Lsn(base + KEYS))).expect("written");
    }
    disk
}

fn place_of(disk: &TracedDisk, key: u64) -> (String, usize) {
    let (file, offset) = locate(&open(disk), token(key), b"key").expect("it is stored");
    (file, offset as usize)
}

fn wounds_of(key: u64) -> Wounds {
    let (from, to, cause, what) = (token(key), token(key), WoundCause::StoreRot, String::new());
    vec![Wound { from, to, upto: Lsn(100 + KEYS), keys: Some(1), cause, what, found_at_unix: 0 }].into()
}

fn accept(disk: &TracedDisk, wounds: &Wounds) {
    let damage = StoreDamage::find(disk, wounds).expect("it is read");
    open(disk).remove_damage(&damage).expect("it is removed");
}

fn scan(store: &RunStore<TracedDisk>) -> ScanPage {
    let limits = PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX };
    store.scan(TokenRange::ALL, limits, true).expect("it is read")
}

/// The LSNs of the objects of a store that has no damage.
fn content(store: &RunStore<TracedDisk>) -> Vec<u64> {
    let page = scan(store);
    assert!(page.unreadable.is_empty() && page.gaps.is_empty(), "{:?} {:?}", page.unreadable, page.gaps);
    page.entries.iter().filter(|entry| entry.object.is_some()).map(|entry| entry.lsn.0).collect()
}

fn all_but(key: u64) -> Vec<u64> {
    (101..=100 + KEYS).filter(|lsn| *lsn != 100 + key).collect()
}

#[test]
fn a_rotten_record_or_a_bad_sector_leaves_its_key_absent_and_not_outdated() {
    for is_sector in [false, true] {
        let disk = two_versions();
        let (file, offset) = place_of(&disk, 5);
        match is_sector {
            true => disk.fail_reads(&file, offset / PAGE_BYTES + 1..offset / PAGE_BYTES + 2),
            false => disk.spoil(&file, |bytes| bytes[offset + 100] ^= 1),
        }
        assert_eq!(scan(&open(&disk)).unreadable.len(), 1);
        accept(&disk, &wounds_of(5));
        let store = open(&disk);
        assert_eq!(content(&store), all_but(5));
        store.compact().expect("merged");
        assert_eq!(content(&store), all_but(5));
    }
}

#[test]
fn damage_outside_the_wounds_stays_and_a_key_that_was_written_again_is_kept() {
    let disk = two_versions();
    for key in [5, 6] {
        let (file, offset) = place_of(&disk, key);
        disk.spoil(&file, |bytes| bytes[offset + 100] ^= 1);
    }
    let object = Bytes::from_static(b"again");
    let again = SortedEntry { token: token(5), routed: b"key", object: Some(&object), lsn: Lsn(200) };
    write_checkpoint(&mut open(&disk), &table_of([again], Lsn(200))).expect("written");
    accept(&disk, &wounds_of(5));
    let store = open(&disk);
    assert_eq!(store.get(token(5), b"key").expect("it is read").map(|stored| stored.object), Some(object));
    assert!(store.get(token(6), b"key").is_err());
}

#[test]
fn an_unreadable_index_block_gives_way_to_the_older_versions_of_its_keys_alone() {
    let disk = two_versions();
    let (file, offset) = place_of(&disk, 22);
    let stored = [&token(22).0.to_be_bytes()[..], b"key"].concat();
    disk.spoil(&file, |bytes| {
        let in_index = bytes.windows(stored.len()).rposition(|window| window == stored).expect("the index entry");
        bytes[in_index] ^= 1;
        bytes[offset + 100] ^= 1;
    });
    let [gap] = &scan(&open(&disk)).gaps[..] else { panic!("one block is unreadable") };
    let version = |key: u64| if gap.tokens().contains(token(key)) { key } else { 100 + key };
    let expected: Vec<u64> = (1..=KEYS).map(version).collect();
    assert!(expected.contains(&22) && expected.contains(&101) && expected.contains(&140), "{expected:?}");
    accept(&disk, &wounds_of(22));
    let store = open(&disk);
    assert_eq!((content(&store), store.losses()), (expected.clone(), Vec::new()));
    store.compact().expect("merged");
    assert_eq!(content(&store), expected);
}

#[test]
fn an_acceptance_that_a_power_cut_interrupts_can_be_repeated() {
    let disk = two_versions();
    let (file, offset) = place_of(&disk, 5);
    disk.spoil(&file, |bytes| bytes[offset + 100] ^= 1);
    let (mut dice, whole) = (Dice(1), disk.copy());
    accept(&whole, &wounds_of(5));
    assert!(0 < whole.steps());
    for step in 0..whole.steps() {
        let cut = disk.copy();
        cut.power_off_after(step);
        let attempt = || RunStore::on(cut.clone())?.remove_damage(&StoreDamage::find(&cut, &wounds_of(5))?);
        drop(attempt());
        let after = cut.after_power_cut(&mut dice);
        accept(&after, &wounds_of(5));
        assert_eq!(content(&open(&after)), all_but(5), "after step {step}");
    }
}

#[test]
fn a_merge_reads_a_record_again_that_the_disk_has_returned_wrong_once() {
    let disk = two_versions();
    let ((file, offset), mut store, object) = (place_of(&disk, 22), open(&disk), Bytes::from(vec![8; 2 * PAGE_BYTES]));
    disk.garble_once(&file, offset + 100);
    for lsn in (200..220).map(Lsn) {
        let entry = |key| SortedEntry { token: token(key), routed: b"key", object: Some(&object), lsn };
        write_checkpoint(&mut store, &table_of((1..=KEYS).filter(|key| *key != 22).map(entry), lsn)).expect("written");
        store.compact().expect("merged");
    }
    assert!(disk.has_garbled() && !disk.paths().contains(&file));
    assert!(content(&store).contains(&122));
}

#[test]
#[cfg(feature = "planted")]
fn runs_that_are_out_of_order_are_a_loss() {
    use rondo_storage::planted::{StorageBug, plant};
    let disk = two_versions();
    assert_eq!(open(&disk).losses(), []);
    plant(Some(StorageBug::RunsOpenedOutOfOrder));
    let losses = open(&disk).losses();
    plant(None);
    assert!(losses.iter().any(|loss| loss.from <= token(22) && token(22) <= loss.to), "{losses:?}");
}
