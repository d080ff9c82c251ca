//! The actions that a shard's protocol state machine asks its caller to perform.

use std::sync::Arc;

use bytes::Bytes;

use crate::causality::hlc::Hlc;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::object::EncodedObject;
use crate::object::KeyedObject;
use crate::repair::{FailedCheck, RecordChunk};
use crate::ring::ReplicaGroup;
use crate::ring::{ObjectKey, TokenRange};
use crate::standby::StandbyOutcome;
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
    /// Reply to a client's long poll for changed keys ([`crate::Event::Changes`]).
    Changes { origin: Origin, outcome: ChangesOutcome },
    /// Answer an [`crate::Event::Standby`].
    Standby { origin: Origin, outcome: Box<StandbyOutcome> },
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
        /// If set, the scan needs only the key names of this keyspace, without digests. For a small keyspace, the store
        /// can serve them from its key name index without reading other keyspaces.
        keyspace: Option<Bytes>,
        /// The page ends after this many entries of the sorted store or of the memtables, if that is below the store's
        /// own limit.
        entries_max: usize,
    },
    /// Read one page of the objects in these token ranges that were written after log position `since`. Objects that
    /// repair has copied in bulk bypass the log, and are never included.
    ScanSince { ticket: Ticket, ranges: Vec<TokenRange>, whole: bool, since: Lsn },
    /// Like [`Effect::Scan`] or [`Effect::ScanSince`], for the objects of the sorted `keyspaces` alone. The store reads
    /// little of the others.
    ScanAmong { ticket: Ticket, ranges: Vec<TokenRange>, whole: bool, since: Option<Lsn>, keyspaces: Arc<[Bytes]> },
    /// Execute one step of a fill, bypassing the log. Answered by [`crate::Event::Ingested`]. Only one bulk change runs at
    /// a time. A step that places a piece must not begin before the preceding log records are durable, because one of
    /// them bounds its timestamps.
    Import(Box<ImportStep>),
    /// Like [`Effect::Import`], for a whole piece.
    ImportObjects(Box<ObjectImport>),
    /// Delete these token ranges from the sorted store. Nothing is deleted if the store already holds a write that is
    /// newer than log position `upto`. Answered like [`Effect::Import`].
    DropRanges {
        /// The token ranges to drop, sorted and disjoint.
        ranges: Vec<TokenRange>,
        upto: Lsn,
    },
    /// Read one page of stored records. Keys that are in the memtable are skipped. Answered by
    /// [`crate::Event::Exported`].
    Export { ticket: Ticket, ask: Box<ExportAsk> },
    /// Delete the on-disk list of token ranges with lost data, because repair has restored everything that the other
    /// nodes have. If `votes` is false, also record on disk that this replica must still abstain from Paxos votes on
    /// some keys.
    Healed { votes: bool },
    /// Log a failed self-check. For [`crate::repair::SelfCheck::Digest`], also record its tokens on disk as lost, before
    /// a later [`Effect::Healed`].
    CheckFailed(FailedCheck),
    /// The shard runs on an earlier state of its data, as `witness` has shown. Record all tokens on disk as lost, before
    /// any further record of the log and before a later [`Effect::Healed`].
    RolledBack { witness: PeerShard },
    /// Append a record to the log, and insert it into the memtable at once so that later loads see it.
    Append { lsn: Lsn, record: Record },
    /// Close the links to a node that sends invalid messages.
    Disconnect { peer: PeerShard },
}

// Each request moves several effects. The compiler copies up to 128 bytes inline, and calls `memcpy` for more.
const _: () = assert!(size_of::<Effect>() <= 128);

/// Objects of a standby's first copy, which become one piece. Each must pass a [`crate::repair::RecordCheck`].
#[derive(Clone, Debug)]
pub struct ObjectImport {
    /// No page is empty, and the tokens of all objects ascend.
    pub pages: Vec<(ReplicaGroup, Vec<KeyedObject>)>,
    /// See [`ImportStep::time_max`].
    pub time_max: Hlc,
}

/// Pages to append to the unfinished piece of a slot. Each record must pass a [`crate::repair::RecordCheck`].
#[derive(Clone, Debug)]
pub struct ImportStep {
    pub slot: u8,
    /// True if the step begins a new piece, and discards an unfinished one.
    pub is_first: bool,
    /// Sorted and disjoint, and behind the earlier ones of the piece.
    pub chunks: Vec<RecordChunk>,
    /// If set, the piece ends and becomes live in this range. Stored objects hide imported ones.
    pub placed_at: Option<TokenRange>,
    /// The clock bound in the log. Later records are left out, because no restart may find an object above it.
    pub time_max: Hlc,
}

#[derive(Clone, Debug)]
pub struct ExportAsk {
    /// The page begins with the first token of this range.
    pub tokens: TokenRange,
    pub keyspaces: Vec<String>,
    /// The page ends with the record that reaches this size.
    pub bytes_max: usize,
}

/// One replica's copy of a key, as reported to an operator who inspects that key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holding {
    pub node: NodeId,
    /// The replica's answer, or `None` if it is unreachable or timed out. The answer is only a digest if the full
    /// object did not arrive in time.
    pub answer: Option<FetchAnswer>,
}

/// The times at which a request reached each stage of its execution, in chronological order. Each gap between two
/// consecutive fields is the time spent waiting for one resource, or zero if there was no wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RequestTimings {
    /// When the request began to execute. Before that it waited for the shard, for other writes to the key, or for the
    /// key to be loaded.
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
    /// The limit up to which the hybrid logical clock may issue timestamps. After a restart the clock resumes from at
    /// least this limit, so that no timestamp is reused.
    HlcBound(Hlc),
}
