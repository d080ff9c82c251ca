//! Golden files of a shard: the exact bytes that this version writes and must continue to read.
//!
//! To regenerate them for a new format version (the old ones stay, under their own names):
//! `RONDO_GOLDEN=write cargo test -p rondo-storage --test storage golden::`.

use crate::support::power_cut::Change;
use bytes::Bytes;
use rondo_protocol::ring::Token;
use rondo_storage::testing::table_of;
use rondo_storage::{LogRecord, Lsn, MemorySortedStore, RunStore, SortedEntry, SortedStore, write_checkpoint};

use crate::support::golden::{from_text, golden, to_text};
use crate::support::traced::TracedDisk;
use crate::support::{Seen, Shard, small_options};

const SEGMENT: &str = "wal/0000000000000001.log";

/// A log with three batches: two objects and a clock bound; a larger object; and the removal of the second one.
fn written() -> TracedDisk {
    let (disk, mut sorted) = (TracedDisk::default(), MemorySortedStore::new());
    let mut shard = Shard::open(&disk, &mut sorted, small_options()).expect("fresh");
    shard.append(1, b"one".to_vec());
    shard.append(2, vec![0xAB; 40]);
    let lsn = shard.recovered.store.last_lsn().next();
    shard.recovered.store.append(lsn, LogRecord::HlcBound(0x0102_0304_0506_0708));
    shard.commit().expect("written");
    shard.put(3, vec![0xCD; 5000]).expect("written");
    shard.remove(2);
    shard.commit().expect("written");
    shard.seal().expect("sealed");
    disk
}

/// The same log after recovery from two corruptions: one in an object, and one in the directory of a batch.
fn wounded() -> TracedDisk {
    let disk = written();
    disk.spoil(SEGMENT, |bytes| {
        bytes[2 * 4096 + 32 + 3 * 32 + 6] ^= 1;
        bytes[3 * 4096 + 40] ^= 1;
    });
    Shard::open(&disk, &mut MemorySortedStore::new(), small_options()).expect("salvaged");
    disk
}

/// The files beside a run with three keys, and a later run that replaces one of them.
fn beside_runs() -> TracedDisk {
    let disk = TracedDisk::default();
    let mut store = RunStore::on(disk.clone()).expect("opened");
    for (upto, keys) in [(3, 0..3), (4, 1..2)] {
        let object = Bytes::from_static(b"object");
        let entry = |key: u128| SortedEntry {
            token: Token(key << 125 | key << 40 | key),
            routed: b"key",
            object: Some(&object),
            lsn: Lsn(upto),
        };
        write_checkpoint(&mut store, &table_of(keys.map(entry), Lsn(upto))).expect("written");
    }
    store.compact().expect("counted");
    disk
}

/// The files of a store that has a backup, and has then purged a key and dropped a range.
fn journaled() -> TracedDisk {
    let disk = beside_runs();
    let limits = rondo_storage::RunLimits { runs_merged: 3, ..Default::default() };
    let mut store = RunStore::with_limits(disk.clone(), limits, usize::MAX).expect("opened");
    rondo_storage::testing::BackupChain::default().back_up(&store, &TracedDisk::default()).expect("copied");
    let removal = SortedEntry { token: Token(0), routed: b"key", object: None, lsn: Lsn(5) };
    write_checkpoint(&mut store, &table_of([removal], Lsn(5))).expect("written");
    store.compact().expect("merged");
    store.drop_ranges(&[rondo_protocol::ring::TokenRange::new(1 << 126, u128::MAX)])().expect("dropped");
    disk
}

#[test]
fn the_files_of_the_journal_are_written_as_they_were() {
    let disk = journaled();
    let find = |prefix: &str| {
        let found = disk.paths().into_iter().find(|path| path.starts_with(prefix));
        found.unwrap_or_else(|| panic!("no {prefix} in {:?}", disk.paths()))
    };
    for (name, prefix) in [("journal-v1.hex", "journal"), ("lsns-v1.hex", "lsns-")] {
        let bytes = disk.content(&find(prefix));
        assert_eq!(to_text(&golden(name, &bytes)), to_text(&bytes), "{name}");
    }
    assert_eq!(find("bookmark-"), "bookmark-0000000000000000-0000000000000004");
    assert!(disk.content(&find("purged-")).starts_with(b"RONDORUN"));
}

