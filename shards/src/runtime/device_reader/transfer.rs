//! One disk read in flight: its file, its aligned buffer, and the handling of short reads and retries.

use std::os::fd::BorrowedFd;

use rondo_protocol::ticket::Ticket;
use rondo_storage::limits::PAGE_BYTES;
use rustix::io::Errno;

use super::FileHandle;
use crate::limits::DEVICE_READ_RETRIES_MAX;

/// Minimum size of a read buffer, in bytes. Most reads fit in this size, so they can reuse any spare buffer.
const BUFFER_BYTES_MIN: usize = 4 * PAGE_BYTES;

/// A page-aligned heap buffer, as `O_DIRECT` requires.
pub(super) struct Buffer {
    memory: Vec<u8>,
    start: usize,
}

impl Buffer {
    pub(super) fn with_capacity(bytes: usize) -> Buffer {
        let memory = vec![0; bytes.max(BUFFER_BYTES_MIN) + PAGE_BYTES];
        let address = memory.as_ptr().addr();
        Buffer { start: address.next_multiple_of(PAGE_BYTES) - address, memory }
    }

    pub(super) fn capacity(&self) -> usize {
        self.memory.len() - PAGE_BYTES
    }

    pub(super) fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..]
    }
}

pub(in crate::runtime) struct Transfer {
    read: Ticket,
    file: FileHandle,
    offset: u64,
    bytes_wanted: usize,
    bytes_read: usize,
    retries: u8,
    buffer: Buffer,
}

/// The result of a finished read, with its buffer.
pub(super) struct Finished {
    pub(super) read: Ticket,
    pub(super) bytes_wanted: usize,
    pub(super) buffer: Buffer,
    /// The number of bytes read into `buffer`, or the read's error.
    pub(super) outcome: Result<usize, Errno>,
}

pub(super) enum Progress {
    /// The read is incomplete, and its remaining part must be submitted again.
    Unfinished(Transfer),
    Finished(Finished),
}

impl Transfer {
    pub(super) fn new(read: Ticket, file: FileHandle, offset: u64, bytes_wanted: usize, buffer: Buffer) -> Transfer {
        Transfer { read, file, offset, bytes_wanted, bytes_read: 0, retries: 0, buffer }
    }

    /// Returns what is needed to continue the read: the file, the file offset of the next byte, and the unfilled part
    /// of the buffer.
    pub(in crate::runtime) fn missing(&mut self) -> (BorrowedFd<'_>, u64, &mut [u8]) {
        let target = &mut self.buffer.bytes_mut()[self.bytes_read..self.bytes_wanted];
        (self.file.as_fd(), self.offset + self.bytes_read as u64, target)
    }

    /// Updates this disk read with the result of one read system call. The returned value tells whether the read is
    /// finished or must be submitted again.
    pub(super) fn advance(mut self, answer: Result<usize, Errno>) -> Progress {
        let outcome = match answer {
            Ok(bytes) => {
                self.bytes_read += bytes;
                self.retries = 0;
                // A read returns zero bytes or a partial page only at the end of the file.
                let is_at_end = bytes == 0 || !bytes.is_multiple_of(PAGE_BYTES);
                if self.bytes_read < self.bytes_wanted && !is_at_end {
                    return Progress::Unfinished(self);
                }
                Ok(self.bytes_read)
            }
            Err(Errno::AGAIN | Errno::INTR) if self.retries < DEVICE_READ_RETRIES_MAX => {
                self.retries += 1;
                return Progress::Unfinished(self);
            }
            Err(error) => Err(error),
        };
        Progress::Finished(Finished { read: self.read, bytes_wanted: self.bytes_wanted, buffer: self.buffer, outcome })
    }

    /// Leaks the buffer, so that it is never freed. After this call, the only valid use of the transfer is to drop it.
    pub(in crate::runtime) fn leak_buffer(&mut self) {
        core::mem::take(&mut self.buffer.memory).leak();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives `answers` to a read of three pages. Returns the offset and length of each request, in pages, and the outcome.
    fn answered(answers: &[Result<usize, Errno>]) -> (Vec<(usize, usize)>, Result<usize, Errno>) {
        let file = Box::new(tempfile::tempfile().expect("a file can be created"));
        let (offset, bytes) = (10 * PAGE_BYTES as u64, 3 * PAGE_BYTES);
        let mut transfer = Transfer::new(Ticket::from_u64(0), file, offset, bytes, Buffer::with_capacity(bytes));
        let mut requests = Vec::new();
        for answer in answers {
            let (_, offset, target) = transfer.missing();
            assert_eq!(target.as_ptr().addr() % PAGE_BYTES, 0);
            requests.push((offset as usize / PAGE_BYTES, target.len() / PAGE_BYTES));
            match transfer.advance(*answer) {
                Progress::Unfinished(rest) => transfer = rest,
                Progress::Finished(finished) => return (requests, finished.outcome),
            }
        }
        panic!("the read is unfinished after {answers:?}");
    }

    #[test]
    fn a_short_or_interrupted_read_goes_on_where_it_stopped() {
        let answers = [Err(Errno::INTR), Ok(PAGE_BYTES), Err(Errno::AGAIN), Ok(2 * PAGE_BYTES)];
        assert_eq!(answered(&answers), (vec![(10, 3), (10, 3), (11, 2), (11, 2)], Ok(3 * PAGE_BYTES)));
    }

    #[test]
    fn the_end_of_the_file_ends_a_read() {
        assert_eq!(answered(&[Ok(PAGE_BYTES + 7)]).1, Ok(PAGE_BYTES + 7));
        assert_eq!(answered(&[Ok(PAGE_BYTES), Ok(0)]).1, Ok(PAGE_BYTES));
    }

    #[test]
    fn an_error_or_endless_retries_fail_the_whole_read() {
        assert_eq!(answered(&[Ok(PAGE_BYTES), Err(Errno::IO)]).1, Err(Errno::IO));
        let (requests, outcome) = answered(&[Err(Errno::AGAIN); 100]);
        assert_eq!((requests.len(), outcome), (usize::from(DEVICE_READ_RETRIES_MAX) + 1, Err(Errno::AGAIN)));
    }
}
