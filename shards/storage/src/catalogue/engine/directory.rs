//! Manages the directory of a catalogue. It contains a subdirectory `ENGINE-NUMBER` with the engine's files, an
//! empty marker file `seal-NUMBER`, and the file `values`.

use super::{CatalogueEngine, CatalogueHome};
use crate::sorted_store::Engine;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of the catalogue's directory inside the shard's directory.
pub const CATALOGUE_DIR: &str = "catalogue";
const SEAL: &str = "seal";
const VALUES: &str = "values";

#[derive(Debug)]
pub struct DirectoryHome {
    path: PathBuf,
    engine: Engine,
    cache_bytes: u64,
    /// The lowest number that the next database directory may have in its name. Numbers are never reused, because a
    /// failed database's background threads may still write to the old directory.
    next: u64,
}

impl DirectoryHome {
    pub fn new(shard_path: &Path, engine: Engine, cache_bytes: u64) -> DirectoryHome {
        DirectoryHome { path: shard_path.join(CATALOGUE_DIR), engine, cache_bytes, next: 1 }
    }

    fn path_of(&self, kind: &str, number: u64) -> PathBuf {
        self.path.join(format!("{kind}-{number}"))
    }

    /// Lists the entries of the catalogue's directory that are named `kind`, a hyphen and a number. Returns their
    /// numbers in ascending order.
    fn numbers(&self, kind: &str) -> io::Result<Vec<u64>> {
        let files = match fs::read_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            files => files?,
        };
        let number = |name: &str| name.strip_prefix(kind)?.strip_prefix('-')?.parse::<u64>().ok();
        let mut numbers = Vec::new();
        for file in files {
            numbers.extend(number(&file?.file_name().to_string_lossy()));
        }
        numbers.sort_unstable();
        Ok(numbers)
    }
}

impl CatalogueHome for DirectoryHome {
    fn open(&mut self) -> io::Result<Arc<dyn CatalogueEngine>> {
        let number = self.numbers(self.engine.name())?.pop().unwrap_or(0).max(self.next);
        let path = self.path_of(self.engine.name(), number);
        self.next = number.saturating_add(1);
        // Avoid `create_dir_all`, which would recreate the shard's directory if it has been removed.
        for directory in [&self.path, &path] {
            match fs::create_dir(directory) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
        match self.engine {
            Engine::Sled => super::sled::open(&path, self.cache_bytes),
            Engine::Lsm => super::lsm::open(&path, self.cache_bytes),
            #[cfg(feature = "rocksdb")]
            Engine::RocksDb => super::rocksdb::open(&path, self.cache_bytes),
            #[cfg(not(feature = "rocksdb"))]
            Engine::RocksDb => Err(io::Error::other(crate::sorted_store::UnknownEngine::NotBuilt)),
        }
    }

    fn erase(&mut self) -> io::Result<()> {
        for engine in Engine::KNOWN {
            for number in self.numbers(engine.name())? {
                self.next = self.next.max(number.saturating_add(1));
                fs::remove_dir_all(self.path_of(engine.name(), number))?;
            }
        }
        Ok(())
    }

    fn seal(&mut self, number: u64) -> io::Result<()> {
        File::create(self.path_of(SEAL, number))?;
        File::open(&self.path)?.sync_all()
    }

    fn take_seal(&mut self) -> io::Result<Option<u64>> {
        let seals = self.numbers(SEAL)?;
        seals.iter().try_for_each(|number| fs::remove_file(self.path_of(SEAL, *number)))?;
        // Sync the directory even if no seal file was found: an earlier attempt may have removed the file and then
        // failed to sync.
        match File::open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            directory => directory?.sync_all()?,
        }
        Ok(if seals.len() == 1 { seals.first().copied() } else { None })
    }

    fn write_values(&mut self, stored: &[u8]) -> io::Result<()> {
        let new = self.path.join(VALUES).with_extension("new");
        let mut file = File::create(&new)?;
        file.write_all(stored)?;
        file.sync_data()?;
        fs::rename(new, self.path.join(VALUES))?;
        File::open(&self.path)?.sync_all()
    }

    fn read_values(&mut self) -> io::Result<Option<Vec<u8>>> {
        match fs::read(self.path.join(VALUES)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            stored => stored.map(Some),
        }
    }
}
