//! The embedded storage engines that can hold a catalogue. Each is an ordered map of small entries.
//!
//! An engine need not be crash-safe: after a crash it is allowed to revert to any earlier state, refuse to open, or
//! panic.

mod directory;
mod lsm;
#[cfg(any(test, feature = "testing"))]
mod memory;
#[cfg(feature = "rocksdb")]
mod rocksdb;
mod sled;

pub use directory::{CATALOGUE_DIR, DirectoryHome};
#[cfg(any(test, feature = "testing"))]
pub use memory::MemoryHome;

use crate::panics::panic_text;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// An iterator over key-value pairs, in ascending key order.
pub type EnginePairs<'a> = Box<dyn Iterator<Item = io::Result<(Vec<u8>, Vec<u8>)>> + 'a>;

/// The embedded key-value store that holds a catalogue. Many threads may read it while one thread writes.
pub trait CatalogueEngine: Send + Sync {
    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>>;
    fn put(&self, key: &[u8], value: &[u8]) -> io::Result<()>;
    fn remove(&self, key: &[u8]) -> io::Result<()>;
    /// The entries from `first` to `last`, both included.
    fn range(&self, first: &[u8], last: &[u8]) -> EnginePairs<'_>;
    /// Makes all changes durable.
    fn sync(&self) -> io::Result<()>;
    /// The size of the engine's files, in bytes.
    fn disk_bytes(&self) -> u64;
}

/// Manages the on-disk state of a catalogue: the files of its embedded database, and its *seal*. The seal is a numbered
/// marker that says the catalogue is up to date. It is stored outside the database, because it must not roll back when
/// the database does.
pub trait CatalogueHome: Send {
    /// Opens the engine, which is empty at first and after [`CatalogueHome::erase`].
    fn open(&mut self) -> io::Result<Arc<dyn CatalogueEngine>>;
    fn erase(&mut self) -> io::Result<()>;
    /// Writes the *seal*, an on-disk marker that the catalogue is up to date, with the given `number`. Any previous
    /// seal must have been removed.
    fn seal(&mut self, number: u64) -> io::Result<()>;
    /// Durably removes the *seal*, the on-disk marker that the catalogue is up to date. Returns the seal's number, or
    /// `None` if there was no seal. Works even on a full disk.
    fn take_seal(&mut self) -> io::Result<Option<u64>>;
    /// Replaces the shard's named values, atomically and durably. They outlast a failure of the engine.
    fn write_values(&mut self, stored: &[u8]) -> io::Result<()>;
    fn read_values(&mut self) -> io::Result<Option<Vec<u8>>>;
}

/// Runs `call`, which uses the embedded database, and converts any panic into an error.
pub(super) fn guarded<T>(call: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|panic| {
        Err(damaged(format!("the key catalogue's storage engine panicked: {}", panic_text(&*panic))))
    })
}

pub(super) fn damaged(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}
