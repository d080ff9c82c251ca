//! An in-memory disk that records every change, so that a power cut can be simulated at any of them.

use super::Dice;
use super::power_cut::{AtPowerCut, Change, contents_of, files_of};
use crate::keyring;
use rondo_storage::limits::PAGE_BYTES;
use rondo_storage::testing::{DiskContents, FileId, RawFile};
use rondo_storage::{ClusterKey, DataFile, Disk, DiskFile, DiskSpace, run_ready};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier, Mutex, MutexGuard, PoisonError};
use std::task::Poll;

pub type Files = BTreeMap<String, Vec<u8>>;

#[derive(Debug, Default)]
struct State {
    trace: Vec<Change>,
    contents: DiskContents,
    faults: BTreeMap<usize, io::ErrorKind>,
    power_off_at: Option<usize>,
    steps: usize,
    /// The number of reads, and their total size in bytes.
    reads: (usize, usize),
    /// Pages of files that cannot be read, until they are written again.
    unreadable: BTreeSet<(FileId, usize)>,
    /// A byte of a file that is wrong in its next read alone.
    garbled: Option<(FileId, usize)>,
    /// Files of which a write or a sync has failed, and whether they were touched afterwards.
    failed: BTreeSet<FileId>,
    touched_after_failure: bool,
    /// The limit on the total size of all files, in bytes; `None`: unlimited.
    capacity: Option<usize>,
    is_yielding: bool,
    /// The next change waits here twice: to report that it has begun, and to go on.
    pause: Option<Arc<Barrier>>,
}

impl State {
    fn step(&mut self) -> io::Result<()> {
        self.steps += 1;
        if self.power_off_at.is_some_and(|at| at < self.steps) {
            return Err(io::Error::other("the power is off"));
        }
        self.faults.get(&(self.steps - 1)).map_or(Ok(()), |kind| Err(io::Error::from(*kind)))
    }

    fn change(&mut self, change: Change) {
        change.apply(&mut self.contents);
        self.trace.push(change);
    }

    fn file(&self, path: &str) -> FileId {
        self.contents.open(path).expect("the file exists")
    }

    fn used(&self) -> usize {
        let pages = |file: &[u8]| file.chunks(PAGE_BYTES).filter(|page| page.iter().any(|byte| *byte != 0)).count();
        self.contents.files().map(|(_, bytes)| pages(bytes)).sum::<usize>() * PAGE_BYTES
    }

