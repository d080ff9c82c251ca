//! The index: the position of each key's newest record. It can be rebuilt from the runs at any time.
//!
//! An engine stores small entries by stored key, and nothing else. If it forgets entries, panics or returns to an older state, no data is
//! lost. An index is therefore never repaired. After a start it is used only if its *seal* is valid: its files are exactly those that a
//! clean stop has left, and the runs are the same.

mod hidden;
mod lsm;
#[cfg(feature = "rocksdb")]
mod rocksdb;
mod sled;

use super::record::{SPOT_BYTES, Spot, damaged};
use crate::bytes_at::u32_at;
use crate::cluster_keys::Keyring;
use crate::disk::{read_file, without_padding, write_file};
use crate::limits::SEAL_BYTES_MAX;
#[cfg(not(feature = "rocksdb"))]
use crate::sorted_store::UnknownEngine;
use crate::sorted_store::{Engine, panic_text};
use hidden::{Secret, hide, new_secret};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use xxhash_rust::xxh3::Xxh3;

/// Size of an encoded place.
const PLACE_BYTES: usize = SPOT_BYTES + 4;
/// The file with the seal, in the directory of the store.
const SEAL: &str = "index.seal";
/// Prefix of the index directories.
const DIRECTORY: &str = "index-";

/// The position of a record: the number of its run, and the spot in it. Small enough that sled stores it inline.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Place {
    pub(super) run: u32,
    pub(super) spot: Spot,
}

impl Place {
    fn encode(&self) -> [u8; PLACE_BYTES] {
        let mut bytes = [0; PLACE_BYTES];
        bytes[..SPOT_BYTES].copy_from_slice(&self.spot.encode());
        bytes[SPOT_BYTES..].copy_from_slice(&self.run.to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> io::Result<Place> {
        let spot = (bytes.len() == PLACE_BYTES).then(|| Spot::decode(bytes[0], bytes)).flatten();
        let spot = spot.ok_or_else(|| damaged(format!("an index entry of {} bytes", bytes.len())))?;
        Ok(Place { run: u32_at(bytes, SPOT_BYTES), spot })
    }
}

/// An open index. Many threads may read it, but only one at a time may change it.
pub(super) trait Index: Send + Sync {
    fn get(&self, key: &[u8]) -> io::Result<Option<Place>>;
    /// Sets the place of a key, and returns the previous one.
    fn set(&self, key: &[u8], place: &Place) -> io::Result<Option<Place>>;
    fn remove(&self, key: &[u8]) -> io::Result<()>;
    /// Writes everything to its files.
    fn flush(&self) -> io::Result<()>;
    /// Size of its files.
    fn disk_bytes(&self) -> u64;
    /// What hides the keys from the engine.
    fn secret(&self) -> Option<Secret> {
        None
    }
}

/// Calls an engine and converts a panic into an error.
pub(super) fn asking<T>(ask: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(ask))
        .unwrap_or_else(|panic| Err(damaged(format!("the engine panicked: {}", panic_text(&*panic)))))
}

/// The indexes of one store, of which only the newest is in use.
#[derive(Clone, Debug)]
pub(super) struct Indexes {
    pub(super) engine: Engine,
    /// The directory of the store.
    pub(super) store: PathBuf,
    pub(super) cache_bytes: u64,
    pub(super) keyring: Keyring,
}

/// The state of an index when it was closed.
#[derive(Serialize, Deserialize, Default)]
struct Seal {
    index: u32,
    runs: Vec<SealedRun>,
    /// Checksum over the other fields, the engine's name and the files of the index.
    sum: u64,
    /// Set if the engine knows hidden keys only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    secret: Option<Secret>,
}

/// A run known to the index: its name, and the bytes of its replaced records.
pub(super) type SealedRun = (String, u64);
/// An index, and the replaced bytes of each of its runs.
pub(super) type Counted = (Arc<dyn Index>, Vec<u64>);

impl Indexes {
    /// Creates an empty index and removes older ones.
    pub(super) fn create(&self) -> io::Result<Arc<dyn Index>> {
        let last = self.remove_all()?;
        let secret = self.keyring.encrypts().then(new_secret).transpose()?;
        self.open(last + 1, secret)
    }

