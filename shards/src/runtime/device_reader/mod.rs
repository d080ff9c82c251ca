//! Asynchronous disk reads for one executor, with many in flight concurrently.
//!
//! ```text
//! read ─► queued ─submit─► in flight (io_uring, or threads) ─► Completions::wait returns ─► completed
//!                              ▲  short read, EAGAIN, EINTR  │
//!                              └─────────────────────────────┘
//! ```
//! Reads complete in any order and cannot be cancelled. The reader holds each read's file and buffer until it
//! completes.
//!
//! The caller opens files with `O_DIRECT` and `O_NOATIME` where it can, and loads their extent maps. Otherwise the
//! kernel may block the executor's thread on metadata I/O while it starts a read. [`Ring`] limits the impact of such
//! stalls.

mod pool;
mod ring;
#[cfg(test)]
mod tests;
mod transfer;

use std::collections::VecDeque;
use std::os::fd::AsFd;
use std::rc::Rc;
use std::sync::Once;
use std::{fmt, io};

use flume::{Receiver, Sender};
use rondo_protocol::slab::Slab;
use rondo_storage::limits::PAGE_BYTES;

use self::pool::Pool;
pub(super) use self::ring::Ring;
pub(super) use self::transfer::Transfer;
use self::transfer::{Buffer, Finished};
use super::io_uring_probe::is_io_uring_available;
use crate::limits::{
    DEVICE_READ_BYTES_IN_FLIGHT_MAX, DEVICE_READS_IN_FLIGHT_MAX, DEVICE_READS_QUEUED_MAX, DEVICE_SPARE_BUFFER_BYTES_MAX,
};

/// An owned handle that keeps a file open while it is being read.
type FileHandle = Box<dyn AsFd + Send>;

/// Asynchronous reader of file pages for one executor. `T` is the caller's tag for a read.
pub(crate) struct DeviceReader<T> {
    backend: Backend,
    queued: VecDeque<QueuedRead<T>>,
    in_flight: Slab<T>,
    bytes_in_flight: usize,
    spare_buffers: Vec<Buffer>,
    completions: Completions,
}

enum Backend {
    Ring(Rc<Ring>),
    Pool(Pool),
}

struct QueuedRead<T> {
    file: FileHandle,
    offset: u64,
    bytes: usize,
    tag: T,
}

/// Error for a read that was rejected because [`DEVICE_READS_QUEUED_MAX`] reads are already queued. Holds the read's
/// tag.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct QueueFull<T>(pub(crate) T);

/// A signal that wakes one task when disk reads have finished and can be collected with [`DeviceReader::completed`].
#[derive(Clone, Debug)]
pub(crate) struct Completions {
    announce: Sender<()>,
    announced: Receiver<()>,
}

impl Completions {
    fn new() -> Completions {
        let (announce, announced) = flume::bounded(1);
        Completions { announce, announced }
    }

    /// Waits for completed reads; returns at once if some have completed since the last call. Spurious wake-ups are
    /// possible.
    pub(crate) async fn wait(&self) {
        self.announced.recv_async().await.expect("this value holds a sender");
    }

    /// Wakes the waiting task. May be called from any thread.
    fn announce(&self) {
        // If the channel is full, a wake-up is already pending.
        let _ = self.announce.try_send(());
    }
}

impl<T> DeviceReader<T> {
    /// Creates a reader; must be called inside an executor. If io_uring is unavailable, it starts reader threads whose
    /// names begin with `name`.
    ///
    /// # Errors
    /// The reader threads could not be started.
    pub(crate) fn new(name: &str) -> io::Result<DeviceReader<T>> {
        static LOGGED: Once = Once::new();
        if !is_io_uring_available() {
            return DeviceReader::with_threads(name);
        }
        DeviceReader::with_ring().or_else(|error| {
            LOGGED.call_once(|| {
                tracing::warn!(%error, "cannot create another io_uring, so disk reads use threads; raise ulimit -l");
            });
            DeviceReader::with_threads(name)
        })
    }

    fn with_ring() -> io::Result<DeviceReader<T>> {
        let completions = Completions::new();
        Ok(DeviceReader::with_backend(Backend::Ring(Ring::new(completions.clone())?), completions))
    }

