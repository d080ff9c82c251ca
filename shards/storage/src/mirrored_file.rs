//! Small files that are stored in two copies, so that no single fault loses their content.
//!
//! `NAME` and `NAME.copy` hold the same value with a sequence number. Each is replaced atomically (write a temporary
//! file, sync, rename, sync the directory): first the main file, then the copy. A reader uses the valid file with the
//! higher sequence number.

use crate::checked_json::{CheckedJson, Fault};
use crate::cluster_keys::Keyring;
use crate::disk::{Disk, DiskFile};
use crate::error::{DiskTrouble, StorageError, is_unreadable};
use crate::limits::{MIRRORED_BYTES_MAX, MIRRORED_READ_BYTES, PAGE_BYTES};
use crate::set_aside::set_aside;
use crate::wal::create_anew;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use std::io;

/// A small file that is stored twice, as a main file and a copy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MirroredFile {
    /// The format of the main file and of its copy. The format's name is also the main file's name.
    pub(crate) format: CheckedJson,
    /// The zero padding, in bytes, that lets the file be updated on a full disk. If there is no space for a new file,
    /// the old one is overwritten in place, and a longer value can use the padding. `None` disables both the padding
    /// and the overwriting.
    pub(crate) growth_bytes: Option<usize>,
}

/// The content of a mirrored file: its value, and a sequence number that identifies the newer copy.
#[derive(Serialize, Deserialize)]
struct Numbered<T> {
    sequence: u64,
    content: T,
}

/// The result of reading both copies of a mirrored file: the newest valid value, and any faults.
#[derive(Debug)]
pub(crate) struct Choice<T> {
    pub(crate) value: Option<T>,
    sequence: u64,
    /// The damaged files, each with the reason.
    pub(crate) bad: Vec<(String, String)>,
    /// True if exactly one of the mirrored file's two copies is missing.
    pub(crate) is_one_missing: bool,
    /// True if the two copies of the file must be rewritten. That is the case if they differ, or if one is missing,
    /// damaged or not yet encrypted.
    pub(crate) is_uneven: bool,
}

impl<T> Choice<T> {
    /// Returns the value; `None` if neither file exists. Fails if files exist but none is valid.
    pub(crate) fn or_damaged(self, remedy: &'static str) -> Result<Option<T>, StorageError> {
        match self.bad.into_iter().next() {
            Some((path, what)) if self.value.is_none() => Err(StorageError::Damaged { path, offset: 0, what, remedy }),
            Some(_) | None => Ok(self.value),
        }
    }

    /// Quarantines the damaged copies of the file by renaming them. Returns each new path with a description of the
    /// damage.
    pub(crate) async fn set_bad_aside<D: Disk>(
        &self,
        disk: &D,
        unix_seconds: u64,
    ) -> Result<Vec<(String, String)>, StorageError> {
        let mut gone = Vec::new();
        for (path, why) in &self.bad {
            gone.push((set_aside(disk, path, "checksum", unix_seconds).await?, why.clone()));
        }
        Ok(gone)
    }
}

impl MirroredFile {
    /// The paths of the main file and its copy, in the order in which they are written.
    pub(crate) fn paths(self) -> [String; 2] {
        ["", ".copy"].map(|ending| format!("{}{ending}", self.format.name))
    }

    /// Encodes `content` as a mirrored file with sequence number 1, for storage that is not a [`Disk`].
    pub(crate) fn encode(self, content: &impl Serialize) -> Vec<u8> {
        self.format.encode(&Numbered { sequence: 1, content })
    }

    /// Decodes the value from the bytes of either copy; `None` if they are invalid.
    pub(crate) fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Option<T> {
        self.format.decode::<Numbered<T>>(bytes).ok().map(|found| found.content)
    }

    /// Durably replaces both copies of the file with `value`. After an error either the old or the new value is in
    /// effect.
    pub(crate) async fn write<D: Disk>(self, disk: &D, value: &impl Serialize) -> Result<(), StorageError> {
        self.write_each(disk, &Keyring::PLAIN, |_| value).await
    }

