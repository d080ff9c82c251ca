//! An open file of the simulated disk, below and above its encryption.

use std::io;
use std::sync::{Arc, Mutex};

use rondo_storage::limits::PAGE_BYTES;
use rondo_storage::testing::RawFile;
use rondo_storage::{DataFile, DiskFile};

use super::content::Content;
use super::device::{Action, Device, User};
use super::names::Inode;
use super::{is_run, lock};
use crate::history::Pause;
use crate::play;

pub(crate) struct StoredFile {
    device: Arc<Mutex<Device>>,
    inode: Inode,
    /// The path under which it was opened.
    path: String,
    /// True for the files that the store reads and writes without holding a lock.
    holds_records: bool,
}

pub(crate) struct ModelFile(pub(super) DataFile<StoredFile>);

impl StoredFile {
    pub(super) fn new(device: &Arc<Mutex<Device>>, inode: Inode, path: String) -> StoredFile {
        let temporary = path.rsplit_once("/new-").map_or("", |(_, rest)| rest);
        let holds_records =
            matches!(temporary, "run" | "merge" | "range") || temporary.starts_with("fill-") || is_run(&path);
        StoredFile { device: Arc::clone(device), inode, path, holds_records }
    }

    /// Runs other operations, if the flush or merge that has called is to pause here.
    fn pause_if_due(&self) {
        let mut device = lock(&self.device);
        let Some(pause) = device.pause.filter(|_| self.holds_records && device.user == User::Shard) else { return };
        device.pause = pause.at.checked_sub(1).map(|at| Pause { at, ..pause });
        drop(device);
        if pause.at == 0 {
            play::run_beside(pause.ops);
        }
    }

    /// Makes a change after which the file has at least `length` bytes.
    fn change(&self, action: Action, length: usize, change: impl FnOnce(&mut Content)) -> io::Result<()> {
        self.pause_if_due();
        let growth = length.saturating_sub(lock(&self.inode).len());
        let device = &mut *lock(&self.device);
        let (admitted, content) = (device.admit(action, &self.path, growth), &mut *lock(&self.inode));
        match &admitted {
            Err(_) if action == Action::Sync && !device.has_ended => content.tear(&mut device.dice),
            Err(refusal) if !refusal.takes_effect => {}
            Ok(()) | Err(_) => change(content),
        }
        device.version += u64::from(action == Action::Punch);
        admitted.map_err(|refusal| refusal.error)
    }

    fn admit(&self, action: Action) -> io::Result<()> {
        lock(&self.device).admit(action, &self.path, 0).map_err(|refusal| refusal.error)
    }

    /// The number of names of the file.
    fn links(&self) -> usize {
        lock(&self.device).names.under("").filter(|(_, inode)| Arc::ptr_eq(inode, &self.inode)).count()
    }
}

impl RawFile for StoredFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.pause_if_due();
        let device = &mut *lock(&self.device);
        if let Err(refusal) = device.admit(Action::Read, &self.path, 0) {
            let is_header = device.keyring.encrypts() && offset < 2 * PAGE_BYTES as u64;
            device.failed_start_reads += u32::from(!self.holds_records || is_header);
            return Err(refusal.error);
        }
        let content = lock(&self.inode);
        // The store may mark a block as unreadable.
        device.version += u64::from(!content.rot.is_empty() && device.user == User::Shard);
        device.setbacks += u64::from(device.user == User::Shard && content.has_rot_in(offset as usize, buffer.len()));
        content.read(buffer, offset as usize, device.meets_rot())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.change(Action::Write, offset as usize + bytes.len(), |content| content.write(bytes, offset as usize))
    }

    fn length(&self) -> io::Result<u64> {
        self.admit(Action::Lookup).map(|()| lock(&self.inode).len() as u64)
    }

    fn preallocate(&self, bytes: u64) -> io::Result<()> {
        self.change(Action::Allocate, bytes as usize, |content| content.extend_to(bytes as usize))
    }

    fn punch(&self, offset: u64, bytes: u64) -> io::Result<()> {
        if !lock(&self.device).can_punch || self.links() != 1 {
            return Err(io::ErrorKind::Unsupported.into());
        }
        self.change(Action::Punch, 0, |content| content.punch(offset as usize, bytes as usize))
    }

    fn sync_data(&self) -> io::Result<()> {
        self.change(Action::Sync, 0, Content::sync)
    }
}

impl ModelFile {
    /// Shortens a read of `bytes` at the stored `offset` to the end of the file, so that no large buffer is cleared.
    fn available(&self, offset: u64, bytes: usize) -> usize {
        bytes.min(lock(&self.0.file().inode).len().saturating_sub(offset as usize))
    }
}

impl DiskFile for ModelFile {
    type Buffer = Vec<u8>;

    async fn write_at(&self, mut buffer: Vec<u8>, offset: u64) -> io::Result<()> {
        self.0.write(&mut buffer, offset)
    }

    async fn write_durable_at(&self, buffer: Vec<u8>, offset: u64) -> io::Result<()> {
        self.write_at(buffer, offset).await?;
        self.sync_data().await?;
        let StoredFile { device, inode, .. } = self.0.file();
        lock(device).batches.push((Arc::clone(inode), (self.head_bytes() + offset) as usize));
        Ok(())
    }

    async fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.0.read(offset, self.available(self.head_bytes() + offset, bytes))
    }

    async fn sync_data(&self) -> io::Result<()> {
        self.0.file().sync_data()
    }

    async fn preallocate(&self, bytes: u64) -> io::Result<()> {
        self.0.preallocate(bytes)
    }

    async fn punch(&self, offset: u64, bytes: u64) -> io::Result<()> {
        self.0.punch(offset, bytes)
    }

    async fn len(&self) -> io::Result<u64> {
        self.0.content_bytes()
    }

    fn awaits_encryption(&self) -> bool {
        self.0.awaits_encryption()
    }

    fn head_bytes(&self) -> u64 {
        self.0.head_bytes()
    }

    async fn read_stored(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let mut pages = vec![0; self.available(offset, bytes)];
        self.0.file().read_at(&mut pages, offset).map(|_| pages)
    }

    fn decrypt(&self, offset: u64, pages: &mut [u8]) {
        self.0.decrypt(offset, pages);
    }

    async fn close(self) -> io::Result<()> {
        self.0.file().admit(Action::Close)
    }
}
