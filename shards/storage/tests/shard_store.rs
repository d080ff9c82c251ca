//! The in-memory state of a shard, and the lookups that it can answer. `scan.rs` tests that reads return the newest
//! object in any interleaving.

use crate::support::{begin_fill, drop_range};
use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::BulkChange;
use rondo_storage::limits::{RETIRED_ENTRIES, WOUNDS_MAX};
use rondo_storage::{
    LogRecord, Lsn, MemorySortedStore, ReadResult, ShardStore, SortedStore, SortedStoreError, StoreAnswer, StoreLimits,
    StoreRequest, StoreWorker, Stored, Wound, WoundCause,
};
use std::ops::Range;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_128;

const LIMITS: StoreLimits = StoreLimits {
    memtable_bytes_max: 8 * 1024,
    cache_bytes_max: 16 * 1024,
    log_bytes_max: 1 << 20,
    pending_bytes_max: 64 * 1024,
};

fn append(store: &mut ShardStore, key: u8, object: Bytes) -> Lsn {
    let lsn = store.last_lsn().next();
    store.append(lsn, LogRecord::Object { token: token(key), routed: &[key], object });
    lsn
}

/// Two keys share a token.
fn token(key: u8) -> Token {
    Token(u128::from(key / 2))
}

fn commit(store: &mut ShardStore) {
    while let Some(batch) = store.take_batch() {
        store.committed(batch.last_lsn());
    }
}

#[test]
fn absent_is_said_only_when_it_is_known() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(9), 0, false);
    assert_eq!(store.lookup(Token(1), b"k"), None);
    assert_eq!(store.loaded(Token(1), b"k", Ok(None)), ReadResult::Absent { is_doubtful: false });
    assert_eq!(store.lookup(Token(1), b"k"), Some(ReadResult::Absent { is_doubtful: false }));
    assert_eq!(store.lookup(Token(1), b"other"), None, "another key of the same token");
}

#[test]
fn a_checkpointed_memtable_answers_nothing_after_a_drop_and_is_freed_in_steps() {
    let mut store = ShardStore::new(StoreLimits::default(), 8, Lsn(0), 0, false);
    for key in 0..5 * RETIRED_ENTRIES as u128 / 2 {
        let record = LogRecord::Object { token: Token(key), routed: b"k", object: Bytes::from_static(b"object") };
        store.append(store.last_lsn().next(), record);
    }
    commit(&mut store);
    let lsn = store.freeze().expect("it is durable").last_lsn();
    store.checkpointed(lsn);
    let mut bytes = vec![store.stats().memtable_frozen_bytes];
    assert!(store.lookup(Token(1), b"k").is_some());
    drop_range(&mut store, TokenRange::ALL);
    assert_eq!((store.lookup(Token(1), b"k"), store.stats().memtable_frozen_bytes), (None, bytes[0]));
    while store.resize_cache(usize::MAX) {
        bytes.push(store.stats().memtable_frozen_bytes);
    }
    assert!(bytes.len() == 4 && bytes.is_sorted_by(|one, next| next < one) && bytes[3] == 0, "{bytes:?}");
    assert_eq!(store.lookup(Token(1), b"k"), None);
}

#[test]
fn an_answer_from_the_disk_does_not_hide_what_was_written_meanwhile() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(9), 0, false);
    assert_eq!(store.lookup(Token(0), &[1]), None);
    let lsn = append(&mut store, 1, Bytes::from_static(b"new"));
    let unreadable = Err(SortedStoreError::Unreadable { what: "rotted".to_owned() });
    let delivered = store.loaded(Token(0), &[1], Ok(Some(Stored { object: Bytes::from_static(b"old"), lsn: Lsn(1) })));
    assert_eq!(delivered, ReadResult::Object { object: Bytes::from_static(b"new"), lsn, is_doubtful: false });
    assert_eq!(store.loaded(Token(0), &[1], unreadable), delivered, "a write heals a damaged object");
}