    /// Fails with `StorageFull` if the file cannot grow to `bytes`.
    fn check_room(&self, file: FileId, bytes: usize) -> io::Result<()> {
        let more = bytes.saturating_sub(self.contents.bytes(file).len());
        let fits = self.capacity.is_none_or(|capacity| more == 0 || self.used() + more <= capacity);
        if fits { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    fn touch(&mut self, file: FileId) {
        self.touched_after_failure |= self.failed.contains(&file);
    }
}

#[derive(Clone, Debug, Default)]
pub struct TracedDisk(Arc<Mutex<State>>);

/// An open file, encrypted as those of a node are.
#[derive(Debug)]
pub struct TracedFile(DataFile<StoredFile>);

/// The raw file below the encryption layer.
#[derive(Debug)]
pub struct StoredFile {
    disk: TracedDisk,
    id: FileId,
    /// False while the head is written, so that creating a file counts as one step.
    is_begun: AtomicBool,
}

impl TracedDisk {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A disk with these files, all of them durable.
    pub fn with(files: &Files) -> TracedDisk {
        TracedDisk(Arc::new(Mutex::new(State { contents: contents_of(files), ..State::default() })))
    }

    /// Sets the capacity of the disk, in bytes.
    pub fn limit(&self, bytes: usize) {
        self.state().capacity = Some(bytes);
    }

    /// While this is set, the future of each change is pending once before it acts, so that a test can interleave two
    /// tasks.
    pub fn set_yielding(&self, is_yielding: bool) {
        self.state().is_yielding = is_yielding;
    }

    /// Runs `work`, and holds up its first change while `meanwhile` runs on another thread.
    pub fn interrupt<T: Send>(&self, work: impl FnOnce(), meanwhile: impl FnOnce() -> T + Send) -> T {
        let pause = self.state().pause.insert(Arc::new(Barrier::new(2))).clone();
        std::thread::scope(|scope| {
            let other = scope.spawn(|| {
                pause.wait();
                let result = meanwhile();
                pause.wait();
                result
            });
            work();
            other.join().expect("no panic")
        })
    }

    async fn before_change(&self) {
        let pause = self.state().pause.take();
        if let Some(pause) = pause {
            pause.wait();
            pause.wait();
        }
        let mut yields = self.state().is_yielding;
        std::future::poll_fn(|_| if std::mem::take(&mut yields) { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    /// Makes the `step`-th change from now (0 is the next) fail with `kind`.
    pub fn fail(&self, step: usize, kind: io::ErrorKind) {
        let mut state = self.state();
        let at = state.steps + step;
        state.faults.insert(at, kind);
    }

    /// Makes all changes fail, starting with the `step`-th from now.
    pub fn power_off_after(&self, step: usize) {
        let mut state = self.state();
        state.power_off_at = Some(state.steps + step);
    }

    /// The disk after a power cut, in one of the states that it may then be in.
    pub fn after_power_cut(&self, dice: &mut Dice) -> TracedDisk {
        let cut = AtPowerCut(self.state().contents.clone());
        let choice: Vec<u64> = cut.choices().into_iter().map(|choice| dice.roll(choice)).collect();
        TracedDisk::with(&cut.state(&choice))
    }

    /// A new disk with the same files, all of them durable.
    pub fn copy(&self) -> TracedDisk {
        TracedDisk::with(&self.files())
    }

    pub fn content(&self, path: &str) -> Vec<u8> {
        let file = run_ready(self.open(path)).expect("it is there");
        let bytes = file.0.content_bytes().expect("measured") as usize;
        file.0.read(0, bytes).expect("readable")
    }

    /// Corrupts the content of a file by applying `change`.
    pub fn spoil(&self, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut content = self.content(path);
        change(&mut content);
        let mut bytes = stored(&content);
        // Corruption may truncate a file within a page.
        bytes.truncate(head_bytes() + content.len());
        let mut state = self.state();
        let file = state.file(path);
        state.contents.set_bytes(file, bytes);
    }

    /// Wraps the keys of a file under another cluster key, as a start of a node does.
    pub fn wrap_again(&self, path: &str, key: &ClusterKey) {
        run_ready(self.open(path)).and_then(|file| file.0.wrap_again(key)).expect("the disk is well");
    }

    /// Makes these pages of a file unreadable.
    pub fn fail_reads(&self, path: &str, pages: Range<usize>) {
        let mut state = self.state();
        let file = state.file(path);
        state.unreadable.extend(pages.map(|page| (file, head_bytes() / PAGE_BYTES + page)));
    }

    /// Makes the next read of this byte return a wrong one.
    pub fn garble_once(&self, path: &str, offset: usize) {
        let mut state = self.state();
        state.garbled = Some((state.file(path), head_bytes() + offset));
    }

    pub fn has_garbled(&self) -> bool {
        self.state().garbled.is_none()
    }

    pub fn lose(&self, path: &str) {
        self.state().contents.replace(path, None);
    }

    /// Removes the marks of log segments. A segment whose first batch is torn has none.
    pub fn lose_marks(&self) {
        self.paths().iter().filter(|path| path.starts_with("has-")).for_each(|path| self.lose(path));
    }

    pub fn put_file(&self, path: &str, bytes: &[u8]) {
        self.state().contents.replace(path, Some(stored(bytes)));
    }

    /// Renames a file, replacing any existing one.
    pub fn name_anew(&self, from: &str, to: &str) {
        let bytes = self.content(from);
        self.lose(from);
        self.put_file(to, &bytes);
    }

    /// The number of attempted changes, failed ones included.
    pub fn steps(&self) -> usize {
        self.state().steps
    }

    /// The number of reads since the last call, and their total size in bytes.
    pub fn take_reads(&self) -> (usize, usize) {
        core::mem::take(&mut self.state().reads)
    }

    pub fn trace_len(&self) -> usize {
        self.state().trace.len()
    }

    pub fn trace(&self) -> Vec<Change> {
        self.state().trace.clone()
    }

    /// True if a file was written or synced after one of its writes or syncs had failed.
    pub fn touched_after_failure(&self) -> bool {
        self.state().touched_after_failure
    }

    pub fn paths(&self) -> Vec<String> {
        self.state().contents.files().map(|(path, _)| path.clone()).collect()
    }

    /// The current bytes of all files, unsynced writes included.
    pub fn files(&self) -> Files {
        files_of(&self.state().contents)
    }
}

/// The on-disk bytes of a file with this content.
fn stored(content: &[u8]) -> Vec<u8> {
    let disk = TracedDisk::default();
    let file = run_ready(disk.create("file")).expect("it is empty");
    file.0.write(&mut content.to_vec(), 0).expect("written");
    disk.files().remove("file").expect("it was made")
}

/// Bytes on the disk before the content of a file; 0 unless it is encrypted.
pub fn head_bytes() -> usize {
    stored(&[]).len()
}

impl Disk for TracedDisk {
    type File = TracedFile;
    type Buffer = Vec<u8>;

    fn buffer(&self, bytes: usize) -> Vec<u8> {
        vec![0xAA; bytes]
    }

    async fn create(&self, path: &str) -> io::Result<TracedFile> {
        self.before_change().await;
        let mut state = self.state();
        if state.contents.open(path).is_ok() {
            return Err(io::Error::from(io::ErrorKind::AlreadyExists));
        }
        state.step()?;
        let file = state.contents.create(path)?;
        state.trace.push(Change::Create { path: path.to_owned(), file });
        drop(state);
        let file =
            DataFile::begin(StoredFile { disk: self.clone(), id: file, is_begun: AtomicBool::new(false) }, &keyring())?;
        file.file().is_begun.store(true, Ordering::Relaxed);
        Ok(TracedFile(file))
    }

    async fn open(&self, path: &str) -> io::Result<TracedFile> {
        let id = self.state().contents.open(path)?;
        DataFile::resume(StoredFile { disk: self.clone(), id, is_begun: AtomicBool::new(true) }, &keyring())
            .map(TracedFile)
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.before_change().await;
        let mut state = self.state();
        state.step()?;
        state.contents.open(from)?;
        state.change(Change::Rename { from: from.to_owned(), to: to.to_owned() });
        Ok(())
    }

    async fn remove(&self, path: &str) -> io::Result<()> {
        self.before_change().await;
        let mut state = self.state();
        state.contents.open(path)?;
        state.step()?;
        state.change(Change::Remove { path: path.to_owned() });
        Ok(())
    }

    async fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let prefix = if dir.is_empty() { String::new() } else { format!("{dir}/") };
        let state = self.state();
        let inside = state.contents.files().filter_map(|(path, _)| path.strip_prefix(&prefix));
        Ok(inside.filter(|name| !name.contains('/')).map(str::to_owned).collect())
    }

    async fn create_dir(&self, _dir: &str) -> io::Result<()> {
        Ok(())
    }

    async fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.before_change().await;
        let mut state = self.state();
        state.step()?;
        state.change(Change::SyncDir { dir: dir.to_owned() });
        Ok(())
    }

    fn space(&self) -> Option<DiskSpace> {
        let state = self.state();
        let total_bytes = state.capacity?;
        Some(DiskSpace { free_bytes: (total_bytes - state.used()) as u64, total_bytes: total_bytes as u64 })
    }
}

impl RawFile for StoredFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.disk.state();
        state.reads = (state.reads.0 + 1, state.reads.1 + buffer.len());
        let content = state.contents.bytes(self.id);
        let from = content.len().min(offset as usize);
        let to = content.len().min(from + buffer.len());
        if (from / PAGE_BYTES..to.div_ceil(PAGE_BYTES)).any(|page| state.unreadable.contains(&(self.id, page))) {
            return Err(io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error()));
        }
        buffer[..to - from].copy_from_slice(&content[from..to]);
        if let Some((_, at)) = state.garbled.take_if(|(file, at)| *file == self.id && (from..to).contains(at)) {
            buffer[at - from] ^= 1;
        }
        Ok(to - from)
    }

