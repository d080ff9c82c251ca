//! A disk in memory on which every operation can fail, and whose power can be cut. Its files are encrypted by the code
//! that encrypts those of a node.
//!
//! It does not use `rondo_storage::testing::DiskContents`, because it models other faults: a failed sync changes what is
//! read at once, a power cut can reorder the changes of one directory, and files have hard links and rotten pages.

mod content;
mod device;
mod file;
mod names;

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, TryLockError};

use rondo_storage::{DataFile, Disk, DiskSpace};

use crate::history::Setup;
use crate::play::note;
use device::Action;
pub(crate) use device::{Device, User};
use file::{ModelFile, StoredFile};
pub(crate) use names::Inode;

/// A handle on one directory of the device.
#[derive(Clone)]
pub(crate) struct ModelDisk {
    device: Arc<Mutex<Device>>,
    /// The path of the directory, with a final slash.
    pub(crate) prefix: Arc<str>,
}

/// A disk has only one thread, so waiting for its lock would never end.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    match mutex.try_lock() {
        Ok(guard) => guard,
        Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
        Err(TryLockError::WouldBlock) => panic!("the disk is locked twice"),
    }
}

pub(crate) fn is_run(path: &str) -> bool {
    path.rsplit_once("/run-").is_some_and(|(_, rest)| !rest.contains(".damaged"))
}

impl ModelDisk {
    /// A directory on a new device.
    pub(crate) fn new(setup: &Setup) -> ModelDisk {
        ModelDisk { device: Arc::new(Mutex::new(Device::new(setup))), prefix: "shard/".into() }
    }

    pub(crate) fn device(&self) -> MutexGuard<'_, Device> {
        lock(&self.device)
    }

    /// Another directory of the same device.
    pub(crate) fn at(&self, prefix: &str) -> ModelDisk {
        ModelDisk { device: Arc::clone(&self.device), prefix: prefix.into() }
    }

    /// The directory of this shard's sorted store.
    pub(crate) fn runs(&self) -> ModelDisk {
        self.at(&self.path("runs/"))
    }

    pub(crate) fn path(&self, name: &str) -> String {
        [&self.prefix, name].concat()
    }

    /// Makes `to` in this directory a hard link to the path `from`.
    pub(crate) fn link(&self, from: &str, to: &str) -> io::Result<()> {
        let inode = self.device().names.get(from).ok_or(io::ErrorKind::NotFound)?;
        self.change_names(Action::Create, None, Some((self.path(to), inode)))
    }

    /// Durably removes all files of this directory and below.
    pub(crate) fn erase(&self) {
        let names = &mut self.device().names;
        let paths: Vec<String> = names.under(&self.prefix).map(|(path, _)| path.clone()).collect();
        paths.iter().for_each(|path| names.lose(path));
    }

    fn change_names(&self, action: Action, removed: Option<String>, added: Option<(String, Inode)>) -> io::Result<()> {
        let device = &mut *self.device();
        let name = added.as_ref().map(|(name, _)| name).or(removed.as_ref()).expect("it changes a name");
        let admitted = device.admit(action, name, 0);
        if admitted.as_ref().err().is_none_or(|refusal| refusal.takes_effect) {
            if is_run(name) {
                note!("{action:?} {name}");
            }
            if let Some((_, inode)) = added.as_ref().filter(|_| action == Action::Rename) {
                // The batches of a recycled segment are obsolete.
                device.batches.retain(|(other, _)| !Arc::ptr_eq(other, inode));
            }
            device.version += u64::from(is_run(name) || name.ends_with("/inventory"));
            device.names.change(removed, added);
        }
        admitted.map_err(|refusal| refusal.error)
    }

    fn look_up(&self, path: &str) -> io::Result<()> {
        self.device().admit(Action::Lookup, path, 0).map_err(|refusal| refusal.error)
    }
}

impl Disk for ModelDisk {
    type File = ModelFile;
    type Buffer = Vec<u8>;

    fn buffer(&self, bytes: usize) -> Vec<u8> {
        vec![0xA5; bytes]
    }

    async fn create(&self, name: &str) -> io::Result<ModelFile> {
        let (path, inode, keyring) = (self.path(name), Inode::default(), self.device().keyring.clone());
        if self.device().names.get(&path).is_some() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.change_names(Action::Create, None, Some((path.clone(), Arc::clone(&inode))))?;
        let file = DataFile::begin(StoredFile::new(&self.device, inode, path.clone()), &keyring);
        file.map(ModelFile).inspect_err(|_| drop(self.change_names(Action::Remove, Some(path), None)))
    }

    async fn open(&self, name: &str) -> io::Result<ModelFile> {
        let (path, keyring) = (self.path(name), self.device().keyring.clone());
        self.look_up(&path)?;
        let inode = self.device().names.get(&path).ok_or(io::ErrorKind::NotFound)?;
        DataFile::resume(StoredFile::new(&self.device, inode, path), &keyring).map(ModelFile)
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let inode = self.device().names.get(&self.path(from)).ok_or(io::ErrorKind::NotFound)?;
        self.change_names(Action::Rename, Some(self.path(from)), Some((self.path(to), inode)))
    }

    async fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path(name);
        self.device().names.get(&path).ok_or(io::ErrorKind::NotFound)?;
        self.change_names(Action::Remove, Some(path), None)
    }

    async fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let prefix = if directory.is_empty() { self.path("") } else { self.path(directory) + "/" };
        self.look_up(&prefix)?;
        let device = self.device();
        let names = device.names.under(&prefix).map(|(path, _)| &path[prefix.len()..]);
        Ok(names.filter(|name| !name.contains('/')).map(str::to_owned).collect())
    }

    async fn create_dir(&self, directory: &str) -> io::Result<()> {
        self.device().admit(Action::Create, directory, 0).map_err(|refusal| refusal.error)
    }

    async fn sync_dir(&self, directory: &str) -> io::Result<()> {
        let (path, device) = (self.path(directory), &mut *self.device());
        let admitted = device.admit(Action::SyncDirectory, &path, 0);
        if admitted.as_ref().err().is_none_or(|refusal| refusal.takes_effect) {
            device.names.sync(path.trim_end_matches('/'));
        }
        admitted.map_err(|refusal| refusal.error)
    }

    fn space(&self) -> Option<DiskSpace> {
        self.device().free_bytes().map(|bytes| DiskSpace { free_bytes: bytes as u64, total_bytes: 1 << 30 })
    }
}
