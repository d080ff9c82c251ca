//! The disk abstraction: traits for a directory and its files.
//!
//! A `Disk` is a cheap handle on one shard's directory; paths are relative to it (`wal/0000000000000001.log`). The
//! traits are async and single-threaded. They are implemented by the runtime (direct I/O), the simulator (which drops
//! unsynced writes) and [`StdDisk`] (which blocks, so its futures are always ready).
//!
//! After a power cut a caller may rely only on bytes confirmed by `sync_data`, and on names confirmed by `sync_dir` of
//! their directory. A rename is atomic: afterwards the name refers to the old or the new file.

mod cipher;
mod data_file;
mod direct;
mod raw_file;
mod shut_down;
mod std_disk;

pub use data_file::{DataFile, MissingKey};
pub(crate) use data_file::{Wrapped, read_file, wrap_again, wrapped, wrapped_file};
pub use direct::use_direct_io;
pub use raw_file::RawFile;
pub use shut_down::has_shut_down;
pub(crate) use std_disk::StdFile;
pub use std_disk::{StdDisk, run_ready};

use core::ops::DerefMut;
use std::io;
use std::os::fd::BorrowedFd;

/// A handle on one directory.
#[expect(async_fn_in_trait, reason = "one thread per shard: no future here needs to be Send")]
pub trait Disk: Clone + 'static {
    type File: DiskFile<Buffer = Self::Buffer>;
    /// A buffer that the implementation can write from without a copy (aligned, registered, or just a vector).
    type Buffer: DerefMut<Target = [u8]> + 'static;

    /// A buffer of exactly `bytes` bytes, a multiple of [`crate::limits::PAGE_BYTES`]; its content is undefined.
    fn buffer(&self, bytes: usize) -> Self::Buffer;
    /// Creates a file for reading and writing. Fails with `AlreadyExists` if the name is taken. The name is durable
    /// after `sync_dir` of its directory.
    async fn create(&self, path: &str) -> io::Result<Self::File>;
    /// Opens an existing file for reading and writing. Fails with `NotFound` if it does not exist.
    async fn open(&self, path: &str) -> io::Result<Self::File>;
    /// Atomically renames `from` to `to`, replacing any existing file.
    async fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file. Fails with `NotFound` if it does not exist.
    async fn remove(&self, path: &str) -> io::Result<()>;
    /// The names (not paths) in directory `dir`, in any order; `""` is the root.
    async fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Creates a directory and its parents; succeeds if it already exists.
    async fn create_dir(&self, dir: &str) -> io::Result<()>;
    /// Syncs the directory `dir`, which makes the creation, renaming and removal of its files durable. `""` is the
    /// root.
    async fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// Free and total space of the file system; `None` if it does not report them.
    fn space(&self) -> Option<DiskSpace> {
        None
    }
}

/// Free and total space of a file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskSpace {
    /// Bytes that can still be written.
    pub free_bytes: u64,
    pub total_bytes: u64,
}

impl DiskSpace {
    /// The free bytes below which puts are refused. `free_min_bytes` is the operator's setting.
    pub fn puts_limit(self, free_min_bytes: u64) -> u64 {
        free_min_bytes.min(self.total_bytes / crate::limits::PUTS_LIMIT_PART)
    }

    /// The bytes that work which grows the data must leave free: the limit for puts, and at least as much again.
    pub fn growth_reserve(self, free_min_bytes: u64) -> u64 {
        use crate::limits::{HEADROOM_BYTES_MAX, HEADROOM_PART};
        let limit = self.puts_limit(free_min_bytes);
        limit + limit.max(HEADROOM_BYTES_MAX.min(self.total_bytes / HEADROOM_PART))
    }
}

/// One open file. Offsets and lengths of writes are multiples of [`crate::limits::PAGE_BYTES`].
#[expect(async_fn_in_trait, reason = "one thread per shard: no future here needs to be Send")]
#[expect(clippy::len_without_is_empty, reason = "a segment is never empty, and nobody asks")]
pub trait DiskFile: 'static {
    /// The buffer type for writes. See [`Disk::Buffer`].
    type Buffer: DerefMut<Target = [u8]> + 'static;

    /// Writes the whole buffer at `offset`. On an error any part of it may have been written.
    async fn write_at(&self, buffer: Self::Buffer, offset: u64) -> io::Result<()>;
    /// Like `write_at`, but the bytes are durable on return. Uses a write followed by a sync, unless the disk can do
    /// both in one operation.
    ///
    /// After an error it is unknown which of the bytes are durable, even if a later sync of this file succeeds.
    async fn write_durable_at(&self, buffer: Self::Buffer, offset: u64) -> io::Result<()> {
        self.write_at(buffer, offset).await?;
        self.sync_data().await
    }
    /// Reads up to `bytes` bytes from `offset`, returning fewer only at the end of the file. Offset and length need not
    /// be aligned.
    async fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>>;
    /// Makes everything written so far (and the length) durable, as `fdatasync` does.
    async fn sync_data(&self) -> io::Result<()>;
    /// Preallocates space so that the file is `bytes` long. Unwritten parts read as zeros.
    async fn preallocate(&self, bytes: u64) -> io::Result<()>;
    /// Punches a hole: frees this byte range, which then reads as zeros. The file keeps its length. Offset and length
    /// must be multiples of the page size. Fails without changing anything if the file system does not support holes,
    /// or if the file is locked or has other hard links.
    async fn punch(&self, _offset: u64, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Like `punch`, for a file that has no name left. Fails without changing anything if it has a name or is locked.
    async fn discard(&self, _offset: u64, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Shortens the file to `bytes` bytes.
    async fn truncate(&self, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// The length of the file, in bytes.
    async fn len(&self) -> io::Result<u64>;
    /// True if the file is unencrypted although the disk encrypts new files, which means that it must be rewritten.
    fn awaits_encryption(&self) -> bool {
        false
    }
    /// Makes reads and writes bypass the page cache, if the file system allows that.
    fn use_direct_io(&mut self) {}
    /// The file descriptor, if this is a file of the operating system.
    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }
    /// The size of the encryption header before the content; 0 for a plain file.
    fn head_bytes(&self) -> u64 {
        0
    }
    /// Reads whole pages without decrypting them. `offset` is physical: it includes the encryption header.
    async fn read_stored(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.read_at(offset, bytes).await
    }
    /// Decrypts whole pages in place. `offset` is their offset in the content.
    fn decrypt(&self, _offset: u64, _pages: &mut [u8]) {}
    /// Closes the file. Syncs nothing.
    async fn close(self) -> io::Result<()>
    where
        Self: Sized;
}
