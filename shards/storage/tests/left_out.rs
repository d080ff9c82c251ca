//! A fill that succeeds has stored each of its keys, or has reported that it has not.

use bytes::Bytes;
use rondo_protocol::ring::Token;
use rondo_storage::testing::{import_of, table_of};
use rondo_storage::write_checkpoint;
use rondo_storage::{FrozenMemtable, Lsn, RunLimits, RunStore, SortedEntry, SortedStore};
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use crate::support::hooked::{DiskCall, HookedDisk};

const FIRST_RUN: &str = "run-00000001-00000001-00000001";

fn overwrite(path: &Path, bytes: &[u8]) {
    let file = fs::OpenOptions::new().write(true).open(path).expect("the run");
    file.write_all_at(bytes, 0).and_then(|()| file.sync_all()).expect("written");
}

fn keys(keyspace: char) -> Vec<Vec<u8>> {
    (0..1000).map(|key| format!("\x01\0{keyspace}{key}").into_bytes()).collect()
}

fn table(keys: &[Vec<u8>], bytes: usize) -> Arc<FrozenMemtable> {
    let object = Bytes::from(vec![7; bytes]);
    table_of(
        keys.iter().map(|routed| SortedEntry {
            token: Token::of_routed(routed),
            routed,
            object: Some(&object),
            lsn: Lsn(1),
        }),
        Lsn(1),
    )
}

#[test]
fn a_fill_stores_each_key_or_says_that_it_has_not() {
    let folder = tempfile::tempdir().expect("a folder");
    let run = folder.path().join(FIRST_RUN);
    // The first run reads as garbage from the moment in which a piece is copied.
    let flaky = run.clone();
    let disk = HookedDisk::new(folder.path(), move |call| {
        if call == DiskCall::Create("new-range") {
            overwrite(&flaky, &vec![0xFF; fs::metadata(&flaky)?.len() as usize]);
        }
        Ok(())
    });
    let mut store = RunStore::with_limits(disk, RunLimits::default(), 0).expect("opened");
    // The range has more data of another keyspace than the fill brings, as after a change of N.
    write_checkpoint(&mut store, &table(&keys('a'), 100)).expect("written");
    store.compact().expect("the filter is dropped");
    let (intact, import) = (fs::read(&run).expect("the run"), import_of(&table(&keys('b'), 20)));
    let report = import.outcome.clone();
    let imported = store.import(import)();
    overwrite(&run, &intact);

    let outcome = report.take();
    let is_lost = |routed: &&Vec<u8>| {
        let token = Token::of_routed(routed);
        store.get(token, routed) == Ok(None) && !outcome.hidden.contains(&token)
    };
    let lost = keys('b').iter().filter(is_lost).count();
    let is_reported = imported.is_err() || outcome.hides_more || !store.losses().is_empty();
    assert!(lost == 0 || is_reported, "the fill counts as exact, but {lost} of 1000 keys are missing");
}
