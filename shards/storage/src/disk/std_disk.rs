//! Blocking implementation of the disk traits: for recovery at startup, for tools and for tests.

use super::data_file::DataFile;
use super::shut_down::explain_for_path;
use super::{Disk, DiskFile, DiskSpace, direct};
use crate::cluster_keys::Keyring;
use crate::limits::PAGE_BYTES;
use core::future::Future;
use core::pin::pin;
use core::sync::atomic::{AtomicU64, Ordering};
use core::task::{Context, Poll, Waker};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Reads of more than this many bytes are clamped to the file size before their buffer is allocated.
const MANY_BYTES: usize = 1024 * 1024;

/// A shard's directory, accessed by blocking system calls. Its futures are ready at the first poll ([`run_ready`]).
#[derive(Clone, Debug)]
pub struct StdDisk {
    root: Arc<Path>,
    /// The cluster keys. With `None`, no file is encrypted or checked for an encryption header.
    keyring: Option<Keyring>,
    read_bytes: Option<Arc<AtomicU64>>,
}

/// An open file of a [`StdDisk`].
#[derive(Debug)]
pub struct StdFile {
    pub(crate) data: DataFile,
    is_direct: bool,
    read_bytes: Option<Arc<AtomicU64>>,
}

impl From<DataFile> for StdFile {
    fn from(data: DataFile) -> StdFile {
        StdFile { data, is_direct: false, read_bytes: None }
    }
}

impl StdFile {
    /// Punches a hole if the file has exactly `links` names and no reader has locked it.
    fn punch_with_links(&self, links: u64, offset: u64, bytes: u64) -> io::Result<()> {
        let file = self.data.file();
        if file.metadata()?.nlink() != links {
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, "the file has other hard links"));
        }
        file.try_lock().map_err(io::Error::from)?;
        let punched = self.data.punch(offset, bytes);
        file.unlock()?;
        punched
    }
}

/// Runs a future that is ready at the first poll.
///
/// # Panics
/// If the future is pending, which means that it does not use a blocking disk.
pub fn run_ready<F: Future>(future: F) -> F::Output {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => output,
        Poll::Pending => panic!("a blocking disk waited: run_ready is for futures over StdDisk only"),
    }
}

impl StdDisk {
    /// Opens the directory `root`, creating it if necessary.
    pub fn open(root: impl Into<PathBuf>, keyring: &Keyring) -> io::Result<StdDisk> {
        let root = root.into();
        fs::create_dir_all(&root)?;
        Ok(StdDisk::of_existing(root, keyring))
    }

    /// Like `open`, but creates nothing.
    pub(crate) fn of_existing(root: PathBuf, keyring: &Keyring) -> StdDisk {
        StdDisk { root: Arc::from(root), keyring: Some(keyring.clone()), read_bytes: None }
    }

    /// Makes the files that this disk opens add the bytes that they read to `counter`.
    pub(crate) fn counting(self, counter: &Arc<AtomicU64>) -> StdDisk {
        StdDisk { read_bytes: Some(counter.clone()), ..self }
    }

    /// Like `open`, but for files that are never encrypted, because they are read before the cluster keys are needed.
    pub(crate) fn open_plain(root: impl Into<PathBuf>) -> io::Result<StdDisk> {
        Ok(StdDisk { keyring: None, ..StdDisk::open(root, &Keyring::PLAIN)? })
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.root.join(relative)
    }
}

impl Disk for StdDisk {
    type File = StdFile;
    type Buffer = Vec<u8>;

    fn buffer(&self, bytes: usize) -> Vec<u8> {
        assert!(bytes.is_multiple_of(PAGE_BYTES), "a buffer of {bytes} bytes is no whole number of pages");
        vec![0; bytes]
    }

