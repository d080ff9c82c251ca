//! Our stores and plain engines behind one face.

use bytes::Bytes;
use rondo_storage::sorted_store::{FlushTask, UnknownEngine};
use rondo_storage::testing::table_of;
use rondo_storage::{Engine, Keyring, Lsn, RunStore, SortedEntry, SortedStore, StoreConfig};
use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

/// Ours without an index.
const FILTERS: &str = "rondo filters";
/// Memory for its filters, in bytes.
const FILTER_BYTES: usize = 64 << 20;
/// Cache of each engine, in bytes.
pub const CACHE_BYTES: u64 = 64 << 20;

/// Ours with filters, ours with each index that this build has, and two that are used directly.
pub fn engines() -> Vec<String> {
    let indexed = Engine::ALL.map(|engine| format!("rondo {engine}"));
    let plain = ["plain sled", "plain fjall"].map(str::to_owned);
    core::iter::once(FILTERS.to_owned()).chain(indexed).chain(plain).collect()
}

/// One of them, driven by one thread.
pub trait Bench {
    fn put(&mut self, key: u128, value: &Bytes, number: u64);
    fn get(&self, key: u128) -> bool;
    /// Makes what was put durable; the slow part.
    fn flush(&mut self, upto: u64) -> FlushTask;
    fn settle(&self) {}
}

pub fn open(engine: &str, path: &Path) -> Result<Box<dyn Bench>, String> {
    if engine == FILTERS {
        return ours(path, Engine::default(), FILTER_BYTES);
    }
    if let Some(index) = engine.strip_prefix("rondo ") {
        return ours(path, index.parse().map_err(|error: UnknownEngine| error.to_string())?, 0);
    }
    match engine {
        "plain sled" => {
            let config =
                sled::Config::new().path(path.join("sled")).cache_capacity(CACHE_BYTES).flush_every_ms(Some(200));
            let db = config.open().map_err(|error| error.to_string())?;
            let file = File::open(path.join("sled/db")).map_err(|error| error.to_string())?;
            Ok(Box::new(PlainSled { db, file: Arc::new(file) }))
        }
        "plain fjall" => {
            let db = fjall::Database::builder(path.join("fjall")).cache_size(CACHE_BYTES).open();
            let db = db.map_err(|error| error.to_string())?;
            let items =
                db.keyspace("items", fjall::KeyspaceCreateOptions::default).map_err(|error| error.to_string())?;
            Ok(Box::new(PlainFjall { db, items }))
        }
        other => Err(format!("no engine is called {other:?}")),
    }
}

fn ours(path: &Path, engine: Engine, filter_bytes: usize) -> Result<Box<dyn Bench>, String> {
    let config = StoreConfig { engine, cache_bytes: CACHE_BYTES, filter_bytes, keyring: Keyring::PLAIN };
    let store = RunStore::open(&path.join("runs"), &config).map_err(|error| error.to_string())?;
    Ok(Box::new(Ours { store, table: BTreeMap::new() }))
}

/// As a shard has it: what was put gathers in a table, and is written in ring order.
struct Ours {
    store: RunStore,
    table: BTreeMap<u128, (Bytes, u64)>,
}

impl Bench for Ours {
    fn put(&mut self, key: u128, value: &Bytes, number: u64) {
        self.table.insert(key, (value.clone(), number));
    }
    fn get(&self, key: u128) -> bool {
        self.table.contains_key(&key) || self.store.get(key, b"").expect("a sound store is read").is_some()
    }
    fn flush(&mut self, upto: u64) -> FlushTask {
        let put = core::mem::take(&mut self.table);
        let entries = put.iter().map(|(token, (value, number))| SortedEntry {
            token: *token,
            routed: b"",
            object: Some(value),
            lsn: Lsn(*number),
        });
        self.store.checkpoint(&table_of(entries, Lsn(upto)))
    }
    fn settle(&self) {
        self.store.settle();
    }
}

struct PlainSled {
    db: sled::Db,
    file: Arc<File>,
}

impl Bench for PlainSled {
    fn put(&mut self, key: u128, value: &Bytes, _number: u64) {
        self.db.insert(key.to_be_bytes(), &value[..]).expect("a sound store takes an entry");
    }
    fn get(&self, key: u128) -> bool {
        self.db.get(key.to_be_bytes()).expect("a sound store is read").is_some()
    }
    fn flush(&mut self, _upto: u64) -> FlushTask {
        let (db, file) = (self.db.clone(), self.file.clone());
        Box::new(move || {
            db.flush().expect("a quiet disk takes a flush");
            file.sync_data().expect("a quiet disk takes a sync");
            Ok(())
        })
    }
}

struct PlainFjall {
    db: fjall::Database,
    items: fjall::Keyspace,
}

impl Bench for PlainFjall {
    fn put(&mut self, key: u128, value: &Bytes, _number: u64) {
        self.items.insert(key.to_be_bytes(), &value[..]).expect("a sound store takes an entry");
    }
    fn get(&self, key: u128) -> bool {
        self.items.get(key.to_be_bytes()).expect("a sound store is read").is_some()
    }
    fn flush(&mut self, _upto: u64) -> FlushTask {
        let db = self.db.clone();
        Box::new(move || {
            db.persist(fjall::PersistMode::SyncAll).expect("a quiet disk takes a sync");
            Ok(())
        })
    }
}
