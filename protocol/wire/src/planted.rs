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
    /// Planted bug: a replica with an empty disk counts as repaired without the keys that its sources hold.
    RefillOmitsKeys,
    /// Planted bug: a replica that has lost data takes no old objects from a wounded source, because it has heard from
    /// an intact replica of the next ring, which is still empty.
    ComingReplicaIsWitness,
    /// Planted bug: a pull that completes the pass of an earlier one succeeds without the writes since that pass began.
    ResumedPassCounts,
    /// Planted bug: a scan for a peer's repair is answered although the epoch has changed, or the scan has met damage,
    /// since it began.
    OutdatedScanAnswered,
    /// Planted bug: hints are deleted as soon as the first replica has them, instead of all replicas.
    HintsGoEarly,
    /// Planted bug: data fetched by repair count as stored before they are durable. As a result, other nodes delete
    /// their hints too early, and a range with lost data counts as repaired too early.
    PulledBeforeSync,
    /// Planted bug: repair treats bulk-imported objects as stored before the store has written them.
    FilledBeforeStored,
    /// Planted bug: during a ring change, a request needs a quorum only in the current ring, not also in the next one.
    NextRingIgnored,
    /// Planted bug: a new replica is considered complete after copying from a replica that was itself missing data.
    WoundedSourceCounts,
    /// Planted bug: a ring change switches to the new ring before the new replicas have received their data.
    RingReplacedEarly,
    /// Planted bug: a keeper accepts a ballot that it has promised to refuse.
    KeeperForgetsItsPromise,
    /// Planted bug: a member promises to continue without the voters that were declared lost, but still votes with them
    /// on topology changes.
    LostKeepersDecide,
    /// Planted bug: the proposer of a topology change ignores proposals that were accepted earlier.
    ProposerIgnoresOthers,
    /// Planted bug: a replica that has lost data in a range does not send the range's remaining objects to other
    /// replicas.
    WoundedGivesNothing,
    /// Planted bug: a node that stores hints keeps its writer ID after it has delivered and deleted them. Its new
    /// writes then wrongly appear to supersede the versions in those hints.
    FallbackForgetsItsDots,
    /// Planted bug: a read is coalesced with an earlier read that had already queried the replicas, so it can return
    /// stale data.
    ReadJoinsLate,
    /// Planted bug: repair overwrites local objects instead of merging the fetched ones into them.
    PullOverwrites,
    /// Planted bug: a replica that has lost objects keeps its record of how far it had synchronized with other
    /// replicas. Repair then fetches only newer objects, and misses the lost ones.
    CursorOutlivesWound,
    /// Planted bug: a replica lets others repair incrementally from a position in its log, although it has since
    /// received a bulk copy. Bulk-copied objects bypass the log, so the incremental repair misses them.
    CursorOutlivesFill,
    /// Planted bug: a repair cursor counts although its source has since returned to an earlier state of its log.
    CursorOutlivesRollback,
    /// Planted bug: the cursor of a fill is the end of the source's log instead of its last checkpoint.
    FillCursorAtLogEnd,
    /// Planted bug: a fill counts as exact although the receiver has rejected records.
    RejectedRecordsIgnored,
    /// Planted bug: the imported objects of keys that are in the receiver's memtable are not merged.
    MemtableHidesFill,
    /// Planted bug: a pull inherits cursors that are some records later than the source's.
    InheritedCursorsLate,
    /// Planted bug: a replica starts from the base of a filled replica without having merged that replica's origin.
    BaseTakenUnmerged,
    /// Planted bug: a page that predates a new epoch or a fill becomes the leaves of a resized Merkle tree.
    OutdatedPageCached,
    /// Planted bug: a piece from before a split is credited to the fill that has its virtual node's number afterwards.
    OldPieceCredited,
    /// Planted bug: a replica that is being filled takes its cursor for a former replica as proof of the old objects.
    FormerCursorProves,
    /// Planted bug: a restarted shard answers reads with R = 1 before a peer has confirmed its topology.
    FirstContactSkipped,
    /// Planted bug: after a split, only the first half of a wounded virtual node is wounded.
    SplitForgetsHalf,
    /// Planted bug: a message of another epoch is served, although a split has given its virtual node another number.
    OldEpochServedAfterSplit,
    /// Planted bug: the cursor of a fill is set, and saved, before its records are stored.
    FillCursorSavedFirst,
    /// Planted bug: sweeps pass while a replica is being filled, and it continues by the cursor of its fill.
    FillSpansSweeps,
    /// Planted bug: a pull that fails forgets how far its comparison has come.
    ComparisonStartsOver,
    /// Planted bug: a holder of hints reads the values of all keyspaces in their virtual node.
    HintsReadNeighbours,
    /// Planted bug: a fill ends as soon as its source is unreachable for a moment.
    LatePageEndsFill,
    /// Planted bug: a pull repeats a request whose answer is late, instead of asking for its status.
    LatePageSentAgain,
    /// Planted bug: one object that a replica refuses fails its pull.
    RefusedObjectStopsPull,
    /// Planted bug: a register's coordinator uses the same cached state twice to skip the Paxos prepare phase. The
    /// second time, its ballot is outdated.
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
    /// Planted bug: when several changes of a register are batched into one Paxos round, only the first waits for a
    /// majority. The others are answered early.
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
    /// Planted bug: repair reports a fetched register as merged, although the local replica refused to store it.
    RefusedCopyCounts,
    /// Planted bug: reads return expired values.
    ExpiredIsServed,
    /// Planted bug: a value expires after half of its time to live.
    ExpiresEarly,
    /// Planted bug: a coordinator reports an expired register as absent before the replicas have agreed on the expiry.
    ExpiryNotAgreed,
    /// Planted bug: a tombstone is purged too early, in the first cluster-wide garbage collection round after the
    /// delete.
    GoneAtFirstSweep,
    /// Planted bug: deleted objects are purged while a member still holds hints.
    HintsHoldUpNoSweep,
    /// Planted bug: a sweep gets its time from the wall clock of the node that proposes it.
    SweepTrustsOneClock,
    /// Planted bug: a shard logs clock bounds by a wall clock that is far ahead of all its peers.
    ClockStepIsBelieved,
    /// Planted bug: the time that a peer's messages wait in a queue counts as an offset of its clock.
    QueueTakenForOffset,
    /// Planted bug: a shard's clock stays at the time of a sweep that has been retracted.
    RetractedSweepBinds,
    /// Planted bug: a shard whose clock was rewound overwrites keys without loading them.
    RewoundClockWritesBlindly,
    /// Planted bug: versions from the future lose their order when they are retimed.
    RetimeForgetsOrder,
    /// Planted bug: a write after a correction of the time lacks its mark, and is taken for one from the future.
    WriteLacksCorrectionMark,
    /// Planted bug: a shard leaves its stored objects as they are after a correction of the time.
    CorrectionNotStored,
    /// Planted bug: repair keeps deleted objects that a data loss has resurrected on one replica, although the other
    /// replicas have purged them.
    DoubtIgnored,
    /// Planted bug: a node without any credentials can join the cluster.
    StrangerAdmitted,
    /// Planted bug: passwords and the keys of certificate authorities are sent to a member that was removed.
    SecretsTold,
    /// Planted bug: the persisted upper bound on the hybrid clock ignores a slow disk. It is always set 400 ms ahead,
    /// even if writing it takes longer.
    BoundIgnoresSlowDisk,
    /// Planted bug: a node that reaches too few replicas for a quorum does not report that.
    MissingQuorumUnreported,
    /// Planted bug: a node refuses writes as busy for as long as any member is unreachable.
    BusyWhileMemberIsDown,
    /// Planted bug: a node does not report a loss that no other replica can repair.
    SoleLossUnreported,
    /// Planted bug: a ring change moves a range whose only copy has a loss that no operator has accepted.
    SoleLossMoves,
    /// Planted bug: a future replica fetches its keys although its disk is below the reserve.
    MoveIgnoresReserve,
    /// Planted bug: a step of a move that waits for disk space is never suspended for sweeps.
    PausedMoveStopsSweeps,
    /// Planted bug: a ring change waits for a current replica whose disk refuses the writes that it has missed.
    FullDiskBlocksMove,
    /// Planted bug: the cluster status ignores network partitions between members.
    PartitionUnreported,
    /// Planted bug: a shard lets a watch resume from a position that predates a restart, a data loss or a topology
    /// change. The client wrongly counts as up to date.
    TailOutlivesRestart,
    /// Planted bug: a watch client reads a changed key at any replica, instead of the replica that sent the
    /// notification.
    GetAnywhere,
    /// Planted bug: a read on behalf of a watch does not write its result back to a majority. It can return versions
    /// that only a minority of replicas hold.
    NoWriteBack,
    /// Planted bug: when a quorum read writes its result back to the replicas, their earlier read replies count as
    /// write acknowledgements.
    WriteBackCountsReads,
    /// Planted bug: a watch client reports a key as up to date (`Current`) on invalid evidence: replies from different
    /// topology epochs, or replies sent while keys were moving between nodes.
    CurrentAcrossEpochs,
    /// Planted bug: a shard lets a change feed resume from a position that predates a restart, a data loss or a ring
    /// change. The feed wrongly counts as up to date.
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
    /// Planted bug: a change feed's cursor keeps one resume time for all nodes, and omits the earlier times of lagging
    /// nodes.
    CursorForgetsAbsent,
    /// Planted bug: a shard resumes a change feed from a cursor that is too old. The feed can miss deletions whose
    /// tombstones have been purged since.
    NoReset,
    /// Planted bug: a change feed takes its resume time from the wall clock. That time may exceed the persisted upper
    /// bound on the shard's timestamps.
    WatermarkNotDurable,
    /// Planted bug: a feed waits if more than N/2 members fail, even if they share no key.
    FeedCountsMembers,
    /// Planted bug: the cursor of a listing passes keys that have not been read.
    ListingCursorBeforeEvents,
    /// Planted bug: a shard continues a feed from a watermark that a restore has undone.
    RestoreUnnoticed,
    /// Planted bug: a watch that has fallen out of the buffer of recent writes continues at the oldest one.
    TailGapIgnored,
    /// Planted bug: a feed that has fallen out of the buffer of recent writes continues at the oldest one.
    FeedTailGapIgnored,
    /// Planted bug: a coordinator never hedges a slow get.
    NoHedge,
    /// Planted bug: a coordinator asks replicas in the order of the preference list, however late they are.
    OverdueAskedFirst,
    /// Planted bug: a peer stays overdue after its link has closed and opened again.
    OverdueOutlivesLink,
    /// Planted bug: a put ends as unknown as soon as the replicas that it needs have answered in another epoch.
    NewEpochFailsPut,
    /// Planted bug: no window ever closes, so writers go at the pace of the W-th replica.
    NoFlowControl,
    /// Planted bug: writers wait for a sick replica until they fail.
    NoReplicaLeftBehind,
    /// Planted bug: a replica that is left behind is not notified that it has missed copies.
    LeftBehindWithoutNotice,
    /// Planted bug: the unanswered copies of a closed link stay in the peer's window.
    WindowOutlivesLink,
    /// Planted bug: a node starts writes although the peers that their quorum needs are silent.
    SilenceIgnored,
    /// Planted bug: an overloaded shard starts gets that it cannot answer in time.
    NoShedding,
    /// Planted bug: a steady connection gets no more of a shard than each connection of a flood.
    EqualShares,
    /// Planted bug: one connection may have a thousand slow gets in progress, ahead of all other connections.
    NoFairShare,
    /// Planted bug: only the gets of a deep pipeline are limited, and not below their usual least share.
    NoBulkShare,
    /// Planted bug: a get bypasses the overdue local disk although the disks of the peers are just as busy.
    BusyDiskIsBypassed,
    /// Planted bug: each node gives a user the whole quota.
    QuotaForEachNode,
    /// Planted bug: a node counts only the demand of the nodes that it hears itself.
    DemandNotRelayed,
    /// Planted bug: the demand of a node that has stopped keeps its share of a quota.
    DemandOutlivesNode,
    /// Planted bug: a client refuses a self-signed certificate that is marked as a CA, although it trusts it.
    SelfSignedRefused,
    /// Planted bug: a client accepts every self-signed certificate that is marked as a CA.
    SelfSignedTrusted,
    /// Planted bug: a resumed restore does not look at the keys before its saved position.
    RestoreTrustsPosition,
    /// Planted bug: a restore writes the siblings of a key without noting the key in its progress file.
    RestoreForgetsSiblings,
    /// Planted bug: a resumed import does not look for the records that it has stored.
    ImportTrustsPosition,
    /// Planted bug: a resumed export keeps the lines of keys that have changed since the interruption.
    ExportIgnoresChanges,
    /// Planted bug: a resumed command checks only the length of a file that it has written.
    OutputTrustedByLength,
    /// Planted bug: the progress of a comparison of two clusters does not identify their keyspaces.
    ComparisonIgnoresKeyspaces,
    /// Planted bug: a resumed scrub skips a run that has changed since it was checked.
    ScrubTrustsChangedRun,
    /// Planted bug: a resumed load does not look for the keys that it has written.
    LoadTrustsPosition,
    /// Planted bug: a get sends a cursor that is later than the load of its own copy.
    CursorTakenAtHedge,
    /// Planted bug: a covered answer counts although the coordinator's own copy does not.
    CoverCountsWithoutOwnCopy,
    /// Planted bug: a replica answers that a cursor covers a key without checking that the cursor is valid.
    CoverIgnoresLineage,
    /// Planted bug: a get that waits for a hung disk is hedged only from the budget.
    StuckGetNeedsBudget,
    /// Planted bug: a write that has had no effect waits for its coordinator's disk until its deadline.
    WriteWaitsForOwnDisk,
    /// Planted bug: a shard goes on forwarding writes to a peer that is stopping.
    StoppingPeerStillChosen,
    /// Planted bug: a replica overwrites a cold key without a look-up, however old the new version is.
    FloorIgnored,
    /// Planted bug: the floor for overwrites stays below the objects of a fill.
    FloorForgetsFill,
    /// Planted bug: the floor for overwrites is 0 after a start.
    FloorForgetsRestart,
    /// Planted bug: a standby takes only the objects of the first replica, and ignores the marks of the others.
    MarksIgnored,
    /// Planted bug: a standby's claim advances although no majority of the primary's replicas has answered.
    ClaimNeedsNoMajority,
    /// Planted bug: a standby's cursor passes objects that its replicas have not stored yet.
    CursorBeforeCopies,
    /// Planted bug: an object counts as copied although no majority of the standby's replicas has taken it.
    FailedCopyCounts,
    /// Planted bug: a replica of a standby does not merge an imported object that a stored record hides.
    CopyStaysHidden,
    /// Planted bug: repair cursors stay valid when objects of a standby's first copy bypass the log.
    CursorOutlivesCopy,
    /// Planted bug: a standby saves no cursors until its first copy has ended.
    FirstCopyUnsaved,
    /// Planted bug: a standby asks only the shard of the primary that is furthest behind, and for one page at a time.
    CopyHasNoWindow,
    /// Planted bug: a standby continues although its primary has purged tombstones that it has not seen.
    ExpiredStandbyFollows,
    /// Planted bug: a standby keeps the keys of a keyspace that its primary has dropped and created again.
    KeyspaceIdsIgnored,
    /// Planted bug: a standby keeps its cursors after most replicas of some keys were declared lost.
    RecoveredStandbyFollows,
    /// Planted bug: a standby keeps a user that its primary has removed.
    StandbyKeepsUsers,
    /// Planted bug: a paused primary hands over before the standby has everything.
    SwitchBeforeDrained,
    /// Planted bug: a new primary writes at once, although the clocks of the former one may have been ahead.
    TakeoverLacksMargin,
    /// Planted bug: a new primary's ballots are not raised above those of the former one.
    TakeoverKeepsBallots,
    /// Planted bug: a member that has missed a promotion goes on copying.
    CopyNeedsNoLease,
    /// Planted bug: a former primary goes on taking writes, although its standby has answered that it has taken over.
    ReplacedPrimaryWrites,
    /// Planted bug: a primary that starts takes writes before it has asked its standbys.
    WritesBeforeAsking,
    /// Planted bug: the promotion of a standby of some keyspaces replaces the primary.
    PartialCopyTakesOver,
    /// Planted bug: the promotion of a standby that its primary has forgotten replaces that primary.
    DrillTakesOver,
    /// Planted bug: a new primary forgets the addresses of the other sites.
    FormerSitesForgotten,
    /// Planted bug: a cluster on copies of another's disks takes writes beside it.
    TwinUnnoticed,
    /// Planted bug: a client starts at the first listed site, although that has never had a link.
    EmptySiteUsed,
    /// Planted bug: `rejoin` makes a standby of some keyspaces follow all.
    RejoinFollowsAll,
    /// Planted bug: a replaced primary cannot follow while it has a second standby.
    StandbyBlocksRejoin,
    /// Planted bug: `rejoin` takes the ballot of a refused change of a register for a write.
    RefusedChangeIsWrite,
    /// Planted bug: the import of saved writes overwrites a key that has changed since the comparison.
    ImportIgnoresChange,
    /// Planted bug: the import of saved writes puts all of them into the keyspace `default`.
    SavedKeyspaceIgnored,
    /// Planted bug: `rejoin` saves the values that were certainly copied among those that may be lost.
    CopiedValuesMixed,
    /// Planted bug: a former primary neither closes the connections of Redis clients nor announces the new master.
    SentinelClientsUntold,
    /// Planted bug: a client does not say why it cannot use a listed site.
    UnusableSiteUnnamed,
    /// Planted bug: a feed lists all keys after a planned switch.
    FeedListsAfterSwitch,
    /// Planted bug: a primary compares its term with that of a cluster which has enrolled, and does not follow yet.
    NewStandbyIsRelated,
    /// Planted bug: a promoted cluster waits for a time that a wrong clock has named.
    WrongClockDelaysTerm,
    /// Planted bug: the cursor of a standby passes an object from the future, which it has not copied.
    DeferredObjectForgotten,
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
    /// Planted bug: a primary drops the values that have expired by its clocks of one moment.
    TrimTrustsOneMoment,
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
