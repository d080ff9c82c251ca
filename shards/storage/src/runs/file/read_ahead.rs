//! Read-ahead buffer for one reader of a file. Runs are read with direct I/O, so the kernel does not read ahead.

use crate::disk::{DiskFile, run_ready};
use crate::limits::PAGE_BYTES;
use bytes::Bytes;
use std::io;

/// The initial read-ahead size, in bytes. It doubles with each further sequential read.
const AHEAD_BYTES_MIN: usize = 16 << 10;
/// A read that skips fewer bytes than this still counts as sequential, because a separate read would cost more than
/// reading the skipped bytes.
const SKIP_BYTES_MAX: u64 = 32 << 10;

#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    /// The maximum number of bytes to read ahead. 0 disables read-ahead.
    bytes_max: usize,
    /// The read-ahead size in bytes for a read that does not continue the previous one. 0 disables read-ahead for such
    /// reads.
    first_bytes: usize,
    /// The file offset at which read-ahead stops, if the reader knows that it needs nothing beyond it.
    stop: Option<u64>,
    /// True if only a read within a page of the previous one counts as sequential.
    is_sparse: bool,
    /// The file offset of the buffered `bytes`.
    at: u64,
    bytes: Bytes,
}

impl ReadAhead {
    pub(crate) fn new(bytes_max: usize) -> ReadAhead {
        ReadAhead { bytes_max, ..ReadAhead::default() }
    }

    /// Sets the read-ahead of the first read, and of any other non-sequential read, to `bytes` bytes.
    pub(in crate::runs) fn start_with(&mut self, bytes: usize) {
        self.first_bytes = bytes;
    }

    /// Reads ahead only where nearly all bytes are needed.
    pub(in crate::runs) fn set_sparse(&mut self) {
        self.is_sparse = true;
    }

    /// Limits read-ahead to the bytes before `offset`.
    pub(in crate::runs) fn stop_at(&mut self, offset: Option<u64>) {
        self.stop = offset;
    }

    /// True if `offset` is in the buffer, or directly follows it.
    pub(in crate::runs) fn reaches(&self, offset: u64) -> bool {
        (self.at..=self.at + self.bytes.len() as u64).contains(&offset)
    }

    pub(in crate::runs) fn memory_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Makes the next read go to the disk.
    pub(in crate::runs) fn clear(&mut self) {
        self.bytes = Bytes::new();
    }

    /// Reads `bytes` bytes at `offset`; fewer only at the end of the file. Reads ahead up to the offset `end`.
    pub(in crate::runs) fn read(
        &mut self,
        file: &impl DiskFile,
        offset: u64,
        bytes: usize,
        end: u64,
    ) -> io::Result<Bytes> {
        let buffered = self.at + self.bytes.len() as u64;
        if offset < self.at || buffered < offset.saturating_add(bytes as u64) {
            let skip_max = if self.is_sparse { PAGE_BYTES as u64 } else { SKIP_BYTES_MAX };
            let is_sequential = !self.bytes.is_empty() && (self.at..=buffered + skip_max).contains(&offset);
            let ahead = if is_sequential { AHEAD_BYTES_MIN.max(2 * self.bytes.len()) } else { 0 };
            let (ahead, end) = (ahead.max(self.first_bytes).min(self.bytes_max), self.stop.unwrap_or(end));
            let wanted = bytes.max(end.saturating_sub(offset).min(ahead as u64) as usize);
            let read = match run_ready(file.read_at(offset, wanted)) {
                // Retry without read-ahead: the unreadable page may be beyond the requested bytes.
                Err(_) if bytes < wanted => run_ready(file.read_at(offset, bytes)),
                read => read,
            };
            (self.at, self.bytes) = (offset, read?.into());
        }
        let start = (offset - self.at) as usize;
        Ok(self.bytes.slice(start..self.bytes.len().min(start + bytes)))
    }
}
