//! A shard on an in-memory disk, for the tests of log and recovery.

pub mod golden;
pub mod hooked;
pub mod life;
pub mod power_cut;
pub mod traced;

use crate::keyring;
use rondo_protocol::ring::{Token, TokenRange};
use rondo_storage::bulk::BulkChange;
use rondo_storage::testing::{import_at, records_of};
use rondo_storage::{
    Disk, Engine, LogRecord, Lsn, OpenShard, ReadResult, RecoverOptions, Recovered, ShardStore, SortedStore, StdDisk,
    StorageError, StoreConfig, StoreLimits, WalHousekeeper, WalLimits, WalWriter, open_shard, recover, run_ready,
    seal_log,
};
use std::path::Path;
use traced::TracedDisk;

/// A small deterministic random number generator.
#[derive(Clone, Debug)]
pub struct Dice(pub u64);

impl Dice {
    pub fn roll(&mut self, sides: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }
}

/// The step with which suites go through many similar cases. Encryption is below the layer that they test, so the
/// encrypted run takes only every fifth case. Five does not divide the number of changes that a file or a batch makes.
pub fn stride() -> usize {
    if keyring().encrypts() { 5 } else { 1 }
}

/// Small limits, so that segments roll over and memtables fill quickly.
pub fn small_options() -> RecoverOptions {
    RecoverOptions {
        shard: 3,
        salt: 0x5EED,
        unix_seconds: 1_800_000_000,
        vnode_bits: 4,
        lacks_nothing: true,
        store: StoreLimits {
            memtable_bytes_max: 16 * 1024,
            cache_bytes_max: 64 * 1024,
            log_bytes_max: 1 << 20,
            pending_bytes_max: 1 << 20,
        },
        wal: WalLimits { segment_bytes: 32 * 1024, reserve_bytes: 16 * 1024 },
    }
}

/// The result of reading a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Seen {
    Object(Vec<u8>),
    Absent,
    Unreadable,
}

/// The store and log writer of a shard, driven directly by a test.
pub struct Shard<D: Disk = TracedDisk> {
    pub recovered: Recovered,
    pub writer: WalWriter<D>,
    pub housekeeper: WalHousekeeper<D>,
}

impl Shard<StdDisk> {
    /// Opens a shard in a real directory, and returns it with its sorted store.
    pub fn open_in(path: &Path, engine: Engine, options: RecoverOptions) -> (Shard<StdDisk>, Box<dyn SortedStore>) {
        let store = StoreConfig { engine, cache_bytes: 1 << 20, filter_bytes: 1 << 20, keyring: keyring() };
        let OpenShard { recovered, sorted } = open_shard(path, &store, options).expect("opened");
        (Shard::resume(StdDisk::open(path, &keyring()).expect("a disk"), recovered, options.wal), sorted)
    }
}

impl<D: Disk> Shard<D> {
    pub fn open(disk: &D, sorted: &mut dyn SortedStore, options: RecoverOptions) -> Result<Shard<D>, StorageError> {
        Ok(Shard::resume(disk.clone(), run_ready(recover(disk, sorted, options))?, options.wal))
    }

    pub fn resume(disk: D, recovered: Recovered, wal: WalLimits) -> Shard<D> {
        let writer = WalWriter::resume(disk.clone(), recovered.position.clone(), wal);
        Shard { housekeeper: writer.housekeeper(disk), writer, recovered }
    }

    /// Appends without writing.
    pub fn append(&mut self, key: u64, object: Vec<u8>) -> Lsn {
        let routed = format!("key-{key}");
        self.append_record(LogRecord::Object { token: token(key), routed: routed.as_bytes(), object: object.into() })
    }

    /// Appends a removal without writing it.
    pub fn remove(&mut self, key: u64) -> Lsn {
        self.append_record(LogRecord::Removed { token: token(key), routed: format!("key-{key}").as_bytes() })
    }

