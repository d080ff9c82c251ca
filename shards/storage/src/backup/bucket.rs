//! The interface to object storage, and an adapter that presents objects as files. An existing object can be read at
//! any offset. A new object can be written only once.
//!
//! The writer of a run skips the file's first page and fills it in last. A multipart upload therefore keeps two parts
//! in memory: the part that is being filled, and the first part, which is sent only when the file is finished.

use super::prefetch::Prefetch;
use crate::disk::RawFile;
use crate::limits::{BUCKET_PART_BYTES, BUCKET_RUN_BYTES_MAX, PAGE_BYTES};
use bytes::Bytes;
use core::fmt::Debug;
use core::ops::Range;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The number of bytes fetched from the start of an object when it is opened. This covers an encryption header, the
/// first page of a run, and most manifests.
pub(super) const START_BYTES: u64 = 16 * PAGE_BYTES as u64;

/// The part of those bytes that is kept of a larger object: the encryption header and the first page. All files of a
/// chain are open at once.
const KEPT_START_BYTES: usize = 2 * PAGE_BYTES;

/// An object storage client for the objects below one prefix of a bucket. Names are relative to the prefix, with `/` as
/// separator. All calls block, and retry transient failures. A missing object is `NotFound`.
pub trait Bucket: Debug + Send + Sync {
    /// The bucket's URL, for messages. It contains no credentials.
    fn url(&self) -> &str;
    /// The objects and prefixes directly below `prefix`; `""` is the root.
    fn list(&self, prefix: &str) -> io::Result<Vec<ListedFile>>;
    /// Reads the byte range `range` of an object, clamped to the object's end. Also returns the object's length.
    fn read(&self, name: &str, range: Range<u64>) -> io::Result<(Bytes, u64)>;
    /// Creates or replaces an object atomically.
    fn write(&self, name: &str, bytes: Bytes) -> io::Result<()>;
    fn begin_upload(self: Arc<Self>, name: &str) -> io::Result<Box<dyn MultipartUpload>>;
    fn remove(&self, name: &str) -> io::Result<()>;
    /// True if the server has recently limited the rate of writes to `name`, so that another write would probably wait.
    fn is_rate_limited(&self, _name: &str) -> bool {
        false
    }
    /// Returns two sizes in bytes: the part size of multipart uploads (only the last part can differ), and the maximum
    /// size of a run file.
    fn part_and_run_bytes(&self) -> (usize, u64) {
        (BUCKET_PART_BYTES, BUCKET_RUN_BYTES_MAX)
    }
}

/// A multipart upload of one object, whose parts can be written in any order. Dropping it before completion aborts the
/// upload.
pub trait MultipartUpload: Send {
    fn write_part(&mut self, index: usize, bytes: Bytes) -> io::Result<()>;
    /// Completes the upload, which makes the object visible and durable.
    fn complete(&mut self) -> io::Result<()>;
}

/// An entry in the listing of a directory or bucket prefix.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ListedFile {
    pub name: String,
    /// The size of the file in bytes; `None` for a directory or prefix.
    pub bytes: Option<u64>,
}

/// An object in a bucket, opened as a file for reading or for writing.
pub(super) struct ObjectFile {
    bucket: Arc<dyn Bucket>,
    name: String,
    mode: Mode,
}

enum Mode {
    Reading { start: Bytes, length: u64, prefetch: Option<Arc<Prefetch>> },
    Writing(Mutex<Parts>),
}

#[derive(Default)]
struct Parts {
    first: Vec<u8>,
    /// The buffer of the upload part that is being filled, which has the index `last_index`. Part 0 is buffered in
    /// `first` instead.
    last: Vec<u8>,
    last_index: usize,
    upload: Option<Box<dyn MultipartUpload>>,
    /// The total length and the CRC-32C of the parts uploaded so far.
    sent: (usize, u32),
}

impl ObjectFile {
    /// Opens an existing object. Without a `prefetch` that is started, each read is one request.
    pub(super) fn open(
        bucket: &Arc<dyn Bucket>,
        name: &str,
        prefetch: Option<Arc<Prefetch>>,
    ) -> io::Result<ObjectFile> {
        let (mut start, length) = bucket.read(name, 0..START_BYTES)?;
        if START_BYTES < length {
            start = Bytes::copy_from_slice(&start[..start.len().min(KEPT_START_BYTES)]);
        }
        Ok(ObjectFile {
            bucket: bucket.clone(),
            name: name.to_owned(),
            mode: Mode::Reading { start, length, prefetch },
        })
    }

