//! Direct reads at random places of a large file, through io_uring.

#![expect(unsafe_code, reason = "the kernel fills the buffer after the call that submits a read has returned")]

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use io_uring::{IoUring, opcode, types};
use rand::RngExt;
use rand::rngs::SmallRng;

use crate::random_of_process;

pub const PAGE_BYTES: usize = 4096;
/// A record of 1 KB with its neighbours, as rondo reads it.
const READ_BYTES: usize = 2 * PAGE_BYTES;
const FILE_BYTES: usize = 512 << 20;
const WRITE_BYTES: usize = 1 << 20;
const BUFFERS: usize = 64;
const RING_ENTRIES: u32 = 4096;

pub struct Reads {
    ring: IoUring,
    file: File,
    buffers: *mut u8,
    random: SmallRng,
}

impl Reads {
    pub fn open(path: &Path) -> io::Result<Reads> {
        let ring = IoUring::builder().setup_coop_taskrun().build(RING_ENTRIES)?;
        let buffers = aligned(BUFFERS * READ_BYTES).as_mut_ptr();
        Ok(Reads { ring, file: open_written(path, FILE_BYTES)?, buffers, random: random_of_process() })
    }

    /// The file that has input when a read has finished.
    pub fn signal(&self) -> BorrowedFd<'_> {
        // SAFETY: the ring stays open as long as it is borrowed.
        unsafe { BorrowedFd::borrow_raw(self.ring.as_raw_fd()) }
    }

    pub fn queue(&mut self, request: u16) -> io::Result<()> {
        let buffer = self.buffers.wrapping_add(usize::from(request) % BUFFERS * READ_BYTES);
        let offset = self.random.random_range(..(FILE_BYTES - READ_BYTES) / PAGE_BYTES) * PAGE_BYTES;
        let read = opcode::Read::new(types::Fd(self.file.as_raw_fd()), buffer, READ_BYTES as u32);
        let read = read.offset(offset as u64).build().user_data(request.into());
        // SAFETY: the buffers are never freed, and this program neither reads nor writes them.
        unsafe { self.ring.submission().push(&read) }.map_err(io::Error::other)
    }

    pub fn submit(&mut self) -> io::Result<()> {
        if self.ring.submission().is_empty() { Ok(()) } else { self.ring.submit().map(drop) }
    }

    /// The request of a read that has finished.
    pub fn next_finished(&mut self) -> io::Result<Option<u16>> {
        match self.ring.completion().next() {
            Some(read) if read.result() == READ_BYTES as i32 => Ok(Some(read.user_data() as u16)),
            Some(read) => Err(io::Error::other(format!("a read has returned {}", read.result()))),
            None => Ok(None),
        }
    }
}

/// Memory for direct I/O, which is never freed. Its content is random, so that no device can skip or compress it.
pub fn aligned(bytes: usize) -> &'static mut [u8] {
    let mut random = random_of_process();
    let memory = Vec::leak((0..bytes + PAGE_BYTES).map(|_| random.random::<u8>()).collect());
    let start = memory.as_ptr().align_offset(PAGE_BYTES);
    &mut memory[start..start + bytes]
}

/// Opens a file for direct I/O, and writes all its blocks unless that has been done before.
pub fn open_written(path: &Path, bytes: usize) -> io::Result<File> {
    let direct = rustix::fs::OFlags::DIRECT.bits() as i32;
    let file = File::options().read(true).write(true).create(true).truncate(false).custom_flags(direct).open(path)?;
    let piece = aligned(WRITE_BYTES);
    for offset in (file.metadata()?.len()..bytes as u64).step_by(WRITE_BYTES) {
        file.write_all_at(piece, offset)?;
    }
    file.sync_all().map(|()| file)
}
