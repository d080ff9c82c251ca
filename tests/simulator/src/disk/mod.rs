//! A simulated disk with latency, which loses unsynced data in a power cut.
//!
//! It can also fail, be full or hang ([`SimDisk::set_mode`]).
//!
//! Each shard has one. An operation starts at the first poll of its future and ends when the world completes it
//! ([`SimDisk::complete`]). [`DiskContents`] models the effects of a crash.

mod crash;
mod runs;

use core::future::Future;
use core::pin::Pin;
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;

use rondo_driver::DiskLook;
use rondo_storage::limits::PAGE_BYTES;
use rondo_storage::testing::{DiskContents, FileId};
use rondo_storage::{Disk, DiskFile, Room};

use crate::fault::DiskMode;
use crate::profile::DiskMix;
use crate::random::{Permille, Random};
pub use crash::CrashDamage;
pub use runs::RunDirectory;

/// A handle on one shard's directory.
#[derive(Clone, Debug)]
pub struct SimDisk {
    state: Rc<RefCell<State>>,
}

#[derive(Debug)]
pub struct SimFile {
    state: Rc<RefCell<State>>,
    file: FileId,
}

#[derive(Debug)]
struct State {
    contents: DiskContents,
    mix: DiskMix,
    random: Random,
    times: u32,
    mode: DiskMode,
    /// Operations that became due while the disk was hung.
    held: Vec<u64>,
    trouble: Trouble,
    next_operation: u64,
    /// Operations in progress: `true` once they are complete.
    under_way: BTreeMap<u64, bool>,
    /// Operations started since the last `take_begun`, with their durations.
    begun: Vec<(u64, Duration)>,
}

/// Counts the operations affected by disk faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Trouble {
    /// Writes and directory changes that failed.
    pub writes_failed: u64,
    pub syncs_failed: u64,
    /// Operations refused for lack of space.
    pub refused: u64,
    pub hung: u64,
    /// Operations that took many times as long as usual.
    pub slow: u64,
}

/// The kind of an operation, which determines the faults that apply to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Want {
    Read,
    Write,
    Sync,
    Room,
}

/// The share of writes and syncs that fail on a failing disk.
const FAILING: Permille = Permille(500);
/// The free bytes below which puts are refused: the default of a real node.
const PUTS_LIMIT_BYTES: u64 = 256 << 20;

impl SimDisk {
    /// An empty disk.
    pub fn new(mix: DiskMix, random: Random) -> SimDisk {
        let state = State {
            contents: DiskContents::default(),
            mix,
            random,
            times: 1,
            mode: DiskMode::Healthy,
            held: Vec::new(),
            trouble: Trouble::default(),
            next_operation: 0,
            under_way: BTreeMap::new(),
            begun: Vec::new(),
        };
        SimDisk { state: Rc::new(RefCell::new(state)) }
    }

    /// Creates a disk with the same contents.
    pub fn copy(&self) -> SimDisk {
        let state = &mut *self.state.borrow_mut();
        let copy = SimDisk::new(state.mix, state.random.fork());
        copy.state.borrow_mut().contents = state.contents.clone();
        copy
    }

    /// Calls `work` with the files, without latency or faults.
    pub fn with_contents<T>(&self, work: impl FnOnce(&mut DiskContents) -> T) -> T {
        work(&mut self.state.borrow_mut().contents)
    }

    /// Returns the operations started since the last call, with their durations. Pass each to [`SimDisk::complete`]
    /// after its duration.
    pub fn take_begun(&self) -> Vec<(u64, Duration)> {
        core::mem::take(&mut self.state.borrow_mut().begun)
    }

    /// Completes `operation`, so that its future is ready at the next poll. Returns false if a crash cancelled it or
    /// the disk is hung.
    pub fn complete(&self, operation: u64) -> bool {
        let state = &mut *self.state.borrow_mut();
        let Some(done) = state.under_way.get_mut(&operation) else { return false };
        if state.mode == DiskMode::Hung {
            state.held.push(operation);
            state.trouble.hung += 1;
            return false;
        }
        *done = true;
        true
    }

