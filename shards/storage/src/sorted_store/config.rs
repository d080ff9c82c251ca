//! The settings of a sorted store and its catalogue.

use crate::cluster_keys::Keyring;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

/// The name of the sorted store's directory inside the shard's directory.
pub const STORE_DIR: &str = "runs";

/// The storage engine for the [`crate::catalogue`]. The objects themselves are always stored in runs. After a change of
/// engine, the catalogue can therefore be rebuilt from them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Engine {
    /// sled 0.34: a B-tree over a log of pages.
    #[default]
    Sled,
    /// The `lsm-tree` crate: an LSM-tree of sorted tables.
    Lsm,
    /// The system's RocksDB library, an LSM-tree. Only in builds with the cargo feature `rocksdb`.
    RocksDb,
}

impl Engine {
    /// All engines of this build.
    #[cfg(feature = "rocksdb")]
    pub const ALL: [Engine; 3] = Engine::KNOWN;
    /// All engines of this build.
    #[cfg(not(feature = "rocksdb"))]
    pub const ALL: [Engine; 2] = [Engine::Sled, Engine::Lsm];
    /// All engines, including those not compiled into this build. They must be recognised, because another build may
    /// have written the data directory.
    pub(crate) const KNOWN: [Engine; 3] = [Engine::Sled, Engine::Lsm, Engine::RocksDb];

    pub fn name(self) -> &'static str {
        match self {
            Engine::Sled => "sled",
            Engine::Lsm => "lsm",
            Engine::RocksDb => "rocksdb",
        }
    }
}

impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The error returned when a name does not match any engine in this build.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UnknownEngine {
    #[error("unknown engine {0:?}; choose \"sled\", \"lsm\" or \"rocksdb\"")]
    Name(String),
    /// The engine exists, but is not part of this build.
    #[error(
        "this build lacks the engine \"rocksdb\": it needs the cargo feature `rocksdb` (Debian: apt-get install librocksdb-dev \
         libclang-dev; then cargo build --release --features rocksdb)"
    )]
    NotBuilt,
}

impl FromStr for Engine {
    type Err = UnknownEngine;

    fn from_str(name: &str) -> Result<Engine, UnknownEngine> {
        let known = Engine::KNOWN.into_iter().find(|engine| engine.name() == name);
        let engine = known.ok_or_else(|| UnknownEngine::Name(name.to_owned()))?;
        if Engine::ALL.contains(&engine) { Ok(engine) } else { Err(UnknownEngine::NotBuilt) }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoreConfig {
    pub engine: Engine,
    /// Memory for the catalogue, in bytes.
    pub cache_bytes: u64,
    /// The memory limit for the Bloom filters, sparse indexes and block directories of the runs, in bytes. If they do
    /// not fit, gets read more from the disk.
    pub filter_bytes: usize,
    pub keyring: Keyring,
}
