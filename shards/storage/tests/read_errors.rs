//! Read errors: a bad sector loses only its own data, and never prevents startup.

use rondo_storage::limits::PAGE_BYTES;
use rondo_storage::{MemorySortedStore, RecoveryReport};

use crate::support::traced::TracedDisk;
use crate::support::{Seen, Shard, small_options};

const KEYS: u64 = 30;

fn object(key: u64) -> Vec<u8> {
    (0..900 + 100 * key as usize).map(|at| (key as usize * 31 + at) as u8).collect()
}

/// A shard with every kind of file: a recorded wound, data in its sorted store, and several segments.
fn worn(is_sealed: bool) -> (TracedDisk, MemorySortedStore) {
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    let mut shard = Shard::open(&disk, &mut sorted, small_options()).expect("fresh");
    shard.put_all(0..4, object);
    shard.seal().expect("sealed");
    disk.spoil("wal/0000000000000001.log", |bytes| bytes[3 * PAGE_BYTES + 300] ^= 1);
    let mut shard = Shard::open(&disk, &mut sorted, small_options()).expect("opened");
    assert_eq!(shard.recovered.report.wounds.len(), 1);
    for key in 4..KEYS {
        shard.put(key, object(key)).expect("written");
        if key == 10 {
            shard.checkpoint(&mut sorted).expect("checkpointed");
        }
    }
    if is_sealed {
        shard.seal().expect("sealed");
    }
    (disk, sorted)
}

fn look(disk: &TracedDisk, sorted: &mut MemorySortedStore) -> (Vec<Seen>, RecoveryReport) {
    let mut shard = Shard::open(disk, sorted, small_options()).expect("opened");
    let seen = (0..KEYS).map(|key| shard.look(sorted, key)).collect();
    (seen, shard.recovered.report)
}

/// Opens a partly unreadable shard twice. Checks that no key is silently absent or outdated, and that the second start
/// finds no new loss. Returns the number of unreadable keys and the report of the first start.
fn check(disk: &TracedDisk, sorted: &MemorySortedStore, right: &[Seen]) -> (usize, RecoveryReport) {
    let mut sorted = sorted.clone();
    let (seen, report) = look(disk, &mut sorted);
    let (again, said_again) = look(disk, &mut sorted);
    assert_eq!(seen, again, "{report:?}");
    assert!(!said_again.has_lost() && said_again.set_aside.is_empty(), "{said_again:?}");
    let changed = seen.iter().zip(right).filter(|(seen, right)| seen != right);
    let lost = changed.inspect(|(seen, _)| assert_eq!(**seen, Seen::Unreadable, "{report:?}")).count();
    (lost, report)
}

#[test]
fn no_single_file_that_cannot_be_read_keeps_a_shard_from_opening() {
    for is_sealed in [true, false] {
        let (disk, sorted) = worn(is_sealed);
        let (right, _) = look(&disk.copy(), &mut sorted.clone());
        let (mut segments, paths) = (0, disk.paths());
        for path in paths.iter().filter(|path| !path.contains(".damaged-")) {
            let (hurt, pages) = (disk.copy(), disk.content(path).len().div_ceil(PAGE_BYTES));
            hurt.fail_reads(path, 0..pages);
            let (lost, report) = check(&hurt, &sorted, &right);
            println!("{path}: {lost} keys, {:?}", report.set_aside);
            let is_segment = path.ends_with(".log");
            segments += u64::from(is_segment);
            assert_eq!(lost > 0, is_segment, "{path}: {report:?}");
            // The content of the reserve and of the marks is never read.
            let is_read = path != "wal/reserve" && !path.starts_with("has-");
            assert_eq!(report.set_aside.len(), usize::from(is_read), "{path}: {report:?}");
        }
        assert!(segments > 1 && paths.contains(&"wounds.copy".to_owned()), "{paths:?}");
    }
}

#[test]
fn a_page_that_cannot_be_read_costs_no_more_than_one_that_rotted() {
    let (disk, sorted) = worn(true);
    let (right, _) = look(&disk.copy(), &mut sorted.clone());
    for path in disk.paths().iter().filter(|path| path.ends_with(".log")) {
        for page in 0..disk.content(path).len() / PAGE_BYTES {
            let (hurt, rotten) = (disk.copy(), disk.copy());
            hurt.fail_reads(path, page..page + 1);
            rotten.spoil(path, |bytes| bytes[page * PAGE_BYTES..(page + 1) * PAGE_BYTES].fill(7));
            let ((lost, report), (rotted, _)) = (check(&hurt, &sorted, &right), check(&rotten, &sorted, &right));
            assert_eq!(lost, rotted, "{path}, page {page}: {report:?}");
            assert!(report.set_aside[0].1.contains("cannot be read"), "{path}, page {page}: {report:?}");
        }
    }
}

/// A torn write reads as wrong bytes, never as a read error.
#[test]
fn the_end_of_a_log_is_not_taken_for_torn_when_it_cannot_be_read() {
    let (disk, sorted) = worn(false);
    let (right, _) = look(&disk.copy(), &mut sorted.clone());
    let last = disk.paths().into_iter().rfind(|path| path.ends_with(".log")).expect("a segment");
    let content = disk.content(&last);
    let end = content.iter().rposition(|&byte| byte != 0).expect("a batch") / PAGE_BYTES;
    let lost_with = |page: usize| {
        let hurt = disk.copy();
        hurt.fail_reads(&last, page..page + 1);
        check(&hurt, &sorted, &right).0
    };
    assert!(lost_with(end) > 0, "the last page of the last batch");
    assert!(lost_with(end + 1) > 0, "there could have been another batch");
    assert_eq!(lost_with(end + 2), 0, "nothing was written before it, and so nothing there");
}

#[test]
fn where_neither_copy_can_be_read_the_disk_is_to_blame_and_nothing_is_changed() {
    let (disk, mut sorted) = worn(true);
    for (main, copy) in [("manifest", "manifest.copy"), ("wounds", "wounds.copy")] {
        let hurt = disk.copy();
        [main, copy].iter().for_each(|path| hurt.fail_reads(path, 0..1));
        let error = Shard::open(&hurt, &mut sorted, small_options()).err().expect("refused").to_string();
        assert_eq!(error, format!("cannot read {main}, nor {copy}: Input/output error (os error 5)"));
        assert_eq!(hurt.paths(), disk.paths());
    }
}
