//! Gathers the items of the input into chunks of bounded size, and passes them to the thread that stores them.

use bytes::Bytes;
use flume::{Receiver, Sender};
use rondo_common::exit::{Exit, Failure};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use super::input::too_long;
use crate::limits::{IMPORT_ROW_BYTES_MAX, TRANSFER_CHUNK_BYTES, TRANSFER_CHUNK_KEYS};
use crate::transfer::Record;

/// One item of an import's input: a row of a file, or a key of a Redis server.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Item {
    pub(super) origin: Origin,
    pub(super) content: Result<Record, Reject>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Origin {
    /// The number of the line on which the row starts, counted from 1.
    Line(u64),
    Key(Bytes),
}

/// An input row or Redis key that the import cannot store, with the reason.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Reject {
    pub(super) reason: String,
    /// The text of the rejected item: the raw input row, or the parsed record in the format of `rondo export`. Empty if
    /// the item could not be read, or is longer than [`IMPORT_ROW_BYTES_MAX`].
    pub(super) row: Vec<u8>,
}

#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) items: Vec<Item>,
    /// The position in the input after the last item of this chunk.
    pub(super) position: Position,
}

#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(super) struct Position {
    /// How far the import has read its input. For a file, this is the number of items read. For a Redis server, it is
    /// the `SCAN` cursor.
    pub(super) cursor: u64,
    /// A hash of the items read so far. A resumed import uses it to detect that the input file has changed.
    digest: u64,
    /// The Redis server that has issued `cursor`.
    pub(super) scan: Option<Scan>,
}

#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Scan {
    /// Identifies the processes of all servers of the source, and their data when the scan began.
    pub(super) identity: Option<u64>,
    /// The index of the server among them.
    pub(super) server: usize,
}

/// Collects the items that an import reads, and passes them in chunks to the thread that stores them. The chunk
/// boundaries are deterministic: the same input always gives the same chunks.
pub(super) struct Sink {
    prefix: Bytes,
    items: Vec<Item>,
    bytes: usize,
    count: u64,
    digest: Xxh3,
    /// The cursor at which reading the input can resume. `None` if the input is not seekable; the number of items read
    /// then serves as the position.
    cursor: Option<(u64, Scan)>,
    chunks: Sender<Chunk>,
}

impl Reject {
    pub(super) fn new(reason: impl Into<String>, row: &[u8]) -> Reject {
        Reject { reason: reason.into(), row: if row.len() <= IMPORT_ROW_BYTES_MAX { row.to_vec() } else { Vec::new() } }
    }

    pub(super) fn of_record(reason: impl Into<String>, record: &Record) -> Reject {
        let mut row = Vec::new();
        record.write_line(&mut row).expect("writing to memory cannot fail");
        row.pop();
        Reject::new(reason, &row)
    }
}

impl Sink {
    /// Creates a sink that prepends `prefix` to every key, and the receiver of its chunks.
    pub(super) fn new(prefix: &str) -> (Sink, Receiver<Chunk>) {
        let ((chunks, receiver), prefix) = (flume::bounded(1), Bytes::copy_from_slice(prefix.as_bytes()));
        (Sink { prefix, items: Vec::new(), bytes: 0, count: 0, digest: Xxh3::new(), cursor: None, chunks }, receiver)
    }

    /// Creates a sink that never waits for its receiver.
    #[cfg(test)]
    pub(super) fn unbounded() -> (Sink, Receiver<Chunk>) {
        let (chunks, receiver) = flume::unbounded();
        (Sink { chunks, ..Sink::new("").0 }, receiver)
    }

    pub(super) fn push(&mut self, origin: Origin, mut content: Result<Record, Reject>) -> Result<(), Failure> {
        // No object is that large. The record must not wait in a chunk, and be copied for the file of rejected rows.
        if content.as_ref().is_ok_and(|record| IMPORT_ROW_BYTES_MAX < record.bytes()) {
            content = Err(Reject::new(too_long(IMPORT_ROW_BYTES_MAX), &[]));
        }
        match &mut content {
            Ok(record) => {
                if !self.prefix.is_empty() {
                    record.key = [&self.prefix[..], &record.key].concat().into();
                }
                self.digest.update(&record.key);
                for value in &record.values {
                    self.digest.update(&value.bytes);
                    let details =
                        [record.key.len() as u64, value.bytes.len() as u64, value.expires_at.unwrap_or(u64::MAX)];
                    self.digest.update(details.map(u64::to_le_bytes).as_flattened());
                }
                self.bytes += record.bytes();
            }
            Err(reject) => {
                self.digest.update(&reject.row);
                self.bytes += reject.row.len();
            }
        }
        self.count += 1;
        self.items.push(Item { origin, content });
        let is_full = TRANSFER_CHUNK_KEYS <= self.items.len() || TRANSFER_CHUNK_BYTES <= self.bytes;
        if is_full { self.flush() } else { Ok(()) }
    }

    /// Sets the cursor at which an interrupted import resumes. Reading the input from `cursor` must yield every item
    /// that has not been passed to this sink yet.
    pub(super) fn set_cursor(&mut self, cursor: u64, scan: Scan) {
        self.cursor = Some((cursor, scan));
    }

    /// Sends the collected input items as one chunk to the thread that stores them. Fails if the import has stopped.
    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        if self.items.is_empty() {
            return Ok(());
        }
        self.bytes = 0;
        let (cursor, scan) = self.cursor.unzip();
        let position = Position { cursor: cursor.unwrap_or(self.count), digest: self.digest.digest(), scan };
        let chunk = Chunk { items: core::mem::take(&mut self.items), position };
        self.chunks.send(chunk).map_err(|_| Failure::new(Exit::Failed, "the import has stopped"))
    }
}