    /// Sets the fault mode. When a hang ends, [`SimDisk::take_begun`] returns the held operations with a duration of
    /// zero.
    pub fn set_mode(&self, mode: DiskMode) {
        let state = &mut *self.state.borrow_mut();
        state.mode = mode;
        if mode != DiskMode::Hung {
            state.begun.extend(state.held.drain(..).map(|operation| (operation, Duration::ZERO)));
        }
    }

    /// The free space that the disk reports.
    pub fn look(&self) -> DiskLook {
        let room = match self.state.borrow().mode {
            DiskMode::Tight => Room::Enough { free_bytes: PUTS_LIMIT_BYTES * 3 / 2 },
            DiskMode::NearlyFull => Room::Little { free_bytes: PUTS_LIMIT_BYTES * 3 / 4 },
            DiskMode::Full => Room::Little { free_bytes: 0 },
            DiskMode::Healthy | DiskMode::Failing | DiskMode::FullUnseen | DiskMode::Hung => {
                Room::Enough { free_bytes: 1 << 40 }
            }
        };
        DiskLook { room, reserve_bytes: 2 * PUTS_LIMIT_BYTES, looking_for: None }
    }

    pub fn is_hung(&self) -> bool {
        self.state.borrow().mode == DiskMode::Hung
    }

    pub fn trouble(&self) -> Trouble {
        self.state.borrow().trouble
    }

    /// From now on each operation takes `times` as long.
    pub fn set_speed(&self, times: u32) {
        self.state.borrow_mut().times = times.max(1);
    }

    /// Simulates a power cut. All futures that use this disk must have been dropped.
    pub fn crash(&self) -> CrashDamage {
        let state = &mut *self.state.borrow_mut();
        state.under_way.clear();
        state.begun.clear();
        state.held.clear();
        crash::crash(&mut state.contents, &state.mix, &mut state.random)
    }
}

/// A boxed future that performs disk operations.
pub type Work<T> = Pin<Box<dyn Future<Output = T>>>;

/// Polls the future once. `None` if it is still pending.
pub fn poll<T>(work: &mut Work<T>) -> Option<T> {
    match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(outcome) => Some(outcome),
        Poll::Pending => None,
    }
}

/// The future of one operation. It starts at the first poll and is ready when the world completes it.
struct Wait<'a> {
    state: &'a RefCell<State>,
    operation: Option<u64>,
}

impl Future for Wait<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        let state = &mut *self.state.borrow_mut();
        let Some(operation) = self.operation else {
            self.operation = Some(state.begin());
            return Poll::Pending;
        };
        match state.under_way.get(&operation) {
            Some(false) => Poll::Pending,
            Some(true) | None => {
                state.under_way.remove(&operation);
                Poll::Ready(())
            }
        }
    }
}

impl State {
    fn begin(&mut self) -> u64 {
        let operation = self.next_operation;
        self.next_operation += 1;
        let (quickest, slowest) = self.mix.latency;
        let time = self.random.time(quickest, slowest) * self.times;
        self.trouble.slow += u64::from(self.times > 1);
        self.under_way.insert(operation, false);
        self.begun.push((operation, time));
        operation
    }

    /// Decides whether an operation succeeds under the current fault mode.
    fn judge(&mut self, want: Want) -> io::Result<()> {
        match (self.mode, want) {
            (DiskMode::Failing, Want::Write | Want::Room) if self.random.happens(FAILING) => {
                self.trouble.writes_failed += 1;
                Err(io::Error::other("the simulated disk fails"))
            }
            (DiskMode::Failing, Want::Sync) if self.random.happens(FAILING) => {
                self.trouble.syncs_failed += 1;
                Err(io::Error::other("the simulated disk fails to sync"))
            }
            (DiskMode::Full | DiskMode::FullUnseen, Want::Room) => {
                self.trouble.refused += 1;
                Err(io::ErrorKind::StorageFull.into())
            }
            (DiskMode::Healthy | DiskMode::Tight | DiskMode::NearlyFull, _)
            | (DiskMode::Failing | DiskMode::Full | DiskMode::FullUnseen | DiskMode::Hung, _) => Ok(()),
        }
    }
}

