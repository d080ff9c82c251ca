//! The state of one scan of the local store: its requester, its purpose and its results so far.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use crate::causality::Hlc;
use crate::event::ScannedObject;
use crate::limits::{FILL_OWN_OBJECTS_MAX, OBJECTS_ANSWER_MAX};
use crate::now::Instant;
use crate::object::KeyedObject;
use crate::probe;
use crate::repair::change_scan::ChangeScan;
use crate::repair::cursors::RelayedCursors;
use crate::repair::digest_sums::{DigestSums, Trust};
use crate::repair::messages::{FillPage, SourceState, StoredRecords, Wanted};
use crate::repair::tree_node::TreeNode;
use crate::replica::peer_request::PeerRequest;
use crate::ring::{ReplicaGroup, TokenRange};
use crate::ticket::{Lsn, Ticket};
use crate::view::ClusterView;

#[derive(Clone, Copy, Debug)]
pub(crate) enum ScanRequester {
    /// The scan was requested by one of this shard's own pulls, in the step with this ticket.
    Pull(Ticket),
    Peer(PeerRequest),
    /// The scan serves this shard's own housekeeping: hints, dropped keyspaces or expired objects.
    Own,
}

/// The sorted keyspaces that a scan reads; `None` for all.
pub(crate) type KeyspaceFilter = Option<Arc<[Bytes]>>;

/// The purpose of a store scan. Where a variant lists Merkle tree nodes (`parts`), these belong to one replica group,
/// and are sorted and disjoint.
#[derive(Debug)]
pub(crate) enum Task {
    /// Computes the digests of Merkle tree nodes.
    Compare(DigestSums),
    /// Finds recently written objects, for incremental repair.
    Changes(ChangeScan),
    /// Lists the hashes of all objects under the Merkle tree nodes `parts`.
    List { parts: Vec<TreeNode>, marks: Vec<Vec<u64>> },
    /// Collects objects that the requester lacks.
    Give {
        wanted: Vec<(TreeNode, BTreeSet<u64>)>,
        objects_max: usize,
        objects: Vec<KeyedObject>,
        lsns: Vec<Lsn>,
        bytes: usize,
        left: u16,
    },
    /// Deletes objects that a data loss has resurrected. The scan covers the Merkle tree nodes `parts`. It deletes each
    /// object whose hash is in `marks`, if the object is old.
    Doubt { parts: Vec<TreeNode>, marks: BTreeSet<u64> },
    /// Reads raw stored records for a peer that is filling an empty range in bulk.
    Export(RecordExport),
    /// Reads nothing. Tells the replica that requested an incremental repair that its cursor is invalid.
    RefuseCursor,
    /// Reads nothing. Tells a replica without a cursor where it can start.
    Start,
    /// Finds out whether the local objects of the group are few enough for a fill.
    Survey(Survey),
    /// Removes the stored hints that all replicas have already received.
    Forget { removal: u64, since: Option<Lsn> },
    /// Counts the stored hints at startup, or those after the record `since`. It reads one of `parts` after the other, and
    /// at present for `keyspaces`.
    Count { since: Option<Lsn>, parts: Vec<(VecDeque<TokenRange>, KeyspaceFilter)>, keyspaces: KeyspaceFilter },
    /// Removes the keys of a dropped keyspace.
    RemoveDropped,
    /// Finds the expired objects that a standby keeps from being purged.
    Trim,
    /// Finds the objects with versions from the future.
    FindFuture,
}

/// A scan of the local store that is in progress.
#[derive(Debug)]
pub(crate) struct StoreScan {
    pub(super) requester: ScanRequester,
    pub(super) group: ReplicaGroup,
    pub(super) task: Task,
    /// The state of this shard when the scan began.
    pub(super) source_state: SourceState,
    /// Empty unless the answer has them.
    pub(super) cursors: RelayedCursors,
    /// The epoch of its last request to the store. A scan for a peer stays in the one in which it began.
    pub(super) epoch: u64,
    /// The token ranges still to be read, in ascending order.
    pub(super) rest: VecDeque<TokenRange>,
    /// Since when the scan waits for its store; `None` while it pauses.
    pub(super) waits_since: Option<Instant>,
}

impl Task {
    pub(crate) fn compare(group: ReplicaGroup, parts: Vec<TreeNode>, estimate_max: Option<u64>, trust: Trust) -> Task {
        Task::Compare(DigestSums::new(group, parts, estimate_max, trust))
    }