    /// Like `write`, but calls `value_for` once for each of the two copies, so that the value can depend on the file
    /// that holds it. `keyring` only selects the format version.
    pub(crate) async fn write_each<D: Disk, T: Serialize>(
        self,
        disk: &D,
        keyring: &Keyring,
        value_for: impl Fn(&D::File) -> T,
    ) -> Result<(), StorageError> {
        // Continue from the stored sequence number. If the disk cannot return either copy, start again from 0. Any
        // other error fails the write: after a crash between the two files, the older copy would count.
        let before = match self.read::<D, IgnoredAny>(disk).await {
            Err(StorageError::Io { source, .. }) if is_unreadable(&source) => 0,
            choice => choice?.sequence,
        };
        let growth_bytes = self.growth_bytes.unwrap_or(0);
        let content_for = |file: &D::File| {
            let mut bytes =
                self.format.encode_in(keyring, &Numbered { sequence: before + 1, content: value_for(file) });
            bytes.resize((bytes.len() + growth_bytes).next_multiple_of(PAGE_BYTES), 0);
            let mut buffer = disk.buffer(bytes.len());
            buffer.copy_from_slice(&bytes);
            buffer
        };
        for path in self.paths() {
            match replace(disk, &path, content_for).await {
                Err(full) if self.growth_bytes.is_some() && full.trouble() == DiskTrouble::NoSpace => {
                    write_over(disk, &path, content_for).await.map_err(|_| full)?;
                }
                replaced => replaced?,
            }
        }
        Ok(())
    }

    /// Reads both copies of the file, and picks the newest valid one. Fails if either has an unknown format version.
    /// Also fails, rather than reporting damage, if both reads hit a disk error, because a later read might succeed.
    pub(crate) async fn read<D: Disk, T: DeserializeOwned>(self, disk: &D) -> Result<Choice<T>, StorageError> {
        let (mut good, mut bad, mut unreadable, mut is_plain) = (Vec::new(), Vec::new(), Vec::new(), false);
        for path in self.paths() {
            match read_one(disk, &path).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) if is_unreadable(&error) => {
                    bad.push((path, format!("it cannot be read: {error}")));
                    unreadable.push(error);
                }
                read => {
                    let (bytes, awaits_encryption) = read.map_err(StorageError::io("read", &path))?;
                    is_plain |= awaits_encryption;
                    match self.format.decode::<Numbered<T>>(&bytes) {
                        Ok(found) => good.push(found),
                        Err(Fault::Bad(what)) => bad.push((path, what)),
                        Err(version) => return Err(StorageError::Foreign { path, what: version.to_string() }),
                    }
                }
            }
        }
        if unreadable.len() == 2 {
            return Err(StorageError::io("read", &self.paths().join(", nor "))(unreadable.remove(0)));
        }
        let is_one_missing = good.len() + bad.len() == 1;
        let is_uneven =
            is_plain || is_one_missing || !bad.is_empty() || good.iter().any(|one| one.sequence != good[0].sequence);
        // Pick the copy with the highest sequence number. `rev` makes the main file win a tie.
        let newest = good.into_iter().rev().max_by_key(|found| found.sequence);
        let (value, sequence) = newest.map_or((None, 0), |newest| (Some(newest.content), newest.sequence));
        Ok(Choice { value, sequence, bad, is_one_missing, is_uneven })
    }
}

/// Reads a file. Returns its bytes, and a flag that is true if the file still has to be encrypted.
async fn read_one<D: Disk>(disk: &D, path: &str) -> io::Result<(Vec<u8>, bool)> {
    let file = disk.open(path).await?;
    let bytes = match file.read_at(0, MIRRORED_READ_BYTES).await {
        Ok(start) if start.len() == MIRRORED_READ_BYTES => file.read_at(0, MIRRORED_BYTES_MAX).await,
        whole => whole,
    };
    let awaits_encryption = file.awaits_encryption();
    file.close().await?;
    Ok((bytes?, awaits_encryption))
}

async fn replace<D: Disk>(
    disk: &D,
    path: &str,
    content_for: impl Fn(&D::File) -> D::Buffer,
) -> Result<(), StorageError> {
    let new = format!("{path}.new");
    let file = create_anew(disk, &new).await?;
    file.write_at(content_for(&file), 0).await.map_err(StorageError::io("write", &new))?;
    file.sync_data().await.map_err(StorageError::io("sync", &new))?;
    file.close().await.map_err(StorageError::io("close", &new))?;
    disk.rename(&new, path).await.map_err(StorageError::io("replace", path))?;
    disk.sync_dir("").await.map_err(StorageError::io("sync the directory of", path))
}

/// Overwrites a file in place, which needs no free space. After a power cut during the write, the other copy is intact.
async fn write_over<D: Disk>(disk: &D, path: &str, content_for: impl Fn(&D::File) -> D::Buffer) -> io::Result<()> {
    let file = disk.open(path).await?;
    let (content, bytes) = (content_for(&file), file.len().await?);
    let used = content.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1);
    if bytes < used as u64 {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let mut buffer = disk.buffer(usize::try_from(bytes).map_err(io::Error::other)?.next_multiple_of(PAGE_BYTES));
    buffer.fill(0);
    buffer[..used].copy_from_slice(&content[..used]);
    file.write_durable_at(buffer, 0).await?;
    file.close().await
}
