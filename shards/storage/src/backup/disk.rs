//! Presents the directory of one backup as a [`Disk`], so that run files can be read and written both in a local
//! directory and in a bucket.

use super::bucket::{ObjectFile, START_BYTES};
use super::manifest::ShardPart;
use super::medium::Medium;
use super::prefetch::Prefetch;
use crate::cluster_keys::Keyring;
use crate::disk::{DataFile, Disk, DiskFile, StdDisk, StdFile};
use crate::record::Lsn;
use crate::runs::{Run, RunName, UnloadedRun};
use core::sync::atomic::{AtomicU64, Ordering};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

/// Length and CRC-32C of uploaded files, by name.
type Checksums = Arc<Mutex<BTreeMap<String, (u64, u32)>>>;

#[derive(Clone, Debug)]
pub(super) struct BackupDisk {
    medium: Medium,
    directory: String,
    keyring: Keyring,
    uploaded: Checksums,
    /// Reads ahead in the objects that are opened through this value.
    pub(super) prefetch: Option<Arc<Prefetch>>,
    /// Counts the bytes that the files of this value read.
    pub(super) read_bytes: Arc<AtomicU64>,
}

pub(super) enum BackupFile {
    Local(StdFile),
    Remote { data: DataFile<ObjectFile>, name: String, uploaded: Checksums, read_bytes: Arc<AtomicU64> },
}

impl BackupDisk {
    pub(super) fn new(medium: &Medium, directory: &str, keyring: &Keyring) -> BackupDisk {
        let (medium, keyring) = (medium.clone(), keyring.clone());
        let (uploaded, read_bytes) = Default::default();
        BackupDisk { medium, directory: directory.to_owned(), keyring, uploaded, prefetch: None, read_bytes }
    }

    /// Removes and returns the length and CRC-32C that were computed during the upload of the file `name`. The caller
    /// then need not download the file to compute them. Returns `None` if the file was not uploaded.
    pub(super) fn take_checksum(&self, name: &str) -> Option<(u64, u32)> {
        self.uploaded.lock().unwrap_or_else(PoisonError::into_inner).remove(name)
    }

    /// Opens file number `index` of `part`, as the run `name`.
    ///
    /// # Errors
    /// `InvalidData` if the file is damaged, or is an intact run that differs from the one in the manifest.
    pub(super) fn open_run(&self, part: &ShardPart, index: usize, name: RunName) -> io::Result<Run<BackupDisk>> {
        let run = self.open_footer(part, index, name)?.load()?;
        let is_listed = run.stretches().first().map(|first| first.token) == Some(part.runs[index].from);
        is_listed.then_some(run).ok_or_else(foreign)
    }

    /// Like [`BackupDisk::open_run`], but reads and checks only the footer.
    pub(super) fn open_footer(&self, part: &ShardPart, index: usize, name: RunName) -> io::Result<UnloadedRun<Self>> {
        let run = UnloadedRun::open(self, &part.runs[index].name, name)?;
        let is_listed = (run.footer().since, run.footer().upto) == (Lsn(part.since(index)), Lsn(part.upto));
        is_listed.then_some(run).ok_or_else(foreign)
    }

    /// The path of `file` relative to the root of the repository.
    pub(super) fn name_of(&self, file: &str) -> String {
        format!("{}/{file}", self.directory)
    }

    fn local(&self) -> io::Result<StdDisk> {
        match &self.medium {
            Medium::Directory(path) => {
                Ok(StdDisk::of_existing(path.join(&self.directory), &self.keyring).counting(&self.read_bytes))
            }
            Medium::Bucket(_) => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    fn remote(&self, name: &str, data: DataFile<ObjectFile>) -> BackupFile {
        BackupFile::Remote {
            data,
            name: name.to_owned(),
            uploaded: self.uploaded.clone(),
            read_bytes: self.read_bytes.clone(),
        }
    }
}

fn foreign() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the file belongs to another backup or shard")
}

impl Disk for BackupDisk {
    type File = BackupFile;
    type Buffer = Vec<u8>;

    fn buffer(&self, bytes: usize) -> Vec<u8> {
        vec![0; bytes]
    }

    async fn create(&self, path: &str) -> io::Result<BackupFile> {
        let Medium::Bucket(bucket) = &self.medium else {
            return self.local()?.create(path).await.map(BackupFile::Local);
        };
        Ok(self.remote(path, DataFile::begin(ObjectFile::create(bucket, &self.name_of(path)), &self.keyring)?))
    }

    async fn open(&self, path: &str) -> io::Result<BackupFile> {
        let Medium::Bucket(bucket) = &self.medium else { return self.local()?.open(path).await.map(BackupFile::Local) };
        let object = ObjectFile::open(bucket, &self.name_of(path), self.prefetch.clone())?;
        let data = DataFile::resume(object, &self.keyring)?;
        self.read_bytes.fetch_add(data.content_bytes()?.min(START_BYTES), Ordering::Relaxed);
        Ok(self.remote(path, data))
    }

    async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.local()?.rename(from, to).await
    }

    async fn remove(&self, path: &str) -> io::Result<()> {
        match &self.medium {
            Medium::Directory(_) => self.local()?.remove(path).await,
            // Only the writer of a run calls this, before it creates the file. An upload replaces an object anyway, and
            // some servers limit the writes to one name.
            Medium::Bucket(_) => Ok(()),
        }
    }

    async fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.local()?.list(dir).await
    }

    async fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.local()?.create_dir(dir).await
    }

    async fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.local()?.sync_dir(dir).await
    }
}

impl DiskFile for BackupFile {
    type Buffer = Vec<u8>;

    async fn write_at(&self, mut buffer: Vec<u8>, offset: u64) -> io::Result<()> {
        match self {
            BackupFile::Local(file) => file.write_at(buffer, offset).await,
            BackupFile::Remote { data, .. } => data.write(&mut buffer, offset),
        }
    }

    async fn read_at(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        match self {
            BackupFile::Local(file) => file.read_at(offset, bytes).await,
            BackupFile::Remote { data, read_bytes, .. } => {
                // Clamp the read to the file size, because a length taken from corrupt data can be arbitrarily large.
                let bytes = data.content_bytes()?.saturating_sub(offset).min(bytes as u64);
                read_bytes.fetch_add(bytes, Ordering::Relaxed);
                data.read(offset, bytes as usize)
            }
        }
    }

    async fn sync_data(&self) -> io::Result<()> {
        match self {
            BackupFile::Local(file) => file.sync_data().await,
            BackupFile::Remote { .. } => Ok(()),
        }
    }

    async fn preallocate(&self, bytes: u64) -> io::Result<()> {
        match self {
            BackupFile::Local(file) => file.preallocate(bytes).await,
            BackupFile::Remote { data, .. } => data.preallocate(bytes),
        }
    }

    async fn len(&self) -> io::Result<u64> {
        match self {
            BackupFile::Local(file) => file.len().await,
            BackupFile::Remote { data, .. } => data.content_bytes(),
        }
    }

    fn use_direct_io(&mut self) {
        if let BackupFile::Local(file) = self {
            file.use_direct_io();
        }
    }

    /// Closes the file. For a new object in a bucket, this completes the upload.
    async fn close(self) -> io::Result<()> {
        match self {
            BackupFile::Local(file) => file.close().await,
            BackupFile::Remote { data, name, uploaded, .. } => {
                let checksum = data.into_file().finish()?;
                uploaded.lock().unwrap_or_else(PoisonError::into_inner).insert(name, checksum);
                Ok(())
            }
        }
    }
}
