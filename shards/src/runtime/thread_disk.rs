//! Asynchronous file access for executors: one thread per handle performs the file operations in order.
//!
//! ```text
//! executor ──job──► disk-N: pwrite, fdatasync ──outcome, one wake──► executor
//! ```
//! A durable write takes one round trip to this thread, and a hung disk blocks only this thread. The alternatives are
//! worse:
//!
//! - io_uring needs two round trips, one for the write and one for the sync, and the executor would park for each. The
//!   kernel runs the sync on a worker thread anyway.
//! - `O_DSYNC` combines write and sync, but the kernel could then block the executor's own thread until the flush
//!   completes.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use flume::Sender;
use rondo_storage::limits::{BATCH_BYTES_WANTED, PAGE_BYTES};
use rondo_storage::{DataFile, Disk, DiskFile, Keyring, use_direct_io};

use super::device_times::DeviceTimes;
use super::page_buffer::{PageBuffer, Spare};

/// Capacity of the disk thread's job queue. It is small because one task writes the log and awaits each job.
const JOBS_MAX: usize = 4;
type Job = Box<dyn FnOnce() + Send>;

/// A shard's directory, with a thread that performs its file operations. The thread ends when the last handle is
/// dropped.
#[derive(Clone, Debug)]
pub(crate) struct ThreadDisk {
    root: Arc<Path>,
    keyring: Keyring,
    jobs: Sender<Job>,
    spare: Spare,
    times: Arc<DeviceTimes>,
}

#[derive(Debug)]
pub(crate) struct ThreadFile {
    file: Arc<DataFile>,
    jobs: Sender<Job>,
}

impl ThreadDisk {
    /// Starts the disk thread, named `name`, for the existing directory `root`.
    pub(crate) fn start(root: &Path, keyring: Keyring, name: &str) -> io::Result<ThreadDisk> {
        let (jobs, waiting) = flume::bounded::<Job>(JOBS_MAX);
        let times = Arc::<DeviceTimes>::default();
        let timed = Arc::clone(&times);
        let work = move || {
            super::go_before_others();
            timed.run_all(waiting.into_iter());
        };
        thread::Builder::new().name(name.to_owned()).spawn(work)?;
        Ok(ThreadDisk { root: Arc::from(root), keyring, jobs, spare: Spare::default(), times })
    }

    /// Allocates the buffer for large batches of the log. Its first use zeroes a huge page, which can take milliseconds.
    pub(crate) fn prepare_buffer(&self) {
        self.buffer(BATCH_BYTES_WANTED).fill(0);
    }

    pub(crate) fn times(&self) -> Arc<DeviceTimes> {
        Arc::clone(&self.times)
    }

    async fn at<T: Send + 'static>(
        &self,
        path: &str,
        call: impl FnOnce(PathBuf) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let path = self.root.join(path);
        ask(&self.jobs, move || call(path)).await
    }

    async fn open_with(
        &self,
        path: &str,
        open: impl FnOnce(PathBuf) -> io::Result<DataFile> + Send + 'static,
    ) -> io::Result<ThreadFile> {
        let file = self.at(path, open).await?;
        Ok(ThreadFile { file: Arc::new(file), jobs: self.jobs.clone() })
    }
}

/// Runs `call` on the disk thread and waits for its result.
async fn ask<T: Send + 'static>(
    jobs: &Sender<Job>,
    call: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (done, outcome) = flume::bounded(1);
    // Ignore a failed send: the task has stopped waiting and does not need the result.
    let job = Box::new(move || drop(done.send(call())));
    jobs.send_async(job).await.map_err(|_| io::Error::other("the disk I/O thread has exited"))?;
    outcome
        .recv_async()
        .await
        .unwrap_or_else(|_| Err(io::Error::other("internal error: the disk operation ended without a result")))
}

/// Opens a file with `O_DIRECT` if the disk allows it. The write-ahead log gains nothing from the page cache,
/// because it is read only at startup.
fn open_direct(path: &Path, mut options: OpenOptions) -> io::Result<File> {
    let file = options.read(true).write(true).open(path)?;
    use_direct_io(&file);
    Ok(file)
}

impl Disk for ThreadDisk {
    type File = ThreadFile;
    type Buffer = PageBuffer;

    fn buffer(&self, bytes: usize) -> PageBuffer {
        PageBuffer::new(bytes, Arc::clone(&self.spare))
    }

    async fn create(&self, path: &str) -> io::Result<ThreadFile> {
        let keyring = self.keyring.clone();
        let create = move |path: PathBuf| {
            let mut options = OpenOptions::new();
            options.create_new(true);
            // Remove the file if its header cannot be written, because a file without a header would be read as
            // unencrypted.
            DataFile::begin(open_direct(&path, options)?, &keyring).inspect_err(|_| drop(fs::remove_file(path)))
        };
        self.open_with(path, create).await
    }

    async fn open(&self, path: &str) -> io::Result<ThreadFile> {
        let keyring = self.keyring.clone();
        self.open_with(path, move |path| DataFile::resume(open_direct(&path, OpenOptions::new())?, &keyring)).await
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let to = self.root.join(to);
        self.at(from, move |from| fs::rename(from, to)).await
    }

    async fn remove(&self, path: &str) -> io::Result<()> {
        self.at(path, fs::remove_file).await
    }