#[test]
fn no_read_returns_an_object_that_was_not_checked() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(9), 0, false);
    store.check_objects(|object| object.starts_with(b"good"));
    let (good, bad) = (Bytes::from_static(b"good"), Bytes::from_static(b"bad"));
    let lsn = append(&mut store, 1, good.clone());
    append(&mut store, 2, bad.clone());
    for _ in 0..2 {
        assert!(matches!(store.in_memory(token(1), &[1]), Some(ReadResult::Object { lsn: found, .. }) if found == lsn));
        assert_eq!(store.lookup(token(2), &[2]), Some(ReadResult::Unreadable));
    }
    let found = |object: &Bytes| Ok(Some(Stored { object: object.clone(), lsn: Lsn(1) }));
    assert_eq!(store.loaded(Token(7), b"k", found(&bad)), ReadResult::Unreadable);
    assert_eq!(store.lookup(Token(7), b"k"), None, "it is not in the cache");
    assert!(matches!(store.loaded(Token(7), b"k", found(&good)), ReadResult::Object { .. }));
    assert!(matches!(store.in_memory(Token(7), b"k"), Some(ReadResult::Object { lsn: Lsn(0), .. })));
    // An object that replaces a checked one is checked itself.
    append(&mut store, 1, bad);
    assert_eq!(store.in_memory(token(1), &[1]), Some(ReadResult::Unreadable));
}

#[test]
fn a_checkpoint_waits_until_the_log_has_all_of_it() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(0), 0, true);
    append(&mut store, 1, Bytes::from_static(b"object"));
    assert!(store.freeze().is_none() && !store.checkpoint_due(), "the sorted store would run ahead of the log");
    append(&mut store, 2, Bytes::from_static(b"later"));
    let batch = store.take_batch().expect("two records");
    assert_eq!((batch.first_lsn(), batch.last_lsn()), (Lsn(1), Lsn(2)));
    store.committed(batch.last_lsn());
    assert!(store.checkpoint_due());
    let frozen = store.freeze().expect("durable");
    assert_eq!((frozen.last_lsn(), frozen.len()), (Lsn(1), 1));
}

#[test]
fn a_full_table_behind_a_slow_checkpoint_is_overload_and_ends_with_it() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(0), 0, true);
    let fill = |store: &mut ShardStore| {
        (0..12).for_each(|key| {
            append(store, key, Bytes::from(vec![0; 600]));
        });
        commit(store);
    };
    fill(&mut store);
    assert!(store.checkpoint_due() && !store.is_overloaded());
    let frozen = store.freeze().expect("durable");
    fill(&mut store);
    assert!(store.is_overloaded() && !store.checkpoint_due() && store.freeze().is_none());
    store.checkpointed(frozen.last_lsn());
    assert!(store.checkpoint_due() && !store.is_overloaded());
}

#[test]
fn memory_does_not_hide_that_the_sorted_store_has_lost_something() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(0), 0, true);
    let upto = append(&mut store, 1, Bytes::from_static(b"object"));
    commit(&mut store);
    let frozen = store.freeze().expect("durable");
    store.checkpointed(frozen.last_lsn());
    assert!(matches!(store.lookup(token(1), &[1]), Some(ReadResult::Object { .. })), "it is still in memory");
    let (cause, what) = (WoundCause::StoreRot, "rotted".to_owned());
    store.add_wounds([Wound { from: token(1), to: token(1), upto, keys: Some(1), cause, what, found_at_unix: 0 }]);
    assert_eq!(store.lookup(token(1), &[1]), None, "the sorted store is asked");
}

#[test]
fn a_checkpoint_that_awaits_the_manifest_hides_no_loss() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(0), 0, true);
    let upto = append(&mut store, 1, Bytes::from_static(b"object"));
    commit(&mut store);
    store.freeze().expect("durable");
    store.checkpoint_written();
    let (cause, what) = (WoundCause::StoreRot, "rotted".to_owned());
    store.add_wounds([Wound { from: token(1), to: token(1), upto, keys: Some(1), cause, what, found_at_unix: 0 }]);
    assert_eq!(store.lookup(token(1), &[1]), None, "the sorted store is asked");
    append(&mut store, 2, Bytes::from_static(b"later"));
    commit(&mut store);
    assert!(store.awaits_manifest() && store.freeze().is_none(), "the checkpoint has not ended");
    store.checkpointed(upto);
    assert_eq!(store.lookup(token(1), &[1]), None);
    assert!(store.freeze().is_some());
}

