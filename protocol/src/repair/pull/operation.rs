//! The state of one pull: its phase, the step that it waits for, and the parts that are left to compare, fetch and merge.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use super::change_pull::ChangePull;
use super::walk::Walk;
use crate::limits::PULL_ANSWER_MIN;
use crate::node::PeerShard;
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::repair::cursors::{HolderCursor, KnownCursor, Naming, PullPosition, RelayedCursors, ReplicaCursor};
use crate::repair::messages::SourceState;
use crate::repair::scheduler::{Pass, PullTask, Urgency};
use crate::repair::tree_node::{NodeDigest, TreeNode};
use crate::ring::{ReplicaGroup, Token, TokenRange};
use crate::ticket::{Lsn, Ticket};
use crate::wire::peer::PeerMessage;
use crate::wire::reply::Refusal;

/// A repair pull in progress, which fetches the objects that this replica lacks from one source replica.
#[derive(Debug)]
pub(crate) struct Pull {
    pub(super) task: PullTask,
    pub(super) source: PeerShard,
    pub(super) epoch: u64,
    /// The time at which the pull fails, unless it makes progress before.
    pub(super) end: Instant,
    pub(super) phase: Phase,
    pub(super) stage: PullStage,
    /// The ticket of the current step's request and scan. Each step has another one, so that a late or repeated answer is
    /// never taken for that of a later step. Its index is that of the pull's own ticket.
    pub(super) step: Ticket,
    /// The request of the current step, until its answer arrives.
    pub(super) request: Option<SourceRequest>,
    /// The state that the source replica reported in its first answer to this pull.
    pub(super) source_state: Option<SourceState>,
    pub(super) relayed: RelayedCursors,
    /// True once the source has answered [`PeerMessage::WantStart`], and so has had the chance to offer a base.
    pub(super) has_offer: bool,
    pub(super) passes: Passes,
    /// True if the pull has come further than the ones before it.
    pub(super) has_advanced: bool,
    /// True if the epoch has changed during the pull. That fails its request, but says nothing against its source.
    pub(super) has_met_epoch: bool,
    /// True if the pull has left out objects without remembering their tokens. It then proves nothing to later pulls.
    pub(super) has_gaps: bool,
    /// The local log position to save as [`ReplicaCursor::own`]. The next pull sends the hashes of all local objects
    /// written after this position, so that the source replica can skip them.
    pub(super) own: Lsn,
    /// The local record up to which the source had fetched everything when it first answered with changes.
    pub(super) fetched: Option<Lsn>,
    /// [`Pull::own`] before this pull, which applies to inherited cursors.
    pub(super) own_before: Lsn,
    /// If set, the pull reads no local digests until the source has shown more objects than this.
    pub(super) blind_max: Option<u32>,
    /// The Merkle tree nodes of the current slice that are still to be compared.
    pub(super) parts: Vec<TreeNode>,
    /// The stack of Merkle tree nodes whose objects are still to be fetched.
    pub(super) wanted_nodes: Vec<WantedNode>,
    /// The Merkle tree node whose transfer is incomplete, and the hashes of its objects received so far.
    pub(super) begun: Option<(TreeNode, BTreeSet<u64>)>,
    /// One flag for each object in the source replica's latest answer. It is true if incremental repair should already
    /// have delivered that object.
    pub(super) covered: Vec<bool>,
    /// The objects of the latest answer that have not been merged yet, each with its flag from `covered`.
    pub(super) unmerged: VecDeque<(KeyedObject, bool)>,
    /// The tokens of the objects that this replica has refused for a reason of their own.
    pub(super) refused: BTreeSet<Token>,
    /// Set if this replica has refused an object for a reason that concerns the whole shard. The pull then fails.
    pub(super) refusal: Option<Refusal>,
    /// The bytes of the objects that have arrived.
    pub(super) bytes: u64,
    /// The bytes that the pull has merged since it last waited for the log, and the end of the log after them.
    pub(super) unsynced_bytes: usize,
    pub(super) merged_upto: Lsn,
    pub(super) has_objects: bool,
    /// The slot of a pull that may fill.
    pub(super) slot: Option<usize>,
    /// The stack of Merkle tree nodes that are still to be filled.
    pub(super) fills: Vec<TreeNode>,
    /// The token range that the current fill has yet to fetch.
    pub(super) filling: Option<TokenRange>,
    /// When the source began to refuse the next page.
    pub(super) refused_since: Option<Instant>,
}

/// The passes that a pull has made through its virtual node.
///
/// ```text
/// Resuming ──► CatchingUp ──► CaughtUp
///                 First ──by cursor──╯
/// ```
#[derive(Clone, Copy, Debug)]
pub(super) enum Passes {
    First,
    /// The pull completes the pass of an earlier one.
    Resuming(Pass),
    /// It then fetches what was written since that pass began.
    CatchingUp,
    /// It has merged all of the source's recent changes. This replica should have everything that the source had at its
    /// first answer.
    CaughtUp,
}

