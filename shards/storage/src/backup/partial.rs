//! A backup that is being written.
//!
//! In a directory, the backup is named `ID.partial` until it is complete. A bucket cannot rename objects, so there the
//! final manifest, written last, marks the backup as complete.
//!
//! A backup in a bucket can also be resumed. After each finished file, a manifest marked as unfinished lists the files
//! written so far. The next backup can use the interrupted backup as its parent, and copy only the missing records.

use super::disk::BackupDisk;
use super::error::BackupError;
use super::manifest::{BackupManifest, MANIFEST, RunFile};
use super::medium::Medium;
use super::repository::{PARTIAL, Repository};
use crate::disk::{Disk, DiskFile, run_ready};
use crate::error::sync_directory;
use crate::limits::BACKUP_RUN_BYTES_MAX;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

#[derive(Debug)]
pub struct Partial {
    repository: Repository,
    id: String,
    directory: String,
    disk: BackupDisk,
    /// A draft manifest that lists the backup files finished so far. `None` if the backup cannot be resumed after an
    /// interruption.
    draft: Mutex<Option<BackupManifest>>,
}

impl Partial {
    pub(super) fn new(repository: &Repository, id: &str) -> Partial {
        let directory = match repository.medium() {
            Medium::Directory(_) => format!("{id}{PARTIAL}"),
            Medium::Bucket(_) => id.to_owned(),
        };
        let disk = BackupDisk::new(repository.medium(), &directory, repository.keyring());
        Partial { repository: repository.clone(), id: id.to_owned(), directory, disk, draft: Mutex::default() }
    }

    /// The directory to which the backup's files are written.
    pub fn path(&self) -> PathBuf {
        self.repository.path().join(&self.directory)
    }

    pub(super) fn disk(&self) -> &BackupDisk {
        &self.disk
    }

    pub(super) fn run_bytes_max(&self) -> u64 {
        match self.repository.medium() {
            Medium::Directory(_) => BACKUP_RUN_BYTES_MAX,
            Medium::Bucket(bucket) => bucket.part_and_run_bytes().1,
        }
    }

    /// True if each finished file is read again for its checksum.
    pub(super) fn reads_files_again(&self) -> bool {
        matches!(self.repository.medium(), Medium::Directory(_))
    }

    /// Makes this backup resumable: if it is interrupted, the next backup can reuse its finished files. Has an effect
    /// only on backups in object storage. `manifest` must list all shards, with no files yet.
    pub fn make_resumable(&self, manifest: &BackupManifest) {
        let mut draft = manifest.clone();
        if let (Medium::Bucket(_), Some(cover)) = (self.repository.medium(), &mut draft.cover) {
            cover.is_unfinished = true;
            cover.common = None;
            cover.settings = None;
            *self.draft.lock().unwrap_or_else(PoisonError::into_inner) = Some(draft);
        }
    }

    /// Registers a finished data file of `shard`, and fills in its length and checksum. If the backup is resumable,
    /// also rewrites the provisional manifest to include the file, unless the server limits the rate of these writes.
    /// All shards would wait for that write, and a later manifest lists the file too.
    pub(super) fn add_file(&self, shard: u16, file: &mut RunFile) -> Result<(), BackupError> {
        (file.bytes, file.crc32c) = match self.disk.take_checksum(&file.name) {
            Some(checksum) => checksum,
            None => self.repository.medium().scan(&self.disk.name_of(&file.name), &mut |_| Ok(()))?,
        };
        let mut draft = self.draft.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(draft) = draft.as_mut() else { return Ok(()) };
        draft.shards[usize::from(shard)].runs.push(file.clone());
        match self.repository.medium() {
            Medium::Bucket(bucket) if bucket.is_rate_limited(&self.disk.name_of(MANIFEST)) => Ok(()),
            Medium::Bucket(_) | Medium::Directory(_) => self.write_manifest(draft),
        }
    }

    /// Writes the manifest and publishes the backup. On an error the backup is discarded.
    pub fn finish(self, manifest: &BackupManifest) -> Result<PathBuf, BackupError> {
        assert_eq!(manifest.id, self.id, "the manifest of another backup");
        let finished = self.publish(manifest);
        if finished.is_err() {
            self.discard();
        }
        finished
    }

    fn publish(&self, manifest: &BackupManifest) -> Result<PathBuf, BackupError> {
        // Check that the parent backup still exists, because it may have been removed while this backup was being
        // written.
        manifest.parent.iter().try_for_each(|parent| self.repository.manifest(parent).map(drop))?;
        self.write_manifest(manifest)?;
        let whole = self.repository.backup_path(&self.id);
        if let Medium::Directory(root) = self.repository.medium() {
            sync_directory(&self.path())?;
            fs::rename(self.path(), &whole).map_err(BackupError::io("rename", &self.path()))?;
            sync_directory(root)?;
        }
        Ok(whole)
    }

    fn write_manifest(&self, manifest: &BackupManifest) -> Result<(), BackupError> {
        let write = async {
            let file = self.disk.create(MANIFEST).await?;
            file.write_durable_at(manifest.encode(), 0).await?;
            file.close().await
        };
        let written: io::Result<()> = run_ready(write);
        written.map_err(BackupError::io("write", &self.path().join(MANIFEST)))
    }

    /// Abandons the backup. In a directory, its files are removed, because they may have filled the disk. In a bucket,
    /// they are kept for the next backup to reuse.
    pub fn discard(self) {
        if let Medium::Directory(_) = self.repository.medium()
            && let Err(error) = self.repository.medium().remove_all(&self.directory)
        {
            tracing::warn!(%error, "cannot remove an unfinished backup; retrying at the next backup");
        }
    }
}
