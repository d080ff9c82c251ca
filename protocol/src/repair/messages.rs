//! The data in the messages with which replicas compare their objects and fetch what they lack.

use bytes::Bytes;

use super::TreeNode;
use crate::causality::Incarnation;
use crate::encoding::{fields, optional};
use crate::object::KeyedObject;
use crate::ring::{Token, TokenRange};
use crate::ticket::Lsn;

/// The state of a source when it began to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SourceState {
    /// If it changes during a pull, the source has lost something.
    pub incarnation: Incarnation,
    pub is_whole: bool,
    /// The hints that the source had taken.
    pub hints: HintMark,
    /// The cursor for a requester that merges everything the source had at that time. Only unwounded replicas of the
    /// current ring provide one, and only on links of version 4, where it is at the end of the message.
    pub cursor: Option<RepairCursor>,
}

fields!(SourceState: incarnation, is_whole, hints; cursor);

/// A position among the records of a source, for one virtual node. Only that source interprets it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RepairCursor {
    /// The name of the run of the source's shard.
    pub run: u64,
    /// Changes when the virtual node may get objects without a new record.
    pub lineage: u64,
    pub upto: Lsn,
}

fields!(RepairCursor: run, lineage, upto);

/// Requests the objects in a range whose records follow a cursor, except the known ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangeAsk {
    pub cursor: RepairCursor,
    /// Within the virtual node.
    pub tokens: TokenRange,
    /// Hashes of key and object that the requester has, at most [`crate::limits::NAMED_CHANGES`].
    pub known: Vec<u64>,
}

fields!(ChangeAsk: cursor, tokens, known);

/// The answer to a [`ChangeAsk`] whose cursor is valid.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangeAnswer {
    /// The first token of the request.
    pub first: Token,
    /// The first token that the answer does not cover; `None` if it covers the whole range.
    pub next: Option<Token>,
    /// The source has not pulled from the requester since it may have missed something.
    pub is_behind: bool,
    pub objects: Vec<KeyedObject>,
}

fields!(ChangeAnswer: first, next, is_behind, objects);
optional!(RepairCursor, ChangeAnswer);

/// Stored records of a range, for a bulk fill.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecordPage {
    /// The first token of the request.
    pub first: Token,
    /// The first token that the page does not cover; `None` if it covers the whole range.
    pub next: Option<Token>,
    /// Ascending, as in a run (`docs/spec/disk.md`).
    pub records: Bytes,
}

fields!(RecordPage: first, next, records);

/// Requests all objects of a part except the known ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wanted {
    pub part: TreeNode,
    /// Hashes of key and object that the requester has.
    pub known: Vec<u64>,
}

fields!(Wanted: part, known);

/// The number of hints that a shard had taken since one of its starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HintMark {
    /// Differs from start to start, so that a mark from an earlier one is recognised.
    pub life: u64,
    /// Counts the hints since that start.
    pub taken: u64,
}

fields!(HintMark: life, taken);
