//! Direct I/O for runs and the log. Offsets, lengths and buffer addresses must be page-aligned.

use super::data_file::DataFile;
use crate::limits::PAGE_BYTES;
use core::ops::Range;
use rustix::fs::{AtFlags, OFlags, StatxFlags, fcntl_getfl, fcntl_setfl, statx};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// Switches a file to direct I/O in whole pages. Returns false if it keeps using the page cache, because its file
/// system refuses, or because its device has sectors that are larger than a page.
pub fn use_direct_io(file: &File) -> bool {
    // Setting the flag succeeds on large sectors too; only the reads and writes fail. A kernel that does not report the
    // alignment leaves it at 0, and does not support such sectors.
    let about = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN);
    let alignment = about.map_or(0, |about| about.stx_dio_offset_align.max(about.stx_dio_mem_align));
    alignment as usize <= PAGE_BYTES && add_flag(file, OFlags::DIRECT)
}

/// Prepares a run for direct I/O, if its length is a whole number of pages. Returns false if it keeps using the page
/// cache.
pub(super) fn enable(file: &File) -> bool {
    // Disable access time updates, which can block on the file system's journal. This works only for the file's owner.
    add_flag(file, OFlags::NOATIME);
    file.metadata().is_ok_and(|about| about.len().is_multiple_of(PAGE_BYTES as u64)) && use_direct_io(file)
}

fn add_flag(file: &File, flag: OFlags) -> bool {
    fcntl_getfl(file).and_then(|flags| fcntl_setfl(file, flags | flag)).is_ok()
}

/// Allocates a buffer, and returns it with a page-aligned range of `bytes` bytes within it.
fn aligned(bytes: usize) -> (Vec<u8>, Range<usize>) {
    let memory = vec![0; bytes + PAGE_BYTES];
    let start = memory.as_ptr().align_offset(PAGE_BYTES);
    (memory, start..start + bytes)
}

fn cut_to(mut memory: Vec<u8>, part: Range<usize>) -> Vec<u8> {
    memory.truncate(part.end);
    memory.drain(..part.start.min(memory.len()));
    memory
}

/// Reads up to `bytes` bytes of content from any offset.
pub(super) fn read(file: &DataFile, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
    let skipped = (offset % PAGE_BYTES as u64) as usize;
    let (mut memory, pages) = aligned((skipped + bytes).next_multiple_of(PAGE_BYTES));
    let read = file.read_pages(&mut memory[pages.clone()], offset - skipped as u64, skipped + bytes)?;
    Ok(cut_to(memory, pages.start + skipped..pages.start + read.min(skipped + bytes)))
}

/// Reads whole pages without decrypting them.
pub(super) fn read_stored(file: &File, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
    let (mut memory, pages) = aligned(bytes);
    let read = file.read_at(&mut memory[pages.clone()], offset)?;
    Ok(cut_to(memory, pages.start..pages.start + read))
}

/// Writes whole pages at `offset` with direct I/O. If `bytes` is not page-aligned in memory, it is first copied to an
/// aligned buffer.
pub(super) fn write(file: &DataFile, bytes: &mut [u8], offset: u64) -> io::Result<()> {
    if bytes.as_ptr().align_offset(PAGE_BYTES) == 0 {
        return file.write(bytes, offset);
    }
    let mut memory = Vec::<u8>::with_capacity(bytes.len() + PAGE_BYTES);
    let start = memory.as_ptr().align_offset(PAGE_BYTES);
    memory.resize(start, 0);
    memory.extend_from_slice(bytes);
    file.write(&mut memory[start..], offset)
}
