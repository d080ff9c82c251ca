//! The actions that a shard's protocol state machine asks its caller to perform.

use bytes::Bytes;

use crate::causality::hlc::Hlc;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::object::{EncodedObject, KeyedObject};
use crate::repair::RecordChunk;
use crate::ring::{ObjectKey, TokenRange};
use crate::ticket::{Lsn, Origin, Ticket};
use crate::watch::ChangesOutcome;
use crate::wire::peer::{FetchAnswer, PeerMessage};
use crate::wire::reply::{DataReply, Refusal};

/// The actions that the protocol state machine requests in response to one event. The caller owns the buffer and reuses
/// it.
pub type Effects = Vec<Effect>;

/// An action that a shard's protocol state machine asks its caller to perform. Effects of the same kind must be
/// performed in order. Effects of different kinds may be reordered.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Reply to a client. Each request gets exactly one reply.
    Reply {
        origin: Origin,
        reply: DataReply,
        /// The timestamps that show where the request spent its time.
        timings: RequestTimings,
    },
    /// Answer an [`crate::Event::Changes`].
    Changes { origin: Origin, outcome: ChangesOutcome },
    /// Answer an [`crate::Event::KeyInspection`].
    KeyInspected {
        origin: Origin,
        /// The answer of each replica, in the order of the preference list; or the reason why none was asked.
        outcome: Result<Vec<Holding>, Refusal>,
    },
    /// Send a message to a shard of another node. Delivery need not be reliable: the protocol tolerates the loss of any
    /// message.
    Send {
        to: PeerShard,
        /// The topology epoch in which the message was created. The message must be sent with this epoch, even if the
        /// topology has changed since.
        epoch: u64,
        message: PeerMessage,
    },
    /// Load a key. Answered by [`crate::Event::Loaded`].
    Load {
        /// Identifies this load; returned with the answer.
        ticket: Ticket,
        key: ObjectKey,
    },
    /// Read one page of the objects in these token ranges. Answered by [`crate::Event::Scanned`].
    Scan {
        /// Identifies this scan; returned with the answer.
        ticket: Ticket,
        /// The token ranges to scan, sorted and disjoint.
        ranges: Vec<TokenRange>,
        /// Read full objects, not only their digests.
        whole: bool,
        /// If set, the scan needs only the key names of this keyspace, without digests. If the keyspace is small, the
        /// store can take the names from its index of key names, without reading other keyspaces.
        keyspace: Option<Bytes>,
    },
    /// Read one page of the objects in these token ranges that were written by log records after `since`. Objects that
    /// repair has copied in bulk have no log record, and are never included.
    ScanSince { ticket: Ticket, ranges: Vec<TokenRange>, whole: bool, since: Lsn },
    /// Write these objects to the sorted store, bypassing the log. Keys that already have an object there keep it.
    /// Answered by [`crate::Event::Ingested`]; only one ingestion is in progress at a time.
    Ingest {
        /// The objects to ingest, in any order.
        objects: Vec<KeyedObject>,
    },
    /// Write records that are already in storage format to the sorted store, bypassing the log. Each record must pass a
    /// [`crate::repair::RecordCheck`]. Otherwise this behaves like `Ingest`.
    Import {
        /// The chunks of records to import, sorted and disjoint.
        chunks: Vec<RecordChunk>,
    },
    /// Delete these token ranges from the sorted store. Nothing is deleted if the store already holds a write from a
    /// log record later than `upto`. Answered like [`Effect::Ingest`].
    DropRanges {
        /// The token ranges to drop, sorted and disjoint.
        ranges: Vec<TokenRange>,
        upto: Lsn,
    },
    /// Read one page of the stored records of these keyspaces, starting at the beginning of `tokens`. Keys that are in
    /// the memtable are skipped. Answered by [`crate::Event::Exported`].
    Export {
        ticket: Ticket,
        tokens: Box<TokenRange>,
        keyspaces: Vec<String>,
        /// The page size in bytes. The page ends with the record that reaches this size.
        bytes_max: usize,
    },
    /// Repair has restored all lost data that the other nodes have, so delete the saved list of ranges with lost data.
    /// If `votes` is false, also record on disk that this replica must still abstain from Paxos votes on some of its
    /// registers.
    Healed { votes: bool },
    /// Append a record to the log, and insert it into the memtable at once so that later loads see it.
    Append { lsn: Lsn, record: Record },
    /// Close the links to a node that sends invalid messages.
    Disconnect { peer: PeerShard },
}

/// The answer of one replica to an inspection of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holding {
    pub node: NodeId,
    /// The replica's answer, or `None` if it is unreachable or timed out. The answer is only a digest if the full
    /// object did not arrive in time.
    pub answer: Option<FetchAnswer>,
}

/// The times at which a request reached each stage in the shard that answers it. The fields are in chronological order.
/// The interval between two consecutive fields is the wait for one resource, and is zero if there was no wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestTimings {
    /// When the request began to execute. Until then it waited for its shard to process it, for other writers of the
    /// key, or for the key to be loaded.
    pub begun: Instant,
    /// When the local copy was read or became durable. Until then the request waited for the disk.
    pub own_copy: Instant,
    /// When the reply was ready. Until then the request waited for other replicas.
    pub answered: Instant,
}

impl RequestTimings {
    /// The timings of a request that is answered without waiting.
    pub fn at_once(now: Instant) -> RequestTimings {
        RequestTimings { begun: now, own_copy: now, answered: now }
    }
}

#[derive(Clone, Debug)]
pub enum Record {
    /// The complete object of a key, which replaces the stored one.
    Object { key: ObjectKey, object: EncodedObject },
    /// Removes the key from this node. Used, for example, for a hint that all replicas have received, or for a key of a
    /// dropped keyspace.
    Removed { key: ObjectKey },
    /// The upper bound of the hybrid logical clock. After a restart the clock starts no earlier.
    HlcBound(Hlc),
}
