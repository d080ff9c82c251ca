//! The simulated directory of a shard's sorted runs. Its operations are blocking, as on the store threads. A power cut
//! affects it like the log's disk.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rondo_storage::testing::{DiskContents, FileId};
use rondo_storage::{Disk, DiskFile, DiskSpace};
use rustix::io::Errno;

use super::crash::{CrashDamage, crash};
use crate::fault::RunsMode;
use crate::profile::DiskMix;
use crate::random::{Permille, Random};

/// The share of changes that fail on a failing disk. It is low because writing a run takes about a dozen changes.
const FAILING: Permille = Permille(60);
/// Operations on a slow disk take this many times as long.
const SLOWNESS: u32 = 100;

#[derive(Clone, Debug, Default)]
pub struct RunDirectory(Arc<Mutex<State>>);

#[derive(Debug)]
pub struct RunFile {
    directory: RunDirectory,
    file: FileId,
}

#[derive(Debug, Default)]
struct State {
    contents: DiskContents,
    /// The power fails after so many further changes.
    changes_left: Option<usize>,
    /// Set while the disk fails intermittently.
    failing: Option<Random>,
    /// True while the free space is below the reserve.
    is_tight: bool,
    mode: RunsMode,
    /// The files whose reads fail.
    unreadable: Vec<FileId>,
    /// True once a read has failed since the last power cut.
    has_failed_read: bool,
    /// The number of attempted changes and failed reads.
    version: u64,
}

impl RunDirectory {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a change, unless the disk fails.
    fn change<T>(&self, change: impl FnOnce(&mut DiskContents) -> io::Result<T>) -> io::Result<T> {
        let state = &mut *self.state();
        state.version += 1;
        if let Some(left) = &mut state.changes_left {
            *left = left.checked_sub(1).ok_or_else(|| io::Error::other("the power is off"))?;
        }
        if state.failing.as_mut().is_some_and(|random| random.happens(FAILING)) {
            return Err(io::Error::other("the simulated disk fails"));
        }
        change(&mut state.contents)
    }

    /// Makes a change that needs space.
    fn grow<T>(&self, change: impl FnOnce(&mut DiskContents) -> io::Result<T>) -> io::Result<T> {
        if self.state().mode == RunsMode::Full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.change(change)
    }

    pub fn set_mode(&self, mode: RunsMode) {
        let state = &mut *self.state();
        let names = state.contents.list("").unwrap_or_default().into_iter();
        let runs = names.filter(|name| mode.fails_reads() && name.starts_with("run-"));
        (state.mode, state.unreadable) = (mode, runs.filter_map(|name| state.contents.open(&name).ok()).collect());
    }

    /// The factor by which operations take longer than usual.
    pub fn slowness(&self) -> u32 {
        if self.state().mode == RunsMode::Slow { SLOWNESS } else { 1 }
    }

    pub fn has_unreadable_files(&self) -> bool {
        !self.state().unreadable.is_empty()
    }

    pub fn has_failed_read(&self) -> bool {
        self.state().has_failed_read
    }

    /// Calls `read` while no read fails, so that a checker does not find damage before the store does.
    pub fn inspect<T>(&self, read: impl FnOnce() -> T) -> T {
        let unreadable = core::mem::take(&mut self.state().unreadable);
        let found = read();
        self.state().unreadable = unreadable;
        found
    }

    /// A counter that grows with each change of the files, except for changes by a power cut.
    pub fn version(&self) -> u64 {
        self.state().version
    }

    /// Another directory with the same files.
    pub fn copy(&self) -> RunDirectory {
        RunDirectory(Arc::new(Mutex::new(State { contents: self.state().contents.clone(), ..State::default() })))
    }

    /// Calls `work` with the files, without faults. After a change the store must be opened again.
    pub fn with_contents<T>(&self, work: impl FnOnce(&mut DiskContents) -> T) -> T {
        work(&mut self.state().contents)
    }

    /// Turns intermittent failures on (`Some`) or off.
    pub fn set_failing(&self, failing: Option<Random>) {
        self.state().failing = failing;
    }

