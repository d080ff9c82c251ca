//! A store that is killed at any moment opens again, and holds at least the records up to its `durable_upto`.
//!
//! The writer is a child process: this test program, with its directory passed in the environment. It writes a fixed
//! sequence of records, and prints its progress after each flush. The parent kills it, checks the store, and starts the
//! next child, which continues from `durable_upto`. `RONDO_CRASH_ROUNDS` sets the number of rounds.
//!
//! `kill -9` does not affect the page cache, so this tests interrupted work, not syncs. Power cuts are tested
//! separately.

use bytes::Bytes;
use rondo_protocol::ring::Token;
use rondo_storage::testing::table_of;
use rondo_storage::{
    Engine, Lsn, SortedEntry, SortedStore, SortedStoreError, StoreConfig, open_store, write_checkpoint,
};
use std::collections::HashMap;
use std::env;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use crate::engines::{CACHE_BYTES, FILTER_BYTES, Home, large};
use crate::keyring;

const KEYS: u64 = 150;
const CHECKPOINT: u64 = 80;
const ROUNDS: u32 = 6;

/// The key and object of record `lsn`.
fn record(lsn: u64) -> (u64, Bytes) {
    let mix = lsn.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 20;
    let bytes = match mix % 8 {
        0 => 20_000 + mix as usize % 80_000,
        1 | 2 => 4_000 + mix as usize % 300,
        _ => mix as usize % 1500,
    };
    (mix / 8 % KEYS, Bytes::from(large(lsn as u8, bytes)))
}

fn token(key: u64) -> Token {
    Token(u128::from(key.wrapping_mul(0xD134_2543_DE82_EF95)) << 64)
}

fn open(dir: &Path, engine: Engine, filter_bytes: usize) -> Box<dyn SortedStore> {
    open_store(dir, &StoreConfig { engine, cache_bytes: CACHE_BYTES, filter_bytes, keyring: keyring() })
        .expect("opened after a kill")
}

/// The body of the child process; does nothing in a normal test run.
#[test]
fn writes_until_it_is_killed() {
    let (Ok(dir), Ok(engine)) = (env::var("RONDO_CRASH_DIR"), env::var("RONDO_CRASH_ENGINE")) else { return };
    let filter_bytes = env::var("RONDO_CRASH_FILTER_BYTES").expect("it goes with the others");
    let filter_bytes = filter_bytes.parse().expect("a number");
    let mut store = open(Path::new(&dir), engine.parse().expect("an engine"), filter_bytes);
    let mut lsn = store.durable_upto().expect("a note").0;
    loop {
        let records: Vec<_> = (lsn + 1..=lsn + CHECKPOINT).map(|lsn| (lsn, record(lsn))).collect();
        let named: Vec<_> =
            records.iter().map(|(lsn, (key, object))| (*lsn, *key, format!("key-{key}"), object)).collect();
        let entries = named.iter().map(|(lsn, key, routed, object)| SortedEntry {
            token: token(*key),
            routed: routed.as_bytes(),
            object: Some(object),
            lsn: Lsn(*lsn),
        });
        lsn += CHECKPOINT;
        write_checkpoint(&mut *store, &table_of(entries, Lsn(lsn))).expect("written");
        println!("flushed {lsn}");
    }
}

/// Kills the child process when dropped.
struct Killed(Child);

