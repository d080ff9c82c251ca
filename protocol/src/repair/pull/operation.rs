//! The state of one pull: its stage, and the parts that are left to compare, fetch and merge.

use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};

use super::change_pull::ChangePull;
use super::requests::WantedNode;
use crate::limits::PULL_ANSWER_MIN;
use crate::node::{NodeId, PeerShard};
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::repair::messages::{RepairCursor, SourceState};
use crate::repair::scheduler::PullTask;
use crate::repair::tree_node::{NodeDigest, TreeNode};
use crate::ring::{ReplicaGroup, Token, TokenRange};
use crate::ticket::Lsn;
use crate::wire::reply::Refusal;

/// A repair pull in progress, which fetches the objects that this replica lacks from one source replica.
#[derive(Debug)]
pub(crate) struct Pull {
    pub(super) task: PullTask,
    pub(super) source: PeerShard,
    pub(super) epoch: u64,
    /// The deadline of this repair pull. Without it the pull might never end, because the other replica may always have
    /// more objects to send.
    pub(super) end: Instant,
    /// The state that the source replica reported in its first answer to this repair pull.
    pub(super) source_state: Option<SourceState>,
    /// The source's cursors for the other replicas, from before the objects of this pull were read.
    pub(super) relayed: Vec<(NodeId, RepairCursor)>,
    pub(super) opening: Opening,
    /// The progress of the pull's incremental phase, which fetches the objects that the source replica has written
    /// since the previous pull. `None` outside that phase.
    pub(super) changes: Option<ChangePull>,
    /// True once this repair session has merged all of the source replica's recent changes. This replica should then
    /// have everything that the source had at its first answer.
    pub(super) is_caught_up: bool,
    /// One flag for each object in the source replica's latest answer. It is true if incremental repair should already
    /// have delivered that object.
    pub(super) covered: Vec<bool>,
    /// The objects of the latest answer that have not been merged yet, each with its flag from `covered`.
    pub(super) unmerged: VecDeque<(KeyedObject, bool)>,
    /// The local log position to save as [`PullPosition::own`](crate::repair::scheduler::PullPosition::own). The next
    /// repair session sends the hashes of all local objects written after this position, so that the source replica can
    /// skip them.
    pub(super) own: Lsn,
    /// The same position before this pull, which applies to inherited cursors.
    pub(super) own_before: Lsn,
    /// The Merkle tree nodes that are still to be compared.
    pub(super) parts: Vec<TreeNode>,
    /// If set, the pull reads no local digests unless the source has more objects than this.
    pub(super) blind_max: Option<u32>,
    /// The stack of Merkle tree nodes whose objects are still to be fetched.
    pub(super) wanted_nodes: Vec<WantedNode>,
    /// The Merkle tree nodes that contain corrupt local objects. They are fetched last. Comparing digests cannot find
    /// them, because a digest is stored separately and stays correct when its object is corrupted.
    pub(super) damaged: Vec<WantedNode>,
    /// The finest Merkle tree nodes with keys whose imported records are hidden. They are fetched after the changes.
    pub(super) hidden: Vec<WantedNode>,
    /// True while `wanted_nodes` are those of `hidden`.
    pub(super) is_fetching_hidden: bool,
    /// The lane of a pull that may fill.
    pub(super) lane: Option<usize>,
    /// The stack of Merkle tree nodes that are still to be filled.
    pub(super) fills: Vec<TreeNode>,
    /// The token range that the current fill has yet to fetch.
    pub(super) filling: Option<TokenRange>,
    /// True if the source knows [`crate::wire::peer::PeerMessage::WantPage`].
    pub(super) has_pages: bool,
    pub(super) is_whole_fill: bool,
    /// How often in a row the source has refused a page because of its epoch.
    pub(super) epoch_retries: u8,
    /// The Merkle tree node whose transfer is incomplete, and the hashes of its objects received so far.
    pub(super) begun: Option<(TreeNode, BTreeSet<u64>)>,
    pub(super) stage: PullStage,
    pub(super) has_objects: bool,
    /// Set if this shard has refused to store an object. The pull then ends as failed, even if all other merges
    /// succeed.
    pub(super) refusal: Option<Refusal>,
}

/// The next step of a pull without a cursor: see [`super::opening`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Opening {
    /// The pull has a cursor.
    Unneeded,
    Start,
    Survey,
    Done,
}

#[derive(Debug)]
pub(super) enum PullStage {
    Starting,
    Surveying,
    Naming,
    FetchingChanges {
        first: Token,
    },
    Comparing {
        parts: Vec<TreeNode>,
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
    /// The repair session is deleting resurrected objects: a data loss brought them back locally after the other
    /// replicas had purged them. `objects` holds the fetched objects, which are merged afterwards.
    Doubting {
        objects: Vec<KeyedObject>,
    },
    Merging {
        left: usize,
    },
    Resting,
    Settling,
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
    }

    /// How long this repair pull waits for an answer from the other replica. The timeout doubles with each consecutive
    /// failure.
    pub(super) fn patience(&self) -> Duration {
        PULL_ANSWER_MIN * (1 << self.task.patience)
    }

    /// True if an answer from the source replica is valid for this repair pull. The answer must have the pull's
    /// topology epoch, and the source must not have lost data since its first answer.
    pub(super) fn accept_answer(&mut self, epoch: u64, source_state: SourceState) -> bool {
        let first = *self.source_state.get_or_insert(source_state);
        epoch == self.epoch && source_state.incarnation == first.incarnation
    }
}
