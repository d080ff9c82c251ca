//! The storage medium of backups: a directory or a bucket. File names are relative to its root, with `/` as separator.

use super::bucket::{Bucket, ListedFile, ObjectFile};
use super::error::BackupError;
use super::manifest::MANIFEST;
use super::prefetch::{Access, Downloaders, Prefetch};
use crate::cluster_keys::Keyring;
use crate::disk::{DataFile, RawFile, Wrapped, wrapped_file};
use crate::error::sync_directory;
use crate::limits::BUCKET_AHEAD_BYTES;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The buffer size for reading through a whole file, in bytes.
const READ_BYTES: usize = 4 << 20;

#[derive(Clone, Debug)]
pub enum Medium {
    Directory(PathBuf),
    Bucket(Arc<dyn Bucket>),
}

impl Medium {
    /// The path of the directory, or the URL of the bucket.
    pub fn path(&self) -> &Path {
        match self {
            Medium::Directory(path) => path,
            Medium::Bucket(bucket) => Path::new(bucket.url()),
        }
    }

    /// The entries of `directory`, sorted by name; `""` is the root.
    pub(super) fn list(&self, directory: &str) -> Result<Vec<ListedFile>, BackupError> {
        let path = if directory.is_empty() { self.path().to_owned() } else { self.path().join(directory) };
        let listed = match self {
            Medium::Directory(_) => list_directory(&path),
            Medium::Bucket(bucket) => bucket.list(directory),
        };
        let mut files = listed.map_err(BackupError::io("list", &path))?;
        files.sort_unstable();
        Ok(files)
    }

    /// True if `name` exists. A symbolic link exists even if its target does not: the target may be on a disk that is not
    /// mounted.
    pub(super) fn has_file(&self, name: &str) -> Result<bool, BackupError> {
        let path = self.path().join(name);
        let found = match self {
            Medium::Directory(_) => fs::symlink_metadata(&path).map(drop),
            Medium::Bucket(bucket) => bucket.read(name, 0..1).map(drop),
        };
        match found {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            found => found.map(|()| true).map_err(BackupError::io("read", &path)),
        }
    }

    /// Reads and decrypts a whole file, or its first `bytes_max` bytes. Also returns under which key it is encrypted.
    pub(super) fn read(&self, name: &str, keyring: &Keyring, bytes_max: u64) -> io::Result<(Vec<u8>, Wrapped)> {
        fn read(file: impl RawFile, keyring: &Keyring, bytes_max: u64) -> io::Result<(Vec<u8>, Wrapped)> {
            let (wrapped, file) = (wrapped_file(&file, keyring)?, DataFile::resume(file, keyring)?);
            let bytes = usize::try_from(file.content_bytes()?.min(bytes_max)).map_err(io::Error::other)?;
            Ok((file.read(0, bytes)?, wrapped))
        }
        match self {
            Medium::Directory(path) => read(File::open(path.join(name))?, keyring, bytes_max),
            Medium::Bucket(bucket) => read(ObjectFile::open(bucket, name, None)?, keyring, bytes_max),
        }
    }

    /// Streams the raw bytes of a file, without decrypting them, to `on_piece`. Returns the file's length and CRC-32C.
    pub(super) fn scan(
        &self,
        name: &str,
        on_piece: &mut dyn FnMut(&[u8]) -> Result<(), BackupError>,
    ) -> Result<(u64, u32), BackupError> {
        let path = self.path().join(name);
        let file: io::Result<Box<dyn RawFile>> = match self {
            Medium::Directory(_) => File::open(&path).map(|file| Box::new(file) as _),
            Medium::Bucket(bucket) => {
                let prefetch = Prefetch::new(&Downloaders::new(bucket), BUCKET_AHEAD_BYTES, Access::Sequential);
                prefetch.start();
                ObjectFile::open(bucket, name, Some(prefetch)).map(|file| Box::new(file) as _)
            }
        };
        let file = file.map_err(BackupError::io("read", &path))?;
        let (mut buffer, mut bytes, mut crc) = (vec![0; READ_BYTES], 0, 0);
        loop {
            let read = file.read_at(&mut buffer, bytes).map_err(BackupError::io("read", &path))?;
            if read == 0 {
                return Ok((bytes, crc));
            }
            bytes += read as u64;
            crc = rondo_checksum::crc32c_append(crc, &buffer[..read]);
            on_piece(&buffer[..read])?;
        }
    }

    /// Atomically and durably creates or replaces the plain file `name` in the root.
    pub(super) fn replace(&self, name: &str, bytes: Vec<u8>) -> Result<(), BackupError> {
        let path = self.path().join(name);
        match self {
            Medium::Directory(root) => {
                let new = root.join(format!("{name}.new"));
                let written =
                    File::create(&new).and_then(|mut file| file.write_all(&bytes).and_then(|()| file.sync_all()));
                written.and_then(|()| fs::rename(&new, &path)).map_err(BackupError::io("write", &path))?;
                Ok(sync_directory(root)?)
            }
            Medium::Bucket(bucket) => bucket.write(name, bytes.into()).map_err(BackupError::io("write", &path)),
        }
    }

    /// Removes the directory or prefix of a partial backup with its files. A missing file is not an error, because
    /// several nodes may remove it concurrently. A prefix with a manifest is refused, because it is a backup.
    pub(super) fn remove_all(&self, directory: &str) -> Result<(), BackupError> {
        let path = self.path().join(directory);
        let Medium::Bucket(bucket) = self else {
            return ignore_missing(fs::remove_dir_all(&path)).map_err(BackupError::io("remove", &path));
        };
        let files = self.list(directory)?;
        if files.iter().any(|file| file.name == MANIFEST) {
            let what = "the object storage reported its manifest as absent, but still lists it";
            return Err(BackupError::unfit(format!("{} was not removed: {what}; try again", path.display())));
        }
        let remove = |file: &ListedFile| ignore_missing(bucket.remove(&format!("{directory}/{}", file.name)));
        files.iter().filter(|file| file.bytes.is_some()).try_for_each(remove).map_err(BackupError::io("remove", &path))
    }
}

pub(super) fn ignore_missing(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn list_directory(path: &Path) -> io::Result<Vec<ListedFile>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        match fs::metadata(entry.path()) {
            Ok(found) => files.push(ListedFile { name, bytes: (!found.is_dir()).then_some(found.len()) }),
            Err(_) if entry.file_type()?.is_symlink() => files.push(ListedFile { name, bytes: None }),
            // Skip a missing entry: another node may have renamed or removed it since the listing.
            Err(error) => ignore_missing(Err(error))?,
        }
    }
    Ok(files)
}