    /// A write that fails may still have reached the disk, in part.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        let end = offset as usize + bytes.len();
        state.check_room(self.id, end)?;
        state.touch(self.id);
        let outcome = if self.is_begun.load(Ordering::Relaxed) { state.step() } else { Ok(()) };
        if outcome.is_err() {
            state.failed.insert(self.id);
        }
        state.change(Change::Write { file: self.id, offset, bytes: bytes.to_vec() });
        let pages = offset as usize / PAGE_BYTES..end / PAGE_BYTES;
        state.unreadable.retain(|(file, page)| *file != self.id || !pages.contains(page));
        outcome
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.disk.state().contents.len(self.id))
    }

    fn preallocate(&self, bytes: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.check_room(self.id, bytes as usize)?;
        state.step()?;
        state.change(Change::Length { file: self.id, bytes });
        Ok(())
    }

    /// A hole is traced as a write of zeros: it is durable after the next sync, and possibly earlier.
    fn punch(&self, offset: u64, bytes: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        if state.contents.len(self.id) <= offset {
            return Ok(());
        }
        state.change(Change::Write { file: self.id, offset, bytes: vec![0; bytes as usize] });
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        state.touch(self.id);
        let outcome = state.step();
        if outcome.is_err() {
            state.failed.insert(self.id);
        }
        let (file, is_ok) = (self.id, outcome.is_ok());
        state.change(if is_ok { Change::Sync { file } } else { Change::SyncFailed { file } });
        outcome
    }
}