    pub(crate) fn survey(has_doubts: bool) -> Task {
        Task::Survey(Survey { has_doubts, ..Survey::default() })
    }

    pub(crate) fn list(parts: Vec<TreeNode>) -> Task {
        Task::List { marks: vec![Vec::new(); parts.len()], parts }
    }

    /// True if the scan's next page needs full objects rather than digests.
    pub(super) fn reads_objects(&self) -> bool {
        match self {
            Task::Changes(scan) => scan.reads_objects(),
            Task::Survey(survey) => survey.has_doubts,
            Task::Give { .. } | Task::Doubt { .. } | Task::FindFuture => true,
            Task::Compare(_)
            | Task::List { .. }
            | Task::Export(_)
            | Task::RefuseCursor
            | Task::Start
            | Task::Forget { .. }
            | Task::Count { .. }
            | Task::RemoveDropped
            | Task::Trim => false,
        }
    }

    /// The record after which the objects of the scan were written, if it needs no older ones.
    pub(super) fn since(&self) -> Option<Lsn> {
        match self {
            Task::Changes(scan) => Some(scan.since),
            Task::Forget { since, .. } | Task::Count { since, .. } => *since,
            Task::Compare(_)
            | Task::List { .. }
            | Task::Give { .. }
            | Task::Doubt { .. }
            | Task::Export(_)
            | Task::RefuseCursor
            | Task::Start
            | Task::Survey(_)
            | Task::RemoveDropped
            | Task::Trim
            | Task::FindFuture => None,
        }
    }

    pub(super) fn give(wanted: Vec<Wanted>, objects_max: u16) -> Task {
        let wanted = wanted.into_iter().map(|Wanted { part, known }| (part, known.into_iter().collect())).collect();
        let objects_max = usize::from(objects_max).min(probe::small(OBJECTS_ANSWER_MAX));
        Task::Give { wanted, objects_max, objects: Vec::new(), lsns: Vec::new(), bytes: 0, left: 0 }
    }
}

/// The local objects of a group that may need a fill.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Survey {
    /// True after a loss: an old object may be a resurrected one, which only a comparison finds.
    has_doubts: bool,
    objects: usize,
    /// The record before the earliest of them.
    pub(crate) before: Option<Lsn>,
    /// True if they are too many, or if one is doubted or comes from an earlier fill.
    pub(crate) is_unfit: bool,
}

impl Survey {
    /// Counts an object. Returns false if the scan can stop.
    pub(super) fn add(&mut self, ScannedObject { key, lsn, object, .. }: ScannedObject, view: &ClusterView) -> bool {
        let is_doubted = self.has_doubts && object.is_none_or(|object| view.is_old(&key, &object));
        let before = Lsn(lsn.0.saturating_sub(1));
        self.objects += 1;
        self.before = Some(self.before.map_or(before, |known| known.min(before)));
        self.is_unfit = is_doubted || lsn == Lsn(0) || probe::small(FILL_OWN_OBJECTS_MAX) < self.objects;
        !self.is_unfit
    }
}

/// The state of a peer's request for a page of a fill.
#[derive(Debug)]
pub(crate) struct RecordExport {
    pub(super) tokens: TokenRange,
    /// The hashes of the dictionaries that the peer has.
    pub(super) known_dictionaries: Vec<u64>,
    /// The size at which the peer wants the page to end.
    pub(super) bytes_max: Option<u32>,
    /// True once the rate limiter has had its say.
    pub(super) has_waited: bool,
    /// The memory reserved for the requested page of records, in bytes.
    pub(super) reserved: usize,
    pub(super) page: Option<FillPage>,
}

impl RecordExport {
    pub(super) fn new(tokens: TokenRange, known_dictionaries: Vec<u64>, bytes_max: Option<u32>) -> RecordExport {
        RecordExport { tokens, known_dictionaries, bytes_max, has_waited: false, reserved: 0, page: None }
    }

    /// Returns an empty page, which makes the peer request the same range again later. Sent when no memory is available
    /// for the data.
    pub(super) fn no_progress(&self) -> FillPage {
        let (first, records) = (self.tokens.first, StoredRecords::default());
        FillPage { first, next: Some(first), has_omitted: false, lsn_max: Lsn(0), latest: Hlc(0), records }
    }
}