impl Killed {
    fn kill(&mut self) {
        // The child may have exited already; the caller checks its output.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Killed {
    fn drop(&mut self) {
        self.kill();
    }
}

fn spawn(home: &Home) -> (Killed, Receiver<u64>) {
    let mut child = Command::new(env::current_exe().expect("a path"))
        .args(["writes_until_it_is_killed", "--nocapture"])
        .env("RONDO_CRASH_DIR", home.dir.path())
        .env("RONDO_CRASH_ENGINE", home.engine.name())
        .env("RONDO_CRASH_FILTER_BYTES", home.filter_bytes.to_string())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("spawned");
    let (sender, flushed) = channel();
    let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    std::thread::spawn(move || {
        for line in lines.map_while(Result::ok) {
            if let Some(lsn) = line.strip_prefix("flushed ")
                && sender.send(lsn.parse::<u64>().expect("a number")).is_err()
            {
                return;
            }
        }
    });
    (Killed(child), flushed)
}

/// Lets a child run for `checkpoints` checkpoints and `micros` microseconds, kills it, and returns the last record that
/// it reported.
fn work_and_kill(home: &Home, checkpoints: u32, micros: u64) -> u64 {
    let (mut child, flushed) = spawn(home);
    let mut told = 0;
    for _ in 0..checkpoints {
        told = flushed.recv_timeout(Duration::from_secs(60)).expect("a checkpoint within a minute");
    }
    // Any moment within the next checkpoint or merge will do.
    if let Ok(more) = flushed.recv_timeout(Duration::from_micros(micros)) {
        told = more;
    }
    child.kill();
    flushed.iter().last().unwrap_or(told)
}

/// Checks that every key has its newest record up to `durable_upto`, or one of the interrupted checkpoint. Returns true
/// if any key has the latter.
fn check(home: &Home, told: u64) -> bool {
    let store = open(home.dir.path(), home.engine, home.filter_bytes);
    let upto = store.durable_upto().expect("a note").0;
    assert!(told <= upto && upto <= told + CHECKPOINT, "told {told}, but the store's note is {upto}");
    let newest: HashMap<u64, u64> = (1..=upto).map(|lsn| (record(lsn).0, lsn)).collect();
    let coming: Vec<u64> = (upto + 1..=upto + CHECKPOINT).collect();
    let mut is_some_coming = false;
    for key in 0..KEYS {
        let is_coming = |lsn: u64| coming.contains(&lsn) && record(lsn).0 == key;
        match store.get(token(key), format!("key-{key}").as_bytes()) {
            Ok(Some(stored)) => {
                let lsn = stored.lsn.0;
                assert!(stored.object == record(lsn).1, "key {key}: not the object of record {lsn}");
                assert!(
                    newest.get(&key) == Some(&lsn) || is_coming(lsn),
                    "key {key}: record {lsn} is old; upto {upto}"
                );
                is_some_coming |= is_coming(lsn);
            }
            Ok(None) => assert!(!newest.contains_key(&key), "{}: key {key} is lost; upto {upto}", home.engine),
            // A partly written object of the interrupted checkpoint; the log would replay its record.
            Err(SortedStoreError::Unreadable { .. }) => {
                assert!(coming.iter().any(|&lsn| is_coming(lsn)), "key {key} is unreadable");
                is_some_coming = true;
            }
            Err(error) => panic!("{error}"),
        }
    }
    is_some_coming
}

fn kill_again_and_again(home: &Home) {
    let rounds = env::var("RONDO_CRASH_ROUNDS").map_or(ROUNDS, |rounds| rounds.parse().expect("a number"));
    let mut moments = 0x1234_5678_9ABC_DEF0_u64 ^ u64::from(std::process::id());
    let mut last = 0;
    for round in 0..rounds {
        moments = moments.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let told = work_and_kill(home, 1 + (moments >> 60) as u32 % 6, (moments >> 33) % 40_000);
        assert!(told > last, "round {round}: no progress");
        last = told;
        let is_some_coming = check(home, told);
        println!("round {round}: flushed {told}, something more on its way: {is_some_coming}");
    }
}

#[test]
fn a_store_without_an_index_killed_at_any_moment_holds_what_it_flushed() {
    kill_again_and_again(&Home::with_filters(FILTER_BYTES));
}

#[test]
fn sled_killed_at_any_moment_holds_what_it_flushed() {
    kill_again_and_again(&Home::new(Engine::Sled));
}

#[test]
fn lsm_killed_at_any_moment_holds_what_it_flushed() {
    kill_again_and_again(&Home::new(Engine::Lsm));
}

#[cfg(feature = "rocksdb")]
#[test]
fn rocksdb_killed_at_any_moment_holds_what_it_flushed() {
    kill_again_and_again(&Home::new(Engine::RocksDb));
}
