//! A catalogue engine based on sled 0.34. It uses no batches or transactions, because they take a process-wide lock.

use super::{CatalogueEngine, EnginePairs};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// The interval of sled's background flushes. sled collects garbage only during these flushes.
const FLUSH_EVERY_MS: u64 = 1000;
/// The longest time to wait for the threads of a closing sled instance to finish.
const CLOSED_WITHIN: Duration = Duration::from_secs(1);
const LOCK_LOOK_INTERVAL: Duration = Duration::from_millis(5);

struct SledEngine {
    /// The sled database; `None` only while the engine is being dropped.
    db: Option<sled::Db>,
    /// sled's data file, kept open for syncing because sled's flush does not sync it.
    file: File,
}

pub(super) fn open(path: &Path, cache_bytes: u64) -> io::Result<Arc<dyn CatalogueEngine>> {
    for file in fs::read_dir(path)? {
        let file = file?.path();
        // Remove any half-written snapshot left by a crash, because sled refuses to open while one exists.
        if file.extension().is_some_and(|extension| extension == "generating") {
            fs::remove_file(file)?;
        }
    }
    if let Ok(file) = File::open(path.join("db")) {
        wait_until_unlocked(&file)?;
    }
    let config = sled::Config::new().path(path).cache_capacity(cache_bytes).use_compression(false);
    let db = Some(config.flush_every_ms(Some(FLUSH_EVERY_MS)).open()?);
    File::open(path)?.sync_all()?;
    Ok(Arc::new(SledEngine { db, file: File::open(path.join("db"))? }))
}

/// Waits until sled's data file is unlocked. The threads of a closed sled instance release the lock after a short
/// delay.
fn wait_until_unlocked(file: &File) -> io::Result<()> {
    let until = Instant::now() + CLOSED_WITHIN;
    loop {
        match file.try_lock() {
            Err(fs::TryLockError::WouldBlock) if Instant::now() < until => thread::sleep(LOCK_LOOK_INTERVAL),
            locked => return locked.map_err(io::Error::from).and_then(|()| file.unlock()),
        }
    }
}

impl SledEngine {
    fn db(&self) -> &sled::Db {
        self.db.as_ref().expect("it is open until it is dropped")
    }
}

impl CatalogueEngine for SledEngine {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.db().get(key)?.map(|value| value.to_vec()))
    }

    fn put(&self, key: &[u8], value: &[u8]) -> io::Result<()> {
        Ok(self.db().insert(key, value).map(drop)?)
    }

    fn remove(&self, key: &[u8]) -> io::Result<()> {
        Ok(self.db().remove(key).map(drop)?)
    }

    fn range(&self, first: &[u8], last: &[u8]) -> EnginePairs<'_> {
        Box::new(self.db().range(first..=last).map(|pair| Ok(pair.map(|(key, value)| (key.to_vec(), value.to_vec()))?)))
    }

    fn sync(&self) -> io::Result<()> {
        self.db().flush()?;
        self.file.sync_data()
    }

    fn disk_bytes(&self) -> u64 {
        self.file.metadata().map_or(0, |about| about.len())
    }
}

impl Drop for SledEngine {
    /// Closes sled on another thread, because closing waits for sled's flusher thread and hangs forever if that thread
    /// has panicked.
    fn drop(&mut self) {
        let (db, (closing, closed)) = (self.db.take(), flume::bounded::<()>(0));
        if thread::Builder::new().name("sled-close".to_owned()).spawn(move || drop((db, closing))).is_ok()
            && closed.recv_timeout(CLOSED_WITHIN) == Err(flume::RecvTimeoutError::Timeout)
        {
            tracing::debug!("timed out waiting for sled to close");
        }
    }
}