    /// Starts a new object. The object appears in the bucket only after [`ObjectFile::finish`].
    pub(super) fn create(bucket: &Arc<dyn Bucket>, name: &str) -> ObjectFile {
        ObjectFile { bucket: bucket.clone(), name: name.to_owned(), mode: Mode::Writing(Mutex::default()) }
    }

    /// Completes the upload of a new object. Returns its length and CRC-32C.
    pub(super) fn finish(self) -> io::Result<(u64, u32)> {
        let mut parts = self.parts()?;
        let first = Bytes::from(core::mem::take(&mut parts.first));
        let (first_bytes, first_crc) = (first.len(), rondo_checksum::crc32c(&first));
        if parts.last_index == 0 {
            self.bucket.write(&self.name, first)?;
        } else {
            let upload = self.send_last(&mut parts)?;
            upload.write_part(0, first)?;
            upload.complete()?;
        }
        let (bytes, crc) = parts.sent;
        Ok(((first_bytes + bytes) as u64, crc32c::crc32c_combine(first_crc, crc, bytes)))
    }

    fn send_last<'a>(&self, parts: &'a mut Parts) -> io::Result<&'a mut Box<dyn MultipartUpload>> {
        let last = Bytes::from(core::mem::take(&mut parts.last));
        parts.sent = (parts.sent.0 + last.len(), rondo_checksum::crc32c_append(parts.sent.1, &last));
        let upload = match &mut parts.upload {
            Some(upload) => upload,
            none => none.insert(self.bucket.clone().begin_upload(&self.name)?),
        };
        upload.write_part(parts.last_index, last)?;
        Ok(upload)
    }

    fn parts(&self) -> io::Result<MutexGuard<'_, Parts>> {
        match &self.mode {
            Mode::Writing(parts) => Ok(parts.lock().unwrap_or_else(PoisonError::into_inner)),
            Mode::Reading { .. } => Err(io::ErrorKind::ReadOnlyFilesystem.into()),
        }
    }
}

impl RawFile for ObjectFile {
    /// Reads from the object at `offset`. An object that is being written reads as empty.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let Mode::Reading { start, length, prefetch } = &self.mode else { return Ok(0) };
        let end = offset.saturating_add(buffer.len() as u64).min(*length);
        if end <= offset {
            return Ok(0);
        }
        // The first record of a large object is in `start`, but reading it has to begin the read-ahead.
        let is_large = (start.len() as u64) < *length;
        let bytes = match prefetch.as_ref().filter(|prefetch| is_large && prefetch.is_started()) {
            Some(prefetch) => {
                let read = (end - offset) as usize;
                return prefetch.read(&self.name, *length, offset, &mut buffer[..read]).map(|()| read);
            }
            None if end <= start.len() as u64 => start.slice(offset as usize..end as usize),
            None => self.bucket.read(&self.name, offset..end)?.0,
        };
        let read = bytes.len().min(buffer.len());
        buffer[..read].copy_from_slice(&bytes[..read]);
        Ok(read)
    }

    fn write_all_at(&self, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
        let (mut parts, (part_bytes, _)) = (self.parts()?, self.bucket.part_and_run_bytes());
        while !bytes.is_empty() {
            let (index, at) = ((offset / part_bytes as u64) as usize, (offset % part_bytes as u64) as usize);
            if index == parts.last_index + 1 {
                if 0 < parts.last_index {
                    self.send_last(&mut parts)?;
                }
                parts.last_index = index;
            }
            assert!(index == 0 || index == parts.last_index, "only the first part of an object is written again");
            let part = if index == 0 { &mut parts.first } else { &mut parts.last };
            let (piece, rest) = bytes.split_at(bytes.len().min(part_bytes - at));
            part.reserve_exact(part_bytes - part.len());
            part.resize(part.len().max(at + piece.len()), 0);
            part[at..at + piece.len()].copy_from_slice(piece);
            bytes = rest;
            offset += piece.len() as u64;
        }
        Ok(())
    }

    fn length(&self) -> io::Result<u64> {
        match &self.mode {
            Mode::Reading { length, .. } => Ok(*length),
            Mode::Writing(_) => Ok(0),
        }
    }

    fn preallocate(&self, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn punch(&self, _offset: u64, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Does nothing: an object becomes durable only in [`ObjectFile::finish`].
    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }
}