#[test]
fn what_is_queued_for_the_log_has_a_bound() {
    let mut store = ShardStore::new(StoreLimits { memtable_bytes_max: 1 << 20, ..LIMITS }, 8, Lsn(0), 0, true);
    while !store.is_overloaded() {
        append(&mut store, 1, Bytes::from(vec![0; 1000]));
    }
    assert!(store.stats().pending_bytes <= LIMITS.pending_bytes_max as u64 + 2000);
    commit(&mut store);
    assert!(!store.is_overloaded());
}

#[test]
fn what_was_read_since_it_was_written_settles_into_the_cache_with_the_next_appends() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(0), 0, true);
    (0..8).for_each(|key| {
        append(&mut store, key, Bytes::from(vec![key; 600]));
    });
    assert!(store.lookup(token(3), &[3]).is_some());
    commit(&mut store);
    let frozen = store.freeze().expect("durable");
    let upto = frozen.last_lsn();
    drop(frozen);
    store.checkpointed(upto);
    append(&mut store, 99, Bytes::from_static(b"x"));
    append(&mut store, 99, Bytes::from_static(b"y"));
    assert_eq!(store.stats().memtable_frozen_bytes, 0);
    let expected = Some(ReadResult::Object { object: Bytes::from(vec![3; 600]), lsn: Lsn(0), is_doubtful: false });
    assert_eq!(store.lookup(token(3), &[3]), expected);
    assert_eq!(store.lookup(token(4), &[4]), None, "nobody has asked for it: the sorted store has it");
}

#[test]
fn a_lost_key_is_not_answered_from_the_cache_however_many_are_lost() {
    let lost = |token: Token| Wound {
        from: token,
        to: token,
        upto: Lsn(1),
        keys: Some(1),
        cause: WoundCause::StoreRot,
        what: String::new(),
        found_at_unix: 0,
    };
    let mut store = ShardStore::new(LIMITS, 8, Lsn(1), 0, false);
    store.add_wounds((0..WOUNDS_MAX as u128).map(|place| lost(Token(1000 + 10 * place))));
    let found = || Ok(Some(Stored { object: Bytes::from_static(b"old"), lsn: Lsn(1) }));
    assert!(matches!(store.loaded(Token(7), b"k", found()), ReadResult::Object { .. }));
    assert!(matches!(store.lookup(Token(7), b"k"), Some(ReadResult::Object { .. })), "it is in the cache");
    store.add_wounds([lost(Token(7))]);
    assert_eq!(store.lookup(Token(7), b"k"), None);
    let doubtful = ReadResult::Object { object: Bytes::from_static(b"old"), lsn: Lsn(0), is_doubtful: true };
    assert_eq!(store.loaded(Token(7), b"k", found()), doubtful);
    assert_eq!(store.lookup(Token(7), b"k"), None, "what is doubtful is not cached");
    assert_eq!(store.loaded(Token(1000), b"k", Ok(None)), ReadResult::Absent { is_doubtful: true });
    let lsn = append(&mut store, 14, Bytes::from_static(b"new"));
    let written = store.lookup(Token(7), &[14]);
    assert!(matches!(written, Some(ReadResult::Object { is_doubtful: false, lsn: found, .. }) if found == lsn));
    store.clear_wounds(false, true);
    assert!(matches!(store.loaded(Token(7), b"k", found()), ReadResult::Object { is_doubtful: false, .. }));
}

/// Runs the worker until it answers the request, and installs each new filter in the store.
fn answer(store: &mut ShardStore, worker: &mut StoreWorker, request: StoreRequest) -> StoreAnswer {
    worker.ask(request);
    loop {
        worker.step(Duration::ZERO);
        if let Some(task) = worker.take_task() {
            worker.task_done(task(), Duration::ZERO);
        }
        match worker.take_answer() {
            Some(StoreAnswer::Filter(filter)) => store.take_filter(filter),
            Some(answer) => return answer,
            None => {}
        }
    }
}

/// Puts keys with evenly distributed tokens, and checkpoints them.
fn put_all(store: &mut ShardStore, worker: &mut StoreWorker, keys: Range<u32>) {
    for key in keys {
        let object = Bytes::from_static(b"object");
        let record = LogRecord::Object { token: spread(key), routed: &key.to_le_bytes(), object };
        store.append(store.last_lsn().next(), record);
    }
    commit(store);
    let table = store.freeze().expect("durable");
    let StoreAnswer::Applied(table) = answer(store, worker, StoreRequest::Checkpoint(table)) else {
        panic!("not applied")
    };
    store.checkpointed(table.last_lsn());
}