#[test]
fn the_files_are_written_as_they_were() {
    let (disk, hurt) = (written(), wounded());
    let beside = beside_runs();
    let files = [
        ("filter-v1.hex", beside.content("filter-00000001-00000001-00000001")),
        ("outline-v1.hex", beside.content("outline-00000001-00000001-00000001")),
        ("replaced-v1.hex", beside.content("replaced")),
        ("inventory-v1.hex", beside.content("inventory")),
        ("segment-v3.hex", disk.content(SEGMENT)),
        ("manifest-v5.hex", disk.content("manifest")),
        ("wounds-v2.hex", hurt.content("wounds")),
    ];
    for (name, bytes) in files {
        assert_eq!(to_text(&golden(name, &bytes)), to_text(&bytes), "{name}");
    }
    assert!(disk.paths().contains(&"has-0000000000005eee-0000000000000001".to_owned()), "{:?}", disk.paths());
    assert_eq!(disk.content("manifest"), disk.content("manifest.copy"));
    assert_eq!(hurt.content("wounds"), hurt.content("wounds.copy"));
}

/// A file that cannot be decoded would be rewritten, which the test detects.
#[test]
fn the_files_beside_runs_are_read_as_they_were_written() {
    let disk = beside_runs();
    let changes = |disk: &TracedDisk| {
        // Each start syncs the directories, which changes no file.
        let before = disk.trace_len();
        RunStore::on(disk.clone()).expect("opened").compact().expect("nothing to do");
        disk.trace()[before..].iter().filter(|change| !matches!(change, Change::SyncDir { .. })).count()
    };
    assert_eq!(changes(&disk), 0);
    for (name, golden_name) in [
        ("filter-00000001-00000001-00000001", "filter-v1.hex"),
        ("outline-00000001-00000001-00000001", "outline-v1.hex"),
        ("replaced", "replaced-v1.hex"),
        ("inventory", "inventory-v1.hex"),
    ] {
        disk.put_file(name, &golden(golden_name, &disk.content(name)));
        assert_eq!(changes(&disk), 0, "{name}");
        disk.spoil(name, |bytes| bytes[40] ^= 1);
        assert_ne!(changes(&disk), 0, "{name}");
    }
}

#[test]
fn the_files_of_this_version_are_read_as_what_they_say() {
    let disk = TracedDisk::default();
    disk.put_file(SEGMENT, &golden("segment-v3.hex", &written().content(SEGMENT)));
    disk.put_file("manifest", &golden("manifest-v5.hex", &written().content("manifest")));
    let mut sorted = MemorySortedStore::new();
    let mut shard = Shard::open(&disk, &mut sorted, small_options()).expect("opened");
    let objects = [1, 2, 3, 4].map(|key| shard.look(&sorted, key));
    let [one, three] = [b"one".to_vec(), vec![0xCD; 5000]].map(Seen::Object);
    assert_eq!(objects, [one, Seen::Absent, three, Seen::Absent]);
    assert_eq!((shard.recovered.store.hlc_bound(), shard.recovered.store.last_lsn().0), (0x0102_0304_0506_0708, 5));
    let manifest = &shard.recovered.manifest;
    assert_eq!(manifest.shard, 3);
    assert_eq!((manifest.end.0, manifest.is_sealed, manifest.is_wounded), (5, true, false));

    let hurt = TracedDisk::default();
    hurt.put_file("manifest", &wounded().content("manifest"));
    // It differs from `wounds-v2.hex` only in the description of a wound, which is free text.
    hurt.put_file("wounds", &from_text(include_str!("golden/wounds-v2-0.2.0.hex")));
    let mut sorted = MemorySortedStore::new();
    let nothing = rondo_storage::testing::table_of([], rondo_storage::Lsn(5));
    rondo_storage::write_checkpoint(&mut sorted, &nothing).expect("memory");
    let shard = Shard::open(&hurt, &mut sorted, small_options()).expect("opened");
    let wounds: Vec<_> = shard.recovered.store.wounds().iter().cloned().collect();
    let said: Vec<_> = wounds.iter().map(|wound| (wound.from, wound.to, wound.upto.0, wound.keys)).collect();
    assert_eq!(said, [(Token(0), Token(0), 1, Some(1)), (Token::MIN, Token::MAX, 4, None)]);
    assert!(wounds[1].what.contains("1 records, lsn 4 to 4"), "{}", wounds[1].what);
    assert_eq!(wounds[0].found_at_unix, 1_800_000_000);
}