    pub fn append_record(&mut self, record: LogRecord<'_>) -> Lsn {
        let lsn = self.recovered.store.last_lsn().next();
        self.recovered.store.append(lsn, record);
        lsn
    }

    /// Writes all appended records, and returns the last durable one.
    pub fn commit(&mut self) -> Result<Lsn, StorageError> {
        while let Some(batch) = self.recovered.store.take_batch() {
            let upto = run_ready(self.writer.write(batch)).map_err(|failure| failure.error)?;
            self.recovered.store.committed(upto);
        }
        Ok(self.recovered.store.committed_lsn())
    }

    pub fn put(&mut self, key: u64, object: Vec<u8>) -> Result<Lsn, StorageError> {
        self.append(key, object);
        self.commit()
    }

    /// Puts one object after the other.
    pub fn put_all(&mut self, keys: impl IntoIterator<Item = u64>, object: impl Fn(u64) -> Vec<u8>) {
        for key in keys {
            self.put(key, object(key)).expect("written");
        }
    }

    /// Reads the object of a key, from the sorted store if necessary. Panics if it is unreadable.
    pub fn get(&mut self, sorted: &dyn SortedStore, key: u64) -> Option<Vec<u8>> {
        match self.look(sorted, key) {
            Seen::Object(object) => Some(object),
            Seen::Absent => None,
            Seen::Unreadable => panic!("key {key} is unreadable: {:?}", self.recovered.report),
        }
    }

    /// Reads a key. A doubtful result counts as unreadable.
    pub fn look(&mut self, sorted: &dyn SortedStore, key: u64) -> Seen {
        self.look_at(sorted, token(key), format!("key-{key}").as_bytes())
    }

    pub fn look_at(&mut self, sorted: &dyn SortedStore, token: Token, routed: &[u8]) -> Seen {
        let store = &mut self.recovered.store;
        let delivery =
            store.lookup(token, routed).unwrap_or_else(|| store.loaded(token, routed, sorted.get(token, routed)));
        match delivery {
            ReadResult::Object { object, is_doubtful: false, .. } => Seen::Object(object.to_vec()),
            ReadResult::Absent { is_doubtful: false } => Seen::Absent,
            ReadResult::Object { .. } | ReadResult::Absent { .. } | ReadResult::Lost | ReadResult::Unreadable => {
                Seen::Unreadable
            }
        }
    }

    pub fn seal(&mut self) -> Result<(), StorageError> {
        run_ready(seal_log(&self.housekeeper, &mut self.recovered.manifest))
    }

    /// A whole checkpoint, if there is something to write.
    pub fn checkpoint(&mut self, sorted: &mut dyn SortedStore) -> Result<(), StorageError> {
        let Some(frozen) = self.recovered.store.freeze() else { return Ok(()) };
        rondo_storage::write_checkpoint(sorted, &frozen)?;
        run_ready(rondo_storage::finish_checkpoint(&self.housekeeper, &mut self.recovered.manifest, &frozen))?;
        self.recovered.store.take_filter(sorted.filter());
        self.recovered.store.checkpointed(frozen.last_lsn());
        Ok(())
    }
}

/// Passes the step that places a piece of a fill through `store`, as far as the store thread.
pub fn begin_fill(store: &mut ShardStore, tokens: TokenRange) {
    store.queue_change(BulkChange::Import(import_at(records_of([]), tokens)));
    store.take_change().expect("no checkpoint is in progress");
}

/// Tells `store` that the store thread has dropped `tokens`.
pub fn drop_range(store: &mut ShardStore, tokens: TokenRange) {
    store.queue_change(BulkChange::Drop { ranges: vec![tokens], upto: store.last_lsn() });
    store.take_change().expect("no checkpoint is in progress");
    store.end_change();
}

/// Two keys share a token, so that the token alone never decides.
pub fn token(key: u64) -> Token {
    Token(u128::from(key / 2) << 100)
}