fn spread(key: u32) -> Token {
    Token(xxh3_128(&key.to_le_bytes()))
}

#[test]
fn the_filter_denies_no_key_that_left_memory_and_most_strangers() {
    let limits = StoreLimits { cache_bytes_max: 0, memtable_bytes_max: 1 << 20, ..LIMITS };
    let mut worker = StoreWorker::new(Box::new(MemorySortedStore::new()));
    let mut store = ShardStore::new(limits, 8, Lsn(0), 0, false);
    assert_eq!(store.lookup(Token::MAX, b"stranger"), None, "nothing is known of the store yet");
    let mut keys = 0;
    for _ in 0..5 {
        put_all(&mut store, &mut worker, keys..keys + 700);
        keys += 700;
    }
    // These puts evict the previous table from memory.
    put_all(&mut store, &mut worker, keys..keys + 700);
    let mut found = |key| store.lookup(spread(key), &key.to_le_bytes());
    assert!((0..keys).all(|key| found(key).is_none()), "it is there, and no longer in memory");
    let denied = (keys + 700..keys + 1_700).filter(|&key| found(key).is_some()).count();
    assert!(980 <= denied, "{denied} strangers of 1000 ask no disk");
}

#[test]
fn only_the_sorted_store_can_tell_of_keys_on_their_way_past_the_log() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(0), 0, false);
    let nothing = MemorySortedStore::new().filter();
    store.take_filter(nothing.clone());
    let find = |store: &mut ShardStore| store.lookup(spread(7), b"given");
    assert_eq!(find(&mut store), Some(ReadResult::Absent { is_doubtful: false }));
    begin_fill(&mut store, TokenRange::single(spread(7)));
    assert_eq!(find(&mut store), None);
    store.take_filter(nothing);
    assert_eq!(find(&mut store), None, "a merge has ended, and they are still on their way");
}

#[test]
fn only_deletes_make_an_early_checkpoint_due_and_never_beside_another_one() {
    let (disk, mut sorted) = (crate::support::traced::TracedDisk::default(), rondo_storage::MemorySortedStore::new());
    let mut shard = crate::support::Shard::open(&disk, &mut sorted, crate::support::small_options()).expect("fresh");
    shard.put(1, b"one".to_vec()).expect("written");
    assert!(shard.recovered.store.flush_deletes() && !shard.recovered.store.checkpoint_due());
    let frozen = shard.recovered.store.freeze().expect("a table");
    shard.remove(1);
    shard.commit().expect("written");
    let store = &mut shard.recovered.store;
    assert!(!store.flush_deletes() && !store.is_overloaded());
    store.checkpointed(frozen.last_lsn());
    assert!(store.flush_deletes() && store.checkpoint_due());
}

#[test]
fn a_cached_tombstone_that_was_purged_does_not_hide_a_filled_value() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(9), 0, false);
    let tombstone = Stored { object: Bytes::copy_from_slice(&rondo_storage::testing::purged_at(5)), lsn: Lsn(9) };
    store.loaded(Token(1), b"k", Ok(Some(tombstone)));
    begin_fill(&mut store, TokenRange::ALL);
    store.end_change();
    assert_eq!(store.lookup(Token(1), b"k"), None, "the sorted store is asked");
}

#[test]
fn a_drop_waits_for_the_checkpoint_before_it_and_comes_before_the_next_one() {
    let mut store = ShardStore::new(LIMITS, 8, Lsn(0), 0, false);
    let upto = append(&mut store, 1, Bytes::from_static(b"object"));
    commit(&mut store);
    store.freeze().expect("durable");
    store.queue_change(BulkChange::Drop { ranges: vec![TokenRange::ALL], upto });
    assert!(store.take_change().is_none());
    store.checkpoint_written();
    assert!(store.take_change().is_none(), "a start would still replay the key");
    store.checkpointed(upto);

    append(&mut store, 2, Bytes::from_static(b"later"));
    commit(&mut store);
    assert!(store.freeze().is_none() && store.take_change().is_some() && store.freeze().is_none());
    store.end_change();
    assert_eq!(store.lookup(token(1), &[1]), None);
    assert!(store.checkpoint_due() && store.freeze().is_some() && store.lookup(token(2), &[2]).is_some());
}