    async fn create(&self, path: &str) -> io::Result<StdFile> {
        let path = self.path(path);
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path)?;
        let Some(keyring) = &self.keyring else { return Ok(DataFile::plain(file).into()) };
        // Remove the file on failure, because a file without an encryption header would be read as unencrypted.
        DataFile::begin(file, keyring).map(StdFile::from).inspect_err(|_| drop(fs::remove_file(path)))
    }

    async fn open(&self, path: &str) -> io::Result<StdFile> {
        let path = self.path(path);
        let file = match OpenOptions::new().read(true).write(true).open(&path) {
            // Fall back to opening the file read-only, because a backup may be write-protected.
            Err(error)
                if matches!(error.kind(), io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::PermissionDenied) =>
            {
                File::open(path)?
            }
            opened => opened.map_err(|error| explain_for_path(error, &path))?,
        };
        let data = match &self.keyring {
            Some(keyring) => DataFile::resume(file, keyring)?,
            None => DataFile::plain(file),
        };
        Ok(StdFile { read_bytes: self.read_bytes.clone(), ..data.into() })
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))
    }

    async fn remove(&self, path: &str) -> io::Result<()> {
        fs::remove_file(self.path(path))
    }

    async fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        fs::read_dir(self.path(dir))?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    }

    async fn create_dir(&self, dir: &str) -> io::Result<()> {
        fs::create_dir_all(self.path(dir))
    }

    async fn sync_dir(&self, dir: &str) -> io::Result<()> {
        File::open(self.path(dir))?.sync_all()
    }

    fn space(&self) -> Option<DiskSpace> {
        // A file system without sizes, such as ramfs, reports zeros.
        let said = rustix::fs::statvfs(&*self.root).ok().filter(|said| 0 < said.f_blocks)?;
        Some(DiskSpace {
            free_bytes: said.f_bavail.saturating_mul(said.f_frsize),
            total_bytes: said.f_blocks.saturating_mul(said.f_frsize),
        })
    }
}

impl DiskFile for StdFile {
    type Buffer = Vec<u8>;

    async fn write_at(&self, mut buffer: Vec<u8>, offset: u64) -> io::Result<()> {
        if self.is_direct {
            direct::write(&self.data, &mut buffer, offset)
        } else {
            self.data.write(&mut buffer, offset)
        }
    }

    async fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let mut bytes = bytes;
        if MANY_BYTES < bytes {
            // Clamp the read to the file size, because a length taken from corrupt data can be huge. Add one byte, so
            // that a file that falsely reports length 0 is still read.
            let available = self.data.content_bytes()?.saturating_sub(offset);
            bytes = bytes.min(usize::try_from(available).unwrap_or(usize::MAX).saturating_add(1));
        }
        let read =
            if self.is_direct { direct::read(&self.data, offset, bytes) } else { self.data.read(offset, bytes) }?;
        if let Some(counter) = &self.read_bytes {
            // A device transfers whole pages.
            let pages = (offset as usize % PAGE_BYTES + read.len()).next_multiple_of(PAGE_BYTES);
            counter.fetch_add(pages as u64, Ordering::Relaxed);
        }
        Ok(read)
    }

    async fn sync_data(&self) -> io::Result<()> {
        self.data.file().sync_data()
    }

    async fn preallocate(&self, bytes: u64) -> io::Result<()> {
        self.data.preallocate(bytes)
    }

    async fn punch(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.punch_with_links(1, offset, bytes)
    }

    async fn discard(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.punch_with_links(0, offset, bytes)
    }

    async fn truncate(&self, bytes: u64) -> io::Result<()> {
        self.data.file().set_len(self.data.head_bytes() + bytes)
    }

    async fn len(&self) -> io::Result<u64> {
        self.data.content_bytes()
    }

    fn awaits_encryption(&self) -> bool {
        self.data.awaits_encryption()
    }

    fn use_direct_io(&mut self) {
        self.is_direct = direct::enable(self.data.file());
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        Some(self.data.file().as_fd())
    }

    fn head_bytes(&self) -> u64 {
        self.data.head_bytes()
    }

    async fn read_stored(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        direct::read_stored(self.data.file(), offset, bytes)
    }

    fn decrypt(&self, offset: u64, pages: &mut [u8]) {
        self.data.decrypt(offset, pages);
    }

    async fn close(self) -> io::Result<()> {
        Ok(())
    }
}