    fn with_threads(name: &str) -> io::Result<DeviceReader<T>> {
        let completions = Completions::new();
        Ok(DeviceReader::with_backend(Backend::Pool(Pool::start(name, &completions)?), completions))
    }

    fn with_backend(backend: Backend, completions: Completions) -> DeviceReader<T> {
        let (queued, in_flight, spare_buffers) = Default::default();
        DeviceReader { backend, queued, in_flight, bytes_in_flight: 0, spare_buffers, completions }
    }

    pub(crate) fn completions(&self) -> Completions {
        self.completions.clone()
    }

    /// Queues a read for the next [`DeviceReader::submit`]. `offset` and `bytes` are multiples of [`PAGE_BYTES`].
    pub(crate) fn read(
        &mut self,
        file: impl AsFd + Send + 'static,
        offset: u64,
        bytes: usize,
        tag: T,
    ) -> Result<(), QueueFull<T>> {
        debug_assert!(offset.is_multiple_of(PAGE_BYTES as u64) && bytes.is_multiple_of(PAGE_BYTES));
        if DEVICE_READS_QUEUED_MAX <= self.queued.len() {
            return Err(QueueFull(tag));
        }
        self.queued.push_back(QueuedRead { file: Box::new(file), offset, bytes, tag });
        Ok(())
    }

    /// Returns the number of disk reads that are queued or in flight.
    pub(crate) fn unfinished(&self) -> usize {
        self.queued.len() + self.in_flight.len()
    }

    /// Starts queued disk reads, up to the limits on the number and total size of reads in flight. Makes at most one
    /// system call. Call it at the end of every turn, even if the turn queued no read and only called
    /// [`DeviceReader::completed`].
    pub(crate) fn submit(&mut self) {
        if self.unfinished() == 0 {
            return;
        }
        while let Some(QueuedRead { file, offset, bytes, tag }) = self.next_to_start() {
            let buffer = self.spare_buffers.pop().filter(|spare| bytes <= spare.capacity());
            let buffer = buffer.unwrap_or_else(|| Buffer::with_capacity(bytes));
            let transfer = Transfer::new(self.in_flight.insert(tag), file, offset, bytes, buffer);
            self.bytes_in_flight += bytes;
            match &self.backend {
                Backend::Ring(ring) => ring.push(transfer),
                Backend::Pool(pool) => pool.push(transfer),
            }
        }
        match &self.backend {
            Backend::Ring(ring) => ring.submit(),
            Backend::Pool(_) => {}
        }
    }

    /// Calls `take` with the tag and the result of each read that has completed. Needs no system call.
    ///
    /// A read returns fewer bytes than requested only at the end of the file. The reader drops its own file handle
    /// before it calls `take`. A caller can therefore control which thread closes the file, by keeping a second handle
    /// in the tag.
    pub(crate) fn completed(&mut self, mut take: impl FnMut(T, io::Result<&mut [u8]>)) {
        while let Some(Finished { read, bytes_wanted, mut buffer, outcome }) = self.next_finished() {
            self.bytes_in_flight -= bytes_wanted;
            let tag = self.in_flight.remove(read).expect("each read finishes once");
            take(tag, outcome.map(|bytes| &mut buffer.bytes_mut()[..bytes]).map_err(io::Error::from));
            if buffer.capacity() <= DEVICE_SPARE_BUFFER_BYTES_MAX {
                self.spare_buffers.push(buffer);
            }
        }
    }

    fn next_to_start(&mut self) -> Option<QueuedRead<T>> {
        let has_capacity = self.in_flight.len() < DEVICE_READS_IN_FLIGHT_MAX
            && self.bytes_in_flight + self.queued.front()?.bytes <= DEVICE_READ_BYTES_IN_FLIGHT_MAX;
        (has_capacity || self.in_flight.is_empty()).then(|| self.queued.pop_front())?
    }

    fn next_finished(&self) -> Option<Finished> {
        if self.in_flight.is_empty() {
            return None;
        }
        match &self.backend {
            Backend::Ring(ring) => ring.pop(),
            Backend::Pool(pool) => pool.pop(),
        }
    }
}

impl<T> fmt::Debug for DeviceReader<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (queued, in_flight) = (self.queued.len(), self.in_flight.len());
        f.debug_struct("DeviceReader").field("queued", &queued).field("in_flight", &in_flight).finish_non_exhaustive()
    }
}
