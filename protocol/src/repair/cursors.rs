//! The things that a replica can know about another node's log. Each is a [`RepairCursor`] on the wire, but they prove
//! different things. [`super`] has the table of when they are valid.
//!
//! | Type | Proves that this replica has |
//! |---|---|
//! | [`ReplicaCursor`] | all objects of another replica up to a record |
//! | [`HolderCursor`] | those of a holder of hints or of a former copy, except the ones from before a sweep |
//! | [`PartialCursor`] | those of some keyspaces of a group |
//! | [`FetchedHint`], [`PullPosition`] | nothing |

use super::messages::RepairCursor;
use crate::node::NodeId;
use crate::ticket::Lsn;

/// The only cursor that is saved, inherited, or used by gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ReplicaCursor {
    pub(crate) cursor: RepairCursor,
    /// The local record after which the next pull names this replica's objects.
    pub(crate) own: Lsn,
}

/// A pull from a holder leaves out its old objects, because they may be deleted ones. The replicas of the current ring
/// have all others of that age, but one that is still being filled has not.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct HolderCursor(pub(crate) PullPosition);

/// The cursor of the keyspaces that a source had in a group before a change of N has added others. It completes the
/// source's [base](super::CursorBase::older).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PartialCursor(pub(crate) RepairCursor);

/// The record up to which a pass has fetched a replica's objects, even if no pull has succeeded. That replica need not
/// name its earlier objects any more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FetchedHint(pub(crate) RepairCursor);

/// The result of the last successful pull from a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KnownCursor {
    Replica(ReplicaCursor),
    Holder(HolderCursor),
}

/// The start of a pass by cursor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PullPosition {
    pub(crate) cursor: RepairCursor,
    pub(crate) naming: Naming,
}

/// The local objects whose hashes a pass sends, so that the source can omit them. The lesser of two names more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Naming {
    After(Lsn),
    /// The source is a holder, which has few of this replica's recent objects.
    Nothing,
}

/// The cursors that a source adds to an answer. They are from before it began to read.
#[derive(Clone, Debug, Default)]
pub(crate) struct RelayedCursors {
    /// The source's proofs for the other replicas. A requester that has merged all its objects inherits them.
    pub(crate) proofs: Vec<(NodeId, RepairCursor)>,
    /// How far the source has fetched from the requester.
    pub(crate) hint: Option<FetchedHint>,
}

impl KnownCursor {
    pub(crate) fn position(self) -> PullPosition {
        match self {
            KnownCursor::Replica(proof) => proof.position(),
            KnownCursor::Holder(HolderCursor(position)) => position,
        }
    }
}

impl ReplicaCursor {
    pub(crate) fn position(self) -> PullPosition {
        PullPosition { cursor: self.cursor, naming: Naming::After(self.own) }
    }
}

/// On the wire, the hint is the entry of the requester itself.
impl RelayedCursors {
    pub(crate) fn from_wire(mut proofs: Vec<(NodeId, RepairCursor)>, requester: NodeId) -> RelayedCursors {
        let hint = proofs.extract_if(.., |(node, _)| *node == requester).last();
        RelayedCursors { proofs, hint: hint.map(|(_, cursor)| FetchedHint(cursor)) }
    }

    pub(crate) fn into_wire(mut self, requester: NodeId) -> Vec<(NodeId, RepairCursor)> {
        self.proofs.extend(self.hint.map(|FetchedHint(cursor)| (requester, cursor)));
        self.proofs
    }
}
