//! Downloads the objects of a backup ahead of their reader, with several requests in flight.
//!
//! One [`Prefetch`] serves the files of one shard of one backup, which are read one after the other. A reader of a run
//! moves forward at two offsets, in the key index and in the records before it, so there are two *streams*. Each keeps a
//! window of requested chunks ahead of its offset, which bounds the memory. A read that fits neither stream restarts one.

use super::bucket::Bucket;
use crate::limits::{BACKUP_READERS, BUCKET_CHUNK_BYTES_MAX, BUCKET_CHUNK_BYTES_MIN, BUCKET_WINDOW_CHUNKS};
use bytes::Bytes;
use core::ops::Range;
use core::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use flume::{Receiver, Sender};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

/// A selective read counts as near the one before it if it begins at most this many bytes later. Downloading that much
/// takes less time than a request of its own.
const NEAR_BYTES_MAX: u64 = 512 << 10;
/// A selective stream reads ahead after this many near reads in a row. Scattered keys rarely make so many by chance.
const NEAR_READS_MIN: u32 = 8;

/// How much of its files a reader needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Access {
    /// All records: each stream reads ahead from its first read on.
    Sequential,
    /// Some records: a stream reads ahead only while its reads are near each other.
    Selective,
}

/// The threads that download the chunks of one chain of backups. They end when this value is dropped.
#[derive(Debug)]
pub(super) struct Downloaders {
    bucket: Arc<dyn Bucket>,
    queue: (Sender<Download>, Receiver<Download>),
    threads: AtomicUsize,
}

#[derive(Debug)]
struct Download {
    name: String,
    range: Range<u64>,
    reply: Sender<io::Result<Bytes>>,
}

#[derive(Debug)]
pub(super) struct Prefetch {
    downloaders: Arc<Downloaders>,
    /// How far each stream reads ahead.
    window_bytes: u64,
    access: Access,
    /// False while the files are being opened, which reads a little of each.
    is_started: AtomicBool,
    /// The object that is being read, and its streams in the order of their offsets.
    current: Mutex<(String, Vec<Stream>)>,
}

#[derive(Debug)]
struct Stream {
    /// The offset of the first read. The stream before this one does not read ahead beyond it.
    begin: u64,
    /// The offset of the last read.
    offset: u64,
    /// The number of reads in a row that were near the one before.
    near_reads: u32,
    /// Consecutive chunks, of which the first contains `offset`.
    chunks: VecDeque<Chunk>,
}

#[derive(Debug)]
struct Chunk {
    range: Range<u64>,
    reply: Receiver<io::Result<Bytes>>,
    bytes: Option<Bytes>,
}

impl Downloaders {
    pub(super) fn new(bucket: &Arc<dyn Bucket>) -> Arc<Downloaders> {
        // The windows bound the queue.
        Arc::new(Downloaders { bucket: bucket.clone(), queue: flume::unbounded(), threads: AtomicUsize::new(0) })
    }

    fn request(&self, name: &str, range: Range<u64>) -> io::Result<Chunk> {
        let add_one = |threads| (threads < BACKUP_READERS).then_some(threads + 1);
        if self.threads.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add_one).is_ok() {
            let (bucket, queue) = (self.bucket.clone(), self.queue.1.clone());
            let serve = move || {
                for Download { name, range, reply } in queue.iter().filter(|wanted| !wanted.reply.is_disconnected()) {
                    // The reader may have dropped the chunk meanwhile.
                    let _ = reply.send(bucket.read(&name, range).map(|(bytes, _)| bytes));
                }
            };
            std::thread::Builder::new().name("backup-download".to_owned()).spawn(serve).inspect_err(|_| {
                self.threads.fetch_sub(1, Ordering::Relaxed);
            })?;
        }
        let (sender, reply) = flume::bounded(1);
        let download = Download { name: name.to_owned(), range: range.clone(), reply: sender };
        self.queue.0.send(download).expect("this value holds a receiver");
        Ok(Chunk { range, reply, bytes: None })
    }
}

impl Prefetch {
    /// Creates a reader that keeps about `memory_bytes` ahead, in both streams together.
    pub(super) fn new(downloaders: &Arc<Downloaders>, memory_bytes: u64, access: Access) -> Arc<Prefetch> {
        let window_bytes = (memory_bytes / 2).max(2 * BUCKET_CHUNK_BYTES_MIN);
        let (is_started, current) = Default::default();
        Arc::new(Prefetch { downloaders: downloaders.clone(), window_bytes, access, is_started, current })
    }

    pub(super) fn start(&self) {
        self.is_started.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_started(&self) -> bool {
        self.is_started.load(Ordering::Relaxed)
    }

    /// Fills `buffer` from `offset` of the object `name`. The range must end within the object's `length`.
    pub(super) fn read(&self, name: &str, length: u64, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if current.0 != name {
            *current = (name.to_owned(), Vec::new());
        }
        let streams = &mut current.1;
        let index = streams.iter().rposition(|stream| stream.offset <= offset).unwrap_or_else(|| {
            streams.drain(..streams.len().saturating_sub(1));
            streams.insert(0, Stream { begin: offset, offset, near_reads: 0, chunks: VecDeque::new() });
            0
        });
        let end = offset + buffer.len() as u64;
        let limit = streams.get(index + 1).map_or(length, |next| next.begin).max(end);
        let stream = &mut streams[index];
        let is_near = offset - stream.offset <= NEAR_BYTES_MAX;
        stream.offset = offset;
        stream.near_reads = if is_near { stream.near_reads.saturating_add(1) } else { 0 };
        let reads_ahead = self.access == Access::Sequential || NEAR_READS_MIN <= stream.near_reads;
        let limit = if reads_ahead { limit } else { end };
        stream.chunks.retain(|chunk| offset < chunk.range.end);
        let chunk_bytes =
            (self.window_bytes / BUCKET_WINDOW_CHUNKS).clamp(BUCKET_CHUNK_BYTES_MIN, BUCKET_CHUNK_BYTES_MAX);
        let mut next = stream.chunks.back().map_or(offset, |last| last.range.end);
        while next < limit.min(end + self.window_bytes) {
            let range = next..limit.min(next + chunk_bytes);
            next = range.end;
            stream.chunks.push_back(self.downloaders.request(name, range)?);
        }
        // After an error, the next read requests its chunks again.
        stream.copy_to(buffer).inspect_err(|_| stream.chunks.clear())
    }
}

impl Stream {
    fn copy_to(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        let (offset, end) = (self.offset, self.offset + buffer.len() as u64);
        for chunk in self.chunks.iter_mut().take_while(|chunk| chunk.range.start < end) {
            let (start, from, to) = (chunk.range.start, chunk.range.start.max(offset), chunk.range.end.min(end));
            let piece = &chunk.wait()?[(from - start) as usize..(to - start) as usize];
            buffer[(from - offset) as usize..][..piece.len()].copy_from_slice(piece);
        }
        Ok(())
    }
}

impl Chunk {
    fn wait(&mut self) -> io::Result<&[u8]> {
        let bytes = match self.bytes.take() {
            Some(bytes) => bytes,
            None => self.reply.recv().map_err(|_| io::Error::other("internal error: a download thread panicked"))??,
        };
        if bytes.len() as u64 != self.range.end - self.range.start {
            return Err(io::Error::other("the object has changed its length while it was read; try again"));
        }
        Ok(self.bytes.insert(bytes))
    }
}
