//! A catalogue engine based on the system's RocksDB library.

use super::{CatalogueEngine, EnginePairs, damaged};
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, Direction, Error, IteratorMode, LogLevel, Options, ReadOptions,
    WriteOptions,
};
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Bloom filter bits per key, for a false positive rate of 1 %.
const FILTER_BITS: f64 = 10.0;
/// The most table files that RocksDB keeps open.
const OPEN_FILES_MAX: i32 = 64;

struct RocksEngine {
    db: DB,
    /// Write options that disable RocksDB's write-ahead log: a catalogue tolerates losing recent writes.
    unlogged: WriteOptions,
}

pub(super) fn open(path: &Path, cache_bytes: u64) -> io::Result<Arc<dyn CatalogueEngine>> {
    let mut unlogged = WriteOptions::default();
    unlogged.disable_wal(true);
    let db = DB::open(&options(cache_bytes as usize).map_err(failed)?, path).map_err(failed)?;
    Ok(Arc::new(RocksEngine { db, unlogged }))
}

/// Builds the RocksDB options. Half of `memory_bytes` is for the block cache, and half for two memtables.
fn options(memory_bytes: usize) -> Result<Options, Error> {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(&Cache::new_lru_cache(memory_bytes / 2)?);
    tables.set_bloom_filter(FILTER_BITS, false);
    tables.set_cache_index_and_filter_blocks(true);

    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&tables);
    // Disable compression, because hashes do not compress.
    options.set_compression_type(DBCompressionType::None);
    options.set_write_buffer_size(memory_bytes / 4);
    options.set_max_write_buffer_number(2);
    options.set_max_open_files(OPEN_FILES_MAX);
    // RocksDB's errors appear in rondo's log, so its own log and statistics are not needed.
    options.set_log_level(LogLevel::Fatal);
    options.set_keep_log_file_num(1);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    Ok(options)
}

fn failed(error: Error) -> io::Error {
    damaged(error.into_string())
}

impl CatalogueEngine for RocksEngine {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.db.get(key).map_err(failed)
    }

    fn put(&self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.db.put_opt(key, value, &self.unlogged).map_err(failed)
    }

    fn remove(&self, key: &[u8]) -> io::Result<()> {
        self.db.delete_opt(key, &self.unlogged).map_err(failed)
    }

    fn range(&self, first: &[u8], last: &[u8]) -> EnginePairs<'_> {
        let mut options = ReadOptions::default();
        // The upper bound is exclusive, so use the next key after `last`.
        options.set_iterate_upper_bound([last, &[0]].concat());
        let pairs = self.db.iterator_opt(IteratorMode::From(first, Direction::Forward), options);
        Box::new(pairs.map(|pair| pair.map(|(key, value)| (key.into_vec(), value.into_vec())).map_err(failed)))
    }

    fn sync(&self) -> io::Result<()> {
        self.db.flush().map_err(failed)
    }

    fn disk_bytes(&self) -> u64 {
        self.db.property_int_value("rocksdb.total-sst-files-size").ok().flatten().unwrap_or(0)
    }
}
