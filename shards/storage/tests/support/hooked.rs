//! A real directory whose operations first call a hook of the test, which can fail them or damage files.

use std::io;
use std::path::Path;
use std::sync::Arc;

use rondo_storage::{Disk, Keyring, StdDisk};

/// The operation that is about to happen.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum DiskCall<'a> {
    Create(&'a str),
    Rename,
    Remove,
    SyncDir,
}

type Hook = dyn Fn(DiskCall<'_>) -> io::Result<()> + Send + Sync;

#[derive(Clone)]
pub struct HookedDisk {
    disk: StdDisk,
    hook: Arc<Hook>,
}

impl HookedDisk {
    pub fn new(directory: &Path, hook: impl Fn(DiskCall<'_>) -> io::Result<()> + Send + Sync + 'static) -> HookedDisk {
        HookedDisk { disk: StdDisk::open(directory, &Keyring::PLAIN).expect("a disk"), hook: Arc::new(hook) }
    }
}

impl Disk for HookedDisk {
    type File = <StdDisk as Disk>::File;
    type Buffer = Vec<u8>;

    fn buffer(&self, bytes: usize) -> Vec<u8> {
        self.disk.buffer(bytes)
    }
    async fn create(&self, path: &str) -> io::Result<Self::File> {
        (self.hook)(DiskCall::Create(path))?;
        self.disk.create(path).await
    }
    async fn open(&self, path: &str) -> io::Result<Self::File> {
        Disk::open(&self.disk, path).await
    }
    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        (self.hook)(DiskCall::Rename)?;
        self.disk.rename(from, to).await
    }
    async fn remove(&self, path: &str) -> io::Result<()> {
        (self.hook)(DiskCall::Remove)?;
        self.disk.remove(path).await
    }
    async fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir).await
    }
    async fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.create_dir(dir).await
    }
    async fn sync_dir(&self, dir: &str) -> io::Result<()> {
        (self.hook)(DiskCall::SyncDir)?;
        self.disk.sync_dir(dir).await
    }
}
