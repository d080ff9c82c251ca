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
    /// Planted bug: the hybrid clock truncates the wall clock to whole milliseconds.
    CoarseClock,
    /// Planted bug: a late answer to a finished operation is delivered to a newer operation that has the same index in
    /// the table of operations.
    StaleTicketAnswered,
    /// Planted bug: a request's timeout starts when it arrives, however long it was delayed in the network.
    DeadlineIgnored,
    /// Planted bug: a hint on a fallback node counts towards a strict quorum like a replica's copy.
    HintCountsAsStrict,
    /// Planted bug: a replica answers reads in ranges whose data it has lost.
    WoundedAnswers,
    /// Planted bug: a range with lost data counts as repaired after only one other replica was asked.
    HealedAfterOne,
    /// Planted bug: hints are deleted as soon as the first replica has them, instead of all replicas.
    HintsGoEarly,
    /// Planted bug: data fetched by repair count as stored before they are durable. As a result, other nodes delete
    /// their hints too early, and a range with lost data counts as repaired too early.
    PulledBeforeSync,
    /// Planted bug: objects that repair copies in bulk count as stored before the store has written them.
    FilledBeforeStored,
    /// Planted bug: during a ring change, a request needs a quorum only in the current ring, not also in the next one.
    NextRingIgnored,
    /// Planted bug: a new replica counts as having all its data, although it has copied them from a replica that was
    /// itself missing data.
    WoundedSourceCounts,
    /// Planted bug: a ring change switches to the new ring before the new replicas have received their data.
    RingReplacedEarly,
    /// Planted bug: a keeper (a member that votes on topology changes) accepts a ballot that it has promised to refuse.
    KeeperForgetsItsPromise,
    /// Planted bug: a member breaks its promise in a topology recovery. It has agreed to continue without the voting
    /// members that were declared lost, but it still votes with them on topology changes.
    LostKeepersDecide,
    /// Planted bug: the proposer of a topology change ignores proposals that were accepted earlier.
    ProposerIgnoresOthers,
    /// Planted bug: a replica that has lost data in a range does not send the range's remaining objects to other
    /// replicas.
    WoundedGivesNothing,
    /// Planted bug: a fallback node keeps its actor ID (writer identity) after it has delivered and deleted its hints.
    /// Its new writes then wrongly appear to supersede the versions in those hints.
    FallbackForgetsItsDots,
    /// Planted bug: a read shares the answer of an earlier read, although that earlier read asked the replicas before
    /// the new one arrived.
    ReadJoinsLate,
    /// Planted bug: repair overwrites local objects instead of merging the fetched ones into them.
    PullOverwrites,
    /// Planted bug: a replica that has lost objects keeps its record of how far it had synchronized with other
    /// replicas. Repair then fetches only newer objects, and misses the lost ones.
    CursorOutlivesWound,
    /// Planted bug: a replica lets others repair incrementally from a position in its log, although it has since
    /// received a bulk copy. Bulk-copied objects bypass the log, so the incremental repair misses them.
    CursorOutlivesFill,
    /// Planted bug: a register's coordinator keeps its cached record after using it to skip the prepare phase. It can
    /// then skip that phase again with the same, outdated ballot.
    BallotTwice,
    /// Planted bug: a register is written under an arbitrary ballot without a prepare phase.
    NotAskedFirst,
    /// Planted bug: a retried change of a register is applied again, as if it were new.
    RetryIsNew,
    /// Planted bug: a retried register change whose outcome is forgotten is applied as if it were new, although it may
    /// already have taken effect.
    ForgottenIsNew,
    /// Planted bug: a read-modify-write edit of a register is applied again in the next Paxos attempt, although the
    /// previous attempt has already applied it.
    EditMadeTwice,
    /// Planted bug: when several register changes share a Paxos attempt, all but the first are answered before a
    /// majority has accepted them.
    ToldBeforeMajority,
    /// Planted bug: the commands of a Redis connection on one key are sent without waiting for each other, so they can
    /// be reordered.
    CommandsOvertake,
    /// Planted bug: the commands of a Redis transaction on several keys are sent concurrently instead of in order.
    TransactionUnordered,
    /// Planted bug: the rest of a Redis transaction is dropped when its client disconnects.
    TransactionAbandoned,
    /// Planted bug: the Redis command `WATCH` does not notice a change if the key was set and then deleted again.
    WriteLeavesNoTrace,
    /// Planted bug: a key listing skips keys that did not fit into a replica's answer.
    ListSkipsKeys,
    /// Planted bug: replicas that have missed a change of a register are not repaired.
    MissedChangeForgotten,
    /// Planted bug: a register does not remember that a change was refused because its condition failed.
    ConflictForgotten,
    /// Planted bug: a read of a register returns a record that only some replicas have, without writing it back to a
    /// majority.
    ReadLeavesDoubt,
    /// Planted bug: a replica sends a Paxos promise before the promise is durable.
    PromiseBeforeDurable,
    /// Planted bug: repair overwrites a register's record although the replica has promised a higher ballot.
    CopyBreaksPromise,
    /// Planted bug: repair treats a register record that it has fetched as merged, although the local replica refused
    /// to store it.
    RefusedCopyCounts,
    /// Planted bug: reads return expired values.
    ExpiredIsServed,
    /// Planted bug: a value expires after half of its time to live.
    ExpiresEarly,
    /// Planted bug: a coordinator reports an expired register as absent before the replicas have agreed on the expiry.
    ExpiryNotAgreed,
    /// Planted bug: a deleted object is purged too early, in the first cluster-wide round of tombstone expiry after its
    /// deletion.
    GoneAtFirstSweep,
    /// Planted bug: deleted objects are purged while a member still holds hints.
    HintsHoldUpNoSweep,
    /// Planted bug: a data loss makes deleted objects reappear on a replica, and repair keeps these objects although
    /// the other replicas have purged them.
    DoubtIgnored,
    /// Planted bug: a node without any credentials can join the cluster.
    StrangerAdmitted,
    /// Planted bug: passwords and the keys of certificate authorities are sent to a member that was removed.
    SecretsTold,
    /// Planted bug: the hybrid clock's upper bound is always set only 400 ms ahead, even if the disk takes longer than
    /// that to persist it.
    BoundIgnoresSlowDisk,
    /// Planted bug: a node that reaches too few replicas for a quorum does not report that.
    MissingQuorumUnreported,
    /// Planted bug: the cluster status ignores network partitions between members.
    PartitionUnreported,
    /// Planted bug: a shard treats a watch client as up to date, although the client's resume position is from before a
    /// restart, a data loss or a topology change.
    TailOutlivesRestart,
    /// Planted bug: a watch client reads a changed key at any replica, instead of the replica that sent the
    /// notification.
    GetAnywhere,
    /// Planted bug: a read for a watch skips the write-back, and so returns versions that only a minority may hold.
    NoWriteBack,
    /// Planted bug: the write-back after a quorum read treats the read's replies as write acknowledgements.
    WriteBackCountsReads,
    /// Planted bug: a watch client reports a key as up to date (`Current`) on invalid evidence: replies from different
    /// topology epochs, or replies sent while keys were moving between nodes.
    CurrentAcrossEpochs,
    /// Planted bug: a shard treats a change feed as up to date, although the feed's resume position is from before a
    /// restart, a data loss or a ring change.
    FeedTailOutlivesRestart,
    /// Planted bug: a store scan for a change feed skips objects that have no log record, such as those that repair has
    /// copied in bulk.
    FillNeverNotifies,
    /// Planted bug: after a store scan, a change feed resumes from the time at which the scan ended instead of the time
    /// at which it began. It can then miss writes made during the scan.
    WatermarkAtScanEnd,
    /// Planted bug: a change feed's client advances its cursor past change notifications before it has read the changed
    /// keys.
    CursorBeforeEvents,
    /// Planted bug: a feed's cursor omits the separate resume times of members that lag behind.
    CursorForgetsAbsent,
    /// Planted bug: a shard resumes a change feed from a cursor that is too old. The feed can miss deletions whose
    /// tombstones have been purged since.
    NoReset,
    /// Planted bug: a change feed's resume time is taken from the wall clock, even if that is later than the hybrid
    /// clock's upper bound on disk.
    WatermarkNotDurable,
}

#[cfg(feature = "planted")]
mod switch {
    use super::Planted;
    use core::cell::Cell;

    std::thread_local!(static ACTIVE: Cell<Option<Planted>> = const { Cell::new(None) });

    /// Activates `bug` for the current thread. `None` deactivates the planted bug.
    pub fn plant(bug: Option<Planted>) {
        ACTIVE.set(bug);
    }

    pub fn is_planted(bug: Planted) -> bool {
        ACTIVE.get() == Some(bug)
    }

    /// True if a bug is planted on the current thread. Assertions that a planted bug can trip use this to disable
    /// themselves. Otherwise their panic would end the simulation before a checker has found the bug.
    pub fn is_any_planted() -> bool {
        ACTIVE.get().is_some()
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
