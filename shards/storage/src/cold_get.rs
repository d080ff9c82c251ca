//! A get from the runs as a state machine without I/O: it asks for pages, and its caller reads them.
//!
//! ```text
//! next run of the token ─► filter ─► fences ─► Read ─► records of the window ─► Done
//!        ▲────────────────── no ────────────────────────── not there ┘      └─ any doubt ─► Slow
//! ```
//! Invariants:
//! 1. Every record up to the key is verified. Otherwise a damaged key would look absent, and an older version would answer.
//! 2. A get never reports damage. After an error, a short read or a bad checksum the store thread repeats it by the summaries, which tell
//!    whether this key is affected.
//! 3. Reads end in any order. If the store has got other keys since a get began, a newer object may have left the memtable meanwhile, so the
//!    store thread repeats that get, too ([`crate::ShardStore::continue_get`]).

use crate::filter::KeyFilter;
use crate::limits::{COLD_WINDOW_BYTES_MAX, PAGE_BYTES};
use crate::planted::{Planted, is_planted};
use crate::runs::{Kind, key_of, length_of, parse_record};
use crate::sorted_store::{Stored, split_stored_key};
use crate::store_worker::ColdRead;
use bytes::Bytes;
use core::fmt;
use core::ops::Range;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

const PAGE: u64 = PAGE_BYTES as u64;

/// The file of a run, on any kind of disk. The methods are those of [`crate::DiskFile`].
pub(crate) trait RunFile: Send + Sync {
    fn descriptor(&self) -> Option<BorrowedFd<'_>>;
    fn head_bytes(&self) -> u64;
    fn read_stored(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>>;
    fn decrypt(&self, offset: u64, pages: &mut [u8]);
}

/// Whole pages to read from a file. Keeps the file open.
#[derive(Clone)]
pub struct PageRead {
    file: Arc<dyn RunFile>,
    /// The physical offset in the file, including any encryption header.
    pub offset: u64,
    pub bytes: usize,
}

impl PageRead {
    /// Performs the read, and blocks meanwhile. For the simulator and tools.
    pub fn perform(&self) -> io::Result<Vec<u8>> {
        self.file.read_stored(self.offset, self.bytes)
    }
}

impl AsFd for PageRead {
    /// # Panics
    /// If the store is on a simulated disk.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.descriptor().expect("the runs of a node are files of the system")
    }
}

impl fmt::Debug for PageRead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PageRead({} bytes at {})", self.bytes, self.offset)
    }
}

/// The next step of a get that reads from disk.
#[derive(Debug)]
pub enum ColdStep {
    Read(PageRead),
    /// The get is finished, with the stored object if the key has one.
    Done(Option<Stored>),
    /// The get must be repeated on the store thread (the slow path).
    Slow,
}

#[derive(Debug)]
pub struct ColdGet {
    pub read: ColdRead,
    /// The snapshot of the store's runs, taken when the get began.
    pub(crate) view: KeyFilter,
    /// The index of the run being read, among the token's runs from oldest to newest. Runs with lower indexes are still
    /// to be searched.
    height: usize,
    window: Range<u64>,
}

impl ColdGet {
    pub(crate) fn new(read: ColdRead, view: KeyFilter) -> ColdGet {
        view.note_read();
        ColdGet { height: view.stack(read.token).len(), read, view, window: 0..0 }
    }

    /// Continues the search in the next older run that may have the key.
    pub(crate) fn next_run(&mut self) -> ColdStep {
        let token = self.read.token;
        while let Some(height) = self.height.checked_sub(1) {
            self.height = height;
            let index = self.view.stack(token)[height] as usize;
            if !self.view.may_have(index, token) {
                continue;
            }
            let Some((fences, file)) = &self.view.run(index).records else { return ColdStep::Slow };
            let Some(window) = fences.window(token) else { continue };
            let pages = window.start / PAGE * PAGE..window.end.next_multiple_of(PAGE);
            if COLD_WINDOW_BYTES_MAX < pages.end - pages.start {
                return ColdStep::Slow;
            }
            self.window = window;
            let (offset, bytes) = (file.head_bytes() + pages.start, (pages.end - pages.start) as usize);
            return ColdStep::Read(PageRead { file: file.clone(), offset, bytes });
        }
        ColdStep::Done(None)
    }

    /// Handles the result of the page read that this get requested, and returns the next step.
    pub(crate) fn on_pages(&mut self, pages: io::Result<&mut [u8]>) -> ColdStep {
        let run = self.view.run(self.view.stack(self.read.token)[self.height] as usize);
        let (Ok(pages), Some((_, file))) = (pages, &run.records) else { return ColdStep::Slow };
        let skipped = self.window.start % PAGE;
        file.decrypt(self.window.start - skipped, pages);
        let window = skipped as usize..(skipped + self.window.end - self.window.start) as usize;
        let Some(mut records) = pages.get(window) else { return ColdStep::Slow };
        let wanted = Some((self.read.token, &self.read.routed[..]));
        while !records.is_empty() {
            let Some(bytes) = length_of(records).ok().and_then(|length| records.split_off(..length)) else {
                return ColdStep::Slow;
            };
            let order = split_stored_key(key_of(bytes)).cmp(&wanted);
            match parse_record(bytes) {
                Err(_) if is_planted(Planted::PassedRecordUnchecked) && order.is_ne() => {}
                Err(_) => return ColdStep::Slow,
                Ok(_) if order.is_lt() => {}
                Ok(_) if order.is_gt() => break,
                Ok((Kind::Object, lsn, object)) => {
                    return ColdStep::Done(Some(Stored { object: Bytes::copy_from_slice(object), lsn }));
                }
                Ok((Kind::Removed, ..)) => return ColdStep::Done(None),
                Ok((Kind::Lost, ..)) => return ColdStep::Slow,
            }
        }
        self.next_run()
    }
}