    /// Removes all indexes, and returns the number of the last one; 0 if there was none.
    pub(super) fn remove_all(&self) -> io::Result<u32> {
        match fs::remove_file(self.store.join(SEAL)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let older = self.numbers()?;
        for number in &older {
            // The threads of an abandoned engine may still write there; then the next call removes it.
            if let Err(error) = fs::remove_dir_all(self.path(*number)) {
                tracing::debug!(%error, index = number, "an index that does not count any more stays");
            }
        }
        Ok(older.last().copied().unwrap_or(0))
    }

    /// Opens the index that a clean stop has left, if it covers exactly these runs.
    pub(super) fn open_sealed(&self, runs: &[String]) -> io::Result<Option<Counted>> {
        let seal = match read_file(&self.store.join(SEAL), &self.keyring, SEAL_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => serde_json::from_slice::<Seal>(without_padding(&read?)).unwrap_or_default(),
        };
        let is_of_them = seal.runs.iter().map(|(name, _)| name).eq(runs);
        let is_hidden = seal.secret.is_some() == self.keyring.encrypts();
        if !is_of_them || !is_hidden || self.sum(seal.index, &seal.runs, seal.secret)? != seal.sum {
            return Ok(None);
        }
        let replaced = seal.runs.iter().map(|(_, bytes)| *bytes).collect();
        Ok(Some((self.open(seal.index, seal.secret)?, replaced)))
    }

    /// Closes an index without other users, so that the next start can use it.
    pub(super) fn close(&self, index: Arc<dyn Index>, runs: Vec<SealedRun>) -> io::Result<()> {
        asking(|| {
            index.flush()?;
            let secret = index.secret();
            drop(index);
            let number = self.numbers()?.pop().unwrap_or(0);
            let _lock = match self.engine {
                Engine::Sled => Some(sled::wait_until_closed(&self.path(number))?),
                Engine::Lsm | Engine::RocksDb => None,
            };
            let seal = Seal { index: number, sum: self.sum(number, &runs, secret)?, runs, secret };
            write_file(&self.store.join(SEAL), &self.keyring, serde_json::to_vec(&seal)?)
        })
    }

    fn open(&self, number: u32, secret: Option<Secret>) -> io::Result<Arc<dyn Index>> {
        let path = self.path(number);
        fs::create_dir_all(&path)?;
        let index = asking(|| match self.engine {
            Engine::Sled => sled::open(&path, self.cache_bytes),
            Engine::Lsm => lsm::open(&path, self.cache_bytes),
            #[cfg(feature = "rocksdb")]
            Engine::RocksDb => rocksdb::open(&path, self.cache_bytes),
            #[cfg(not(feature = "rocksdb"))]
            Engine::RocksDb => Err(io::Error::new(io::ErrorKind::Unsupported, UnknownEngine::NotBuilt)),
        })?;
        Ok(match secret {
            Some(secret) => hide(index, secret),
            None => index,
        })
    }

    fn path(&self, number: u32) -> PathBuf {
        self.store.join(format!("{DIRECTORY}{number:04}"))
    }

    /// The numbers of the existing indexes, ascending.
    fn numbers(&self) -> io::Result<Vec<u32>> {
        let mut numbers = Vec::new();
        for file in fs::read_dir(&self.store)? {
            let name = file?.file_name();
            numbers
                .extend(name.to_string_lossy().strip_prefix(DIRECTORY).and_then(|number| number.parse::<u32>().ok()));
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    fn sum(&self, index: u32, runs: &[SealedRun], secret: Option<Secret>) -> io::Result<u64> {
        let mut sum = Xxh3::new();
        sum.update(&serde_json::to_vec(&(self.engine.name(), index, runs))?);
        sum.update(secret.as_ref().map_or(&[], Secret::as_slice));
        add_files(&self.path(index), &mut sum)?;
        Ok(sum.digest())
    }
}

/// Adds names, lengths and contents of all files below `directory`.
fn add_files(directory: &Path, sum: &mut Xxh3) -> io::Result<()> {
    let mut paths = fs::read_dir(directory)?.map(|file| Ok(file?.path())).collect::<io::Result<Vec<PathBuf>>>()?;
    paths.sort_unstable();
    let mut buffer = vec![0; 1 << 20];
    for path in paths {
        sum.update(path.file_name().unwrap_or_default().as_encoded_bytes());
        if path.is_dir() {
            add_files(&path, sum)?;
            continue;
        }
        let mut file = File::open(&path)?;
        sum.update(&file.metadata()?.len().to_le_bytes());
        loop {
            let bytes = file.read(&mut buffer)?;
            if bytes == 0 {
                break;
            }
            sum.update(&buffer[..bytes]);
        }
    }
    Ok(())
}
