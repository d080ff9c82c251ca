//! The contract of `SortedStore`, checked for every implementation.

use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::sorted_store::ScanEntry;
use rondo_storage::testing::import_of;
use rondo_storage::testing::table_of;
use rondo_storage::{Lsn, MemorySortedStore, PageLimits, SortedEntry, SortedStore, write_checkpoint};
use xxhash_rust::xxh3::xxh3_64;

use crate::engines::{Home, all_entries, checkpoint, get, large, put};

const PAGE_OF_TWO: PageLimits = PageLimits { entries_max: 2, bytes_max: 1 << 20 };

/// Runs a scenario on each engine, and on the in-memory store.
fn on_each_store(story: fn(&mut dyn SortedStore)) {
    story(&mut MemorySortedStore::new());
    on_each_engine(|home| story(&mut *home.open()));
}

/// Runs a scenario on each on-disk store.
fn on_each_engine(story: impl Fn(&Home)) {
    Home::all().for_each(|home| story(&home));
}

#[test]
fn the_last_object_of_a_key_is_the_one_that_is_found() {
    on_each_store(|store| {
        put(store, 1, Token(7), "a", b"one");
        put(store, 2, Token(7), "b", b"two");
        put(store, 3, Token(7), "a", b"three");
        assert_eq!(get(store, Token(7), "a").as_deref(), Some(&b"three"[..]));
        assert_eq!(get(store, Token(7), "b").as_deref(), Some(&b"two"[..]));
        assert_eq!((get(store, Token(7), "c"), get(store, Token(8), "a")), (None, None));
        let stored = store.get(Token(7), b"a").expect("readable").expect("there");
        assert_eq!(stored.lsn, Lsn(3), "an object remembers its record");
    });
}

#[test]
fn what_comes_past_the_log_fills_and_replaces_nothing() {
    on_each_store(|store| {
        put(store, 1, Token(7), "kept", b"own");
        put(store, 2, Token(7), "removed", b"own");
        let removed = SortedEntry { token: Token(7), routed: b"removed", object: None, lsn: Lsn(3) };
        write_checkpoint(store, &table_of([removed], Lsn(3))).expect("written");
        let object = Bytes::from_static(b"given");
        let given = |routed: &'static str| SortedEntry {
            token: Token(7),
            routed: routed.as_bytes(),
            object: Some(&object),
            lsn: Lsn(0),
        };
        store.import(import_of(&table_of(["removed", "new", "kept"].map(given), Lsn(0))))().expect("taken in");
        let found = ["kept", "new"].map(|key| get(store, Token(7), key).expect("there"));
        assert_eq!(found, [&b"own"[..], b"given"]);
        assert_eq!(store.durable_upto().expect("known"), Lsn(3), "the log goes on where it was");
    });
}

#[test]
fn objects_of_every_size_replace_each_other() {
    on_each_store(|store| {
        let sizes = [0, 1, 4095, 4096, 4097, 8192, 100_000, 1 << 20, 10, 8 << 20, 5000, 3];
        for (lsn, bytes) in sizes.into_iter().enumerate() {
            let (lsn, object) = (lsn as u64 + 1, large(lsn as u8, bytes));
            put(store, lsn, Token(1), "key", &object);
            put(store, lsn, Token(1), "key", &object); // A repeated checkpoint.
            assert!(get(store, Token(1), "key") == Some(object), "{bytes} bytes");
        }
    });
}

#[test]
fn a_scan_goes_in_ring_order_page_by_page_and_stops_at_its_last_token() {
    on_each_store(|store| {
        for token in [9, 3, u128::MAX, 1, 4].map(Token) {
            put(store, 1, token, "x", &token.0.to_le_bytes());
            put(store, 2, token, "y", &large(1, 9000));
        }
        let (mut from, mut seen) = (Token(3), Vec::new());
        loop {
            let page = store.scan(TokenRange { first: from, last: Token(9) }, PAGE_OF_TWO, true).expect("scanned");
            assert!(page.entries.len() == 2 && page.unreadable.is_empty() && page.gaps.is_empty());
            seen.extend(
                page.entries
                    .into_iter()
                    .map(|entry| (entry.token, entry.routed[0], entry.object.map_or(0, |object| object.len()))),
            );
            let Some(next) = page.next else { break };
            from = next;
        }
        let expected = [3, 4, 9].map(Token).map(|token| [(token, b'x', 16), (token, b'y', 9000)]).concat();
        assert_eq!(seen, expected);
        assert_eq!(all_entries(store).len(), 10, "nothing but what was put, whatever the store notes for itself");
        let three =
            store.scan(TokenRange::ALL, PageLimits { entries_max: 3, bytes_max: 1 << 20 }, true).expect("scanned");
        assert_eq!(
            (three.entries.len(), three.next),
            (4, Some(Token(4))),
            "no page ends between two keys of one token"
        );
        let limits = PageLimits { entries_max: 100, bytes_max: 1 << 20 };
        let digests = store.scan(TokenRange::ALL, limits, false).expect("scanned").entries;
        let without_objects = all_entries(store).into_iter().map(|entry| {
            assert_eq!(entry.digest, entry.object.as_deref().map(xxh3_64));
            ScanEntry { object: None, ..entry }
        });
        assert_eq!(digests, without_objects.collect::<Vec<_>>());
    });
}

