//! The actions that a core requests from its caller.

use bytes::Bytes;

use crate::causality::hlc::Hlc;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::object::{EncodedObject, KeyedObject};
use crate::repair::RecordChunk;
use crate::ring::{ObjectKey, TokenRange};
use crate::ticket::{Lsn, Origin, Ticket};
use crate::wire::peer::{FetchAnswer, PeerMessage};
use crate::wire::reply::{DataReply, Refusal};

/// The effects of one event. The caller owns the buffer and reuses it.
pub type Effects = Vec<Effect>;

/// One action. Effects of the same kind must be performed in order; between kinds there is no order.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Reply to a client. Each request gets exactly one reply.
    Reply {
        origin: Origin,
        reply: DataReply,
        /// Where the request spent its time.
        timings: RequestTimings,
    },
    /// Answer an [`crate::Event::KeyInspection`].
    KeyInspected {
        origin: Origin,
        /// The answer of each replica, in the order of the preference list; or the reason why none was asked.
        outcome: Result<Vec<Holding>, Refusal>,
    },
    /// Send to the shard of a peer. The core tolerates the loss of any message.
    Send {
        to: PeerShard,
        /// The epoch in which the message was planned, for its envelope. Never a later one.
        epoch: u64,
        message: PeerMessage,
    },
    /// Load a key. Answered by [`crate::Event::Loaded`].
    Load {
        /// Returned with the answer.
        ticket: Ticket,
        key: ObjectKey,
    },
    /// Read one page of the objects in these token ranges. Answered by [`crate::Event::Scanned`].
    Scan {
        /// Returned with the answer.
        ticket: Ticket,
        /// Ascending and disjoint.
        ranges: Vec<TokenRange>,
        /// Read full objects, not only their digests.
        whole: bool,
        /// Only the names of this keyspace's keys are needed, without digests. The catalogue lists a small keyspace without reading others.
        keyspace: Option<Bytes>,
    },
    /// The same for the objects that were written by records after `since`. Those of bulk fills are never among them.
    ScanSince { ticket: Ticket, ranges: Vec<TokenRange>, whole: bool, since: Lsn },
    /// Put these objects into the sorted store, bypassing the log. Keys that have an object there keep it. Answered by
    /// [`crate::Event::Ingested`], before which there is no second one.
    Ingest {
        /// In any order.
        objects: Vec<KeyedObject>,
    },
    /// The same for stored records, each of which has to pass a [`crate::repair::RecordCheck`].
    Import {
        /// Ascending and disjoint.
        chunks: Vec<RecordChunk>,
    },
    /// Drop all that the sorted store holds in these ranges, unless it has a record after `upto` by then. Answered like
    /// [`Effect::Ingest`].
    DropRanges {
        /// Ascending and disjoint.
        ranges: Vec<TokenRange>,
        upto: Lsn,
    },
    /// Read the stored records of these keyspaces from the beginning of a range, except keys that the memtable has.
    /// Answered by [`crate::Event::Exported`].
    Export {
        ticket: Ticket,
        tokens: Box<TokenRange>,
        keyspaces: Vec<String>,
        /// The page ends with the record that reaches this.
        bytes_max: usize,
    },
    /// This node lacks nothing that another node has, so the persisted list of its wounds can be deleted. If `votes` is
    /// false, it must stay on record that this replica does not vote on all its registers yet.
    Healed { votes: bool },
    /// Append to the log, and put into the memtable at once so that later loads see it.
    Append { lsn: Lsn, record: Record },
    /// Close the links to a node that sends invalid messages.
    Disconnect { peer: PeerShard },
}

/// The answer of one replica to an inspection of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holding {
    pub node: NodeId,
    /// `None`: unreachable, or no answer in time. Only a digest: the object did not arrive in time.
    pub answer: Option<FetchAnswer>,
}

/// The timestamps of a request in the core that answers it, in order. Each interval is the wait for one resource, and
/// zero if there was no wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestTimings {
    /// Until then the request waited for the core, for other writers of the key, or for the load of the key.
    pub begun: Instant,
    /// The own copy is read or durable. Until then the request waited for the disk.
    pub own_copy: Instant,
    /// Until then the request waited for other replicas.
    pub answered: Instant,
}

impl RequestTimings {
    /// For a request that is answered at once.
    pub fn at_once(now: Instant) -> RequestTimings {
        RequestTimings { begun: now, own_copy: now, answered: now }
    }
}

#[derive(Clone, Debug)]
pub enum Record {
    /// The complete object of a key, which replaces the stored one.
    Object { key: ObjectKey, object: EncodedObject },
    /// Removes the key from this node, such as a hint that all replicas have, or a key of a dropped keyspace.
    Removed { key: ObjectKey },
    /// The clock may give times up to this one. After a restart it starts no earlier.
    HlcBound(Hlc),
}
