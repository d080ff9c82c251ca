//! Page-aligned buffers for direct I/O.
//!
//! Large buffers use huge pages where the kernel grants them. For a write, the kernel then pins one page instead of
//! hundreds. The disk also gets a single request, which is often impossible with hundreds of scattered pages.
//!
//! The memory of a dropped buffer is kept for the next buffer. Otherwise each batch of log writes would cause new page
//! faults.

use core::alloc::Layout;
use core::ops::{Deref, DerefMut};
use std::alloc::handle_alloc_error;
use std::sync::{Arc, Mutex, PoisonError};

use memmap2::{Advice, MmapMut};
use rondo_storage::limits::{BATCH_BYTES_WANTED, PAGE_BYTES};

/// Size and alignment of a huge page, in bytes, on systems with 4 KiB base pages.
const HUGE_PAGE_BYTES: usize = 2 << 20;
/// Maximum size, in bytes, of a buffer that uses ordinary pages instead of huge pages. Zeroing a huge page takes longer
/// than reading a small file.
const ORDINARY_BYTES_MAX: usize = 64 << 10;
/// Size of the largest allocation kept for reuse, in bytes. Larger ones are freed.
const SPARE_BYTES_MAX: usize = HUGE_PAGE_BYTES;

const _: () = assert!(2 * BATCH_BYTES_WANTED <= SPARE_BYTES_MAX, "the memory of a full batch of small objects is kept");

/// The memory of the last dropped buffer, kept for reuse.
pub(super) type Spare = Arc<Mutex<Option<Pages>>>;

/// An anonymous memory mapping. It is separate from the heap, so that calling `madvise` on it does not affect other
/// allocations.
#[derive(Debug)]
pub(crate) struct Pages {
    mapping: MmapMut,
    /// Offset of the aligned region within the mapping. Bytes outside that region are never touched, so they use no
    /// physical memory.
    start: usize,
    bytes: usize,
}

impl Pages {
    fn with_room_for(bytes: usize) -> Pages {
        if bytes <= ORDINARY_BYTES_MAX {
            return Pages { mapping: map(ORDINARY_BYTES_MAX), start: 0, bytes: ORDINARY_BYTES_MAX };
        }
        let bytes = bytes.next_multiple_of(HUGE_PAGE_BYTES);
        let mapping = map(bytes + HUGE_PAGE_BYTES);
        let address = mapping.as_ptr().addr();
        let start = address.next_multiple_of(HUGE_PAGE_BYTES) - address;
        // Ignore errors: a kernel without huge pages rejects the advice, and ordinary pages also work.
        let _ = mapping.advise_range(Advice::HugePage, start, bytes);
        Pages { mapping, start, bytes }
    }
}

/// Maps anonymous memory. Aborts the process if the kernel has none, as every other allocation does.
fn map(bytes: usize) -> MmapMut {
    let layout = || Layout::from_size_align(bytes, PAGE_BYTES).expect("a buffer has some megabytes at most");
    MmapMut::map_anon(bytes).unwrap_or_else(|_| handle_alloc_error(layout()))
}

#[derive(Debug)]
pub(crate) struct PageBuffer {
    /// The buffer's memory; `None` only during drop.
    pages: Option<Pages>,
    bytes: usize,
    home: Spare,
}

impl PageBuffer {
    /// A buffer of `bytes` bytes, which must be a multiple of the page size. Its content is undefined.
    pub(super) fn new(bytes: usize, home: Spare) -> PageBuffer {
        assert!(bytes.is_multiple_of(PAGE_BYTES), "a buffer of {bytes} bytes is no whole number of pages");
        let spare = home.lock().unwrap_or_else(PoisonError::into_inner).take_if(|spare| bytes <= spare.bytes);
        PageBuffer { pages: Some(spare.unwrap_or_else(|| Pages::with_room_for(bytes))), bytes, home }
    }
}

impl Drop for PageBuffer {
    fn drop(&mut self) {
        let mut spare = self.home.lock().unwrap_or_else(PoisonError::into_inner);
        let spare_bytes = spare.as_ref().map_or(0, |spare| spare.bytes);
        if let Some(pages) = self.pages.take_if(|pages| spare_bytes < pages.bytes && pages.bytes <= SPARE_BYTES_MAX) {
            *spare = Some(pages);
        }
    }
}

impl Deref for PageBuffer {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        self.pages.as_ref().map_or(&[], |pages| &pages.mapping[pages.start..][..self.bytes])
    }
}

impl DerefMut for PageBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        self.pages.as_mut().map_or(&mut [], |pages| &mut pages.mapping[pages.start..][..self.bytes])
    }
}

#[cfg(test)]
mod tests {
    use std::fs::read_to_string;

    use super::*;

    /// The address of a new buffer, and whether its memory was used before.
    fn use_buffer(spare: &Spare, bytes: usize) -> (usize, bool) {
        let mut buffer = PageBuffer::new(bytes, Arc::clone(spare));
        assert_eq!((buffer.len(), buffer.as_ptr().addr() % PAGE_BYTES), (bytes, 0));
        let is_used = buffer[0] != 0;
        buffer.fill(1);
        (buffer.as_ptr().addr(), is_used)
    }

    #[test]
    fn the_next_buffer_is_made_of_the_last_one_if_it_fits() {
        let spare = Spare::default();
        let (small, _) = use_buffer(&spare, 3 * PAGE_BYTES);
        assert_eq!(use_buffer(&spare, ORDINARY_BYTES_MAX), (small, true));
        let (large, is_used) = use_buffer(&spare, ORDINARY_BYTES_MAX + PAGE_BYTES);
        assert!(!is_used);
        for bytes in [PAGE_BYTES, BATCH_BYTES_WANTED + 3 * PAGE_BYTES, SPARE_BYTES_MAX] {
            assert_eq!(use_buffer(&spare, bytes), (large, true), "{bytes} bytes");
        }
    }

    #[test]
    fn a_buffer_for_a_large_object_is_not_kept() {
        let spare = Spare::default();
        let (first, _) = use_buffer(&spare, BATCH_BYTES_WANTED);
        for _ in 0..2 {
            assert!(!use_buffer(&spare, SPARE_BYTES_MAX + PAGE_BYTES).1);
        }
        assert_eq!(use_buffer(&spare, PAGE_BYTES), (first, true));
    }

    #[test]
    fn a_large_buffer_asks_for_huge_pages() -> std::io::Result<()> {
        let buffer = PageBuffer::new(BATCH_BYTES_WANTED, Spare::default());
        let address = buffer.as_ptr().addr();
        assert_eq!(address % HUGE_PAGE_BYTES, 0);
        let (mappings, head) = (read_to_string("/proc/self/smaps")?, format!("{address:x}-"));
        let flags =
            mappings.lines().skip_while(|line| !line.starts_with(&head)).find(|line| line.starts_with("VmFlags"));
        let has_asked = flags.is_some_and(|flags| flags.split(' ').any(|flag| flag == "hg"));
        assert_eq!(has_asked, read_to_string("/proc/meminfo")?.contains("AnonHugePages"), "if the kernel has them");
        Ok(())
    }
}
