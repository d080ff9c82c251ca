//! The catalogue keeps the name of a damaged key, so that listings and fills do not take the damage for absence.

use bytes::Bytes;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::RangeExport;
use rondo_storage::catalogue::{CataloguedStore, MemoryHome};
use rondo_storage::limits::CatalogueLimits;
use rondo_storage::testing::{export_of, locate, table_of};
use rondo_storage::{
    Keyring, Lsn, RunStore, Scan, ShardStore, SortedEntry, SortedStore, StdDisk, StoreAnswer, StoreLimits,
    StoreRequest, StoreWorker, write_checkpoint,
};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

const DAMAGED: &[u8] = b"\x05\0smallkey";

/// Writes the keys as one run.
fn write(store: &mut dyn SortedStore, keys: &[Vec<u8>], lsn: u64) {
    let object = Bytes::from(vec![7; 100]);
    let entries = keys.iter().map(|routed| SortedEntry {
        token: Token::of_routed(routed),
        routed,
        object: Some(&object),
        lsn: Lsn(lsn),
    });
    write_checkpoint(store, &table_of(entries, Lsn(lsn))).expect("written");
}

/// A store in which a merge has met the damaged record of the only key of a small keyspace.
fn store_in(folder: &Path, has_catalogue: bool) -> StoreWorker {
    let mut store = RunStore::on(StdDisk::open(folder, &Keyring::PLAIN).expect("a disk")).expect("opened");
    write(&mut store, &[DAMAGED.to_vec()], 1);
    let (name, offset) = locate(&store, Token::of_routed(DAMAGED), DAMAGED).expect("it is stored");
    let file = std::fs::OpenOptions::new().write(true).open(folder.join(name)).expect("its run");
    file.write_all_at(b"ROT!", offset + 80).and_then(|()| file.sync_all()).expect("damaged");
    for lsn in 2..14 {
        write(&mut store, &(0..20).map(|key| format!("\x05\0large{lsn}-{key}").into_bytes()).collect::<Vec<_>>(), lsn);
    }
    store.compact().expect("merged");
    assert!(store.sizes().runs == 1 && store.get(Token::of_routed(DAMAGED), DAMAGED).is_err());
    if !has_catalogue {
        return StoreWorker::new(Box::new(store));
    }
    let limits = CatalogueLimits::with_cache(64 << 20);
    let store = CataloguedStore::open(Box::new(store), Box::new(MemoryHome::default()), limits, &Keyring::PLAIN);
    (0..20).for_each(|_| drop(store.step(0, None)));
    StoreWorker::new(Box::new(store))
}

fn answer(worker: &mut StoreWorker, request: StoreRequest) -> StoreAnswer {
    worker.ask(request);
    (0..2).for_each(|_| worker.step(Duration::ZERO));
    worker.take_answer().expect("an answer")
}

fn fill_reports_it(has_catalogue: bool) -> bool {
    let folder = tempfile::tempdir().expect("a folder");
    let export = RangeExport { prefixes: vec![b"\x05\0small".to_vec()], ..export_of(TokenRange::ALL, 1 << 20) };
    let answer = answer(&mut store_in(folder.path(), has_catalogue), StoreRequest::Export(export));
    matches!(answer, StoreAnswer::Exported(page) if page.has_omitted)
}

fn listing_knows_it(has_catalogue: bool) -> bool {
    let folder = tempfile::tempdir().expect("a folder");
    let (ranges, keyspace) = (vec![TokenRange::ALL], Some(Bytes::from_static(b"small")));
    let scan =
        Scan { tag: 0, ranges, whole: false, since: None, keyspace, among: None, bytes_max: 1 << 20, entries_max: 500 };
    let StoreAnswer::Scanned(page) = answer(&mut store_in(folder.path(), has_catalogue), StoreRequest::Scan(scan))
    else {
        panic!("not a page")
    };
    let page = ShardStore::new(StoreLimits::default(), 4, Lsn(13), 0, false).scanned(page);
    !page.entries.is_empty() || !page.wounds.is_empty()
}

#[test]
fn without_a_catalogue_the_damage_is_reported() {
    assert!(fill_reports_it(false) && listing_knows_it(false));
}

#[test]
fn a_fill_from_the_catalogue_reports_a_damaged_key() {
    assert!(fill_reports_it(true), "the page lacks the key, and claims to be complete");
}

#[test]
fn a_listing_from_the_catalogue_has_a_damaged_key_or_reports_it() {
    assert!(listing_knows_it(true), "the keyspace looks empty");
}
