//! The payloads of anti-entropy messages, with which replicas compare their objects and fetch missing ones.

use bytes::Bytes;

use super::TreeNode;
use crate::causality::Incarnation;
use crate::encoding::{fields, optional};
use crate::object::KeyedObject;
use crate::ring::{Token, TokenRange};
use crate::ticket::Lsn;

/// The state of a pull's source replica when it began to read its store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SourceState {
    /// The source's incarnation. If it changes during a pull, the source has lost data.
    pub incarnation: Incarnation,
    pub is_whole: bool,
    /// The sequence number of the latest hint that the source had stored.
    pub hints: HintMark,
    /// The repair cursor that the requester may keep once it has merged everything that the source had when it started
    /// reading. Only replicas of the current ring that have lost no data provide one. It is sent only on links of
    /// protocol version 4, as the last field of the message.
    pub cursor: Option<RepairCursor>,
}

fields!(SourceState: incarnation, is_whole, hints; cursor);

/// A position in a source replica's log, for incremental repair of one virtual node. Opaque to all other nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RepairCursor {
    /// Identifies the process run of the source's shard (from one start to the next) that issued the cursor.
    pub run: u64,
    /// The virtual node's lineage id. It changes, invalidating the cursor, whenever objects may arrive without a new
    /// log record.
    pub lineage: u64,
    pub upto: Lsn,
}

fields!(RepairCursor: run, lineage, upto);

/// Requests the objects in a token range that the source wrote after `cursor`, except those that the requester has.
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
    /// True if the source may have missed writes, and has not pulled from the requester since.
    pub is_behind: bool,
    pub objects: Vec<KeyedObject>,
}

fields!(ChangeAnswer: first, next, is_behind, objects);
optional!(RepairCursor, ChangeAnswer);

/// A page of records in on-disk format, sent for a bulk fill.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordPage {
    /// The first token of the requested range, which identifies the request.
    pub first: Token,
    /// The first token that the page does not cover; `None` if it covers the whole range.
    pub next: Option<Token>,
    /// The encoded records, sorted and formatted as in a run file (`docs/spec/disk.md`).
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
    /// Identifies the shard's current process run, so that a mark from before a restart is recognised.
    pub life: u64,
    /// The number of hints stored since the shard started.
    pub taken: u64,
}

fields!(HintMark: life, taken);
