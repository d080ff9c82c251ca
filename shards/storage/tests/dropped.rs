//! The keys of a dropped keyspace stay away when the run with their removals is lost.

use crate::engines::{cold_get, large};
use crate::support::traced::TracedDisk;
use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::testing::{export_of, import_at, table_of};
use rondo_storage::{Compacted, MemorySortedStore, PageLimits, RunStore, SortedEntry, SortedStore, write_checkpoint};
use std::io;

const OLD: &[u8] = b"\x05\0cartsold";
const NEW: &[u8] = b"\x05\0cartsnew";
const OTHER: &[u8] = b"\x04\0cartsold";

fn write(store: &mut dyn SortedStore, keys: &[&'static [u8]], exists: bool) {
    let (lsn, object) = (store.durable_upto().expect("readable").next(), Bytes::from(large(1, 100)));
    let object = exists.then_some(&object);
    let entries = keys.iter().map(|routed| SortedEntry { token: Token::of_routed(routed), routed, object, lsn });
    write_checkpoint(store, &table_of(entries, lsn)).expect("written");
}

/// Imports a key, and returns the tokens that the store reports as hidden.
fn fill(store: &mut dyn SortedStore, key: &'static [u8]) -> Vec<Token> {
    let mut source = MemorySortedStore::new();
    write(&mut source, &[key], true);
    let page = source.export(&export_of(TokenRange::ALL, usize::MAX)).expect("readable");
    let import = import_at(page.records, TokenRange::single(Token::of_routed(key)));
    let outcome = import.outcome.clone();
    store.import(import)().expect("imported");
    outcome.take().hidden
}

/// The keys that exist. All ways to read must agree.
fn keys_of(store: &dyn SortedStore) -> Vec<&'static [u8]> {
    let limits = PageLimits { entries_max: usize::MAX, bytes_max: usize::MAX };
    let page = store.scan(TokenRange::ALL, limits, true).expect("readable");
    let exists = |routed: &&[u8]| {
        let token = Token::of_routed(routed);
        let is_listed = page.entries.iter().any(|entry| entry.token == token && entry.digest.is_some());
        let exported = store.export(&export_of(TokenRange::single(token), usize::MAX)).expect("readable");
        assert_eq!(exported.records.records.is_empty(), !is_listed);
        assert_eq!(store.get(token, routed).expect("readable").is_some(), is_listed);
        assert_eq!(cold_get(store, token, routed).0.expect("readable").is_some(), is_listed);
        is_listed
    };
    [OLD, NEW, OTHER].into_iter().filter(exists).collect()
}

/// A store that has marked these keyspaces, and then lost the removal of `OLD`.
fn after_the_loss(marked: &[String]) -> RunStore<TracedDisk> {
    let disk = TracedDisk::default();
    let mut store = RunStore::on(disk.clone()).expect("opened");
    write(&mut store, &[OLD, OTHER], true);
    write(&mut store, &[OLD], false);
    store.mark_dropped(marked).expect("marked");
    drop(store);
    disk.lose("run-00000002-00000002-00000002");
    RunStore::on(disk.clone()).expect("opened").forget_losses().expect("recorded");
    RunStore::on(disk).expect("opened")
}

#[test]
fn a_lost_removal_uncovers_a_key_only_without_the_mark() {
    assert_eq!(keys_of(&after_the_loss(&[])), [OLD, OTHER]);
    let mut store = after_the_loss(&["carts".to_owned()]);
    assert_eq!(keys_of(&store), [OTHER]);
    (0..20).for_each(|_| write(&mut store, &[OTHER], true));
    store.compact().expect("merged");
    assert!(store.sizes().runs < 20, "{:?}", store.sizes());
    assert_eq!(keys_of(&store), [OTHER]);
}

#[test]
fn a_mark_hides_no_write_and_no_fill_of_the_later_keyspace() {
    let mut store = after_the_loss(&["carts".to_owned()]);
    assert_eq!(fill(&mut store, NEW), []);
    assert_eq!(keys_of(&store), [NEW, OTHER]);
    assert_eq!(fill(&mut store, OLD), [Token::of_routed(OLD)], "the caller must write an equal object too");
    write(&mut store, &[OLD], true);
    assert_eq!(keys_of(&store), [OLD, NEW, OTHER]);
}

/// A store that has removed `OLD`, and whose runs wait for a merge.
fn before_a_merge() -> (RunStore<TracedDisk>, TracedDisk) {
    let disk = TracedDisk::default();
    let mut store = RunStore::on(disk.clone()).expect("opened");
    (0..20).for_each(|_| write(&mut store, &[OLD, OTHER], true));
    write(&mut store, &[OLD], false);
    (store, disk)
}

/// Tries to mark a drop while a merge is running. Returns whether the mark and the merge have succeeded.
fn mark_during_merge(store: &mut RunStore<TracedDisk>, disk: &TracedDisk, is_full: bool) -> (bool, bool) {
    let (runs, rest_of_merge) = (store.sizes().runs, store.begin_compact_step());
    let merge = || assert_eq!(rest_of_merge().expect("merged"), Compacted::Piece);
    let is_marked = disk.interrupt(merge, || {
        if is_full {
            disk.fail(0, io::ErrorKind::StorageFull);
        }
        store.mark_dropped(&["carts".to_owned()]).is_ok()
    });
    assert_eq!(keys_of(store), [OTHER]);
    (is_marked, store.sizes().runs < runs)
}

#[test]
fn marks_discard_a_running_merge_but_never_two_in_a_row() {
    let (mut store, disk) = before_a_merge();
    assert_eq!(mark_during_merge(&mut store, &disk, false), (true, false));
    assert_eq!(mark_during_merge(&mut store, &disk, false), (false, true));
    store.mark_dropped(&["carts".to_owned()]).expect("the merge has ended");
}

#[test]
fn a_mark_that_fails_on_a_full_disk_discards_no_merge() {
    let (mut store, disk) = before_a_merge();
    assert_eq!(mark_during_merge(&mut store, &disk, true), (false, true));
}
