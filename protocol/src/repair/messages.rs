//! The payloads of anti-entropy messages, with which replicas compare their objects and fetch missing ones.

use bytes::Bytes;

use super::TreeNode;
use crate::causality::Incarnation;
use crate::encoding::{fields, optional};
use crate::object::KeyedObject;
use crate::ring::{Token, TokenRange};
use crate::ticket::Lsn;

/// The state of the replica that answers a repair request (the source), as of when it began to read its store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SourceState {
    /// The source replica's incarnation, which changes after a crash or data loss. A change during a repair pull means
    /// that the source has lost data.
    pub incarnation: Incarnation,
    pub is_whole: bool,
    /// The sequence number of the latest hint stored on the answering replica.
    pub hints: HintMark,
    /// The position in the answering replica's log from which the next incremental repair can resume. The requester may
    /// use it only after merging all data that this replica had when it began reading.
    ///
    /// `None` unless the answering replica is in the current ring and has lost no data. Only connections with protocol
    /// version 4 carry this field, at the end of the message.
    pub cursor: Option<RepairCursor>,
}

fields!(SourceState: incarnation, is_whole, hints; cursor);

/// A position in a source replica's log, for incremental repair of one virtual node. Opaque to all other nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RepairCursor {
    /// Identifies the run of the source replica's process that issued this cursor. A run lasts from one start to the
    /// next.
    pub run: u64,
    /// The virtual node's generation ID when this cursor was issued. The ID changes whenever objects may be added
    /// without going through the log. The cursor is then invalid.
    pub lineage: u64,
    pub upto: Lsn,
}

fields!(RepairCursor: run, lineage, upto);

/// A request for incremental repair. It asks for the objects in a token range that the receiver has written after
/// position `cursor` of its log. Objects that the requester already has are left out.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangeAsk {
    pub cursor: RepairCursor,
    /// The requested token range, within one virtual node.
    pub tokens: TokenRange,
    /// The hashes (of key and object) of objects that the requester already has, at most
    /// [`crate::limits::NAMED_CHANGES`].
    pub known: Vec<u64>,
}

fields!(ChangeAsk: cursor, tokens, known);

/// The answer to a [`ChangeAsk`] whose cursor is valid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangeAnswer {
    /// The first token of the requested range, which identifies the request.
    pub first: Token,
    /// The first token that the answer does not cover; `None` if it covers the whole range.
    pub next: Option<Token>,
    /// True if the answering replica may have missed writes, and has yet to fetch them from the requester.
    pub is_behind: bool,
    pub objects: Vec<KeyedObject>,
}

fields!(ChangeAnswer: first, next, is_behind, objects);
optional!(RepairCursor, ChangeAnswer);

/// A page of records in on-disk format, sent to a replica that imports them in bulk into an empty range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordPage {
    /// The first token of the requested range, which identifies the request.
    pub first: Token,
    /// The first token that the page does not cover; `None` if it covers the whole range.
    pub next: Option<Token>,
    /// The encoded records, sorted and formatted as in the store's sorted files (runs). See `docs/spec/disk.md`.
    pub records: Bytes,
}

fields!(RecordPage: first, next, records);

/// Requests all objects under a Merkle tree node, except those that the requester has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wanted {
    pub part: TreeNode,
    /// The hashes (of key and object) of objects that the requester already has.
    pub known: Vec<u64>,
}

fields!(Wanted: part, known);

/// A position in the sequence of hints that a shard has stored since it started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HintMark {
    /// Identifies the shard's process lifetime, so that a hint position from before a restart can be rejected.
    pub life: u64,
    /// The number of hints stored since the shard started.
    pub taken: u64,
}

fields!(HintMark: life, taken);