/// A history of the store's model has objects of only one size, and none of a megabyte.
#[test]
fn runs_with_objects_of_mixed_sizes_are_read_whole_at_any_page_size() {
    const SIZES: [usize; 7] = [0, 150, 1000, 4095, 4200, 70_000, 1 << 20];
    let object = |key: u64, round: u64| large((key + 21 * round) as u8, SIZES[(key + round) as usize % SIZES.len()]);
    // Each round overwrites the first keys of the one before.
    let expected: Vec<Vec<u8>> = (0..21).map(|key| object(key, 2 - key / 7)).collect();
    for home in Home::all() {
        let mut store = home.open();
        for round in 0..3 {
            let table = checkpoint(21 * round, 21 - 7 * round, |key| object(key, round));
            write_checkpoint(&mut *store, &table).expect("written");
        }
        drop(store);
        let store = home.open();
        for (token, object) in (0..).map(Token).zip(&expected) {
            assert!(get(&*store, token, "key").as_ref() == Some(object), "{token:x}");
        }
        for bytes_max in [1, 5000, 100_000, 4 << 20] {
            let (mut next, mut found) = (Some(Token::MIN), Vec::new());
            while let Some(first) = next {
                let limits = PageLimits { entries_max: 10, bytes_max };
                let page = store.scan(TokenRange { first, last: Token::MAX }, limits, true).expect("scanned");
                assert!(page.unreadable.is_empty() && page.gaps.is_empty());
                found.extend(page.entries.into_iter().filter_map(|entry| entry.object));
                next = page.next;
            }
            assert!(found == expected, "pages of {bytes_max} bytes");
        }
    }
}

#[test]
fn reads_go_on_while_a_flush_is_under_way() {
    on_each_engine(|home| {
        let mut store = home.open();
        let round = |round: u8| checkpoint(500 * u64::from(round), 500, |key| large(key as u8 ^ round, 2000));
        write_checkpoint(&mut *store, &round(0)).expect("written");
        let flushing = std::thread::spawn(store.checkpoint(&round(1)));
        let mut reads = 0u64;
        while !flushing.is_finished() || reads < 500 {
            let key = reads % 500;
            let found = get(&*store, Token(u128::from(key)), "key");
            let versions = [0, 1].map(|round| Some(large(key as u8 ^ round, 2000)));
            assert!(versions.contains(&found), "{}", home.engine);
            reads += 1;
        }
        flushing.join().expect("no panic").expect("flushed");
        assert_eq!(store.durable_upto().expect("a note"), Lsn(1000));
        assert_eq!(get(&*store, Token(7), "key"), Some(large(7 ^ 1, 2000)));
    });
}

#[test]
fn what_was_flushed_is_there_after_a_restart_with_its_note() {
    on_each_engine(|home| {
        let mut store = home.open();
        assert_eq!(store.durable_upto().expect("readable"), Lsn(0));
        put(&mut *store, 1, Token(1), "small", b"object");
        put(&mut *store, 2, Token(2), "large", &large(9, 300_000));
        drop(store);
        let store = home.open();
        assert_eq!(store.durable_upto().expect("readable"), Lsn(2), "{}", home.engine);
        assert_eq!(get(&*store, Token(1), "small").as_deref(), Some(&b"object"[..]));
        assert!(get(&*store, Token(2), "large") == Some(large(9, 300_000)));
    });
}

#[test]
fn a_store_weighs_what_it_holds_and_says_what_it_wrote() {
    on_each_engine(|home| {
        let mut store = home.open();
        let table = checkpoint(0, 200, |key| large(key as u8, 10_000));
        write_checkpoint(&mut *store, &table).expect("written");
        let sizes = store.sizes();
        assert!(sizes.disk_bytes >= 2_000_000, "{}: {sizes:?}", home.engine);
        assert!(sizes.live_bytes == 0 || sizes.live_bytes >= 1_900_000, "{}: {sizes:?}", home.engine);
    });
}