/// The part of its work that a pull is in. [`super::phases`] has their order.
#[derive(Debug)]
pub(super) enum Phase {
    Start,
    Survey,
    /// A pass that fills the rest of the group without comparing it.
    Fill,
    /// A pass by cursor.
    Changes(ChangePull),
    /// A pass that compares.
    Comparison(Walk),
    /// Fetches single keys that no pass brings: `left` in descending order, and `batch` right now.
    Keys {
        left: Vec<Token>,
        batch: Vec<Token>,
    },
    /// Compares the group at an operator's request, although a pass by cursor has ended.
    Audit(Walk),
    Done,
}

/// The event that a pull waits for.
#[derive(Debug)]
pub(super) enum PullStage {
    Starting,
    Surveying,
    Naming,
    FetchingChanges,
    Comparing {
        parts: Vec<TreeNode>,
        /// True if `parts` are a whole slice, and not the descent into one.
        is_slice: bool,
        own: Option<Vec<NodeDigest>>,
        theirs: Option<Vec<NodeDigest>>,
    },
    Listing {
        wanted_nodes: Vec<WantedNode>,
    },
    Fetching {
        wanted_nodes: Vec<WantedNode>,
    },
    FetchingRecords,
    AwaitingStore,
    /// The pull deletes resurrected objects: a data loss brought them back locally after the other replicas had purged
    /// them. `objects` holds the fetched objects, which are merged afterwards.
    Doubting {
        objects: Vec<KeyedObject>,
    },
    Merging {
        tokens: Vec<Token>,
        left: usize,
    },
    /// The pull waits for the log, before it merges more.
    Syncing,
    Resting,
    Settling,
}

/// A Merkle tree node whose objects are to be fetched.
#[derive(Clone, Copy, Debug)]
pub(super) struct WantedNode {
    pub(super) part: TreeNode,
    /// The estimated number of objects under the tree node.
    pub(super) objects: u32,
    /// If true, the request for this tree node includes the hashes of the local objects, so that the source replica can
    /// skip them.
    pub(super) names_own: bool,
}

/// A request to the source that has no answer yet.
#[derive(Debug)]
pub(super) struct SourceRequest {
    pub(super) message: PeerMessage,
    pub(super) sent_at: Instant,
    /// When the request was first sent, or the source last reported on it.
    pub(super) heard_at: Instant,
    pub(super) repeats: u8,
}

impl Pull {
    pub(crate) fn group(&self) -> ReplicaGroup {
        self.task.group
    }

    pub(crate) fn source(&self) -> PeerShard {
        self.source
    }

    /// Lets the pull continue in a view that has not changed its group.
    pub(crate) fn enter_epoch(&mut self, epoch: u64) {
        self.epoch = epoch;
        self.has_met_epoch = true;
    }

    pub(super) fn resumed(&self) -> Option<Pass> {
        match self.passes {
            Passes::Resuming(pass) => Some(pass),
            Passes::First | Passes::CatchingUp | Passes::CaughtUp => None,
        }
    }

    /// How long this pull bears silence. The time doubles with each consecutive failure.
    pub(super) fn patience(&self) -> Duration {
        PULL_ANSWER_MIN * (1 << self.task.patience)
    }

    /// True if an answer from the source replica is valid for this pull. The answer must have the pull's topology epoch,
    /// and the source must not have lost data since its first answer.
    pub(super) fn accept_answer(&mut self, epoch: u64, source_state: SourceState) -> bool {
        let first = *self.source_state.get_or_insert(source_state);
        epoch == self.epoch && source_state.incarnation == first.incarnation
    }

    /// The position up to which this replica has everything of the tokens that the pull has passed, except the refused
    /// ones. `None` if the source has given no cursor, or if the pull has gaps.
    pub(super) fn reached(&self) -> Option<PullPosition> {
        if self.has_gaps {
            return None;
        }
        Some(PullPosition { cursor: self.source_state?.cursor?, naming: Naming::After(self.own) })
    }

    /// The cursor that the pull leaves if it succeeds.
    pub(super) fn result(&self) -> Option<KnownCursor> {
        let cursor = self.reached()?.cursor;
        Some(match self.task.urgency {
            Urgency::Hints => KnownCursor::Holder(HolderCursor(PullPosition { cursor, naming: Naming::Nothing })),
            Urgency::Wounded | Urgency::Returned | Urgency::Asked | Urgency::Round => {
                KnownCursor::Replica(ReplicaCursor { cursor, own: self.own })
            }
        })
    }

    pub(super) fn walk(&mut self) -> Option<&mut Walk> {
        match &mut self.phase {
            Phase::Comparison(walk) | Phase::Audit(walk) => Some(walk),
            Phase::Start | Phase::Survey | Phase::Fill | Phase::Changes(_) | Phase::Keys { .. } | Phase::Done => None,
        }
    }
}
