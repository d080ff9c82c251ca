//! Bugs that tests plant on purpose, to prove that the checkers find them. They are never in a release: without the
//! feature `planted`, [`is_planted`] is always `false`.

/// The protocol bugs that tests can inject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Planted {
    /// Planted bug: a replica, or the coordinator for its local copy, acknowledges a write before its log record is
    /// durable.
    AckBeforeDurable,
    /// Planted bug: the fast read path answers a get or fetch from memory with an object that is not durable yet.
    CopyServedBeforeDurable,
    /// Planted bug: a put succeeds with only W-1 acknowledgements.
    AckOneShort,
    /// Planted bug: a node keeps its incarnation after an unclean restart, so it reuses dots (write IDs).
    DotReuseAfterRestart,
    /// Planted bug: after a restart, the hybrid clock ignores the upper bound saved on disk and starts from the wall
    /// clock, so it can go backwards.
    HlcBackwards,
    /// Planted bug: a put ignores its causal context.
    ContextIgnored,
    /// Planted bug: a merge keeps only the left object where it should keep the siblings of both.
    MergeNotCommutative,
    /// Planted bug: a request's timeout starts when it arrives, however long it was delayed in the network.
    DeadlineIgnored,
    /// Planted bug: a ring change switches to the new ring before the new replicas have received their data.
    RingReplacedEarly,
    /// Planted bug: a keeper accepts a ballot that it has promised to refuse.
    KeeperForgetsItsPromise,
    /// Planted bug: repair overwrites local objects instead of merging the fetched ones into them.
    PullOverwrites,
    /// Planted bug: the cursor of a fill is the end of the source's log instead of its last checkpoint.
    FillCursorAtLogEnd,
    /// Planted bug: a pull inherits cursors that are some records later than the source's.
    InheritedCursorsLate,
    /// Planted bug: a page that predates a new epoch or a fill becomes the leaves of a resized Merkle tree.
    OutdatedPageCached,
    /// Planted bug: a piece from before a split is credited to the fill that has its virtual node's number afterwards.
    OldPieceCredited,
    /// Planted bug: a replica that is being filled takes its cursor for a former replica as proof of the old objects.
    FormerCursorProves,
    /// Planted bug: a restarted shard answers reads with R = 1 before a peer has confirmed its topology.
    FirstContactSkipped,
    /// Planted bug: a pull that fails forgets how far its comparison has come.
    ComparisonStartsOver,
    /// Planted bug: a retried change of a register is applied again, as if it were new.
    RetryIsNew,
    /// Planted bug: the commands of a Redis connection on one key are sent without waiting for each other, so they can
    /// be reordered.
    CommandsOvertake,
    /// Planted bug: a key listing skips keys that did not fit into a replica's answer.
    ListSkipsKeys,
    /// Planted bug: replicas that have missed a change of a register are not repaired.
    MissedChangeForgotten,
    /// Planted bug: a value expires after half of its time to live.
    ExpiresEarly,
    /// Planted bug: a tombstone is purged too early, in the first cluster-wide garbage collection round after the
    /// delete.
    GoneAtFirstSweep,
    /// Planted bug: versions from the future lose their order when they are retimed.
    RetimeForgetsOrder,
    /// Planted bug: a node without any credentials can join the cluster.
    StrangerAdmitted,
    /// Planted bug: a node that reaches too few replicas for a quorum does not report that.
    MissingQuorumUnreported,
    /// Planted bug: a read on behalf of a watch does not write its result back to a majority. It can return versions
    /// that only a minority of replicas hold.
    NoWriteBack,
    /// Planted bug: a shard resumes a change feed from a cursor that is too old. The feed can miss deletions whose
    /// tombstones have been purged since.
    NoReset,
    /// Planted bug: a coordinator never hedges a slow get.
    NoHedge,
    /// Planted bug: each node gives a user the whole quota.
    QuotaForEachNode,
    /// Planted bug: a resumed restore does not look at the keys before its saved position.
    RestoreTrustsPosition,
    /// Planted bug: a resumed import does not look for the records that it has stored.
    ImportTrustsPosition,
    /// Planted bug: a shard goes on forwarding writes to a peer that is stopping.
    StoppingPeerStillChosen,
    /// Planted bug: a replica overwrites a cold key without a look-up, however old the new version is.
    FloorIgnored,
    /// Planted bug: an object counts as copied although no majority of the standby's replicas has taken it.
    FailedCopyCounts,
    /// Planted bug: a standby asks only the shard of the primary that is furthest behind, and for one page at a time.
    CopyHasNoWindow,
    /// Planted bug: a former primary goes on taking writes, although its standby has answered that it has taken over.
    ReplacedPrimaryWrites,
    /// Planted bug: a former primary takes a key that the new one lacks for deleted there.
    RejoinTrustsAbsence,
    /// Planted bug: a cluster reports the term 0 to clients, so that they stay with a former primary.
    TermUnreported,
    /// Planted bug: a primary pauses for a switch that a time in the future prevents.
    PauseIgnoresFutureTime,
    /// Planted bug: a standby is backed up during its first copy.
    IncompleteCopyBackedUp,
    /// Planted bug: a primary keeps expired values for an absent standby.
    ExpiredValuesKept,
    /// Planted bug: a write does not invalidate its cached Merkle tree leaf.
    WriteKeepsLeaf,
    /// Planted bug: a pull by cursor discards the objects that it has fetched.
    ChangesDiscarded,
}

#[cfg(feature = "planted")]
mod switch {
    use super::Planted;
    use core::cell::Cell;
    use std::sync::LazyLock;

    std::thread_local!(static ACTIVE: Cell<Option<Planted>> = const { Cell::new(None) });

    /// The name of the bug that an end-to-end test has planted in a whole node.
    static OF_PROCESS: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("RONDO_PLANTED").ok());

    /// Activates `bug` for the current thread. `None` deactivates the planted bug.
    pub fn plant(bug: Option<Planted>) {
        ACTIVE.set(bug);
    }

    pub fn is_planted(bug: Planted) -> bool {
        ACTIVE.get() == Some(bug) || OF_PROCESS.as_ref().is_some_and(|name| *name == format!("{bug:?}"))
    }

    /// True if a bug is planted on the current thread. Assertions that a planted bug can trip use this to disable
    /// themselves. Otherwise their panic would end the simulation before a checker has found the bug.
    pub fn is_any_planted() -> bool {
        ACTIVE.get().is_some() || OF_PROCESS.is_some()
    }
}

#[cfg(not(feature = "planted"))]
mod switch {
    /// Panics if `bug` is `Some`, because this build cannot inject bugs.
    pub fn plant(bug: Option<super::Planted>) {
        assert_eq!(bug, None, "planted bugs need the feature `planted`");
    }

    /// Always returns false, because this build lacks the feature `planted` and cannot inject bugs.
    #[inline(always)]
    pub fn is_planted(_bug: super::Planted) -> bool {
        false
    }

    /// Always returns false, like [`is_planted`].
    #[inline(always)]
    pub fn is_any_planted() -> bool {
        false
    }
}

pub use switch::*;
