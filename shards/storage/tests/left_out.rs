//! A fill that succeeds has stored each of its keys, or has reported that it has not.

use bytes::Bytes;
use rondo_protocol::ring::Token;
use rondo_storage::testing::{import_of, table_of};
use rondo_storage::write_checkpoint;
use rondo_storage::{Disk, FrozenMemtable, Keyring, Lsn, RunLimits, RunStore, SortedEntry, SortedStore, StdDisk};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

const FIRST_RUN: &str = "run-00000001-00000001-00000001";

/// A directory whose first run reads as garbage from the moment in which a piece is copied.
#[derive(Clone)]
struct FlakyDisk(StdDisk, PathBuf);

fn overwrite(path: &Path, bytes: &[u8]) {
    let file = fs::OpenOptions::new().write(true).open(path).expect("the run");
    file.write_all_at(bytes, 0).and_then(|()| file.sync_all()).expect("written");
}

impl Disk for FlakyDisk {
    type File = <StdDisk as Disk>::File;
    type Buffer = Vec<u8>;

    fn buffer(&self, bytes: usize) -> Vec<u8> {
        self.0.buffer(bytes)
    }
    async fn create(&self, path: &str) -> io::Result<Self::File> {
        if path == "new-range" {
            overwrite(&self.1, &vec![0xFF; fs::metadata(&self.1)?.len() as usize]);
        }
        self.0.create(path).await
    }
    async fn open(&self, path: &str) -> io::Result<Self::File> {
        Disk::open(&self.0, path).await
    }
    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to).await
    }
    async fn remove(&self, path: &str) -> io::Result<()> {
        self.0.remove(path).await
    }
    async fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.0.list(dir).await
    }
    async fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.0.create_dir(dir).await
    }
    async fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.0.sync_dir(dir).await
    }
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
    let disk = FlakyDisk(StdDisk::open(folder.path(), &Keyring::PLAIN).expect("a disk"), run.clone());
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
