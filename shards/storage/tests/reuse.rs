//! Recycled log segments: the old content after the last batch must never be replayed.

use rondo_storage::limits::{FIRST_SEGMENT_BYTES, PAGE_BYTES};
use rondo_storage::{MemorySortedStore, RecoverOptions, StorageError, StoreLimits, WalLimits};
use std::io::ErrorKind;

use crate::support::traced::TracedDisk;
use crate::support::{Seen, Shard, small_options};

fn object(key: u64) -> Vec<u8> {
    (0..300).map(|at| (key as usize * 31 + at) as u8).collect()
}

/// A shard that has written `puts` batches into a recycled segment. Also returns the segment's path and its first key.
fn reusing(disk: &TracedDisk, sorted: &mut MemorySortedStore, puts: u64) -> (Shard, String, u64) {
    let mut shard = Shard::open(disk, sorted, small_options()).expect("fresh");
    let mut key = 0;
    let mut put = |shard: &mut Shard| {
        shard.put(key, object(key)).expect("written");
        key += 1;
        key
    };
    // Fill three segments. One becomes the spare, and is recycled as the next segment.
    while shard.writer.segments() < 4 {
        put(&mut shard);
    }
    shard.checkpoint(sorted).expect("checkpointed");
    assert!(disk.paths().contains(&"wal/spare".to_owned()), "{:?}", disk.paths());
    let first_in_it = loop {
        let count = put(&mut shard);
        if !disk.paths().contains(&"wal/spare".to_owned()) {
            break count - 1;
        }
    };
    for _ in 1..puts {
        put(&mut shard);
    }
    let path = disk.paths().into_iter().filter(|path| path.ends_with(".log")).max().expect("there are segments");
    (shard, path, first_in_it)
}

fn has_old_bytes(content: &[u8], puts: u64) -> bool {
    content[(2 + puts as usize + 1) * PAGE_BYTES..].iter().any(|&byte| byte != 0)
}

#[test]
fn a_reused_segment_ends_where_its_new_batches_end() {
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    let (shard, path, first) = reusing(&disk, &mut sorted, 2);
    assert!(has_old_bytes(&disk.content(&path), 2), "the file was used before");
    let last = shard.recovered.store.last_lsn();
    drop(shard);
    let mut shard = Shard::open(&disk, &mut sorted, small_options()).expect("reopened");
    let report = &shard.recovered.report;
    assert_eq!((report.torn_tail.clone(), report.has_lost(), shard.recovered.store.last_lsn()), (None, false, last));
    for key in 0..first + 2 {
        assert_eq!(shard.get(&sorted, key), Some(object(key)), "key {key}");
    }
}

#[test]
fn a_torn_batch_in_a_reused_segment_is_cut_and_said() {
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    let (shard, path, first) = reusing(&disk, &mut sorted, 3);
    drop(shard);
    disk.spoil(&path, |bytes| bytes[4 * PAGE_BYTES + 200] ^= 1);
    let mut shard = Shard::open(&disk, &mut sorted, small_options()).expect("reopened");
    let (named, offset, _) = shard.recovered.report.torn_tail.clone().expect("reported");
    assert_eq!((named, offset), (path, 4 * PAGE_BYTES as u64));
    assert_eq!((shard.get(&sorted, first + 1), shard.get(&sorted, first + 2)), (Some(object(first + 1)), None));
}

#[test]
fn rot_in_the_middle_of_a_reused_segment_is_no_torn_end() {
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    let (shard, path, first) = reusing(&disk, &mut sorted, 3);
    drop(shard);
    // A zeroed page looks like the end of the log, except that a batch follows it.
    disk.spoil(&path, |bytes| bytes[3 * PAGE_BYTES..4 * PAGE_BYTES].fill(0));
    let mut shard = Shard::open(&disk, &mut sorted, small_options()).expect("reopened");
    assert!(shard.recovered.report.has_lost());
    assert!(matches!(shard.look(&sorted, first + 1), Seen::Unreadable), "lost, and not denied");
    assert_eq!(shard.get(&sorted, first + 2), Some(object(first + 2)));
}

#[test]
fn a_segment_that_gave_trouble_is_never_reused() -> Result<(), StorageError> {
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    let mut shard = Shard::open(&disk, &mut sorted, small_options())?;
    shard.put(0, object(0))?;
    disk.fail(1, ErrorKind::Other); // The write passes, its sync does not.
    shard.put(1, object(1)).expect_err("refused");
    drop(shard);
    let mut shard = Shard::open(&disk, &mut sorted, small_options())?;
    shard.put(2, object(2))?;
    shard.checkpoint(&mut sorted)?;
    assert!(!disk.paths().contains(&"wal/spare".to_owned()), "{:?}", disk.paths());
    Ok(())
}

#[test]
fn the_first_segment_after_each_start_is_short_and_never_reused() -> Result<(), StorageError> {
    const STANDARD_BYTES: u64 = 2 * FIRST_SEGMENT_BYTES;
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    let options = || {
        let store = StoreLimits { memtable_bytes_max: 16 << 20, log_bytes_max: 64 << 20, ..small_options().store };
        RecoverOptions { store, wal: WalLimits { segment_bytes: STANDARD_BYTES, reserve_bytes: 0 }, ..small_options() }
    };
    let sizes = || -> Vec<u64> {
        let files = disk.paths().into_iter().filter(|path| path.starts_with("wal/"));
        files.map(|path| disk.content(&path).len() as u64).collect()
    };
    let (mut shard, large) = (Shard::open(&disk, &mut sorted, options())?, |key: u64| object(key).repeat(1000));
    shard.put(0, large(0))?;
    assert_eq!(sizes(), [FIRST_SEGMENT_BYTES]);
    (1..16).try_for_each(|key| shard.put(key, large(key)).map(drop))?;
    assert_eq!(sizes(), [FIRST_SEGMENT_BYTES, STANDARD_BYTES]);
    shard.checkpoint(&mut sorted)?;
    assert_eq!(sizes(), [STANDARD_BYTES]);
    shard.put(16, large(16))?;
    drop(shard);

    let mut shard = Shard::open(&disk, &mut sorted, options())?;
    shard.put(17, large(17))?;
    assert_eq!(sizes(), [STANDARD_BYTES, FIRST_SEGMENT_BYTES]);
    assert!((0..18).all(|key| shard.get(&sorted, key) == Some(large(key))));
    Ok(())
}