async fn wait(state: &RefCell<State>, want: Want) -> io::Result<()> {
    Wait { state, operation: None }.await;
    state.borrow_mut().judge(want)
}

impl SimDisk {
    fn file(&self, file: FileId) -> SimFile {
        SimFile { state: Rc::clone(&self.state), file }
    }
}

impl Disk for SimDisk {
    type File = SimFile;
    type Buffer = Vec<u8>;

    fn buffer(&self, bytes: usize) -> Vec<u8> {
        assert!(bytes.is_multiple_of(PAGE_BYTES), "a buffer of {bytes} bytes is no whole number of pages");
        // Non-zero filler stands for undefined content, to expose code that does not fill its buffer.
        vec![0xA5; bytes]
    }

    async fn create(&self, path: &str) -> io::Result<SimFile> {
        wait(&self.state, Want::Write).await?;
        let created = self.state.borrow_mut().contents.create(path);
        created.map(|file| self.file(file))
    }

    async fn open(&self, path: &str) -> io::Result<SimFile> {
        wait(&self.state, Want::Read).await?;
        let found = self.state.borrow().contents.open(path);
        found.map(|file| self.file(file))
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        wait(&self.state, Want::Write).await?;
        self.state.borrow_mut().contents.rename(from, to)
    }

    async fn remove(&self, path: &str) -> io::Result<()> {
        wait(&self.state, Want::Write).await?;
        self.state.borrow_mut().contents.remove(path)
    }

    async fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        wait(&self.state, Want::Read).await?;
        self.state.borrow().contents.list(dir)
    }

    async fn create_dir(&self, dir: &str) -> io::Result<()> {
        wait(&self.state, Want::Write).await?;
        self.state.borrow_mut().contents.create_dir(dir);
        Ok(())
    }

    async fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let journal = self.state.borrow().contents.journal_end(dir);
        wait(&self.state, Want::Sync).await?;
        self.state.borrow_mut().contents.sync_dir(dir, journal);
        Ok(())
    }
}

impl DiskFile for SimFile {
    type Buffer = Vec<u8>;

    async fn write_at(&self, buffer: Vec<u8>, offset: u64) -> io::Result<()> {
        assert!(buffer.len().is_multiple_of(PAGE_BYTES), "a write of {} bytes is not aligned", buffer.len());
        assert!(offset.is_multiple_of(PAGE_BYTES as u64), "a write at {offset} is not aligned");
        let grows = self.state.borrow().contents.len(self.file) < offset + buffer.len() as u64;
        let is_full = matches!(self.state.borrow().mode, DiskMode::Full | DiskMode::FullUnseen);
        if grows && is_full {
            return wait(&self.state, Want::Room).await;
        }
        // Record the write before waiting: a crash during the write may leave any part of it on the disk.
        self.state.borrow_mut().contents.write(self.file, offset, buffer);
        wait(&self.state, Want::Write).await
    }

    async fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        wait(&self.state, Want::Read).await?;
        Ok(self.state.borrow().contents.read(self.file, offset, bytes))
    }

    async fn sync_data(&self) -> io::Result<()> {
        let written = self.state.borrow().contents.written(self.file);
        let outcome = wait(&self.state, Want::Sync).await;
        let contents = &mut self.state.borrow_mut().contents;
        match &outcome {
            Ok(()) => contents.sync(self.file, written),
            Err(_) => contents.fail_sync(self.file, written),
        }
        outcome
    }

    async fn preallocate(&self, bytes: u64) -> io::Result<()> {
        wait(&self.state, Want::Room).await?;
        self.state.borrow_mut().contents.preallocate(self.file, bytes);
        Ok(())
    }

    async fn len(&self) -> io::Result<u64> {
        wait(&self.state, Want::Read).await?;
        Ok(self.state.borrow().contents.len(self.file))
    }

    async fn close(self) -> io::Result<()> {
        Ok(())
    }
}
