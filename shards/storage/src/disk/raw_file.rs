//! The file operations that the encryption layer needs. Tests implement them in memory to simulate power cuts.

use super::shut_down::explain_for_file;
use rustix::fs::{FallocateFlags, fallocate};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// A file without encryption. Offsets and lengths are those on the disk.
pub trait RawFile {
    /// Reads into `buffer` from `offset`, and returns the number of bytes read. The read can be short if it reaches the
    /// end of the file, or if a signal interrupts it.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// The length of the file, in bytes.
    fn length(&self) -> io::Result<u64>;
    /// Preallocates space so that the file is at least `bytes` long. Unwritten parts read as zeros.
    fn preallocate(&self, bytes: u64) -> io::Result<()>;
    /// Punches a hole: frees these bytes, which then read as zeros.
    fn punch(&self, offset: u64, bytes: u64) -> io::Result<()>;
    /// Makes everything written so far durable.
    fn sync_data(&self) -> io::Result<()>;
}

impl RawFile for File {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        FileExt::read_at(self, buffer, offset).map_err(|error| explain_for_file(error, self))
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        FileExt::write_all_at(self, bytes, offset)
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata().map_err(|error| explain_for_file(error, self))?.len())
    }

    fn preallocate(&self, bytes: u64) -> io::Result<()> {
        match fallocate(self, FallocateFlags::empty(), 0, bytes) {
            // Some file systems cannot preallocate; a sparse file of that length reads the same.
            Err(rustix::io::Errno::OPNOTSUPP) => self.set_len(bytes),
            outcome => Ok(outcome?),
        }
    }

    fn punch(&self, offset: u64, bytes: u64) -> io::Result<()> {
        Ok(fallocate(self, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, bytes)?)
    }

    fn sync_data(&self) -> io::Result<()> {
        File::sync_data(self)
    }
}
