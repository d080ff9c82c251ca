//! The work that a shard does for a standby, and its results: pages that it reads, and objects that it merges.

use core::num::NonZeroU16;

use crate::causality::Hlc;
use crate::encoding::{DecodeError, Field, Reader, fields, kinds, optional};
use crate::node::{NodeId, ShardIndex};
use crate::object::KeyedObject;
use crate::ring::{Token, TokenRange};
use crate::ticket::Lsn;
use crate::watch::feed::Watermark;
use crate::wire::reply::Refusal;

#[derive(Clone, Debug)]
pub enum StandbyTask {
    /// Reads a page for another cluster. The caller has checked its right.
    Pull(Box<PullQuery>),
    /// Stores objects of the primary at their replicas. The shard owns their keys.
    Copy(CopyTask),
    /// Records how far the link with the other cluster is. It has no outcome.
    Note { cluster_id: u64, as_of: Hlc },
}

#[derive(Clone, Debug)]
pub struct CopyTask {
    /// The standby's epoch in which the objects were requested.
    pub epoch: u64,
    /// True if the objects are all that the primary has of their tokens, and the standby has not copied those yet.
    pub is_first: bool,
    /// In the order of tokens.
    pub objects: Vec<KeyedObject>,
}

#[derive(Clone, Debug)]
pub enum StandbyOutcome {
    Pulled(PullOutcome),
    Copied(CopyOutcome),
}

/// The objects that no majority holds yet, and why. It is `Ok` if there are none.
pub type CopyOutcome = Result<(), (Refusal, Vec<KeyedObject>)>;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PullQuery {
    /// The cluster, epoch and shard that the sender expects. Any other shard refuses the request.
    pub cluster_id: u64,
    pub epoch: u64,
    pub node: NodeId,
    pub shard: ShardIndex,
    pub shards: NonZeroU16,
    pub tokens: TokenRange,
    /// Empty for all keyspaces.
    pub keyspaces: Vec<String>,
    pub selection: PullSelection,
    /// A page exceeds this size only if it has a single object.
    pub bytes_max: u32,
    /// The ID of the standby and how far it is, for the primary's status. The ID is 0 if the sender is not a standby.
    pub progress: (u64, Hlc),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PullSelection {
    /// The objects that have arrived since an earlier pull, or their marks.
    Changes(PullSince),
    /// The marks of all objects.
    Marks,
    /// The objects with these [`ObjectMark::prefix`]es, which ascend.
    Prefixes(Vec<u64>),
    /// The same for the marks of a page of changes since this position. The shard need not search older runs.
    ChangedPrefixes((PullPosition, Vec<u64>)),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PullSince {
    pub position: Option<PullPosition>,
    /// Used if `position` is not valid.
    pub watermark: Option<Watermark>,
    /// Without either, the shard reads all objects, and skips those up to this time.
    pub horizon: Hlc,
    /// The members that the pass does not ask. Of the others, the first in a preference list sends the objects.
    pub passed_over: Vec<NodeId>,
}

/// A position in a shard's log. It is valid until the shard restarts, or gets objects that bypass the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PullPosition {
    pub generation: u64,
    pub lsn: Lsn,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PullOutcome {
    Page(Box<PullPage>),
    Refused(Refusal),
    /// The shard has issued the request's watermark, and was restored to an earlier state since.
    Undone,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PullPage {
    /// The end of the log when the shard began to read.
    pub position: PullPosition,
    /// The same as a time, and the wall clock then. Both are 0 if the node's clock is wrong.
    pub watermark: Hlc,
    pub wall: Hlc,
    /// A time that is not before any object that the shard held.
    pub latest: Hlc,
    /// The first token that the page does not cover; `None` if it covers the whole range.
    pub next: Option<Token>,
    /// Both lists are in the order of tokens.
    pub marks: Vec<ObjectMark>,
    pub objects: Vec<KeyedObject>,
}

/// Identifies one state of one key in 12 bytes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ObjectMark {
    /// The upper 48 bits of the key's token.
    pub prefix: u64,
    /// The lower 48 bits of the object's digest.
    pub digest: u64,
}

const MARK_BITS: u32 = 48;

impl ObjectMark {
    pub(super) const BYTES: usize = 12;

    pub fn new(token: Token, digest: u64) -> ObjectMark {
        ObjectMark { prefix: (token.0 >> (u128::BITS - MARK_BITS)) as u64, digest: digest & ((1 << MARK_BITS) - 1) }
    }

    pub fn of(KeyedObject { key, object }: &KeyedObject) -> ObjectMark {
        ObjectMark::new(key.token(), object.digest())
    }

    /// The tokens that begin with `prefix`.
    pub fn tokens(prefix: u64) -> TokenRange {
        let first = u128::from(prefix) << (u128::BITS - MARK_BITS);
        TokenRange::new(first, first | u128::MAX >> MARK_BITS)
    }
}

impl Field for ObjectMark {
    fn append(&self, out: &mut Vec<u8>) {
        let both = u128::from(self.prefix) | u128::from(self.digest) << MARK_BITS;
        out.extend_from_slice(&both.to_le_bytes()[..ObjectMark::BYTES]);
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<ObjectMark, DecodeError> {
        let (low, high): (u64, u32) = reader.read(what)?;
        Ok(ObjectMark { prefix: low & ((1 << MARK_BITS) - 1), digest: low >> MARK_BITS | u64::from(high) << 16 })
    }
}

fields!(PullQuery: cluster_id, epoch, node, shard, shards, tokens, keyspaces, selection, bytes_max, progress);
kinds!(PullSelection: Changes(since) = 1, Marks = 2, Prefixes(prefixes) = 3, ChangedPrefixes(changed) = 4);
fields!(PullSince: position, watermark, horizon, passed_over);
fields!(PullPosition: generation, lsn);
optional!(PullPosition);
kinds!(PullOutcome: Page(page) = 1, Refused(refusal) = 2, Undone = 3);
fields!(PullPage: position, watermark, wall, latest, next, marks, objects);