impl DiskFile for TracedFile {
    type Buffer = Vec<u8>;

    async fn write_at(&self, mut buffer: Vec<u8>, offset: u64) -> io::Result<()> {
        self.0.file().disk.before_change().await;
        assert!(buffer.len().is_multiple_of(PAGE_BYTES) && offset.is_multiple_of(PAGE_BYTES as u64), "not on pages");
        self.0.write(&mut buffer, offset)
    }

    async fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        // A corrupted length may be arbitrarily large.
        let available = self.0.content_bytes()?.saturating_sub(offset);
        self.0.read(offset, bytes.min(available as usize))
    }

    async fn sync_data(&self) -> io::Result<()> {
        self.0.file().disk.before_change().await;
        self.0.file().sync_data()
    }

    async fn preallocate(&self, bytes: u64) -> io::Result<()> {
        self.0.file().disk.before_change().await;
        self.0.preallocate(bytes)
    }

    async fn punch(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.0.punch(offset, bytes)
    }

    async fn len(&self) -> io::Result<u64> {
        self.0.content_bytes()
    }

    fn head_bytes(&self) -> u64 {
        self.0.head_bytes()
    }

    async fn read_stored(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let mut pages = vec![0; bytes];
        let read = self.0.file().read_at(&mut pages, offset)?;
        pages.truncate(read);
        Ok(pages)
    }

    fn decrypt(&self, offset: u64, pages: &mut [u8]) {
        self.0.decrypt(offset, pages);
    }

    fn awaits_encryption(&self) -> bool {
        self.0.awaits_encryption()
    }

    async fn close(self) -> io::Result<()> {
        Ok(())
    }
}