    /// Makes the directory report less free space than the reserve, which pauses decompression.
    pub fn set_tight(&self, is_tight: bool) {
        self.state().is_tight = is_tight;
    }

    /// All changes after the next `changes` fail, until [`RunDirectory::crash`].
    pub fn cut_power_after(&self, changes: usize) {
        self.state().changes_left = Some(changes);
    }

    pub fn crash(&self, mix: &DiskMix, random: &mut Random) -> CrashDamage {
        self.set_mode(RunsMode::Healthy);
        let state = &mut *self.state();
        (state.changes_left, state.failing, state.has_failed_read) = (None, None, false);
        crash(&mut state.contents, mix, random)
    }

    /// Durably corrupts one byte of a file.
    pub fn rot(&self, path: &str, offset: u64) {
        self.state().version += 1;
        let contents = &mut self.state().contents;
        let Ok(file) = contents.open(path) else { return };
        let rotten = contents.read(file, offset, 1).iter().map(|byte| byte.wrapping_add(1)).collect();
        contents.write(file, offset, rotten);
        contents.sync(file, contents.written(file));
    }
}

impl Disk for RunDirectory {
    type File = RunFile;
    type Buffer = Vec<u8>;

    fn buffer(&self, bytes: usize) -> Vec<u8> {
        vec![0xA5; bytes]
    }

    fn space(&self) -> Option<DiskSpace> {
        self.state().is_tight.then_some(DiskSpace { free_bytes: 384 << 20, total_bytes: 16 << 30 })
    }

    async fn create(&self, path: &str) -> io::Result<RunFile> {
        self.grow(|contents| contents.create(path)).map(|file| RunFile { directory: self.clone(), file })
    }

    async fn open(&self, path: &str) -> io::Result<RunFile> {
        self.state().contents.open(path).map(|file| RunFile { directory: self.clone(), file })
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.change(|contents| contents.rename(from, to))
    }

    async fn remove(&self, path: &str) -> io::Result<()> {
        self.state().contents.open(path)?;
        self.change(|contents| contents.remove(path))
    }

    async fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.state().contents.list(dir)
    }

    async fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.state().contents.create_dir(dir);
        Ok(())
    }

    async fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.change(|contents| {
            contents.sync_dir(dir, contents.journal_end(dir));
            Ok(())
        })
    }
}

impl RunFile {
    fn change(&self, change: impl FnOnce(&mut DiskContents, FileId)) -> io::Result<()> {
        self.directory.change(|contents| {
            change(contents, self.file);
            Ok(())
        })
    }
}

impl DiskFile for RunFile {
    type Buffer = Vec<u8>;

    async fn write_at(&self, buffer: Vec<u8>, offset: u64) -> io::Result<()> {
        let end = offset + buffer.len() as u64;
        let grows = self.directory.state().contents.len(self.file) < end;
        let write = |contents: &mut DiskContents| {
            contents.write(self.file, offset, buffer);
            Ok(())
        };
        if grows { self.directory.grow(write) } else { self.directory.change(write) }
    }

    async fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let state = &mut *self.directory.state();
        if state.unreadable.contains(&self.file) {
            // The store may mark the block, which changes its content.
            (state.has_failed_read, state.version) = (true, state.version + 1);
            return Err(if state.mode == RunsMode::Denied { Errno::ACCESS } else { Errno::IO }.into());
        }
        Ok(state.contents.read(self.file, offset, bytes))
    }

    async fn sync_data(&self) -> io::Result<()> {
        self.change(|contents, file| contents.sync(file, contents.written(file)))
    }

    async fn preallocate(&self, bytes: u64) -> io::Result<()> {
        self.directory.grow(|contents| {
            contents.preallocate(self.file, bytes);
            Ok(())
        })
    }

    async fn punch(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.change(|contents, file| {
            let bytes = bytes.min(contents.len(file).saturating_sub(offset));
            if 0 < bytes {
                contents.write(file, offset, vec![0; bytes as usize]);
            }
        })
    }

    async fn len(&self) -> io::Result<u64> {
        Ok(self.directory.state().contents.len(self.file))
    }

    async fn close(self) -> io::Result<()> {
        Ok(())
    }
}
