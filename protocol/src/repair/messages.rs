//! The payloads of anti-entropy messages, with which replicas compare their objects and fetch missing ones.

use bytes::Bytes;

use super::TreeNode;
use crate::causality::{Hlc, Incarnation};
use crate::encoding::{fields, optional};
use crate::limits::FILL_DICTIONARY_BYTES_MAX;
use crate::node::NodeId;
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
    /// `None` if the answering replica has lost data, or is only in the next ring. An answer to a [`ChangeAsk`] has a
    /// cursor also if single records are damaged. This field is sent at the end of the message.
    pub cursor: Option<RepairCursor>,
}

fields!(SourceState: incarnation, is_whole, hints; cursor);

/// A position in a source replica's log, for incremental repair of one virtual node. Opaque to all other nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RepairCursor {
    /// Identifies the life of the source replica's process that issued this cursor. A life lasts from one start to the
    /// next.
    pub life: u64,
    /// The virtual node's generation ID when this cursor was issued. The ID changes whenever objects may be added
    /// without going through the log. The cursor is then invalid.
    pub lineage: u64,
    pub upto: Lsn,
}

fields!(RepairCursor: life, lineage, upto);

impl RepairCursor {
    /// The cursor for another record of the same log.
    #[must_use]
    pub fn at(self, upto: Lsn) -> RepairCursor {
        RepairCursor { upto, ..self }
    }

    /// True if the record numbers of both cursors have the same meaning.
    pub fn is_of_history(self, other: RepairCursor) -> bool {
        (self.life, self.lineage) == (other.life, other.lineage)
    }

    /// True if a holder of this cursor has all that a holder of `other` has.
    pub fn covers(self, other: RepairCursor) -> bool {
        self.is_of_history(other) && other.upto <= self.upto
    }
}

/// Says where a shard's objects of a replica group came from. Each has a record after `upto`, is `imported`, or belongs
/// to the `older` keyspaces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CursorBase {
    pub upto: Lsn,
    /// The replica that has filled the group, and a position in its log that is not before any imported record.
    pub imported: Option<(NodeId, RepairCursor)>,
    /// Set if a change of N has joined the filled keyspaces with others that the shard had before: the lineage of the
    /// cursors for those. Only the holder of such a cursor can use the base.
    pub older: Option<u64>,
}

fields!(CursorBase: upto, imported, older);
optional!(CursorBase);

/// The source's answer to a pull that has no cursor.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StartOffer {
    pub base: Option<CursorBase>,
    /// See [`ChangeAnswer::cursors`].
    pub cursors: Vec<(NodeId, RepairCursor)>,
}

fields!(StartOffer: base, cursors);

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
    /// The size at which the answer ends. `None` leaves it to the source.
    pub bytes_max: Option<u32>,
}

fields!(ChangeAsk: cursor, tokens, known, bytes_max);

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
    /// The answering replica's cursors for the other replicas, from before it began to read. A requester that has merged
    /// all its objects inherits them. Only the answer at the first token of a virtual node has them all.
    /// The others may have the one for the requester, which says only what it need not name.
    pub cursors: Vec<(NodeId, RepairCursor)>,
    /// Set if the request has named far more objects than the source has changed.
    pub preview: Option<ChangePreview>,
    /// One bit for each hash of the request, the lowest first. It is set if the source has that same object among its
    /// changes. Missing bytes are 0.
    pub matches: Bytes,
}

/// The tokens of the source's changes behind the range of an answer. The requester then names only its objects of these
/// tokens. A wrong or outdated preview loses nothing, because the source sends each change that is not named.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangePreview {
    pub tokens: Vec<Token>,
    /// The last token that the list covers.
    pub last: Token,
}

fields!(ChangeAnswer: first, next, is_behind, objects; cursors, preview, matches);
fields!(ChangePreview: tokens, last);
optional!(RepairCursor, ChangeAnswer, ChangePreview);

/// A request for the first page of a token range, within one virtual node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PageAsk {
    pub tokens: TokenRange,
    /// The hashes of the dictionaries that the requester has, at most [`crate::limits::FILL_DICTIONARIES_MAX`].
    pub dictionaries: Vec<u64>,
    /// The size at which the page ends. `None` leaves it to the source.
    pub bytes_max: Option<u32>,
}

fields!(PageAsk: tokens, dictionaries, bytes_max);

/// A page of a fill. The cursor that comes with it is the source's last checkpoint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FillPage {
    /// The first token of the requested range, which identifies the request.
    pub first: Token,
    /// The first token that the page does not cover; `None` if it covers the whole range.
    pub next: Option<Token>,
    /// True if the page lacks a record for another reason than a later one in the source's memtable.
    pub has_omitted: bool,
    /// The latest record of the source's log that the page contains.
    pub lsn_max: Lsn,
    /// A time that is not before any object of the page.
    pub latest: Hlc,
    pub records: StoredRecords,
}

fields!(FillPage: first, next, has_omitted, lsn_max, latest, records);

/// Records in the format of the store's runs, in ring order. See `docs/spec/wire.md`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StoredRecords {
    pub records: Bytes,
    /// The index entries of the compressed records.
    pub entries: Bytes,
    pub dictionaries: Vec<PageDictionary>,
}

fields!(StoredRecords: records, entries, dictionaries);

impl StoredRecords {
    pub fn plain(records: Bytes) -> StoredRecords {
        StoredRecords { records, ..StoredRecords::default() }
    }

    /// An upper bound for the encoded size.
    pub fn bytes(&self) -> usize {
        let dictionaries = self.dictionaries.iter().map(|dictionary| size_of_val(dictionary) + dictionary.bytes.len());
        self.records.len() + self.entries.len() + dictionaries.sum::<usize>()
    }
}

/// A dictionary that compressed records of a page need.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PageDictionary {
    /// XXH3-64 of the dictionary.
    pub hash: u64,
    /// The epoch in which the compression of its keyspace was turned on.
    pub since: u64,
    pub generation: u32,
    /// Empty if the request has named the hash.
    pub bytes: Bytes,
}

fields!(PageDictionary: hash, since, generation, bytes);

impl PageDictionary {
    pub fn is_intact(&self) -> bool {
        self.bytes.len() <= FILL_DICTIONARY_BYTES_MAX && xxhash_rust::xxh3::xxh3_64(&self.bytes) == self.hash
    }
}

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