    async fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let list = |path| {
            let names = fs::read_dir(path)?;
            names.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
        };
        self.at(dir, list).await
    }

    async fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.at(dir, fs::create_dir_all).await
    }

    async fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.at(dir, |path| File::open(path)?.sync_all()).await
    }
}

impl ThreadFile {
    async fn with<T: Send + 'static>(
        &self,
        call: impl FnOnce(&DataFile) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let file = Arc::clone(&self.file);
        ask(&self.jobs, move || call(&file)).await
    }
}

impl DiskFile for ThreadFile {
    type Buffer = PageBuffer;

    async fn write_at(&self, mut buffer: PageBuffer, offset: u64) -> io::Result<()> {
        self.with(move |file| file.write(&mut buffer, offset)).await
    }

    async fn write_durable_at(&self, mut buffer: PageBuffer, offset: u64) -> io::Result<()> {
        let write = move |file: &DataFile| {
            file.write(&mut buffer, offset)?;
            file.file().sync_data()?;
            // Fail if the file was unlinked while open, because its content is lost once it is closed.
            if file.file().metadata()?.nlink() == 0 {
                return Err(io::Error::new(io::ErrorKind::NotFound, "the file was removed while it was being written"));
            }
            Ok(())
        };
        self.with(write).await
    }

    async fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.with(move |file| read_pages(file, offset, bytes)).await
    }

    async fn sync_data(&self) -> io::Result<()> {
        self.with(|file| file.file().sync_data()).await
    }

    async fn preallocate(&self, bytes: u64) -> io::Result<()> {
        self.with(move |file| file.preallocate(bytes)).await
    }

    async fn len(&self) -> io::Result<u64> {
        self.with(DataFile::content_bytes).await
    }

    async fn close(self) -> io::Result<()> {
        // Drop the last handle on the disk thread, because closing a file can block on the disk.
        let close = move || {
            drop(self.file);
            Ok(())
        };
        ask(&self.jobs, close).await
    }
}

/// Reads up to `bytes` bytes at `offset`, by reading the whole pages that contain them.
fn read_pages(file: &DataFile, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
    let available = usize::try_from(file.content_bytes()?.saturating_sub(offset)).unwrap_or(usize::MAX);
    let wanted = bytes.min(available);
    let from = offset - offset % PAGE_BYTES as u64;
    let skipped = (offset - from) as usize;
    let mut buffer = PageBuffer::new((skipped + wanted).next_multiple_of(PAGE_BYTES), Spare::default());
    if file.read_pages(&mut buffer, from, skipped + wanted)? < skipped + wanted {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(buffer[skipped..skipped + wanted].to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_lite::future::block_on;

    fn page_of(disk: &ThreadDisk, byte: u8, pages: usize) -> PageBuffer {
        let mut buffer = disk.buffer(pages * PAGE_BYTES);
        buffer.fill(byte);
        buffer
    }

    #[test]
    fn what_is_written_is_read_back_at_any_offset() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let disk = ThreadDisk::start(dir.path(), Keyring::PLAIN, "disk-test")?;
        block_on(async {
            disk.create_dir("wal").await?;
            let file = disk.create("wal/new").await?;
            file.preallocate(8 * PAGE_BYTES as u64).await?;
            file.write_durable_at(page_of(&disk, 1, 2), 0).await?;
            file.write_at(page_of(&disk, 2, 1), PAGE_BYTES as u64).await?;
            file.sync_data().await?;
            let page = PAGE_BYTES as u64;
            assert_eq!(file.read_at(page - 3, 5).await?, [1, 1, 1, 2, 2]);
            assert_eq!(file.read_at(2 * page - 1, 2).await?, [2, 0], "what was not written is zero");
            assert_eq!((file.len().await?, file.read_at(8 * page - 1, 100).await?.len()), (8 * page, 1));
            file.close().await?;
            disk.rename("wal/new", "wal/1.log").await?;
            disk.sync_dir("wal").await?;
            assert_eq!(disk.list("wal").await?, ["1.log"]);
            disk.remove("wal/1.log").await
        })
    }

    #[test]
    fn nothing_is_durable_in_a_file_that_was_removed() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let disk = ThreadDisk::start(dir.path(), Keyring::PLAIN, "disk-test")?;
        block_on(async {
            let file = disk.create("log").await?;
            file.write_durable_at(page_of(&disk, 1, 1), 0).await?;
            disk.remove("log").await?;
            let written = file.write_durable_at(page_of(&disk, 2, 1), 0).await;
            assert_eq!(written.expect_err("it is gone").kind(), io::ErrorKind::NotFound);
            Ok(())
        })
    }

    #[test]
    fn a_name_that_is_taken_or_missing_is_told_from_other_trouble() -> io::Result<()> {
        let dir = tempfile::tempdir()?;
        let disk = ThreadDisk::start(dir.path(), Keyring::PLAIN, "disk-test")?;
        block_on(async {
            disk.create("a").await?.close().await?;
            assert_eq!(disk.create("a").await.expect_err("taken").kind(), io::ErrorKind::AlreadyExists);
            assert_eq!(disk.open("b").await.expect_err("missing").kind(), io::ErrorKind::NotFound);
            assert_eq!(disk.remove("b").await.expect_err("missing").kind(), io::ErrorKind::NotFound);
            Ok(())
        })
    }
}
