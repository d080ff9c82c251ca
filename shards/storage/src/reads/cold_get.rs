//! A key lookup in the runs, written as a state machine without I/O: it requests pages, and its caller reads them.
//!
//! The lookup tries the runs from newest to oldest. If a run's Bloom filter matches, its sparse index (*fences*) gives
//! the byte range (*window*) that could hold the key, and that range is read. `Slow` means that the store thread must
//! repeat the lookup.
//!
//! ```text
//! next run of the token ─► filter ─► fences ─► Read ─► records of the window ─► Done
//!        ▲────────────────── no ────────────────────────── not there ┘      └─ any doubt ─► Slow
//! ```
//! Invariants:
//! 1. Every record in the window up to the key is verified. Otherwise a damaged key would look absent, and an older
//!    version would be returned.
//! 2. A get never reports damage itself. After an error, a short read or a bad checksum, the store thread repeats the
//!    get using the run's summaries, which show whether this key is affected.
//! 3. Reads complete in any order. If the sorted store has changed since a get began, a newer object may have left the
//!    memtable in the meantime, so that get starts again on the new runs ([`crate::ShardStore::continue_get`]).

use crate::filter::KeyFilter;
use crate::keys::split_stored_key;
use crate::limits::{COLD_RESTARTS_MAX, COLD_WINDOW_BYTES_MAX, PAGE_BYTES};
use crate::runs::{Kind, RunHandle, codec_of, key_of, length_of, parse_record};
use crate::sorted_store::{SortedStoreError, Stored};
use bytes::Bytes;
use core::fmt;
use core::ops::Range;
use rondo_protocol::ring::Token;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

const PAGE: u64 = PAGE_BYTES as u64;

#[derive(Clone, Debug)]
pub struct ColdRead {
    /// Identifies the request for the caller; returned unchanged.
    pub tag: u64,
    /// The key's position on the ring.
    pub token: Token,
    pub routed: Bytes,
}

/// The result of reading one key from the sorted store.
pub type ColdFound = Result<Option<Stored>, SortedStoreError>;

/// A request to read whole pages from a file. It keeps the file open.
#[derive(Clone)]
pub struct PageRead {
    file: Arc<dyn RunHandle>,
    /// The physical offset in the file, including any encryption header.
    pub offset: u64,
    pub bytes: usize,
}

impl PageRead {
    /// Performs the read synchronously. Used by the simulator and by tools.
    pub fn perform(&self) -> io::Result<Vec<u8>> {
        self.file.read_stored(self.offset, self.bytes)
    }
}

impl AsFd for PageRead {
    /// Borrows the descriptor of the file to read.
    ///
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
    /// The get must be repeated on the store thread.
    Slow,
}

#[derive(Debug)]
pub struct ColdGet {
    pub read: ColdRead,
    /// A snapshot of the store's runs and their Bloom filters, taken when the lookup began.
    pub(crate) view: KeyFilter,
    /// The index of the run that is being read, among those that cover the key's token; 0 is the oldest. The search
    /// goes from newest to oldest, so the index counts down.
    height: usize,
    window: Range<u64>,
    restarts: u8,
}

impl ColdGet {
    pub(crate) fn new(read: ColdRead, view: KeyFilter) -> ColdGet {
        ColdGet { height: view.stack(read.token).len(), read, view, window: 0..0, restarts: 0 }
    }

    /// Starts the search again on the runs of `view`. After [`COLD_RESTARTS_MAX`] times the store thread takes over.
    pub(crate) fn restart(&mut self, view: KeyFilter) -> ColdStep {
        if self.restarts == COLD_RESTARTS_MAX {
            return ColdStep::Slow;
        }
        self.height = view.stack(self.read.token).len();
        self.restarts += 1;
        self.view = view;
        self.next_run()
    }

    /// Continues the search in the next older run that might contain the key.
    pub(crate) fn next_run(&mut self) -> ColdStep {
        let token = self.read.token;
        while let Some((height, run)) = self.view.match_below(token, self.height) {
            self.height = height;
            let Some((fences, file)) = &run.records else { return ColdStep::Slow };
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
        if file.is_unreadable_at(self.read.token) {
            return ColdStep::Slow;
        }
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
                Err(_) => return ColdStep::Slow,
                Ok(_) if order.is_lt() => {}
                Ok(_) if order.is_gt() => break,
                Ok(_) if file.hides(key_of(bytes)) => return ColdStep::Done(None),
                Ok((Kind::Object, lsn, payload)) => {
                    // The store thread takes an object that would be too large for a window without compression.
                    let object = file.dictionaries().expand(codec_of(bytes), payload, COLD_WINDOW_BYTES_MAX as usize);
                    let done = |object| ColdStep::Done(Some(Stored { object: Bytes::from(object), lsn }));
                    return object.map_or(ColdStep::Slow, done);
                }
                Ok((Kind::Removed, ..)) => return ColdStep::Done(None),
                Ok((Kind::Lost, ..)) => return ColdStep::Slow,
            }
        }
        self.next_run()
    }
}
